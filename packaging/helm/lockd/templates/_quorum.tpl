{{/*
The StatefulSet controller replaces pods from the highest ordinal down, and with Parallel pod
management it does not check the lower ordinals first. It also ignores the PodDisruptionBudget. Each
pod therefore protects the quorum itself: after SIGTERM, it keeps serving until the other pods have a
quorum without it.
*/}}
{{- define "lockd.protectsQuorum" -}}
{{- if ne (toString .Values.protectQuorum) "false" }}true{{ end -}}
{{- end -}}

{{/*
lockd.checkRollout fails an upgrade that changes the pod template while the quorum depends on the
first pod of the rollout. An unready first pod can be replaced, so a bad image can be corrected.
Without a cluster, as in "helm template", lookup returns an empty map and the check passes.
*/}}
{{- define "lockd.checkRollout" -}}
{{- if and (include "lockd.protectsQuorum" .root) (not .root.Values.allowDegradedUpgrade) -}}
{{- $name := include "lockd.name" .root -}}
{{- $live := lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name -}}
{{- $size := int (dig "spec" "replicas" 0 $live) -}}
{{- $ready := int (dig "status" "readyReplicas" 0 $live) -}}
{{- $changed := ne .checksum (dig "metadata" "annotations" "checksum/pod-template" "" $live) -}}
{{- if and $changed (lt $ready $size) (eq $ready (int (add1 (div $size 2)))) -}}
{{- $first := printf "%s-%d" $name (sub $size 1) -}}
{{- $pod := lookup "v1" "Pod" .root.Release.Namespace $first -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
{{- fail (printf "only %d of %d pods are ready, and restarting %s would remove the quorum: repair the other pods first, or set allowDegradedUpgrade=true" $ready $size $first) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
