{{- if include "lockd.enabled" .Values.podDisruptionBudget -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "lockd.name" . }}
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "lockd.selector" . }}
{{- end }}
