{{/* A quantity in bytes. The API server rewrites 1.5Gi as 1536Mi, and 1.1Gi as 1181116006400m. */}}
{{- define "oxetcd.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 -}}
{{- $_ := merge $units (dict "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50) -}}
{{- $unit := regexFind "[a-zA-Z]*$" . -}}
{{- mulf (trimSuffix $unit .) (get $units $unit) | ceil | int64 -}}
{{- end -}}

{{/* The class for new claims. "-" stands for the empty name, which turns dynamic provisioning off. */}}
{{- define "oxetcd.storageClass" -}}
{{- $global := include "oxetcd.ifString" (.Values.global).storageClass -}}
{{- $default := include "oxetcd.ifString" (.Values.global).defaultStorageClass -}}
{{- coalesce .Values.persistence.storageClass $global $default | default "" -}}
{{- end -}}

{{/* The values that the immutable claim template requires, unless they are set. Takes the root context and the StatefulSet. */}}
{{- define "oxetcd.claimValues" -}}
{{- $root := first . -}}
{{- $persistence := $root.Values.persistence -}}
{{- range (last .).spec.volumeClaimTemplates -}}
  {{- if eq .metadata.name "data" -}}
    {{- $size := .spec.resources.requests.storage -}}
    {{- $class := hasKey .spec "storageClassName" | ternary (.spec.storageClassName | default "-") "" -}}
    {{- /* A global class is for new claim templates only. */ -}}
    {{- $isGlobal := and (not $persistence.storageClass) (include "oxetcd.storageClass" $root) -}}
    {{- $isSameClass := or $isGlobal (eq $class ($persistence.storageClass | default "")) (and (eq $class "-") (not $persistence.storageClass)) -}}
    {{- if not (and $isSameClass (eq (include "oxetcd.bytes" $size) (include "oxetcd.bytes" $persistence.size))) -}}
      persistence.size={{ $size }} and persistence.storageClass={{ quote $class }}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects an installation whose pods are all empty and would found a cluster, while claims of further pods hold an older one. */}}
{{- define "oxetcd.foundingChecks" -}}
{{- $name := include "oxetcd.name" . -}}
{{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
  {{- $unused := list -}}
  {{- $isAnyUsed := false -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
    {{- if and (regexMatch (printf "^data-%s-[0-9]+$" (regexQuoteMeta $name)) .metadata.name) (not .metadata.deletionTimestamp) -}}
      {{- if lt (splitList "-" .metadata.name | last | atoi) (int $.Values.replicas) }}{{ $isAnyUsed = true }}
      {{- else }}{{ $unused = append $unused .metadata.name }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- if and $unused (not $isAnyUsed) -}}
    {{- fail (printf "the pods would start a new cluster beside the data in the claims %s; delete those, or raise replicas to use them" (join ", " $unused)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
