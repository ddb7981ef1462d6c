{{- /* Secrets that Bitnami's chart made for this release. Helm would delete them if this chart did not list them too. */ -}}
{{- range $name := include "oxetcd.secrets" . | fromJson | values | uniq | sortAlpha }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace $name }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret }}
{{- $apps := list ($.Values.nameOverride | default "etcd") (get (include "oxetcd.release" $ | fromYaml) "app.kubernetes.io/name") }}
{{- $isOfEtcd := has (dig "metadata" "labels" "app.kubernetes.io/name" "" $secret) $apps }}
{{- if and (eq $owner $.Release.Name) $isOfEtcd }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "oxetcd.labels" $ | nindent 4 }}
  annotations:
    {{- /* The volumes and the backup outlive the release, and need the same password. */}}
    helm.sh/resource-policy: keep
type: {{ $secret.type }}
data: {{ toJson $secret.data }}
{{- end }}
{{- end }}
