{{- /* For a standby's one pod, a budget would do nothing but block drains while that pod lags. */ -}}
{{- if and .Values.podDisruptionBudget.enabled (not (include "oxetcd.standbyUrl" .)) -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "oxetcd.selector" . | nindent 6 }}
{{- end }}
