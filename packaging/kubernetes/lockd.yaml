# Generated from packaging/helm/lockd with its default values.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lockd
  labels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7400}, {port: 7401}, {port: 7402}, {port: 7402, protocol: UDP}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
    - ports: [{port: 7400}]
      from:
        - podSelector: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lockd
  labels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
---
apiVersion: v1
kind: Service
metadata:
  name: lockd
  labels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the pods must find each other before they are ready
  selector: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
  ports:
    - {name: client, port: 7400}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lockd
  labels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
spec:
  serviceName: lockd
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready without the others
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables can begin with LOCKD_
      terminationGracePeriodSeconds: 30 # on TERM lockd hands leadership over and lets its clients go, within 10 s
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          minDomains: 3 # a machine for each pod
          labelSelector:
            matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: lockd, app.kubernetes.io/instance: "lockd"}
      containers:
        - name: lockd
          image: "lockd:dev"
          args:
            - serve
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: LOCKD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Addresses are reused, so the clusters of two namespaces can meet. Their names keep them apart.
            - {name: LOCKD_CLUSTER_NAME, value: "lockd.$(POD_NAMESPACE)"}
            # The volume belongs to root. lockd can keep a directory within it private.
            - {name: LOCKD_DATA_DIR, value: /var/lib/lockd/data}
            - {name: LOCKD_LISTEN_CLIENT, value: ":7400"}
            - {name: LOCKD_LISTEN_RAFT, value: ":7401"}
            - {name: LOCKD_LISTEN_GOSSIP, value: "[$(POD_IP)]:7402"}
            - {name: LOCKD_LISTEN_HTTP, value: "127.0.0.1:7403"}
            - {name: LOCKD_ADVERTISE_CLIENT, value: "$(LOCKD_NAME).lockd.$(POD_NAMESPACE).svc:7400"}
            - {name: LOCKD_ADVERTISE_RAFT, value: "$(LOCKD_NAME).lockd.$(POD_NAMESPACE).svc:7401"}
            - {name: LOCKD_JOIN, value: "lockd.$(POD_NAMESPACE).svc:7402"}
            - {name: LOCKD_BOOTSTRAP_EXPECT, value: "3"}
            # A pod with a new volume is a new member. It takes the vote of the lost one.
            - {name: LOCKD_DECLARED_SIZE, value: "3"}
            - {name: LOCKD_REPLACE_AFTER, value: 1m}
          ports:
            - {name: client, containerPort: 7400}
            - {name: raft, containerPort: 7401}
            - {name: gossip, containerPort: 7402}
            - {name: gossip-udp, containerPort: 7402, protocol: UDP}
          startupProbe: # a node first reads its disk
            exec: {command: [lockd, health]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe: # does not depend on the other pods
            exec: {command: [lockd, health]}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            exec: {command: [lockd, health, --ready]}
            # DNS caches must forget the old address of a pod before the next one stops.
            # Some versions of Kubernetes ignore minReadySeconds for parallel pods.
            initialDelaySeconds: 30
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: "1"
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lockd}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
