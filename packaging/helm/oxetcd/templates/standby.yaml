{{- /*
Fails an upgrade that clears standby.url before the promotion, because the pod would not start again. Only a promoted
member serves this linearizable read.
*/ -}}
{{- $name := include "oxetcd.name" . -}}
{{- $running := dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | toJson -}}
{{- if and (contains "--standby-url" $running) (not (include "oxetcd.standbyUrl" .)) -}}
{{- $secrets := pick (include "oxetcd.secrets" . | fromJson) "auth" "client" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "oxetcd.metadata" (list . "-is-promoted") | nindent 2 }}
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
        {{- include "oxetcd.release" . | nindent 8 }}
        app.kubernetes.io/component: is-promoted
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "oxetcd.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: etcdctl
          {{- include "oxetcd.container" . | nindent 10 }}
          command: [etcdctl, get, health]
          args:
            - --keys-only
            - --endpoints={{ include "oxetcd.clientScheme" . }}://{{ $name }}-0.{{ include "oxetcd.domain" . }}:2379
            - --dial-timeout=15s
            - --command-timeout=15s
            {{- if .Values.auth.existingSecret }}
            - --user=root
            {{- end }}
          env: {{ include "oxetcd.etcdctlEnv" . | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {cpu: 500m, memory: 128Mi}
          volumeMounts: {{ include "oxetcd.secretMounts" $secrets | nindent 12 }}
      volumes: {{ include "oxetcd.secretVolumes" $secrets | nindent 8 }}
{{- end }}
