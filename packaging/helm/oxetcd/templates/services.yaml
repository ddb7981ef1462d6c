apiVersion: v1
kind: Service
metadata:
  {{- include "oxetcd.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "oxetcd.serviceSpec" . | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "oxetcd.metadata" (list . "-headless") | nindent 2 }}
spec:
  clusterIP: None
  {{- /* Peers must reach a member before it is ready. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "oxetcd.serviceSelector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
