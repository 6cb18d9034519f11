{{- define "lockd.defaultEnv" -}}
{{- $name := include "lockd.name" . -}}
{{- $domain := printf "%s.$(POD_NAMESPACE).svc" $name -}}
{{- $secrets := include "lockd.secrets" . | fromJson -}}
- {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: LOCKD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
# Pod IPs are reused across namespaces. A unique name keeps separate clusters from merging.
- {name: LOCKD_CLUSTER_NAME, value: "{{ $name }}.$(POD_NAMESPACE)"}
# The volume is owned by root, so use a subdirectory whose permissions lockd can restrict.
- {name: LOCKD_DATA_DIR, value: /var/lib/lockd/data}
- {name: LOCKD_LISTEN_CLIENT, value: ":7400"}
- {name: LOCKD_LISTEN_RAFT, value: ":7401"}
- {name: LOCKD_LISTEN_GOSSIP, value: "[$(POD_IP)]:7402"}
- {name: LOCKD_LISTEN_HTTP, value: "{{ if not (include "lockd.servesHTTP" .) }}127.0.0.1{{ end }}:7403"}
- {name: LOCKD_ADVERTISE_CLIENT, value: "$(LOCKD_NAME).{{ $domain }}:7400"}
- {name: LOCKD_ADVERTISE_RAFT, value: "$(LOCKD_NAME).{{ $domain }}:7401"}
- {name: LOCKD_JOIN, value: "{{ $domain }}:7402"}
{{- if include "lockd.keepsRecord" . }}
- {name: LOCKD_BOOTSTRAP_RECORD, value: {{ quote $name }}}
{{- end }}
# A pod with a new volume joins as a new member and replaces the lost voter.
- {name: LOCKD_DECLARED_SIZE, value: "{{ .Values.replicas }}"}
- {name: LOCKD_REPLACE_AFTER, value: "{{ include "lockd.duration" (ternary "1m" .Values.replaceAfter (kindIs "invalid" .Values.replaceAfter)) }}"}
{{- if include "lockd.protectsQuorum" . }}
- {name: LOCKD_PROTECT_QUORUM, value: "true"}
{{- end }}
{{- if .Values.insecure }}
- {name: LOCKD_INSECURE, value: "true"}
{{- end }}
{{- if $secrets.tls }}
- {name: LOCKD_TLS_CERT, value: /etc/lockd/tls/tls.crt}
- {name: LOCKD_TLS_KEY, value: /etc/lockd/tls/tls.key}
- {name: LOCKD_TLS_CA, value: /etc/lockd/tls/ca.crt}
{{- include "lockd.gatewayTrustEnv" . }}
# Client settings for commands run with kubectl exec.
- {name: LOCKD_CACERT, value: /etc/lockd/tls/ca.crt}
- {name: LOCKD_SERVER_NAME, value: "$(LOCKD_NAME).{{ $domain }}"}
{{- end }}
{{- if $secrets.gossip }}
- {name: LOCKD_GOSSIP_KEY_FILE, value: /etc/lockd/gossip/gossip.key}
{{- end }}
{{- if $secrets.access }}
- {name: LOCKD_ACCESS_FILE, value: /etc/lockd/access/access.yaml}
{{- end }}
{{- if include "lockd.hasGeneratedRules" . }}
- {name: LOCKD_CREDENTIAL_FILE, value: /etc/lockd/access/admin.credential} # for kubectl exec
{{- end }}
{{- end -}}

{{/* lockd.clientEnv prints the variables of a client of the nodes. It takes the root and its secrets. */}}
{{- define "lockd.clientEnv" -}}
{{- $name := include "lockd.name" .root -}}
{{- $endpoints := list -}}
{{- range until (int .root.Values.replicas) -}}
{{- $endpoints = append $endpoints (printf "%s-%d.%s.$(POD_NAMESPACE).svc:7400" $name . $name) -}}
{{- end -}}
- {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: LOCKD_ENDPOINTS, value: {{ join "," $endpoints | quote }}}
{{- if include "lockd.insecure" .root.Values }}
- {name: LOCKD_INSECURE, value: "true"}
{{- end }}
{{- if (include "lockd.secrets" .root | fromJson).tls }}
- {name: LOCKD_CACERT, value: /etc/lockd/ca/ca.crt}
{{- end }}
{{- if .secrets.certificate }}
- {name: LOCKD_CERT, value: /etc/lockd/certificate/tls.crt}
- {name: LOCKD_KEY, value: /etc/lockd/certificate/tls.key}
{{- end }}
{{- if .secrets.credential }}
- {name: LOCKD_CREDENTIAL_FILE, value: /etc/lockd/credential/credential}
{{- end }}
{{- end -}}

{{/*
lockd.env prints .defaults (YAML), followed by .env. Server-side apply rejects duplicate names, so
only the last entry of a name is kept. A variable can reference only earlier ones, so the variables
that the defaults reference keep their position.
*/}}
{{- define "lockd.env" -}}
{{- $defaults := .defaults -}}
{{- $order := list -}}
{{- $byName := dict -}}
{{- range concat (fromYamlArray $defaults) (.env | default list) -}}
{{- $variable := omit . "value" -}}
{{- if not (kindIs "invalid" .value) }}{{ $_ := set $variable "value" (include "lockd.string" .value) }}{{ end -}}
{{- if not (and (hasKey $byName .name) (contains (printf "$(%s)" .name) $defaults)) -}}
{{- $order = append (without $order .name) .name -}}
{{- end -}}
{{- $_ := set $byName .name $variable -}}
{{- end -}}
{{- range $order }}
{{ toYaml (list (get $byName .)) }}
{{- end -}}
{{- end -}}
