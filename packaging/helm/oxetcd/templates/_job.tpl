{{/* A selector without the component would match a Job's pod, which therefore gets another name label. */}}
{{- define "oxetcd.jobRelease" -}}
{{- $labels := include "oxetcd.release" . | fromYaml -}}
{{- if include "oxetcd.hasLegacySelector" . }}{{ $_ := set $labels "app.kubernetes.io/name" "oxetcd-job" }}{{ end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/*
A Job that fails the upgrade, before anything has changed, if etcdctl fails. Takes the root context, the Job's purpose, the
command and its flags. Render it only because of a lookup: Argo CD would run it before the Secrets exist.
*/}}
{{- define "oxetcd.preUpgradeJob" -}}
{{- $root := first . -}}
{{- $purpose := index . 1 -}}
{{- $name := include "oxetcd.name" $root -}}
{{- $secrets := pick (include "oxetcd.secrets" $root | fromJson) "auth" "client" -}}
{{- /* The NetworkPolicy of Bitnami's chart admits pods with the second label. */ -}}
{{- $labels := dict "app.kubernetes.io/component" $purpose (print $name "-client") "true" -}}
{{- $metadata := include "oxetcd.metadata" (list $root (print "-" $purpose | trunc (sub 63 (len $name) | int))) -}}
{{- /* The members' policy does not select the Job's pod, and is applied only after the Job. */ -}}
{{- with include "oxetcd.egress" $root -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- nindent 2 $metadata }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  podSelector: {matchLabels: {{ toJson $labels }}}
  policyTypes: [Egress]
  egress:
    {{- nindent 4 . }}
---
{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- nindent 2 $metadata }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- merge $labels (include "oxetcd.jobRelease" $root | fromYaml) ($root.Values.podLabels | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "oxetcd.pod" $root | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: etcdctl
          {{- include "oxetcd.container" $root | nindent 10 }}
          command: {{ splitList " " (index . 2) | toJson }}
          args:
            {{- range index . 3 }}
            - {{ quote . }}
            {{- end }}
            {{- if $root.Values.auth.existingSecret }}
            - --user=root
            {{- end }}
          env:
            {{- include "oxetcd.namespaceEnv" $root | nindent 12 }}
            {{- include "oxetcd.etcdctlEnv" $root | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {cpu: 500m, memory: 128Mi}
          volumeMounts: {{ include "oxetcd.secretMounts" $secrets | nindent 12 }}
      volumes: {{ include "oxetcd.secretVolumes" $secrets | nindent 8 }}
{{- end -}}
