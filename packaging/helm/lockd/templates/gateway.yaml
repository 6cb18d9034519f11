{{- with include "lockd.gateway" . -}}
{{- $gateway := fromJson . -}}
{{- $selector := include "lockd.gatewaySelector" $ -}}
{{- $metadata := include "lockd.metadata" (dict "root" $ "selector" $selector) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $gateway.name }}
  {{- $metadata | nindent 2 }}
spec:
  replicas: {{ int $gateway.replicas }}
  strategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {{ $selector }}
  template: {{- include "lockd.gatewayPod" (dict "root" $ "gateway" $gateway) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $gateway.name }}
  {{- include "lockd.metadata" (dict "root" $ "selector" $selector "annotations" ($gateway.service).annotations) | nindent 2 }}
spec:
  type: {{ ($gateway.service).type | default "ClusterIP" }}
  selector: {{ $selector }}
  ports: # omits the HTTP port, which a load balancer would publish
    {{- range $protocol, $port := $gateway.ports }}
    - {name: {{ $protocol }}, port: {{ $port }}}
    {{- end }}
{{- if include "lockd.enabled" $.Values.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $gateway.name }}
  {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # all gateways are unready while the cluster is down
  selector:
    matchLabels: {{ $selector }}
{{- end }}
{{- if include "lockd.enabled" $.Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $gateway.name }}
  {{- $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ $selector }}
  policyTypes: [Ingress]
  {{- if or $gateway.allow.clients $gateway.allow.http }}
  ingress:
    {{- with $gateway.allow.clients }}
    - ports:
        {{- range $gateway.ports }}
        - port: {{ . }}
        {{- end }}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with $gateway.allow.http }}
    - ports: [{port: 7404}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
