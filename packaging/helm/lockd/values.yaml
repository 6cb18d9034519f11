image:
  repository: lockd
  tag: "" # empty: the appVersion of the chart
  pullSecrets: [] # names of Secrets

# 3, 5 or 7; 1 to try it out. Read "Change the size" in docs/kubernetes.md before you change it in a running cluster.
replicas: 3

# Lets several pods run on one machine. The loss of that machine can then stop the cluster.
shareMachines: false

storage:
  size: 10Gi
  className: "" # empty: the default class. Every grant waits for this disk.

# There is no CPU limit, because a throttled leader is replaced.
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 1Gi}

# Settings of docs/configuration.md, named as in its YAML file. For example: {log_format: json, lock_classes: [jobs/, shop/]}
settings: {}

# More environment variables, as in a pod. For example: [{name: OTEL_TRACES_EXPORTER, value: otlp}]
env: []

# Names of Secrets that you have created.
secrets:
  tls: "" # with tls.crt, tls.key and ca.crt
  gossip: "" # with gossip.key
  access: "" # with access.yaml; needs tls

# Who may connect, as in the "from" of a NetworkPolicy. An empty list means nobody.
allow:
  clients: [{podSelector: {}}] # all pods of this namespace
  http: [] # metrics, snapshots and the page; while the list is empty, the port listens on loopback

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
