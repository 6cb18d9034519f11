{{- $backup := .Values.backup | default dict -}}
{{- $name := printf "%s-backup" (include "lockd.name" .) -}}
{{- $selector := include "lockd.backupSelector" . -}}
{{- if and (or $backup.enabled (.Values.restore).snapshot) (not $backup.existingClaim) }}
{{- /* The backups must outlive an uninstall, a rollback and a GitOps prune. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  {{- include "lockd.metadata" (dict "root" . "selector" $selector "annotations" $keep) | nindent 2 }}
spec:
  accessModes: [{{ include "lockd.backupAccessMode" . }}]
  {{- with ($backup.storage).className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ ($backup.storage).size | default "10Gi" | trimSuffix "B" }}}
{{- end }}
{{- if $backup.enabled }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  {{- include "lockd.metadata" (dict "root" . "selector" $selector) | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | default "@hourly" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800 # a pod that cannot start would otherwise block all later backups
      template: {{- include "lockd.backupPod" . | nindent 8 }}
{{- end }}
