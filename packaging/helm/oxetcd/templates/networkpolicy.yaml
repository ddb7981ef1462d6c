{{- if include "oxetcd.hasPolicy" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
spec:
  {{- include "oxetcd.policySpec" . | nindent 2 }}
{{- end }}
