{{- /*
Removes members before their pods are deleted, which could otherwise cost the quorum. It runs again afterwards, for a pod
that was still joining.
It must succeed if the release is known to shrink. In a rollback or under `helm template` that is unknown, so there it must
not block the repair of a cluster that is down.
*/ -}}
{{- if .Values.scaleDownHook.enabled -}}
{{- $name := include "oxetcd.name" . -}}
{{- $secrets := pick (include "oxetcd.secrets" . | fromJson) "auth" "client" -}}
{{- $current := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int -}}
{{- /* `kubectl scale` removes pods and leaves their members. */ -}}
{{- with dig "data" "ETCD_INITIAL_CLUSTER" "" (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")) -}}
{{- $current = max $current (len (splitList "," .)) | int -}}
{{- end -}}
{{- $hooks := dict "rollback" false -}}
{{- if or (not $current) (gt $current (int .Values.replicas)) }}{{ $_ := set $hooks "upgrade" (gt $current 0) }}{{ end -}}
{{- $endpoints := list -}}
{{- /* Also pods that are to go, however many there are: they may be the only ones that serve. */ -}}
{{- range until (int (max $current (add .Values.replicas 4))) -}}
{{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:2379" (include "oxetcd.clientScheme" $) $name . (include "oxetcd.domain" $)) -}}
{{- end -}}
{{- range $hook, $mustSucceed := $hooks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "oxetcd.metadata" (list $ (print "-" $hook)) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-{{ $hook }},post-{{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "oxetcd.release" $ | nindent 8 }}
        app.kubernetes.io/component: scale-down
        {{- with $.Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "oxetcd.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: etcdctl
          {{- include "oxetcd.container" $ | nindent 10 }}
          command: [etcdctl, member, prune]
          args:
            - --keep={{ include "oxetcd.members" $ }}
            - --endpoints={{ join "," $endpoints }}
            {{- if $.Values.auth.existingSecret }}
            - --user=root
            {{- end }}
            {{- if not $mustSucceed }}
            - --if-available
            - --wait-timeout=20s
            {{- end }}
          env:
            # A pod that stays may not have joined yet. As a variable, an older image ignores it.
            - {name: ETCDCTL_ALLOW_MISSING, value: "true"}
            {{- with include "oxetcd.etcdctlEnv" $ | trim }}{{ nindent 12 . }}{{ end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {cpu: 500m, memory: 128Mi}
          volumeMounts: {{ include "oxetcd.secretMounts" $secrets | nindent 12 }}
      volumes: {{ include "oxetcd.secretVolumes" $secrets | nindent 8 }}
{{- end }}
{{- end }}
