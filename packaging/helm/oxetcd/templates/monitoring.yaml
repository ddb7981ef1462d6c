{{- $metrics := .Values.metrics -}}
{{- $name := include "oxetcd.name" . -}}
{{- if $metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "oxetcd.metadata" (list . "" $metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "oxetcd.component" . | nindent 6 }}
  {{- /* Only the headless Service has this port. It includes members that are not ready. */}}
  endpoints:
    - {port: metrics, interval: {{ $metrics.serviceMonitor.interval }}}
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "oxetcd.metadata" (list . "" $metrics.prometheusRule.labels) | nindent 2 }}
spec:
  {{- $members := printf "job=\"%s-headless\", namespace=\"%s\"" $name .Release.Namespace }}
  {{- $alerts := .Files.Get "files/alerts.yaml" | replace "job=~\".*etcd.*\"" $members | fromYaml }}
  {{- /* This release is known to exist, so its alert does not depend on pods that Prometheus has seen before. */}}
  {{- range (first $alerts.groups).rules }}
    {{- if eq .alert "EtcdClusterHasNoPods" }}{{ $_ := set . "expr" (printf "absent(up{%s})" $members) }}{{ end }}
    {{- /* Its members must all read the StatefulSet. An old image, under whatever tag, does not try and lacks the metric. */}}
    {{- if and (eq .alert "EtcdStatefulSetIsUnreadable") (contains "ETCD_STATEFUL_SET" (include "oxetcd.variables" $)) }}
      {{- $_ := set . "expr" (printf "%s or (etcd_server_id{%s} unless on (instance) oxetcd_stateful_set_readable{%s})" .expr $members $members) }}
    {{- end }}
  {{- end }}
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "oxetcd.metadata" (list . "-dashboard" $metrics.dashboard.labels) | nindent 2 }}
data:
  oxetcd.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}
