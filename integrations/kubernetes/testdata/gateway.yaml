# Sets every value of the gateway. It is used together with everything.yaml.
gateway:
  enabled: true
  replicas: "4"
  requireCredential: true
  secrets: {tls: serving, clientCA: callers, credential: "123", certificate: identity}
  allow:
    clients: [{ipBlock: {cidr: 192.0.2.0/24}}]
  service: {type: LoadBalancer, annotations: {example.org/scope: external}}
  resources: {limits: {memory: 1Gi}}
  settings: {max_connections: 1000000}
  env: [{name: LOCKD_PREFER, value: learners}]
  podLabels: {tier: 1}
  podAnnotations: {example.org/team: edge}
  nodeSelector: {pool: edge}
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: room, labelSelector: {matchLabels: {app: shop}}}]
  tolerations: [{key: spot, operator: Exists}]
  priorityClassName: high
