{{- define "lockd.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lockd" .Release.Name) (contains "lockd" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) -}}
{{- fail (printf "choose another release name: %q must begin with a letter and have no dot" $name) -}}
{{- end -}}
{{- $address := printf "%s-0.%s.%s.svc:7400" $name $name .Release.Namespace -}}
{{- if gt (len $address) 80 -}}
{{- fail (printf "choose a shorter release name or namespace: the address %s has more than the 80 characters that lockd allows" $address) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "lockd.labels" -}}
{app.kubernetes.io/name: lockd, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end -}}

{{/* The settings become flags: lockd refuses a misspelled flag, but cannot notice a misspelled variable. */}}
{{- define "lockd.flags" -}}
{{- range $key, $value := .Values.settings }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ else if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
- {{ printf "--%s=%s" (replace "_" "-" $key) $value | replace "$" "$$" | quote }}
{{- end }}
{{- end -}}
