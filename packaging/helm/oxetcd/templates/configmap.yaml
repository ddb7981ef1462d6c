{{- /* Settings that a member reads only at its start. They are not in the pod template, so a change restarts no member. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "oxetcd.metadata" (list . "-members") | nindent 2 }}
  {{- if include "oxetcd.hasDefaultPolicy" . }}
  annotations: {oxetcd/default-policy: "true"}
  {{- end }}
data:
  {{- $flags := include "oxetcd.settingsOf" (dict "args" .Values.extraArgs) | fromJson }}
  {{- range $name, $value := include "oxetcd.startVariables" . | fromYaml }}
  {{- if not (hasKey $flags $name) }}
  {{ $name }}: {{ quote $value }}
  {{- end }}
  {{- end }}

{{- define "oxetcd.startVariables" }}
{{- /* Kubernetes expands no variable here. In a copy of the namespace, --stateful-set maps these URLs to the pod's own. */}}
ETCD_INITIAL_CLUSTER: {{ include "oxetcd.members" . | quote }}
{{- with .Values.recovery.survivor }}
ETCD_AUTO_REJOIN_SURVIVOR: {{ quote . }}
{{- end }}
{{- with .Values.restore }}
{{- if .url }}
ETCD_INITIAL_RESTORE_URL: {{ quote .url }}
{{- with .toTime }}
ETCD_INITIAL_RESTORE_TO_TIME: {{ quote . }}
{{- end }}
{{- with .toRevision }}
ETCD_INITIAL_RESTORE_TO_REVISION: {{ int64 . | quote }}
{{- end }}
{{- with .timeline }}
ETCD_INITIAL_RESTORE_TIMELINE: {{ quote . }}
{{- end }}
{{- if .identitySecret }}
ETCD_INITIAL_RESTORE_IDENTITY: /etc/etcd/restore/identity
{{- end }}
{{- with .takeOverOnce }}
ETCD_INITIAL_RESTORE_TAKE_OVER_ONCE: {{ quote . }}
{{- end }}
{{- if not (has (kindOf .bumpRevision) (list "string" "invalid")) }}
ETCD_INITIAL_RESTORE_BUMP_REVISION: {{ int64 .bumpRevision | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
