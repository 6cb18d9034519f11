{{- define "lockd.volumeMounts" -}}
- {name: data, mountPath: /var/lib/lockd}
{{- range $use, $secret := include "lockd.secrets" . | fromJson }}
{{- if $secret }}
- {name: {{ $use }}, mountPath: /etc/lockd/{{ $use }}, readOnly: true}
{{- end }}
{{- end }}
{{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{/* lockd.initContainer prints the fields that the chart's init containers share. */}}
{{- define "lockd.initContainer" -}}
image: {{ include "lockd.image" . | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
env: {{- include "lockd.env" (dict "defaults" (include "lockd.defaultEnv" .) "env" .Values.env) | trim | nindent 2 }}
{{- with .Values.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext: {{- include "lockd.containerSecurityContext" . | nindent 2 }}
{{- end -}}

{{- define "lockd.podTemplate" -}}
{{- $restore := include "lockd.restoreContainer" . -}}
{{- $selector := include "lockd.selector" . -}}
{{- $protectsQuorum := include "lockd.protectsQuorum" . -}}
{{- $keepsRecord := include "lockd.keepsRecord" . -}}
{{- $secrets := include "lockd.secrets" . | fromJson -}}
{{- $createsSecrets := include "lockd.createsSecrets" . -}}
{{- $annotations := .Values.podAnnotations | default dict -}}
{{- if $createsSecrets }}{{ $annotations = merge (deepCopy $annotations) (dict "kubectl.kubernetes.io/default-container" "lockd") }}{{ end -}}
metadata:
  {{- include "lockd.metadata" (dict "root" . "labels" .Values.podLabels "annotations" $annotations) | nindent 2 }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false # service link variables could collide with LOCKD_* settings
  {{- with include "lockd.nodeAccountName" . }}
  serviceAccountName: {{ quote . }}
  serviceAccount: {{ quote . }} # a rollback removes the account only if the chart sets this alias too
  {{- end }}
  # On SIGTERM, lockd keeps serving for as long as the quorum depends on it. It then transfers
  # leadership and drains its clients within 10 s.
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default (ternary 30 86400 (empty $protectsQuorum)) | int64 }}
  securityContext: {{- include "lockd.podSecurityContext" . | nindent 4 }}
  topologySpreadConstraints:
    {{- range .Values.topologySpreadConstraints }}
    {{- toYaml (list (merge (deepCopy .) (dict "labelSelector" (.labelSelector | default (dict "matchLabels" (fromYaml $selector)))))) | nindent 4 }}
    {{- else }}
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      {{- if .Values.shareMachines }}
      whenUnsatisfiable: ScheduleAnyway
      {{- else }}
      whenUnsatisfiable: DoNotSchedule
      minDomains: {{ .Values.replicas }} # one Kubernetes node per pod
      {{- end }}
      labelSelector:
        matchLabels: {{ $selector }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{ $selector }}
    {{- end }}
  {{- with include "lockd.stringMap" (list .Values.nodeSelector) }}
  nodeSelector: {{- nindent 4 . }}
  {{- end }}
  {{- range $key, $value := pick .Values "affinity" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- with include "lockd.nodePullSecrets" . }}
  imagePullSecrets: {{- trim . | nindent 4 }}
  {{- end }}
  {{- if or .Values.initContainers $createsSecrets $restore }}
  initContainers:
    {{- with .Values.initContainers }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if $createsSecrets }}
    - {{ include "lockd.secretsContainer" . | indent 6 | trim }}
    {{- end }}
    {{- with $restore }}
    - {{ indent 6 . | trim }}
    {{- end }}
  {{- end }}
  containers:
    - name: lockd
      image: {{ include "lockd.image" . | quote }}
      {{- with .Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      args:
        - serve
        {{- with include "lockd.flags" .Values.settings }}{{ trim . | nindent 8 }}{{ end }}
      env: {{- include "lockd.env" (dict "defaults" (include "lockd.defaultEnv" .) "env" .Values.env) | trim | nindent 8 }}
      {{- with .Values.envFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - {name: client, containerPort: 7400}
        - {name: raft, containerPort: 7401}
        - {name: gossip, containerPort: 7402}
        - {name: gossip-udp, containerPort: 7402, protocol: UDP}
        {{- if include "lockd.servesHTTP" . }}
        - {name: http, containerPort: 7403}
        {{- end }}
      startupProbe: # allows time to load the state from disk
        exec: {command: [lockd, health]}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 300
        terminationGracePeriodSeconds: 30
      livenessProbe: # does not depend on the other pods
        exec: {command: [lockd, health]}
        periodSeconds: 10
        timeoutSeconds: 5
        terminationGracePeriodSeconds: 30
      readinessProbe:
        exec: {command: [lockd, health, --ready]}
        # Let a pod's old address expire from DNS caches before the next pod is stopped.
        # Some Kubernetes versions ignore minReadySeconds with Parallel pod management.
        initialDelaySeconds: 30
        periodSeconds: 5
        timeoutSeconds: 5
      resources: {{- toYaml .Values.resources | nindent 8 }}
      securityContext: {{- include "lockd.containerSecurityContext" . | nindent 8 }}
      volumeMounts: {{- include "lockd.volumeMounts" . | nindent 8 }}
        {{- if $keepsRecord }}
        - {name: lockd-bootstrap, mountPath: /var/run/secrets/lockd, readOnly: true}
        {{- end }}
    {{- with .Values.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- if or (compact (values $secrets)) .Values.extraVolumes $restore $keepsRecord }}
  volumes:
    {{- range $use, $secret := $secrets }}
    {{- if $secret }}
    - {name: {{ $use }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288{{ if has $secret (splitList " " $createsSecrets) }}, optional: true{{ end }}}} # 0440
    {{- end }}
    {{- end }}
    {{- if $restore }}
    - {name: lockd-backup, persistentVolumeClaim: {claimName: {{ include "lockd.backupClaim" . | quote }}}}
    {{- end }}
    {{- with .Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if $keepsRecord }}
    - name: lockd-bootstrap # unlike the automatic mount, only for the chart's containers
      projected:
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3600}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
    {{- end }}
  {{- end }}
{{- end -}}
