{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "oxetcd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- /* The members, and the Jobs. */}}
    - from:
        - podSelector:
            matchLabels:
              {{- include "oxetcd.release" . | nindent 14 }}
        {{- if include "oxetcd.hasLegacySelector" . }}
        - podSelector:
            matchLabels:
              {{- include "oxetcd.jobRelease" . | nindent 14 }}
        {{- end }}
      ports: [{port: 2379}, {port: 2380}]
    {{- /* A rule with an empty list would admit everybody. */}}
    {{- with .Values.networkPolicy.clientsFrom }}
    - from: {{ toJson . }}
      ports: [{port: 2379}]
    {{- end }}
    {{- with .Values.networkPolicy.metricsFrom }}
    - from: {{ toJson . }}
      ports: [{port: 2381}]
    {{- end }}
{{- end }}
