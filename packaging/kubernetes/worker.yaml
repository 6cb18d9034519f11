apiVersion: apps/v1
kind: Deployment
metadata: {name: scheduler}
spec:
  replicas: 2
  selector:
    matchLabels: {app: scheduler}
  template:
    metadata:
      labels: {app: scheduler}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: scheduler
          image: scheduler:dev # must contain your application and /usr/bin/lockd
          command: [lockd, elect, scheduler, --service, --value, $(POD_NAME), --, /app/scheduler]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: LOCKD_ENDPOINTS, value: "lockd-0.lockd:7400,lockd-1.lockd:7400,lockd-2.lockd:7400"}
            - {name: LOCKD_CACERT, value: /etc/lockd/ca.crt}
            - {name: LOCKD_CREDENTIAL_FILE, value: /etc/lockd/credential}
          volumeMounts: [{name: lockd, mountPath: /etc/lockd, readOnly: true}]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      volumes: [{name: lockd, secret: {secretName: lockd-client}}]
