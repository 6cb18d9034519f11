{{/*
lockd.settings prints a JSON map of the settings in .env and .settings. Its keys are in lower case
and have no separators, as in "tlsclientca". Its values are strings.
*/}}
{{- define "lockd.settings" -}}
{{- $result := dict -}}
{{- range .env -}}
{{- if hasPrefix "LOCKD_" .name -}}
{{- $_ := set $result (trimPrefix "LOCKD_" .name | lower | replace "_" "") (.value | default .valueFrom | default "" | toString) -}}
{{- end -}}
{{- end -}}
{{- range $key, $value := .settings -}}
{{- $_ := set $result (regexReplaceAll "[-_]" (lower $key) "") (toString $value) -}}
{{- end -}}
{{- toJson $result -}}
{{- end -}}

{{/* lockd.insecure is not empty if the values of the release, or of its gateway, say "insecure". */}}
{{- define "lockd.insecure" -}}
{{- $setting := get (include "lockd.settings" . | fromJson) "insecure" | lower -}}
{{- if or .insecure (has $setting (list "true" "1" "yes" "on")) }}true{{ end -}}
{{- end -}}

{{/* cmd/lockd/internal/kuberecord defines the content of this Secret. */}}
{{- define "lockd.generatedSecret" -}}
{{- include "lockd.name" . }}-generated
{{- end -}}

{{/* lockd.generatesSecrets is not empty if the values leave the nodes' security to the chart. */}}
{{- define "lockd.generatesSecrets" -}}
{{- $settings := include "lockd.settings" .Values | fromJson -}}
{{- $hasOwn := or (compact (values .Values.secrets)) $settings.tlscert $settings.gossipkeyfile $settings.accessfile -}}
{{- if not (or $hasOwn (include "lockd.insecure" .Values)) }}true{{ end -}}
{{- end -}}

{{/* lockd.generatedGossip prints the name of a Secret if the pods generate only their gossip key. */}}
{{- define "lockd.generatedGossip" -}}
{{- $settings := include "lockd.settings" .Values | fromJson -}}
{{- $mayHaveKey := or .Values.secrets.gossip $settings.gossipkeyfile $settings.config .Values.envFrom -}}
{{- if and .Values.secrets.tls (not $mayHaveKey) (not (include "lockd.insecure" .Values)) (include "lockd.keepsRecord" .) -}}
{{- include "lockd.generatedSecret" . }}-gossip
{{- end -}}
{{- end -}}

{{/* lockd.secrets prints a JSON map like the value "secrets", with the names that are in effect. */}}
{{- define "lockd.secrets" -}}
{{- $name := include "lockd.generatedSecret" . -}}
{{- $own := deepCopy .Values.secrets -}}
{{- with include "lockd.generatedGossip" . }}{{ $_ := set $own "gossip" . }}{{ end -}}
{{- ternary $own (dict "tls" $name "gossip" $name "access" $name) (empty (include "lockd.generatesSecrets" .)) | toJson -}}
{{- end -}}

{{/* lockd.createsSecrets prints the names of the Secrets that the pods create with their Role. */}}
{{- define "lockd.createsSecrets" -}}
{{- if and (include "lockd.generatesSecrets" .) (include "lockd.keepsRecord" .) -}}
{{- include "lockd.generatedSecret" . }} {{ include "lockd.name" . }}-client
{{- else -}}
{{- include "lockd.generatedGossip" . -}}
{{- end -}}
{{- end -}}

{{/* lockd.hasGeneratedRules is not empty if the generated credentials are valid. */}}
{{- define "lockd.hasGeneratedRules" -}}
{{- if eq (get (include "lockd.secrets" . | fromJson) "access") (include "lockd.generatedSecret" .) }}true{{ end -}}
{{- end -}}

{{- define "lockd.secretsContainer" -}}
name: secrets
{{ include "lockd.initContainer" . }}
args:
  - kubernetes-secrets
  - {{ include "lockd.name" . | quote }}
  {{- if include "lockd.generatedGossip" . }}
  - --gossip-only
  {{- end }}
  {{- range include "lockd.flags" .Values.settings | fromYamlArray }}
  {{- if regexMatch "^--(cluster-name|config|data-dir)=" . }}
  - {{ quote . }}
  {{- end }}
  {{- end }}
volumeMounts:
  {{- include "lockd.volumeMounts" . | nindent 2 }}
  - {name: lockd-bootstrap, mountPath: /var/run/secrets/lockd, readOnly: true}
{{- end -}}

{{/*
lockd.checkSecurity fails for values with which a node or a gateway would refuse to start. It leaves
the check to the pods if a setting can come from a source that the chart cannot read.
*/}}
{{- define "lockd.checkSecurity" -}}
{{- $secrets := include "lockd.secrets" . | fromJson -}}
{{- $settings := include "lockd.settings" .Values | fromJson -}}
{{- if and $secrets.access (not $secrets.tls) -}}
{{- fail "secrets.access requires secrets.tls: without certificates, any client could impersonate a node" -}}
{{- end -}}
{{- if not (include "lockd.insecure" .Values) -}}
{{- $mode := get $settings "tlsmode" | lower -}}
{{- if has $mode (list "allow" "prefer") -}}
{{- fail (printf "tls_mode %s accepts plaintext: set insecure=true until the migration is complete" $mode) -}}
{{- end -}}
{{- $isKnown := not (or .Values.envFrom $settings.config) -}}
{{- $hasRules := or $secrets.access $settings.accessfile -}}
{{- $missing := list -}}
{{- if $isKnown -}}
{{- if not (or $secrets.tls (and $settings.tlscert $settings.tlsca)) }}{{ $missing = append $missing "secrets.tls" }}{{ end -}}
{{- if not (or $secrets.gossip $settings.gossipkeyfile) }}{{ $missing = append $missing "secrets.gossip" }}{{ end -}}
{{- if not (or $hasRules (and $settings.tlsclientca (not (hasPrefix "optional" $mode)))) }}{{ $missing = append $missing "secrets.access" }}{{ end -}}
{{- end -}}
{{- with include "lockd.gateway" . -}}
{{- $gateway := fromJson . -}}
{{- $own := include "lockd.settings" $gateway | fromJson -}}
{{- if not (include "lockd.insecure" $gateway) -}}
{{- if not (or $gateway.secrets.tls $own.tlscert) }}{{ $missing = append $missing "gateway.secrets.tls" }}{{ end -}}
{{- if not (or $gateway.secrets.clientCA $own.tlsclientca $hasRules (not $isKnown) (has "secrets.access" $missing)) -}}
{{- $missing = append $missing "gateway.secrets.clientCA" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with $missing -}}
{{- fail (printf "the values secure lockd only in part: set %s, or set insecure=true to keep the release as it is" (join " and " .)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
lockd.checkSecretsKept fails an upgrade that starts or stops using the generated Secret without a
migration, because the new pods could not reach the old ones.
*/}}
{{- define "lockd.checkSecretsKept" -}}
{{- $name := include "lockd.generatedSecret" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "lockd.name" .) -}}
{{- $live := dict -}}
{{- range .spec.template.spec.volumes }}{{ $_ := set $live .name (dig "secret" "secretName" "" .) }}{{ end -}}
{{- $isGenerated := eq (get $live "tls") $name -}}
{{- if and (include "lockd.generatesSecrets" $) (not $isGenerated) -}}
{{- if $live.tls -}}
{{- fail (printf "the pods use the Secret %s, but secrets.tls is not set: add --reuse-values, or copy the values from \"helm get values\"" $live.tls) -}}
{{- end -}}
{{- fail "the release has no secrets.tls, and generated Secrets would lock out its clients: add --set insecure=true to keep the release as it is" -}}
{{- end -}}
{{- if and $isGenerated (not (include "lockd.secrets" $ | fromJson).tls) (not (regexMatch "(?i)tls.mode.{1,10}allow" (toJson .spec.template))) -}}
{{- fail (printf "the values would turn off TLS and lock out the clients: to keep it, set secrets.tls, secrets.gossip and secrets.access to %s" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
lockd.claimAnnotations marks the claim template of an installation that began with generated
Secrets. That template is immutable, so the API server rejects the same changes as
lockd.checkSecretsKept if they come from rendered manifests. Helm keeps the live value.
*/}}
{{- define "lockd.claimAnnotations" -}}
{{- $key := "lockd.dev/secrets" -}}
{{- $isMarked := include "lockd.generatesSecrets" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "lockd.name" .) -}}
{{- $isMarked = contains $key (toJson .spec.volumeClaimTemplates) -}}
{{- end -}}
{{- if $isMarked }}{ {{- $key }}: generated}{{ end -}}
{{- end -}}
