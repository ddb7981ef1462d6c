{{- /* Fails an adoption if the password is wrong, or the members are not exactly the pods and all healthy. No lookup shows that. */ -}}
{{- $name := include "oxetcd.name" . -}}
{{- if include "oxetcd.isBitnami" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $endpoints := list -}}
{{- range until (int .Values.replicas) -}}
{{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:2379" (include "oxetcd.clientScheme" $) $name . (include "oxetcd.podDomain" $)) -}}
{{- end -}}
{{- $flags := list (print "--keep=" (include "oxetcd.podMembers" .)) "--check" (print "--endpoints=" (join "," $endpoints)) -}}
{{ include "oxetcd.preUpgradeJob" (list . "adoption" "etcdctl member prune" $flags) }}
{{- end }}
