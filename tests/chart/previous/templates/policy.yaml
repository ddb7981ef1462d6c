{{- with .Values.policy }}
{{- $own := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" "etcd" }}
{{- $members := dict "podSelector" (dict "matchLabels" (merge (dict) $own $.Values.podLabels)) | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: etcd}
spec:
  podSelector: {matchLabels: {{ toJson $own }}}
  {{- if eq . "closed" }}
  ingress:
    - {ports: [{port: 2379}, {port: 2380}], from: [{podSelector: {matchLabels: {etcd-client: "true"}}}, {{ $members }}]}
    - {ports: [{port: sidecar}], from: [{ipBlock: {cidr: 198.51.100.0/24}}]}
  egress:
    - {ports: [{port: 53, protocol: UDP}, {port: 53}]}
    - {ports: [{port: 2379}, {port: 2380}], to: [{{ $members }}]}
    - {ports: [{port: 9000, endPort: 9001}], to: [{ipBlock: {cidr: 203.0.113.0/24}}]}
  {{- else }}
  ingress: [{ports: [{port: 2379}, {port: 2380}]}]
  {{- if eq . "open" }}
  egress: [{}]
  {{- end }}
  {{- end }}
{{- end }}
