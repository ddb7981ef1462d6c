{{- $name := include "oxetcd.name" . -}}
{{- range $side := list "client" "peer" }}
{{- $tls := get $.Values.tls $side }}
{{- if and $tls.enabled (not $tls.existingSecret) (not $tls.auto) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "oxetcd.metadata" (list $ (print "-" $side)) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $side }}-tls
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
  commonName: {{ $name }}-{{ $side }}
  {{- /* Members also connect with these certificates. */}}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  dnsNames:
    - "*.{{ include "oxetcd.domain" $ }}"
    {{- if eq $side "client" }}
    {{- $service := printf "%s.%s" $name $.Release.Namespace }}
    {{- $names := list $name $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain) "localhost" }}
    {{- range concat $names $.Values.tls.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
  ipAddresses: [127.0.0.1]
    {{- end }}
{{- end }}
{{- end }}
