{{- define "lockd.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lockd" .Release.Name) (contains "lockd" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) -}}
{{- fail (printf "invalid release name: %q must start with a letter and contain no dots" $name) -}}
{{- end -}}
{{- $address := printf "%s-0.%s.%s.svc:7400" $name $name .Release.Namespace -}}
{{- if gt (len $address) 80 -}}
{{- fail (printf "address %s exceeds lockd's limit of 80 characters: use a shorter release name or namespace" $address) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "lockd.labels" -}}
{app.kubernetes.io/name: lockd, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end -}}

{{/* Settings are passed as flags, because lockd rejects unknown flags but ignores unknown variables. */}}
{{- define "lockd.flags" -}}
{{- range $key, $value := .Values.settings }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ else if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
- {{ printf "--%s=%s" (replace "_" "-" $key) $value | replace "$" "$$" | quote }}
{{- end }}
{{- end -}}
