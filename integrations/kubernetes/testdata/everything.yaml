# Sets every value of the chart.
image: {repository: example.org/lockd, tag: "1.10", pullSecrets: [pull]}
replicas: 5
shareMachines: true
storage: {size: 1.5Gi, className: ssd}
resources: {limits: {memory: 2Gi}}
settings: {max_connections: 1000000, lock_classes: [jobs/, shop/], pprof: true, zone: 'a: "$(POD_IP)" #'}
env: [{name: OTEL_SERVICE_NAME, value: locks}]
secrets: {tls: certificate, gossip: "123", access: rules}
allow:
  clients: []
  http: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
podAnnotations: {example.org/team: platform}
nodeSelector: {disk: fast}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: important
