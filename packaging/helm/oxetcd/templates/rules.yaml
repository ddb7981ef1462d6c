{{- /* Mounted even without rules, so that the first one needs no restart. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "oxetcd.metadata" (list . "-rules") | nindent 2 }}
data:
  rules.yaml: {{ .Values.rules | default dict | toYaml | quote }}
