{{/* The checks of _adoption.tpl that keep the same clients, and no others, able to connect. */}}
{{- define "oxetcd.adoptNetwork" -}}
{{- $name := .set.metadata.name }}
{{- $namespace := .root.Release.Namespace }}
{{- range $variable, $port := dict "ETCD_LISTEN_CLIENT_URLS" ":2379" "ETCD_INITIAL_ADVERTISE_PEER_URLS" ":2380" }}
  {{- if not (contains $port (get $.old $variable | default $port)) }}
    restore a snapshot into a new release instead, because the pods do not use the ports 2379 and 2380
  {{- end }}
{{- end }}

{{- /* Kubernetes keeps the cluster IP, and the node port of a port that keeps its name. Nothing uses this Service's peer port. */}}
{{- with lookup "v1" "Service" $namespace $name }}
  {{- $old := .spec }}
  {{- $new := include "oxetcd.serviceSpec" $.root | fromYaml }}
  {{- if ne $old.type $new.type }}
    set service.type={{ $old.type }}
  {{- end }}
  {{- $port := first $old.ports }}
  {{- if or (ne (int $port.port) (int (first $new.ports).port)) (ne ($port.name | default "client") (first $new.ports).name) }}
    set service.extraSpec.ports to [{name: {{ $port.name | default "client" }}, port: {{ $port.port }}, targetPort: client}]
  {{- end }}
  {{- $defaults := list "Cluster" "None" }}
  {{- range $key := list "externalIPs" "externalTrafficPolicy" "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "sessionAffinity" }}
    {{- with get $old $key }}
      {{- if not (or (has . $defaults) (hasKey $new $key)) }}
        set service.extraSpec.{{ $key }} to {{ toJson . }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- /* Without its annotations, an internal load balancer may become a public one. */}}
  {{- if eq $old.type "LoadBalancer" }}
    {{- range $key, $value := .metadata.annotations }}
      {{- if not (or (regexMatch "^(meta.helm.sh|kubectl.kubernetes.io)/" $key) (hasKey ($.values.service.annotations | default dict) $key)) }}
        add {{ $key }}: {{ quote $value }} to service.annotations
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end -}}
