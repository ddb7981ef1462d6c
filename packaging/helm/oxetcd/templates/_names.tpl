{{/* Names and selectors equal those of Bitnami's chart, so that a release can change between the two in place. */}}

{{- define "oxetcd.name" -}}
{{- $app := .Values.nameOverride | default "etcd" -}}
{{- $name := .Values.fullnameOverride | default (contains $app .Release.Name | ternary .Release.Name (print .Release.Name "-" $app)) -}}
{{- if gt (len $name) 50 }}{{ fail (printf "the name %s is longer than 50 characters; set fullnameOverride" $name) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{- define "oxetcd.release" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "etcd" | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "oxetcd.selector" -}}
{{ include "oxetcd.release" . }}
app.kubernetes.io/component: etcd
{{- end -}}

{{- define "oxetcd.labels" -}}
{{ include "oxetcd.selector" . }}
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

{{- define "oxetcd.clientScheme" }}{{ .Values.tls.client.enabled | ternary "https" "http" }}{{ end -}}
{{- define "oxetcd.peerScheme" }}{{ .Values.tls.peer.enabled | ternary "https" "http" }}{{ end -}}

{{/* The members, in the format of --initial-cluster. */}}
{{- define "oxetcd.members" -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" (include "oxetcd.name" $) $ordinal -}}
{{ if $ordinal }},{{ end }}{{ $pod }}={{ include "oxetcd.peerScheme" $ }}://{{ $pod }}.{{ include "oxetcd.domain" $ }}:2380
{{- end -}}
{{- end -}}

{{/* Empty unless the release is a standby. With --reuse-values, a release of an older chart has no `standby` at all. */}}
{{- define "oxetcd.standbyUrl" }}{{ (.Values.standby).url | default "" }}{{ end -}}

{{/* Not empty unless rbac.create is false. A release of an older chart has no `rbac` either. */}}
{{- define "oxetcd.createsRole" }}{{ if ne (toString (.Values.rbac).create) "false" }}true{{ end }}{{ end -}}
