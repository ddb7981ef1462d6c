{{/* The checks of _adoption.tpl that keep NetworkPolicies from allowing less than now, or more than the values say. */}}
{{- define "oxetcd.adoptPolicies" -}}
{{- $release := .root.Release }}
{{- $labels := include "oxetcd.podLabels" .root | fromYaml }}
{{- /* The specs that will apply to the new pods. */}}
{{- $specs := list }}
{{- $replacement := "" }}
{{- if .values.networkPolicy.enabled }}{{ $specs = list (include "oxetcd.policySpec" .root | fromYaml) }}{{ end }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" $release.Namespace "").items }}
  {{- $isOwned := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $release.Name }}
  {{- /* Rendered manifests lack that annotation. */}}
  {{- $isOfChart := hasPrefix "etcd-" (dig "labels" "helm.sh/chart" "" .metadata) }}
  {{- if and (eq .metadata.name $.set.metadata.name) (or $isOwned $isOfChart) }}
    {{- $replacement = include "oxetcd.replacePolicy" (list $.root .spec) | trim }}
  {{- else }}
    {{- if include "oxetcd.selects" (list .spec.podSelector $labels) }}{{ $specs = append $specs .spec }}{{ end }}
    {{- /* It comes from extraDeploy. In a parent chart, it may be the parent's. */}}
    {{- if and $isOwned $.root.Chart.IsRoot (ne (dig "annotations" "helm.sh/resource-policy" "" .metadata) "keep") }}
      run `kubectl annotate networkpolicy {{ .metadata.name }} helm.sh/resource-policy=keep`, or Helm deletes that policy
    {{- end }}
  {{- end }}
  {{ include "oxetcd.keepPolicyLabels" (list . $.set.spec.template.metadata.labels $labels) }}
{{- end }}
{{- /* The replacement may already allow the new traffic. */}}
{{ $replacement | default (include "oxetcd.allowNewTraffic" (list .root $specs)) }}
{{- end -}}

{{/*
Bitnami's policy needs a replacement even if it allows everything: it may be what lets the pods past a policy of the network
plugin, which the chart cannot see. Takes the root context and the running spec.
*/}}
{{- define "oxetcd.replacePolicy" -}}
{{- $root := first . }}
{{- $old := last . }}
{{- $values := $root.Values.networkPolicy }}
{{- $new := include "oxetcd.policySpec" $root | fromYaml }}
{{- $differs := not $values.enabled }}
{{- $wanted := dict "enabled" true "clientsFrom" list }}
{{- $client := list (dict "port" 2379) }}

{{- $admitsAll := false }}
{{- range include "oxetcd.rulesForOthers" (list $root $old.ingress "from") | fromJsonArray }}
  {{- if include "oxetcd.exceeds" (list . $new.ingress) }}{{ $differs = true }}{{ end }}
  {{- if not .from }}{{ $admitsAll = true }}{{ end }}
  {{- if and .from (eq (toJson .ports) (toJson $client)) }}
    {{- $_ := set $wanted "clientsFrom" (concat $wanted.clientsFrom .from) }}
  {{- else }}
    {{- $_ := set $wanted "ingress" (append ($wanted.ingress | default list) .) }}
  {{- end }}
{{- end }}

{{- /* The defaults of clientsFrom and metricsFrom must not admit anybody new. Bitnami's clients can read the metrics. */}}
{{- if not $admitsAll }}{{ $_ := set $wanted "metricsFrom" $wanted.clientsFrom }}{{ end }}
{{- range $key, $default := dict "clientsFrom" (dict "podSelector" dict) "metricsFrom" (dict "namespaceSelector" dict) }}
  {{- if and (hasKey $wanted $key) (has $default (get $values $key | default list)) }}
    {{- if include "oxetcd.exceeds" (list (dict "from" (list $default) "ports" $client) $old.ingress) }}{{ $differs = true }}{{ end }}
  {{- end }}
{{- end }}

{{- if has "Egress" $old.policyTypes }}
  {{- /* An empty list would lift the restriction. */}}
  {{- $dns := list (dict "ports" (list (dict "port" 53))) }}
  {{- $_ := set $wanted "egress" (include "oxetcd.rulesForOthers" (list $root $old.egress "to") | fromJsonArray | default $dns) }}
  {{- range $wanted.egress }}{{ if include "oxetcd.exceeds" (list . $new.egress) }}{{ $differs = true }}{{ end }}{{ end }}
{{- end }}
{{- if $differs }}
  set networkPolicy to {{ toJson $wanted }}, with --set-json, to replace the running NetworkPolicy
{{- end }}
{{- end -}}

{{/* Running rules without the traffic among the members, as JSON. Takes the root context, the rules, and "from" or "to". */}}
{{- define "oxetcd.rulesForOthers" -}}
{{- $members := dict "matchLabels" (include "oxetcd.release" (first .) | fromYaml) -}}
{{- $key := last . -}}
{{- $rules := list -}}
{{- range $rule := index . 1 -}}
  {{- if eq (toJson .ports) `[{"port":2379,"protocol":"TCP"},{"port":2380,"protocol":"TCP"}]` -}}
    {{- $others := list -}}
    {{- range index $rule $key -}}
      {{- if or (hasKey . "namespaceSelector") (not (include "oxetcd.selects" (list $members (dig "podSelector" "matchLabels" dict .)))) -}}
        {{- $others = append $others . -}}
      {{- end -}}
    {{- end -}}
    {{- /* Bitnami's chart opens the peer port to clients too, who have no use for it. */ -}}
    {{- $ports := eq $key "from" | ternary (list (dict "port" 2379)) .ports -}}
    {{- if $others -}}
      {{- $rules = append $rules (dict $key $others "ports" $ports) -}}
    {{- else if not (index $rule $key) -}}
      {{- $rules = append $rules (dict "ports" $ports) -}}
    {{- end -}}
  {{- else -}}
    {{- $rules = append $rules . -}}
  {{- end -}}
{{- end -}}
{{- toJson $rules -}}
{{- end -}}

{{/*
A policy must treat the new pods like the old ones. So must Bitnami's, because a rollback restores it while the new pods
run. Takes the policy, the old pods' labels and the new ones'.
*/}}
{{- define "oxetcd.keepPolicyLabels" -}}
{{- $policy := first . }}
{{- $old := index . 1 }}
{{- $new := last . }}
{{- $selectors := list $policy.spec.podSelector }}
{{- range concat ($policy.spec.ingress | default list) ($policy.spec.egress | default list) }}
  {{- range or .from .to }}{{ with .podSelector }}{{ $selectors = append $selectors . }}{{ end }}{{ end }}
{{- end }}
{{- range $selectors }}
  {{- if ne (include "oxetcd.selects" (list . $old)) (include "oxetcd.selects" (list . $new)) }}
    {{- $keys := keys (.matchLabels | default dict) }}
    {{- range .matchExpressions }}{{ $keys = append $keys .key }}{{ end }}
    {{- range sortAlpha $keys }}
      {{- if not (deepEqual (pick $old .) (pick $new .)) }}
        {{- if and (hasKey $old .) (ne . "app.kubernetes.io/component") }}
          add {{ . }}: {{ get $old . | quote }} to podLabels, because the NetworkPolicy {{ $policy.metadata.name }} selects by it
        {{- else }}
          upgrade with Bitnami's chart and {{ . }}: {{ get $new . | quote }} in podLabels, or change the NetworkPolicy {{ $policy.metadata.name }}, which selects by that label of the new pods
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Unlike Go etcd, the members dial each other's client port and the Kubernetes API. Takes the root context and the specs. */}}
{{- define "oxetcd.allowNewTraffic" -}}
{{- $root := first . }}
{{- $labels := include "oxetcd.podLabels" $root | fromYaml }}
{{- /* The rules of each direction in which the pods are isolated. */}}
{{- $isolated := dict }}
{{- range $spec := last . }}
  {{- range .policyTypes }}
    {{- $_ := set $isolated . (concat (get $isolated . | default list) (get $spec (lower .) | default list)) }}
  {{- end }}
{{- end }}
{{- range $direction, $rules := $isolated }}
  {{- /* If no rule has the peer port either, a policy of the network plugin connects the members. */}}
  {{- if and (include "oxetcd.mayAllow" (list $rules (list 2380 "peer") $labels)) (not (include "oxetcd.mayAllow" (list $rules (list 2379 "client") $labels))) }}
    allow {{ lower $direction }} on port 2379 among the members in your NetworkPolicy, as on 2380
  {{- end }}
{{- end }}
{{- $container := dict "args" $root.Values.extraArgs "env" (include "oxetcd.env" $root | fromYamlArray) }}
{{- if and (hasKey $isolated "Egress") (include "oxetcd.settingsOf" $container | fromJson).ETCD_STATEFUL_SET }}
  {{- if not (include "oxetcd.mayAllow" (list $isolated.Egress (list 443 6443) dict)) }}
    let the members reach the Kubernetes API: networkPolicy.egress or your own NetworkPolicy must allow {"to":[{"ipBlock":{"cidr":"ADDRESS/32"}}],"ports":[{"port":443},{"port":PORT}]} for each address in `kubectl get endpointslice kubernetes --namespace default`
  {{- end }}
{{- end }}
{{- end -}}
