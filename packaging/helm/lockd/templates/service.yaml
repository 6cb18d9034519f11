apiVersion: v1
kind: Service
metadata:
  name: {{ include "lockd.name" . }}
  {{- include "lockd.metadata" (dict "root" . "annotations" (.Values.service).annotations) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # pods must discover each other before they can become ready
  selector: {{ include "lockd.selector" . }}
  ports:
    - {name: client, port: 7400}
    {{- if .Values.allow.http }}
    - {name: http, port: 7403}
    {{- end }}
