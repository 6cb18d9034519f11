{{- /*
The pods create the cluster once, and write that to the ConfigMap NAME-created, which is not part of
the release. cmd/lockd/internal/kuberecord has the rules. For pods that keep no record, Helm leaves
a Secret of that name instead. It is a Secret because Helm's users can already write those.
*/ -}}
{{- if include "lockd.keepsRecord" . -}}
{{- $name := include "lockd.name" . -}}
{{- $account := include "lockd.nodeAccountName" . -}}
{{- if not (include "lockd.serviceAccountName" .) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
automountServiceAccountToken: false
---
{{ end -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-bootstrap
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-created], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-bootstrap], verbs: [get]}
  - {apiGroups: [""], resources: [services], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  {{- range include "lockd.createsSecrets" . | splitList " " | compact }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ . }}], verbs: [get, create, patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-bootstrap
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-bootstrap}
subjects: [{kind: ServiceAccount, name: {{ quote $account }}}]
{{- if include "lockd.permitsCreation" . }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  {{- include "lockd.metadata" (dict "root" .) | nindent 2 }}
data: {nodes: "{{ .Values.replicas }}"}
{{- end }}
{{- else if eq (include "lockd.recorder" .) "helm" -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "lockd.name" . }}-created
  {{- include "lockd.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
{{- end }}
