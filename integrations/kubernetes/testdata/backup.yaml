# Sets the values of backups and restores. It is used together with everything.yaml.
backup:
  enabled: true
  schedule: "*/5 * * * *"
  keep: 1000000
  storage: {size: 2GiB, className: nfs}
  secrets: {credential: "123", certificate: identity}
  resources: {limits: {memory: 1Gi}}
  env: [{name: LOCKD_TIMEOUT, value: 1m}]
  podLabels: {tier: 2}
  podAnnotations: {example.org/team: storage}
restore: {snapshot: old $(POD_IP).snap, id: 1790000000, wait: 90}
