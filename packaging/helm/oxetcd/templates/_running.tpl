{{/* Readers of a StatefulSet that a lookup has returned. */}}

{{/* The container named etcd of a pod's spec, or else the first one, as JSON. An injected sidecar may come first. */}}
{{- define "oxetcd.etcdContainer" -}}
{{- $container := first .containers -}}
{{- range .containers }}{{ if eq .name "etcd" }}{{ $container = . }}{{ end }}{{ end -}}
{{- toJson $container -}}
{{- end -}}

{{/* That container of the template and of each pod, as JSON. During a rollout, pods are older than the template. */}}
{{- define "oxetcd.runningContainers" -}}
{{- $containers := list (include "oxetcd.etcdContainer" .spec.template.spec | fromJson) -}}
{{- range until (int .spec.replicas) -}}
  {{- with lookup "v1" "Pod" $.metadata.namespace (printf "%s-%d" $.metadata.name .) -}}
    {{- $containers = append $containers (include "oxetcd.etcdContainer" .spec | fromJson) -}}
  {{- end -}}
{{- end -}}
{{- toJson $containers -}}
{{- end -}}

{{/* Not empty if Bitnami's etcd chart made it. This chart's pods may have Bitnami's variables too, copied into extraEnv. */}}
{{- define "oxetcd.isBitnami" -}}
{{- with . -}}
  {{- $container := include "oxetcd.etcdContainer" .spec.template.spec -}}
  {{- if and (contains "BITNAMI_DEBUG" $container) (contains "ETCD_INITIAL_ADVERTISE_PEER_URLS" $container) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The Secret and key behind a file of the etcd container, as JSON; empty if there is none. Takes the StatefulSet and the path. */}}
{{- define "oxetcd.secretOfFile" -}}
{{- $pod := (first .).spec.template.spec -}}
{{- $path := last . -}}
{{- $found := dict -}}
{{- range $mount := (include "oxetcd.etcdContainer" $pod | fromJson).volumeMounts -}}
  {{- range $pod.volumes -}}
    {{- if and (eq .name $mount.name) (eq (clean $mount.mountPath) (dir $path)) -}}
      {{- with (.secret).secretName | default ((first ((.projected).sources | default list)).secret).name -}}
        {{- $found = dict "name" . "key" (base $path) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}
