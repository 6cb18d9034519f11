# Mounts the volume of lockd-0 while the cluster is stopped, for "lockd snapshot restore" and "lockd cluster recover".
apiVersion: v1
kind: Pod
metadata: {name: lockd-maintenance}
spec:
  terminationGracePeriodSeconds: 30
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: lockd
      image: lockd:dev
      args: [serve, --dev] # keeps the pod alive and leaves the volume alone; the image has no sleep
      env:
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: LOCKD_DATA_DIR, value: ""} # --dev refuses one that the image sets
        - {name: LOCKD_NAME, value: lockd-0}
        - {name: LOCKD_CLUSTER_NAME, value: lockd.$(POD_NAMESPACE)}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts: [{name: data, mountPath: /var/lib/lockd}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-lockd-0}}]
