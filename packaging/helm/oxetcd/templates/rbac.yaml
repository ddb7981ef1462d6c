{{- /* The members read their StatefulSet, to learn which pods are wanted. */ -}}
{{- if include "oxetcd.createsRole" . -}}
{{- $name := include "oxetcd.name" . -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "oxetcd.metadata" (list . "-members") | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "oxetcd.metadata" (list . "-members") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-members}
subjects:
  {{- /* Without a namespace it is the RoleBinding's, also after a restore into another one. */}}
  - {kind: ServiceAccount, name: {{ quote $name }}}
{{- end }}
