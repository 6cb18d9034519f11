{{- if (.Values.serviceAccount).create -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "lockd.serviceAccountName" . | quote }}
  {{- include "lockd.metadata" (dict "root" . "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- else if (.Values.serviceAccount).annotations -}}
{{- fail "serviceAccount.annotations requires serviceAccount.create" -}}
{{- end }}
