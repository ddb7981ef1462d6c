{{/* The flags of a member, one per line. Those that must not restart it when they change are in configmap.yaml. */}}
{{- define "oxetcd.flags" -}}
{{- $host := print "$(POD_NAME)." (include "oxetcd.podDomain" .) -}}
--name=$(POD_NAME)
--data-dir=/var/lib/etcd/data
--listen-client-urls={{ include "oxetcd.clientScheme" . }}://0.0.0.0:2379
--advertise-client-urls={{ include "oxetcd.clientScheme" . }}://{{ $host }}:2379
--listen-peer-urls={{ include "oxetcd.peerScheme" . }}://0.0.0.0:2380
--initial-advertise-peer-urls={{ include "oxetcd.peerScheme" . }}://{{ $host }}:2380
--listen-metrics-urls=http://0.0.0.0:2381
--auto-rejoin
--auto-rejoin-removed
--auto-maintenance
--auto-compaction-mode={{ .Values.autoCompaction.mode }}
{{- $retention := .Values.autoCompaction.retention }}
--auto-compaction-retention={{ kindIs "string" $retention | ternary $retention (int64 $retention) }}
--quota-backend-bytes={{ int64 .Values.quotaBackendBytes }}
--rules-file=/etc/etcd/rules/rules.yaml
{{- if not (has .Values.holdClusterVersion (list "" "none")) }}
--hold-cluster-version={{ .Values.holdClusterVersion }}
{{- end }}

{{- with .Values.audit }}
{{- if .enabled }}
--audit-log={{ .path | default "stdout" }}
--audit-level={{ .level | default "writes" }}
{{- with .excludePrefixes }}
--audit-exclude-prefixes={{ join "," . }}
{{- end }}
{{- with .excludeUsers }}
--audit-exclude-users={{ join "," . }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.auth }}
{{- if .existingSecret }}
{{- if not .turningOff }}
--root-password-file=/etc/etcd/auth/{{ .passwordKey }}
{{- end }}
--auto-rejoin-user=root
--auto-rejoin-password-file=/etc/etcd/auth/{{ .passwordKey }}
{{- end }}
{{- if .jwt.existingSecret }}
--auth-token=jwt,priv-key=/etc/etcd/jwt/{{ .jwt.key }},sign-method={{ .jwt.signMethod }},ttl={{ .jwt.ttl }}
{{- end }}
{{- end }}

{{- with .Values.tls.client }}
{{- if .enabled }}
--cert-file=/etc/etcd/client/{{ .files.cert }}
--key-file=/etc/etcd/client/{{ .files.key }}
--auto-rejoin-trusted-ca-file=/etc/etcd/client/{{ .files.ca }}
{{- end }}
{{- if .requireClientCertificate }}
--client-cert-auth
--trusted-ca-file=/etc/etcd/client/{{ .files.ca }}
--auto-rejoin-cert-file=/etc/etcd/client/{{ .files.cert }}
--auto-rejoin-key-file=/etc/etcd/client/{{ .files.key }}
{{- end }}
{{- end }}

{{- with .Values.tls.peer }}
{{- if .auto }}
--peer-auto-tls
{{- else if .enabled }}
--peer-cert-file=/etc/etcd/peer/{{ .files.cert }}
--peer-key-file=/etc/etcd/peer/{{ .files.key }}
--peer-trusted-ca-file=/etc/etcd/peer/{{ .files.ca }}
--peer-client-cert-auth
{{- with .existingSecret | empty | ternary (print (include "oxetcd.name" $) "-peer") .allowedCN }}
--peer-cert-allowed-cn={{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.backup }}
{{- if .url }}
--backup-url={{ .url }}
--backup-retention={{ .retention }}
--backup-max-lag={{ .maxLag }}
{{- with .recipients }}
--backup-recipients={{ join "," . }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.standby }}
{{- if .url }}
--standby-url={{ .url }}
{{- with .maxLag }}
--standby-max-lag={{ . }}
{{- end }}
{{- if .identitySecret }}
--standby-identity=/etc/etcd/standby/identity
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
