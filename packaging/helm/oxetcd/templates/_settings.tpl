{{/* etcd exits if a setting is both a flag and a variable, even an empty one. So the chart leaves out what extraArgs or extraEnv sets. */}}

{{/* The name of the variable for a flag such as --log-level=warn. */}}
{{- define "oxetcd.variableOf" }}ETCD_{{ splitList "=" . | first | trimPrefix "--" | replace "-" "_" | upper }}{{ end -}}

{{/* A container's `args` and `env` by the names of the variables, as JSON. A value from valueFrom is "?". */}}
{{- define "oxetcd.settingsOf" -}}
{{- $settings := dict -}}
{{- range .env }}{{ $_ := set $settings .name (empty .valueFrom | ternary (.value | default "" | toString) "?") }}{{ end -}}
{{- range .args -}}
  {{- if hasPrefix "--" . -}}
    {{- $_ := set $settings (include "oxetcd.variableOf" .) (contains "=" . | ternary (regexSplit "=" . 2 | last) "true") -}}
  {{- end -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}

{{/* The flags of a member, as JSON. */}}
{{- define "oxetcd.args" -}}
{{- $variables := include "oxetcd.settingsOf" (dict "env" .Values.extraEnv) | fromJson -}}
{{- $args := list -}}
{{- range include "oxetcd.flags" . | splitList "\n" -}}
  {{- if not (hasKey $variables (include "oxetcd.variableOf" .)) }}{{ $args = append $args . }}{{ end -}}
{{- end -}}
{{- concat $args (.Values.extraArgs | default list) | toJson -}}
{{- end -}}

{{/* What a member ends up with from those flags and extraEnv, as JSON. */}}
{{- define "oxetcd.settings" -}}
{{- include "oxetcd.settingsOf" (dict "args" (include "oxetcd.args" . | fromJsonArray) "env" .Values.extraEnv) -}}
{{- end -}}

{{/* The chart's own variables in the pod template. Unlike a flag, one that an older image does not know is ignored. */}}
{{- define "oxetcd.variables" -}}
{{- /* --stateful-set needs --auto-rejoin, and the pod's name in --name and in the peer URL. extraArgs or a configuration file may override them. */}}
{{- $settings := include "oxetcd.settings" . | fromJson }}
{{- $rejoins := not (has (lower $settings.ETCD_AUTO_REJOIN) (list "false" "f" "0")) }}
{{- $hasPodName := and (eq $settings.ETCD_NAME "$(POD_NAME)") (contains "://$(POD_NAME)." $settings.ETCD_INITIAL_ADVERTISE_PEER_URLS) }}
{{- if and $rejoins $hasPodName (not $settings.ETCD_CONFIG_FILE) }}
- {name: ETCD_STATEFUL_SET, value: {{ include "oxetcd.name" . | quote }}}
{{- with include "oxetcd.otherTokenPath" . }}
- {name: ETCD_STATEFUL_SET_TOKEN_DIR, value: {{ . }}}
{{- end }}
{{- end }}
{{- if include "oxetcd.standbyUrl" . }}
{{- /* A standby must name only itself, also if it restarts after an upgrade has put more members into the ConfigMap. */}}
- {name: ETCD_INITIAL_CLUSTER, value: {{ include "oxetcd.podMembers" . | quote }}}
{{- end }}
{{- if .Values.tls.client.enabled }}
- {name: ETCDCTL_ENDPOINTS, value: "https://$(POD_NAME).{{ include "oxetcd.podDomain" . }}:2379"}
{{- end }}
{{- include "oxetcd.etcdctlEnv" . }}
{{- end -}}

{{/* The `env` of a member. Server-side apply rejects a name that occurs twice. */}}
{{- define "oxetcd.env" -}}
{{- $extra := include "oxetcd.settingsOf" (dict "args" .Values.extraArgs "env" .Values.extraEnv) | fromJson -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{ include "oxetcd.namespaceEnv" . }}
{{- range include "oxetcd.variables" . | fromYamlArray }}
{{- if not (hasKey $extra .name) }}
- {name: {{ .name }}, value: {{ quote .value }}}
{{- end }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if ne .name "POD_NAME" }}
{{ list . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Where the token goes if extraVolumeMounts has something at, above or below the standard path. Otherwise empty. */}}
{{- define "oxetcd.otherTokenPath" -}}
{{- $path := "" -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if regexMatch "^(/var)?/run(/secrets(/kubernetes.io(/serviceaccount(/.*)?)?)?)?$" (toString .mountPath | clean) -}}
    {{- $path = "/etc/etcd/stateful-set" -}}
  {{- end -}}
{{- end -}}
{{- $path -}}
{{- end -}}

{{- define "oxetcd.settingChecks" -}}
{{- $variables := include "oxetcd.settingsOf" (dict "env" .Values.extraEnv) | fromJson -}}
{{- range .Values.extraArgs -}}
  {{- $name := include "oxetcd.variableOf" . -}}
  {{- if hasKey $variables $name }}{{ fail (printf "etcd would exit, because extraArgs has %s and extraEnv has %s; remove one" . $name) }}{{ end -}}
{{- end -}}
{{- /* The volumes, the member list and the checks of later upgrades depend on these. */ -}}
{{- $fixed := "^--(name|data-dir|initial-advertise-peer-urls|listen-peer-urls|root-password-file|standby-url)=" -}}
{{- range include "oxetcd.flags" . | splitList "\n" -}}
  {{- $name := include "oxetcd.variableOf" . -}}
  {{- if and (regexMatch $fixed .) (hasKey $variables $name) }}{{ fail (printf "the chart needs its own %s; remove %s from extraEnv" . $name) }}{{ end -}}
{{- end -}}
{{- $podNameFields := list "metadata.name" "metadata.labels['statefulset.kubernetes.io/pod-name']" -}}
{{- range .Values.extraEnv -}}
  {{- if and (eq .name "POD_NAME") (not (has (dig "valueFrom" "fieldRef" "fieldPath" "" .) $podNameFields)) -}}
    {{- fail "the chart sets POD_NAME to the pod's name; remove it from extraEnv" -}}
  {{- end -}}
{{- end -}}
{{- end -}}
