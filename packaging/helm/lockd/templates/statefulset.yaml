{{- $name := include "lockd.name" . -}}
{{- $labels := include "lockd.labels" . -}}
{{- $domain := printf "%s.$(POD_NAMESPACE).svc" $name -}}
{{- $secrets := .Values.secrets -}}
{{- if and $secrets.access (not $secrets.tls) -}}
{{- fail "secrets.access requires secrets.tls: without certificates, any client could impersonate a node" -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # a pod cannot become ready without a quorum
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # service link variables could collide with LOCKD_* settings
      # On SIGTERM, lockd transfers leadership and drains its clients within 10 s.
      terminationGracePeriodSeconds: 30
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
          {{- if .Values.shareMachines }}
          whenUnsatisfiable: ScheduleAnyway
          {{- else }}
          whenUnsatisfiable: DoNotSchedule
          minDomains: {{ .Values.replicas }} # one Kubernetes node per pod
          {{- end }}
          labelSelector:
            matchLabels: {{ $labels }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $labels }}
      {{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: lockd
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          args:
            - serve
            {{- with include "lockd.flags" . }}{{ trim . | nindent 12 }}{{ end }}
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: LOCKD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Pod IPs are reused across namespaces. A unique name keeps separate clusters from merging.
            - {name: LOCKD_CLUSTER_NAME, value: "{{ $name }}.$(POD_NAMESPACE)"}
            # The volume is owned by root, so use a subdirectory whose permissions lockd can restrict.
            - {name: LOCKD_DATA_DIR, value: /var/lib/lockd/data}
            - {name: LOCKD_LISTEN_CLIENT, value: ":7400"}
            - {name: LOCKD_LISTEN_RAFT, value: ":7401"}
            - {name: LOCKD_LISTEN_GOSSIP, value: "[$(POD_IP)]:7402"}
            - {name: LOCKD_LISTEN_HTTP, value: "{{ if not .Values.allow.http }}127.0.0.1{{ end }}:7403"}
            - {name: LOCKD_ADVERTISE_CLIENT, value: "$(LOCKD_NAME).{{ $domain }}:7400"}
            - {name: LOCKD_ADVERTISE_RAFT, value: "$(LOCKD_NAME).{{ $domain }}:7401"}
            - {name: LOCKD_JOIN, value: "{{ $domain }}:7402"}
            - {name: LOCKD_BOOTSTRAP_EXPECT, value: "{{ .Values.replicas }}"}
            # A pod with a new volume joins as a new member and replaces the lost voter.
            - {name: LOCKD_DECLARED_SIZE, value: "{{ .Values.replicas }}"}
            - {name: LOCKD_REPLACE_AFTER, value: 1m}
            {{- if $secrets.tls }}
            - {name: LOCKD_TLS_CERT, value: /etc/lockd/tls/tls.crt}
            - {name: LOCKD_TLS_KEY, value: /etc/lockd/tls/tls.key}
            - {name: LOCKD_TLS_CA, value: /etc/lockd/tls/ca.crt}
            # Client settings for commands run with kubectl exec.
            - {name: LOCKD_CACERT, value: /etc/lockd/tls/ca.crt}
            - {name: LOCKD_SERVER_NAME, value: "$(LOCKD_NAME).{{ $domain }}"}
            {{- end }}
            {{- if $secrets.gossip }}
            - {name: LOCKD_GOSSIP_KEY_FILE, value: /etc/lockd/gossip/gossip.key}
            {{- end }}
            {{- if $secrets.access }}
            - {name: LOCKD_ACCESS_FILE, value: /etc/lockd/access/access.yaml}
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: raft, containerPort: 7401}
            - {name: gossip, containerPort: 7402}
            - {name: gossip-udp, containerPort: 7402, protocol: UDP}
            {{- if .Values.allow.http }}
            - {name: http, containerPort: 7403}
            {{- end }}
          startupProbe: # allows time to load the state from disk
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
            # Let a pod's old address expire from DNS caches before the next pod is stopped.
            # Some Kubernetes versions ignore minReadySeconds with Parallel pod management.
            initialDelaySeconds: 30
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lockd}
            {{- range $use, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $use }}, mountPath: /etc/lockd/{{ $use }}, readOnly: true}
            {{- end }}
            {{- end }}
      {{- if compact (values $secrets) }}
      volumes:
        {{- range $use, $secret := $secrets }}
        {{- if $secret }}
        - {name: {{ $use }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}} # 0440
        {{- end }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
