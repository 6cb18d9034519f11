{{- if include "lockd.enabled" .Values.networkPolicy -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "lockd.name" . }}
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "lockd.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7400}, {port: 7401}, {port: 7402}, {port: 7402, protocol: UDP}]
      from:
        - podSelector:
            matchLabels: {{ include "lockd.selector" . }}
    {{- if include "lockd.gateway" . }}
    - ports: [{port: 7400}]
      from:
        - podSelector:
            matchLabels: {{ include "lockd.gatewaySelector" . }}
    {{- end }}
    {{- if (.Values.backup).enabled }}
    - ports: [{port: 7400}, {port: 7403}]
      from:
        - podSelector:
            matchLabels: {{ include "lockd.backupSelector" . }}
    {{- end }}
    {{- with .Values.allow.clients }}
    - ports: [{port: 7400}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.allow.http }}
    - ports: [{port: 7403}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
