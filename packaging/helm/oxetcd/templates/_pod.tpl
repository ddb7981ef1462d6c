{{/* What the members and the Jobs share. */}}

{{- define "oxetcd.pod" -}}
automountServiceAccountToken: false
{{- /* The variables of a Service named etcd would begin with ETCD_. */}}
enableServiceLinks: false
{{- /* A parent's values for Bitnami's chart may have `enabled` here. */}}
securityContext: {{ omit (.Values.podSecurityContext | default dict) "enabled" | toJson }}
{{- $pullSecrets := list }}
{{- $global := (.Values.global).imagePullSecrets }}
{{- range concat (kindIs "slice" $global | ternary $global list) (.Values.image.pullSecrets | default list) }}
{{- $pullSecrets = append $pullSecrets (include "oxetcd.ifString" (kindIs "map" . | ternary . (dict "name" .)).name) }}
{{- end }}
{{- with $pullSecrets | compact | uniq }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* global.imageRegistry replaces the repository's registry. A parent's image.registry only supplies a missing one. */}}
{{- define "oxetcd.image" -}}
{{- $own := regexFind "^(localhost|[^/]*[.:][^/]*)/" .Values.image.repository -}}
{{- $registry := coalesce (include "oxetcd.ifString" (.Values.global).imageRegistry) $own .Values.image.registry "" | default "" | trimSuffix "/" -}}
{{- list $registry (trimPrefix $own .Values.image.repository) | compact | join "/" }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "oxetcd.container" -}}
image: {{ include "oxetcd.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The Secrets that are mounted below /etc/etcd, by directory, as JSON. */}}
{{- define "oxetcd.secrets" -}}
{{- $tls := .Values.tls -}}
{{- $secrets := dict "auth" .Values.auth.existingSecret "jwt" .Values.auth.jwt.existingSecret "restore" .Values.restore.identitySecret -}}
{{- if include "oxetcd.standbyUrl" . }}{{ $_ := set $secrets "standby" .Values.standby.identitySecret }}{{ end -}}
{{- if $tls.client.enabled -}}
{{- $_ := set $secrets "client" ($tls.client.existingSecret | default (print (include "oxetcd.name" .) "-client-tls")) -}}
{{- end -}}
{{- if and $tls.peer.enabled (not $tls.peer.auto) -}}
{{- $_ := set $secrets "peer" ($tls.peer.existingSecret | default (print (include "oxetcd.name" .) "-peer-tls")) -}}
{{- end -}}
{{- range $directory, $name := $secrets }}{{ if not $name }}{{ $_ := unset $secrets $directory }}{{ end }}{{ end -}}
{{- toJson $secrets -}}
{{- end -}}

{{- define "oxetcd.secretVolumes" -}}
{{- range $directory, $name := . }}
- name: {{ $directory }}
  secret: {secretName: {{ quote $name }}, defaultMode: 288}
{{- end }}
{{- end -}}

{{- define "oxetcd.secretMounts" -}}
{{- range $directory, $_ := . }}
- {name: {{ $directory }}, mountPath: /etc/etcd/{{ $directory }}, readOnly: true}
{{- end }}
{{- end -}}

{{/* It must precede the variables that refer to it. */}}
{{- define "oxetcd.namespaceEnv" -}}
- name: {{ include "oxetcd.namespaceVariable" . }}
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- end -}}

{{/* With these, etcdctl needs only --user root. */}}
{{- define "oxetcd.etcdctlEnv" -}}
{{- with .Values.tls.client }}
{{- if .enabled }}
- {name: ETCDCTL_CACERT, value: "/etc/etcd/client/{{ .files.ca }}"}
{{- end }}
{{- if .requireClientCertificate }}
- {name: ETCDCTL_CERT, value: "/etc/etcd/client/{{ .files.cert }}"}
- {name: ETCDCTL_KEY, value: "/etc/etcd/client/{{ .files.key }}"}
{{- end }}
{{- end }}
{{- if .Values.auth.existingSecret }}
- {name: ETCDCTL_PASSWORD_FILE, value: "/etc/etcd/auth/{{ .Values.auth.passwordKey }}"}
{{- end }}
{{- end -}}
