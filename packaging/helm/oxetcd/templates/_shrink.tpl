{{/* The members perform a scale-down themselves. These templates cover the cases in which they cannot. */}}

{{/* Rejects a scale-down that would leave the members of the deleted pods. Takes the root context and the running StatefulSet. */}}
{{- define "oxetcd.shrinkChecks" -}}
{{- $root := first . -}}
{{- $set := index . 1 -}}
{{- $name := $set.metadata.name -}}
{{- $wanted := int $root.Values.replicas -}}
{{- $byHand := printf "or run `etcdctl member prune --keep=%s` and `kubectl scale statefulset %s --replicas=%d` first" (include "oxetcd.members" $root) $name $wanted -}}
{{- range include "oxetcd.runningContainers" $set | fromJsonArray -}}
  {{- if not (include "oxetcd.settingsOf" . | fromJson).ETCD_STATEFUL_SET -}}
    {{- fail (printf "the running pods cannot remove members in a scale-down; upgrade with replicas=%d and scale once the rollout is complete, %s" (int $set.spec.replicas) $byHand) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
If no pod runs, and the claims are so many that the new pods may be no quorum of their members: the number of replicas that
is one. Otherwise empty. It is only a hint, because a scale-down leaves the claims of removed members too.
*/}}
{{- define "oxetcd.quorumOfClaims" -}}
{{- $name := include "oxetcd.name" . -}}
{{- if not (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
  {{- $members := 0 -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
    {{- if regexMatch (printf "^data-%s-[0-9]+$" (regexQuoteMeta $name)) .metadata.name -}}
      {{- $members = max $members (add1 (splitList "-" .metadata.name | last | atoi)) -}}
    {{- end -}}
  {{- end -}}
  {{- $quorum := add1 (div $members 2) -}}
  {{- if lt (int .Values.replicas) (int $quorum) }}{{ $quorum }}{{ end -}}
{{- end -}}
{{- end -}}
