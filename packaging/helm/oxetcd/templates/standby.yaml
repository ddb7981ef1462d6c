{{- /*
Fails an upgrade that clears standby.url before the promotion, because the pod would not start again. Only a promoted
member serves this linearizable read.
*/ -}}
{{- $name := include "oxetcd.name" . -}}
{{- $running := dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | toJson -}}
{{- if and (contains "--standby-url" $running) (not (include "oxetcd.standbyUrl" .)) -}}
{{- $endpoint := printf "--endpoints=%s://%s-0.%s:2379" (include "oxetcd.clientScheme" .) $name (include "oxetcd.podDomain" .) -}}
{{- $flags := list "--keys-only" $endpoint "--dial-timeout=15s" "--command-timeout=15s" -}}
{{ include "oxetcd.preUpgradeJob" (list . "is-promoted" "etcdctl get health" $flags) }}
{{- end }}
