# This pod mounts lockd-0's volume while the cluster is stopped, so that you can run
# "lockd snapshot restore" or "lockd cluster recover".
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
      image: lockd:0.6.0
      # The image has no sleep command. A dev server keeps the pod running without using the volume.
      args: [serve, --dev]
      env:
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: LOCKD_DATA_DIR, value: ""} # clear the image's default, which conflicts with --dev
        - {name: LOCKD_NAME, value: lockd-0}
        - {name: LOCKD_CLUSTER_NAME, value: lockd.$(POD_NAMESPACE)}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts: [{name: data, mountPath: /var/lib/lockd}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-lockd-0}}]
