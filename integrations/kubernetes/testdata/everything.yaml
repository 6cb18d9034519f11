# Sets every value of the chart that adds to the manifests, except those in gateway.yaml.
image:
  repository: example.org/lockd
  tag: "1.10"
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullPolicy: Always
  pullSecrets: [pull]
imagePullSecrets: [{name: mirror}]
replicas: 5
shareMachines: true
storage: {size: 1.5Gi, className: ssd}
resources: {limits: {memory: 2Gi}}
settings: {max_connections: 1000000, lock_classes: [jobs/, shop/], pprof: true, replaceAfter: 600, zone: 'a: "$(POD_IP)" #'}
env: [{name: OTEL_SERVICE_NAME, value: locks}]
secrets: {tls: certificate, gossip: "123", access: rules}
allow:
  clients: []
  http: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
podAnnotations: {example.org/team: platform}
nodeSelector: {disk: fast}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: important
terminationGracePeriodSeconds: 3600
envFrom: [{configMapRef: {name: settings}}]
serviceAccount: {create: true, name: locker, annotations: {example.org/identity: role}}
service: {annotations: {example.org/scope: internal}}
commonLabels: {cost-center: 42000000}
commonAnnotations: {example.org/owner: ops}
podLabels: {critical: true}
podSecurityContext: {runAsUser: 1000}
securityContext: {readOnlyRootFilesystem: false}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: db}}}]
topologySpreadConstraints:
  - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}
  - {topologyKey: row, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /var/log/lockd}]
initContainers:
  - name: prepare
    image: example.org/prepare:1
    securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
extraContainers: [{name: shipper, image: "example.org/shipper:1", securityContext: *restricted}]
