{{/* lockd.gateway prints the gateway's values with their defaults, or nothing if it is disabled. */}}
{{- define "lockd.gateway" -}}
{{- $values := .Values.gateway | default dict -}}
{{- if $values.enabled -}}
{{- $ports := dict -}}
{{- if include "lockd.enabled" $values.redis }}{{ $_ := set $ports "redis" 7379 }}{{ end -}}
{{- if include "lockd.enabled" $values.kubernetes }}{{ $_ := set $ports "kubernetes" 7443 }}{{ end -}}
{{- if not $ports -}}
{{- fail "gateway.enabled requires gateway.redis.enabled or gateway.kubernetes.enabled" -}}
{{- end -}}
{{- $nodes := include "lockd.secrets" . | fromJson -}}
{{- $generated := include "lockd.generatedSecret" . -}}
{{- $secrets := $values.secrets | default dict | deepCopy -}}
{{- if and $nodes.tls (ne $nodes.tls $generated) (has $nodes.tls (list $secrets.tls $secrets.certificate)) -}}
{{- fail "gateway.secrets must not use secrets.tls: the nodes' key grants full control of the cluster" -}}
{{- end -}}
{{- $isInsecure := or (include "lockd.insecure" .Values) (include "lockd.insecure" $values) -}}
{{- if and (eq (get $nodes "tls") $generated) (not $secrets.tls) (not $isInsecure) -}}
{{- $_ := set $secrets "tls" $generated -}}
{{- end -}}
{{- if and $secrets.clientCA (not $secrets.tls) -}}
{{- fail "gateway.secrets.clientCA requires gateway.secrets.tls" -}}
{{- end -}}
{{- if and $secrets.certificate (not $nodes.tls) -}}
{{- fail "gateway.secrets.certificate requires secrets.tls, because the nodes do not use TLS" -}}
{{- end -}}
{{- $allow := deepCopy .Values.allow -}}
{{- range $key, $sources := $values.allow -}}
{{- if not (kindIs "invalid" $sources) }}{{ $_ := set $allow $key $sources }}{{ end -}}
{{- end -}}
{{- $result := deepCopy $values -}}
{{- range $key, $value := dict "name" (printf "%s-gateway" (include "lockd.name" .)) "ports" $ports "secrets" $secrets "allow" $allow -}}
{{- $_ := set $result $key $value -}}
{{- end -}}
{{- if kindIs "invalid" $values.replicas }}{{ $_ := set $result "replicas" 2 }}{{ end -}}
{{- if kindIs "invalid" $values.resources -}}
{{- $_ := set $result "resources" (fromYaml "{requests: {cpu: 250m, memory: 512Mi}, limits: {memory: 512Mi}}") -}}
{{- end -}}
{{- toJson $result -}}
{{- end -}}
{{- end -}}

{{/*
lockd.gatewayTrustEnv prints the node variables that make the gateway's certificate its identity.
Certificates stay optional for other clients. The variables would override a client CA from envFrom
or a configuration file, and relax its TLS mode, so they are omitted if one could exist.
NOTES.txt shows the warning.
*/}}
{{- define "lockd.gatewayTrustEnv" -}}
{{- $secrets := (include "lockd.gateway" . | default "{}" | fromJson).secrets | default dict -}}
{{- $settings := include "lockd.settings" .Values | fromJson -}}
{{- $hasRules := or (include "lockd.secrets" . | fromJson).access (hasKey $settings "accessfile") -}}
{{- $mayHaveCA := or (hasKey $settings "tlsclientca") (hasKey $settings "config") .Values.envFrom -}}
{{- if and $secrets.certificate (not $secrets.credential) $hasRules (not $mayHaveCA) -}}
{{- $mode := get $settings "tlsmode" | toString | lower -}}
{{- if and (hasKey $settings "tlsmode") (not (regexMatch "^(prefer|optional)" $mode)) }}
# WARNING: gateway.secrets.certificate has no effect with this tls_mode. Remove tls_mode, or set settings.tls_client_ca=/etc/lockd/tls/ca.crt to require certificates from all clients.
{{- else }}
- {name: LOCKD_TLS_CLIENT_CA, value: /etc/lockd/tls/ca.crt}
- {name: LOCKD_TLS_MODE, value: optional-client-cert}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The name differs from the nodes', so that their Service, budget and policy do not select a gateway. */}}
{{- define "lockd.gatewaySelector" -}}
{app.kubernetes.io/name: lockd-gateway, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end -}}

{{/* lockd.gatewayEnv takes the root and the result of lockd.gateway. */}}
{{- define "lockd.gatewayEnv" -}}
{{- $secrets := .gateway.secrets -}}
{{ include "lockd.clientEnv" (dict "root" .root "secrets" $secrets) }}
{{- range $protocol, $port := .gateway.ports }}
- {name: LOCKD_LISTEN_{{ upper $protocol }}, value: "0.0.0.0:{{ $port }}"}
{{- end }}
- {name: LOCKD_LISTEN_HTTP, value: "{{ ternary "127.0.0.1" "0.0.0.0" (empty .gateway.allow.http) }}:7404"}
{{- if .gateway.requireCredential }}
- {name: LOCKD_REQUIRE_CREDENTIAL, value: "true"}
{{- else if $secrets.clientCA }}
- {name: LOCKD_REQUIRE_CREDENTIAL, value: "false"}
{{- end }}
{{- if $secrets.tls }}
- {name: LOCKD_TLS_CERT, value: /etc/lockd/tls/tls.crt}
- {name: LOCKD_TLS_KEY, value: /etc/lockd/tls/tls.key}
{{- end }}
{{- if $secrets.clientCA }}
- {name: LOCKD_TLS_CLIENT_CA, value: /etc/lockd/client-ca/ca.crt}
{{- end }}
{{- end -}}

{{/* lockd.gatewayPod takes the root and the result of lockd.gateway. */}}
{{- define "lockd.gatewayPod" -}}
{{- $root := .root -}}
{{- $gateway := .gateway -}}
{{- $selector := include "lockd.gatewaySelector" $root -}}
{{- $secrets := $gateway.secrets -}}
{{- $volumes := dict -}}
{{- range $use, $secret := dict "ca" (include "lockd.secrets" $root | fromJson).tls "certificate" $secrets.certificate "credential" $secrets.credential "tls" $secrets.tls "client-ca" $secrets.clientCA -}}
{{- if $secret }}{{ $_ := set $volumes $use $secret }}{{ end -}}
{{- end -}}
metadata:
  {{- include "lockd.metadata" (dict "root" $root "selector" $selector "labels" $gateway.podLabels "annotations" $gateway.podAnnotations) | nindent 2 }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false # service link variables could collide with LOCKD_* settings
  {{- with include "lockd.serviceAccountName" $root }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  securityContext: {{- include "lockd.podSecurityContext" $root | nindent 4 }}
  topologySpreadConstraints:
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{ $selector }}
    {{- end }}
  {{- with include "lockd.stringMap" (list $gateway.nodeSelector) }}
  nodeSelector: {{- nindent 4 . }}
  {{- end }}
  {{- range $key, $value := pick $gateway "affinity" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- with include "lockd.pullSecrets" $root }}
  imagePullSecrets: {{- trim . | nindent 4 }}
  {{- end }}
  containers:
    - name: gateway
      image: {{ include "lockd.image" $root | quote }}
      {{- with $root.Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      args:
        - gateway
        {{- with include "lockd.flags" $gateway.settings }}{{ trim . | nindent 8 }}{{ end }}
      env: {{- include "lockd.env" (dict "defaults" (include "lockd.gatewayEnv" .) "env" $gateway.env) | trim | nindent 8 }}
      ports:
        {{- range $protocol, $port := $gateway.ports }}
        - {name: {{ $protocol }}, containerPort: {{ $port }}}
        {{- end }}
        {{- if $gateway.allow.http }}
        - {name: http, containerPort: 7404}
        {{- end }}
      lifecycle:
        preStop: {sleep: {seconds: 5}} # lets the Service stop sending new connections first
      livenessProbe: # does not depend on the cluster
        exec: {command: [lockd, health]}
        periodSeconds: 10
        timeoutSeconds: 5
      readinessProbe:
        exec: {command: [lockd, health, --ready]}
        periodSeconds: 5
        timeoutSeconds: 5
      resources: {{- toYaml $gateway.resources | nindent 8 }}
      securityContext: {{- include "lockd.containerSecurityContext" $root | nindent 8 }}
      {{- with $volumes }}
      volumeMounts:
        {{- range $use, $_ := . }}
        - {name: {{ $use }}, mountPath: /etc/lockd/{{ $use }}, readOnly: true}
        {{- end }}
      {{- end }}
  {{- with $volumes }}
  volumes: {{- include "lockd.secretVolumes" (dict "root" $root "volumes" .) | trim | nindent 4 }}
  {{- end }}
{{- end -}}
