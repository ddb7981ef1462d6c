{{/* The spec of the clients' Service. An adoption compares it with the running one. */}}
{{- define "oxetcd.serviceSpec" -}}
{{- $ports := list (dict "name" "client" "port" 2379 "targetPort" "client") -}}
{{- $spec := dict "type" .Values.service.type "selector" (include "oxetcd.serviceSelector" . | fromYaml) "ports" $ports -}}
{{- mergeOverwrite $spec (.Values.service.extraSpec | default dict) | toYaml -}}
{{- end -}}
