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
It also fails an upgrade that deletes a ready pod, because such a pod is still a member.
Without a cluster, as in "helm template", lookup returns an empty map and the check passes.
*/}}
{{- define "lockd.checkRollout" -}}
{{- if and (include "lockd.protectsQuorum" .root) (not .root.Values.allowDegradedUpgrade) -}}
{{- $name := include "lockd.name" .root -}}
{{- $live := lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name -}}
{{- $size := int (dig "spec" "replicas" 0 $live) -}}
{{- $ready := int (dig "status" "readyReplicas" 0 $live) -}}
{{- range $i := untilStep (int .root.Values.replicas) $size 1 -}}
{{- $pod := printf "%s-%d" $name $i -}}
{{- if include "lockd.isReady" (lookup "v1" "Pod" $.root.Release.Namespace $pod) -}}
{{- fail (printf "lowering replicas would delete %s, which is still a member, and can remove the quorum: run \"lockd cluster remove %s\" and wait until the pod is not ready" $pod $pod) -}}
{{- end -}}
{{- end -}}
{{- $changed := ne .checksum (dig "metadata" "annotations" "checksum/pod-template" "" $live) -}}
{{- if and $changed (lt $ready $size) (eq $ready (int (add1 (div $size 2)))) -}}
{{- $first := printf "%s-%d" $name (sub $size 1) -}}
{{- if include "lockd.isReady" (lookup "v1" "Pod" .root.Release.Namespace $first) -}}
{{- fail (printf "only %d of %d pods are ready, and restarting %s would remove the quorum: repair the other pods first, or set allowDegradedUpgrade=true" $ready $size $first) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "lockd.isReady" -}}
{{- range dig "status" "conditions" list . -}}
{{- if and (eq .type "Ready") (eq .status "True") (not $.metadata.deletionTimestamp) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
lockd.checkDataDir fails an upgrade that drops settings.data_dir. The default directory can still
contain the cluster from before a restore.
*/}}
{{- define "lockd.checkDataDir" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "lockd.name" .) -}}
{{- $isSet := contains "--data-dir=" (include "lockd.flags" .Values.settings) -}}
{{- range .Values.env }}{{ if eq .name "LOCKD_DATA_DIR" }}{{ $isSet = true }}{{ end }}{{ end -}}
{{- range dig "spec" "template" "spec" "containers" list $live -}}
{{- range ternary .args list (eq .name "lockd") -}}
{{- if and (hasPrefix "--data-dir=" .) (ne . "--data-dir=/var/lib/lockd/data") (not $isSet) -}}
{{- fail (printf "the pods keep their data in %s, but settings.data_dir is not set: add --reuse-values, or copy the settings from \"helm get values\"" (trimPrefix "--data-dir=" .)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
