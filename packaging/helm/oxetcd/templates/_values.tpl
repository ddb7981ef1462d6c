{{/*
Rejects typing errors. A parent chart keeps keys of its own in these sections, and the schema cannot tell whether there is a
parent. It checks the other sections.
*/}}
{{- define "oxetcd.unknownValueChecks" -}}
{{- range $section, $known := include "oxetcd.openSections" . | fromYaml -}}
  {{- $path := splitList "." $section | compact -}}
  {{- $values := $.Values -}}
  {{- range $path }}{{ $values = get $values . | default dict }}{{ end -}}
  {{- range $key, $_ := $values -}}
    {{- if not (has $key $known) -}}
      {{- fail (printf "the chart has no value %s; `helm show values` lists those that it has" (append $path $key | join ".")) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "oxetcd.openSections" -}}
"": [
  affinity, antiAffinity, audit, auth, autoCompaction, backup, clusterDomain, enabled, extraArgs, extraEnv, extraVolumeMounts,
  extraVolumes, fullnameOverride, global, holdClusterVersion, image, legacySelector, metrics, nameOverride, networkPolicy,
  nodeSelector, persistence, podAnnotations, podDisruptionBudget, podLabels, podSecurityContext, priorityClassName,
  quotaBackendBytes, rbac, recovery, replicas, resources, restore, rules, scaleDownHook, securityContext, service,
  serviceAccount, standby, terminationGracePeriodSeconds, tls, tolerations, topologySpreadConstraints]
auth: [existingSecret, jwt, passwordKey, turningOff]
image: [pullPolicy, pullSecrets, repository, tag]
metrics: [dashboard, prometheusRule, serviceMonitor]
metrics.prometheusRule: [enabled, labels]
networkPolicy: [clientsFrom, egress, enabled, ingress, metricsFrom]
persistence: [size, storageClass]
service: [annotations, extraSpec, type]
serviceAccount: [annotations]
{{- end -}}

{{/* The lines of a text that are not blank, as the items of a list in an error. */}}
{{- define "oxetcd.items" -}}
{{- range splitList "\n" . | uniq }}{{ with trim . }}{{ print "\n- " . }}{{ end }}{{ end -}}
{{- end -}}

{{/* The value if it is a string, otherwise empty. Other charts share `global`, and may give its keys other types. */}}
{{- define "oxetcd.ifString" }}{{ if kindIs "string" . }}{{ . }}{{ end }}{{ end -}}

{{/* A value as text. Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- define "oxetcd.text" }}{{ if kindIs "float64" . }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}{{ end -}}
