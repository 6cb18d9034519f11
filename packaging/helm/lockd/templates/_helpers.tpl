{{/*
"helm upgrade --reuse-values" does not load the defaults of values that a chart has added, so an
installation can keep the values.yaml of its first chart through any number of upgrades. Every value
that the chart of lockd 0.2.0 lacks therefore has its default in the templates.
*/}}

{{- define "lockd.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lockd" .Release.Name) (contains "lockd" .Release.Name) -}}
{{- $name = .Values.fullnameOverride | default $name -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) -}}
{{- fail (printf "invalid release name: %q must start with a letter and contain no dots" $name) -}}
{{- end -}}
{{- $address := printf "%s-0.%s.%s.svc:7400" $name $name .Release.Namespace -}}
{{- if gt (len $address) 80 -}}
{{- fail (printf "address %s exceeds lockd's limit of 80 characters: use a shorter release name or namespace" $address) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The selector of a StatefulSet is immutable. */}}
{{- define "lockd.selector" -}}
{app.kubernetes.io/name: lockd, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end -}}

{{/* lockd.string formats a scalar. Unlike toString, it prints large numbers without an exponent. */}}
{{- define "lockd.string" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end -}}

{{/* lockd.duration formats a duration. A number means seconds. */}}
{{- define "lockd.duration" -}}
{{- $text := include "lockd.string" . -}}
{{- $text }}{{ if regexMatch "^[0-9.]+$" $text }}s{{ end -}}
{{- end -}}

{{/* lockd.stringMap merges a list of maps and converts their values to strings. Later maps win. */}}
{{- define "lockd.stringMap" -}}
{{- $result := dict -}}
{{- range . }}{{ range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $result $key (include "lockd.string" $value) }}{{ end }}
{{- end }}{{ end -}}
{{- if $result }}{{ toYaml $result }}{{ end -}}
{{- end -}}

{{/*
lockd.metadata prints labels and annotations. It takes the root, optional additions, and an
optional selector in place of the nodes'.
*/}}
{{- define "lockd.metadata" -}}
{{- $selector := .selector | default (include "lockd.selector" .root) | fromYaml -}}
{{- range $key, $value := $selector -}}
{{- range compact (list $.root.Values.commonLabels $.labels) -}}
{{- if and (hasKey . $key) (ne (toString (get . $key)) $value) -}}
{{- fail (printf "label %s cannot be changed, because it is part of the selector" $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
labels: {{- include "lockd.stringMap" (list .root.Values.commonLabels .labels $selector) | nindent 2 }}
{{- with include "lockd.stringMap" (list .root.Values.commonAnnotations .annotations) }}
annotations: {{- nindent 2 . }}
{{- end }}
{{- end -}}

{{/* lockd.enabled is not empty unless its argument, a map or nil, contains "enabled: false". */}}
{{- define "lockd.enabled" -}}
{{- if ne (toString (get (. | default dict) "enabled")) "false" }}true{{ end -}}
{{- end -}}

{{/* lockd.servesHTTP is not empty if other pods connect to the HTTP port of the nodes. */}}
{{- define "lockd.servesHTTP" -}}
{{- if or .Values.allow.http (.Values.backup).enabled }}true{{ end -}}
{{- end -}}

{{/*
lockd.recorder prints who records that the cluster exists: "pods", "helm" or nobody. An installation
whose pods keep no record never gets a Role, because its owner may not be allowed to create one.
*/}}
{{- define "lockd.recorder" -}}
{{- /* The root stores the result, so that all objects agree and the API server is queried once. */ -}}
{{- if not (hasKey . "recorder") }}{{ $_ := set . "recorder" (include "lockd.findRecorder" .) }}{{ end -}}
{{- .recorder -}}
{{- end -}}

{{- define "lockd.findRecorder" -}}
{{- if ne (toString .Values.createCluster) "false" -}}
{{- $name := include "lockd.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if $live -}}
{{- ternary "pods" "helm" (contains "LOCKD_BOOTSTRAP_RECORD" (toJson $live.spec.template)) -}}
{{- else -}}
{{- ternary "pods" "helm" (empty (lookup "v1" "Secret" .Release.Namespace (printf "%s-created" $name))) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* lockd.keepsRecord is not empty if the pods record their cluster in the Kubernetes API. */}}
{{- define "lockd.keepsRecord" -}}
{{- if eq (include "lockd.recorder" .) "pods" }}true{{ end -}}
{{- end -}}

{{/* lockd.permitsCreation is not empty unless the values select another way to get a cluster. */}}
{{- define "lockd.permitsCreation" -}}
{{- $hasSetting := regexMatch "--bootstrap-expect=|--initial-cluster=[^\"]" (include "lockd.flags" .Values.settings) -}}
{{- if not (or $hasSetting (.Values.restore).snapshot) }}{{ include "lockd.keepsRecord" . }}{{ end -}}
{{- end -}}

{{- define "lockd.image" -}}
{{- $image := .Values.image -}}
{{- $tag := include "lockd.string" (ternary "" $image.tag (kindIs "invalid" $image.tag)) -}}
{{- if and (not (kindIs "string" $image.tag)) (contains "." $tag) -}}
{{- fail (printf "image.tag %s is ambiguous, because YAML reads %s0 as the same number: put the tag in quotes" $tag $tag) -}}
{{- end -}}
{{- printf "%s:%s" $image.repository ($tag | default .Chart.AppVersion) -}}
{{- with $image.digest }}@{{ . }}{{ end -}}
{{- end -}}

{{- define "lockd.serviceAccountName" -}}
{{- with .Values.serviceAccount -}}
{{- .name | default (ternary (include "lockd.name" $) "" (.create | default false)) -}}
{{- end -}}
{{- end -}}

{{/* The nodes need permissions for the record, which the default service account must not get. */}}
{{- define "lockd.nodeAccountName" -}}
{{- $own := ternary "" (printf "%s-bootstrap" (include "lockd.name" .)) (empty (include "lockd.keepsRecord" .)) -}}
{{- include "lockd.serviceAccountName" . | default $own -}}
{{- end -}}

{{/*
lockd.securityContext applies the value named by key to the defaults. Null removes a field or, in
place of the value, all fields.
*/}}
{{- define "lockd.securityContext" -}}
{{- $result := .defaults -}}
{{- $overrides := index .values .key -}}
{{- if and (hasKey .values .key) (kindIs "invalid" $overrides) }}{{ $result = dict }}{{ end -}}
{{- range $field, $value := $overrides -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $field }}{{ else }}{{ $_ := set $result $field $value }}{{ end -}}
{{- end -}}
{{- toYaml $result -}}
{{- end -}}

{{- define "lockd.podSecurityContext" -}}
{{- $defaults := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if not .Values.openshift -}}
{{- $defaults = merge $defaults (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- end -}}
{{- include "lockd.securityContext" (dict "values" .Values "key" "podSecurityContext" "defaults" $defaults) -}}
{{- end -}}

{{- define "lockd.containerSecurityContext" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- include "lockd.securityContext" (dict "values" .Values "key" "securityContext" "defaults" $defaults) -}}
{{- end -}}

{{- define "lockd.pullSecrets" -}}
{{- range concat (.Values.image.pullSecrets | default list) (.Values.imagePullSecrets | default list) }}
- name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
{{- end }}
{{- end -}}

{{/*
lockd.nodePullSecrets adds the pull secrets of the default service account if the nodes have the
chart's account in its place. That account cannot list them, because OpenShift writes the same field.
*/}}
{{- define "lockd.nodePullSecrets" -}}
{{- with include "lockd.pullSecrets" . }}{{ . }}
{{- else }}
{{- if ne (include "lockd.nodeAccountName" .) (include "lockd.serviceAccountName" .) -}}
{{- with (lookup "v1" "ServiceAccount" .Release.Namespace "default").imagePullSecrets }}{{ toYaml . }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
lockd.secretVolumes prints the volumes of a client. It takes the root, and .volumes, a map of volume
names to Secret names.
*/}}
{{- define "lockd.secretVolumes" -}}
{{- range $use, $secret := .volumes }}
{{- if $secret }}
- name: {{ $use }}
  secret:
    secretName: {{ quote $secret }}
    defaultMode: 288 # 0440
    {{- if has $use (list "ca" "client-ca") }}
    items: [{key: ca.crt, path: ca.crt}] # omits any private key, such as the nodes'
    {{- else if eq $secret (include "lockd.generatedSecret" $.root) }}
    {{- if eq $use "credential" }}
    items: [{key: backup.credential, path: credential}]
    {{- else }}
    items: [{key: gateway.crt, path: tls.crt}, {key: gateway.key, path: tls.key}]
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Settings are passed as flags, because lockd rejects unknown flags but ignores unknown variables. */}}
{{- define "lockd.flags" -}}
{{- range $key, $value := . }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ end }}
{{- $flag := regexReplaceAll "([a-z0-9])([A-Z])" $key "${1}-${2}" | lower | replace "_" "-" }}
- {{ printf "--%s=%s" $flag (include "lockd.string" $value) | replace "$" "$$" | quote }}
{{- end }}
{{- end -}}
