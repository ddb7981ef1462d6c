apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
