image:
  repository: lockd
  tag: "" # defaults to the chart's appVersion
  pullSecrets: [] # names of image pull Secrets

# Number of lockd nodes: 3, 5 or 7, or 1 for evaluation.
# To resize a running cluster, follow the procedure in docs/kubernetes.md.
replicas: 3

# Allow multiple lockd pods on one Kubernetes node. If that node fails, the cluster can lose quorum.
shareMachines: false

storage:
  size: 10Gi
  className: "" # empty uses the default StorageClass; disk latency affects every grant

# No CPU limit is set, because throttling the leader can trigger an election.
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 1Gi}

# Server settings, using the YAML keys from docs/configuration.md.
# Example: {log_format: json, lock_classes: [jobs/, shop/]}
settings: {}

# Additional environment variables, in the format of a container's env field.
# Example: [{name: OTEL_TRACES_EXPORTER, value: otlp}]
env: []

# Names of existing Secrets.
secrets:
  tls: "" # must contain tls.crt, tls.key and ca.crt
  gossip: "" # must contain gossip.key
  access: "" # must contain access.yaml; requires secrets.tls

# Allowed ingress sources, in the format of a NetworkPolicy "from" field. An empty list denies all.
allow:
  clients: [{podSelector: {}}] # all pods in this namespace
  http: [] # metrics, snapshots and the web UI; if empty, the port listens only on loopback

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
