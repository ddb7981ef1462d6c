{{/* Names and selectors equal those of Bitnami's chart, so that a release can change between the two in place. */}}

{{- define "oxetcd.name" -}}
{{- $app := .Values.nameOverride | default "etcd" -}}
{{- $release := replace "." "-" .Release.Name -}}
{{- $name := .Values.fullnameOverride | default (contains $app $release | ternary $release (print $release "-" $app)) -}}
{{- /* Kubernetes appends 11 characters for a label of the pods, which may have 63. */ -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s is longer than 52 characters; set fullnameOverride" $name) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* The two labels that the pods of every version of both charts have. podLabels may replace their values. */}}
{{- define "oxetcd.release" -}}
{{- $labels := dict "app.kubernetes.io/name" (.Values.nameOverride | default "etcd") "app.kubernetes.io/instance" .Release.Name -}}
{{- merge (pick (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance") $labels | toYaml -}}
{{- end -}}

{{/* Not empty if the selector lacks the component, as in Bitnami's chart 8. It is immutable, so a running StatefulSet decides. */}}
{{- define "oxetcd.hasLegacySelector" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "oxetcd.name" .) -}}
  {{- if not (dig "matchLabels" "app.kubernetes.io/component" "" .spec.selector) }}true{{ end -}}
{{- else -}}
  {{- if .Values.legacySelector }}true{{ end -}}
{{- end -}}
{{- end -}}

{{- define "oxetcd.selector" -}}
{{ include "oxetcd.release" . }}
{{- if not (include "oxetcd.hasLegacySelector" .) }}
app.kubernetes.io/component: etcd
{{- end }}
{{- end -}}

{{/*
Under `helm template`, where even a lookup of a list is empty, legacySelector may be wrong. Kubernetes then rejects the
StatefulSet but accepts the Services, so these select by the labels that the pods have either way.
*/}}
{{- define "oxetcd.serviceSelector" -}}
{{- include (lookup "apps/v1" "StatefulSet" .Release.Namespace "" | empty | ternary "oxetcd.release" "oxetcd.selector") . -}}
{{- end -}}

{{/* The labels of the members' pods and of the Services, whatever the selector. */}}
{{- define "oxetcd.component" -}}
{{ include "oxetcd.release" . }}
app.kubernetes.io/component: etcd
{{- end -}}

{{- define "oxetcd.podLabels" -}}
{{- merge (include "oxetcd.component" . | fromYaml) (.Values.podLabels | default dict) | toYaml -}}
{{- end -}}

{{- define "oxetcd.labels" -}}
{{ include "oxetcd.component" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The metadata of an object; takes the root context, the suffix of its name and further labels. */}}
{{- define "oxetcd.metadata" -}}
{{- $root := first . -}}
name: {{ include "oxetcd.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "oxetcd.labels" $root | nindent 2 }}
  {{- range slice . 2 }}{{ with . }}{{ toYaml . | nindent 2 }}{{ end }}{{ end }}
{{- end -}}

{{/* What follows a pod's name in its host name. */}}
{{- define "oxetcd.domain" -}}
{{ include "oxetcd.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The same for `args` and `env`. A pod that is restored into another namespace must not use the original's host names. */}}
{{- define "oxetcd.podDomain" -}}
{{ include "oxetcd.name" . }}-headless.$({{ include "oxetcd.namespaceVariable" . }}).svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The variable with the pod's namespace. A POD_NAMESPACE in extraEnv may have any value, so the chart then takes another name. */}}
{{- define "oxetcd.namespaceVariable" -}}
{{- $extra := include "oxetcd.settingsOf" (dict "env" .Values.extraEnv) | fromJson -}}
{{- hasKey $extra "POD_NAMESPACE" | ternary "CHART_POD_NAMESPACE" "POD_NAMESPACE" -}}
{{- end -}}

{{- define "oxetcd.clientScheme" }}{{ .Values.tls.client.enabled | ternary "https" "http" }}{{ end -}}
{{- define "oxetcd.peerScheme" }}{{ .Values.tls.peer.enabled | ternary "https" "http" }}{{ end -}}

{{/* The members, in the format of --initial-cluster. */}}
{{- define "oxetcd.members" -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" (include "oxetcd.name" $) $ordinal -}}
{{ if $ordinal }},{{ end }}{{ $pod }}={{ include "oxetcd.peerScheme" $ }}://{{ $pod }}.{{ include "oxetcd.domain" $ }}:2380
{{- end -}}
{{- end -}}

{{/* The same for `args` and `env`. */}}
{{- define "oxetcd.podMembers" -}}
{{- include "oxetcd.members" . | replace (include "oxetcd.domain" .) (include "oxetcd.podDomain" .) -}}
{{- end -}}

{{/* Empty unless the release is a standby. With --reuse-values, a release of an older chart has no `standby` at all. */}}
{{- define "oxetcd.standbyUrl" }}{{ (.Values.standby).url | default "" }}{{ end -}}

{{/* Not empty unless rbac.create is false. A release of an older chart has no `rbac` either. */}}
{{- define "oxetcd.createsRole" }}{{ if ne (toString (.Values.rbac).create) "false" }}true{{ end }}{{ end -}}
