apiVersion: v1
kind: Service
metadata:
  name: {{ include "lockd.name" . }}
  labels: {{ include "lockd.labels" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # pods must discover each other before they can become ready
  selector: {{ include "lockd.labels" . }}
  ports:
    - {name: client, port: 7400}
    {{- if .Values.allow.http }}
    - {name: http, port: 7403}
    {{- end }}
