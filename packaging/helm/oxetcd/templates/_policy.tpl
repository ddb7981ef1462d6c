{{/*
Not empty if the release has a NetworkPolicy without asking for one. A new release does, and notes that on its ConfigMap. Any
other stays as it is, since a policy could cut off its clients.
*/}}
{{- define "oxetcd.hasDefaultPolicy" -}}
{{- if not (kindIs "bool" .Values.networkPolicy.enabled) -}}
  {{- $name := include "oxetcd.name" . -}}
  {{- $isNew := and (not .Release.IsUpgrade) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
  {{- $members := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members") -}}
  {{- if or $isNew (dig "metadata" "annotations" "oxetcd/default-policy" "" $members) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{- define "oxetcd.hasPolicy" -}}
{{- if or .Values.networkPolicy.enabled (include "oxetcd.hasDefaultPolicy" .) }}true{{ end -}}
{{- end -}}

{{/* Not empty if the default policy admits clients from anywhere: they must authenticate, and clientsFrom is unchanged. */}}
{{- define "oxetcd.admitsAllClients" -}}
{{- $hasAuth := and .Values.auth.existingSecret (not .Values.auth.turningOff) -}}
{{- $hasMutualTls := and .Values.tls.client.enabled .Values.tls.client.requireClientCertificate -}}
{{- $isUnchanged := eq (toJson .Values.networkPolicy.clientsFrom) `[{"podSelector":{}}]` -}}
{{- if and (or $hasAuth $hasMutualTls) $isUnchanged (include "oxetcd.hasDefaultPolicy" .) }}true{{ end -}}
{{- end -}}

{{/* The spec of the members' NetworkPolicy. */}}
{{- define "oxetcd.policySpec" -}}
{{- $egress := include "oxetcd.egress" . -}}
podSelector:
  matchLabels:
    {{- include "oxetcd.selector" . | nindent 4 }}
policyTypes: [Ingress{{ if $egress }}, Egress{{ end }}]
ingress:
  {{- /* The members, and the Jobs. */}}
  - from:
      - podSelector:
          matchLabels:
            {{- include "oxetcd.release" . | nindent 12 }}
      {{- if include "oxetcd.hasLegacySelector" . }}
      - podSelector:
          matchLabels:
            {{- include "oxetcd.jobRelease" . | nindent 12 }}
      {{- end }}
    ports: [{port: 2379}, {port: 2380}]
  {{- /* A rule with an empty list would admit everybody. */}}
  {{- if include "oxetcd.admitsAllClients" . }}
  - ports: [{port: 2379}]
  {{- else if .Values.networkPolicy.clientsFrom }}
  - from: {{ toJson .Values.networkPolicy.clientsFrom }}
    ports: [{port: 2379}]
  {{- end }}
  {{- with .Values.networkPolicy.metricsFrom }}
  - from: {{ toJson . }}
    ports: [{port: 2381}]
  {{- end }}
  {{- range .Values.networkPolicy.ingress }}
  - {{ toJson . }}
  {{- end }}
{{- with $egress }}
egress:
  {{- nindent 2 . }}
{{- end }}
{{- end -}}

{{/* The egress rules of the members and the Jobs. Empty if the chart leaves egress to other policies. */}}
{{- define "oxetcd.egress" -}}
{{- with and (kindIs "slice" .Values.networkPolicy.egress) .Values.networkPolicy.egress -}}
- to:
    - podSelector:
        matchLabels:
          {{- include "oxetcd.selector" $ | nindent 10 }}
  ports: [{port: 2379}, {port: 2380}]
- ports: [{port: 53, protocol: UDP}, {port: 53}]
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end -}}
{{- end -}}

{{/* The templates below evaluate policies. Each prints nothing for "no". */}}

{{/* Whether a label selector matches. Takes the selector and the labels. */}}
{{- define "oxetcd.selects" -}}
{{- $labels := last . -}}
{{- $matches := true -}}
{{- range $key, $value := (first .).matchLabels -}}
  {{- $matches = and $matches (hasKey $labels $key) (eq (get $labels $key) $value) -}}
{{- end -}}
{{- range (first .).matchExpressions -}}
  {{- $isFound := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) .values)) -}}
  {{- $matches = and $matches (eq $isFound (has .operator (list "In" "Exists"))) -}}
{{- end -}}
{{- if $matches }}true{{ end -}}
{{- end -}}

{{/* Whether a rule applies to all of a NetworkPolicyPort. Takes the rule and the port; an empty one means every protocol. */}}
{{- define "oxetcd.hasPort" -}}
{{- $wanted := last . -}}
{{- range (first .).ports -}}
  {{- if and $wanted (eq (.protocol | default "TCP") ($wanted.protocol | default "TCP")) -}}
    {{- $isInRange := and (int $wanted.port) (le (int .port) (int $wanted.port)) (le (max $wanted.port $wanted.endPort) (max .port .endPort)) -}}
    {{- $hasName := and (kindIs "string" .port) (eq .port (toString $wanted.port)) -}}
    {{- if or (not .port) $isInRange $hasName }}true{{ end -}}
  {{- end -}}
{{- else -}}
  true
{{- end -}}
{{- end -}}

{{/* Whether a rule allows something that a list of rules does not. Takes the rule and the list. Peers are compared literally. */}}
{{- define "oxetcd.exceeds" -}}
{{- $rule := first . -}}
{{- range $peer := coalesce $rule.from $rule.to (list dict) -}}
  {{- range $port := $rule.ports | default (list dict) -}}
    {{- $isAllowed := false -}}
    {{- range last $ -}}
      {{- $peers := or .from .to -}}
      {{- if and (or (not $peers) (has $peer $peers)) (include "oxetcd.hasPort" (list . $port)) }}{{ $isAllowed = true }}{{ end -}}
    {{- end -}}
    {{- if not $isAllowed }}true{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Whether any of the rules may allow any of the TCP ports. Takes the rules, the ports, and the labels of the pod at the other
end, which are empty if that is no pod. Addresses and namespaces are assumed to match.
*/}}
{{- define "oxetcd.mayAllow" -}}
{{- $labels := last . -}}
{{- range $rule := first . -}}
  {{- range coalesce .from .to (list dict) -}}
    {{- if or (not .) .ipBlock (and $labels (include "oxetcd.selects" (list (.podSelector | default dict) $labels))) -}}
      {{- range index $ 1 }}{{ include "oxetcd.hasPort" (list $rule (dict "port" .)) }}{{ end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
