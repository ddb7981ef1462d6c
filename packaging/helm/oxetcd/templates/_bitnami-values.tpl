{{/* A parent's values may be meant for Bitnami's chart. Those whose loss would do harm must agree with this chart's. */}}
{{- define "oxetcd.bitnamiValueChecks" -}}
{{- with include "oxetcd.items" (include "oxetcd.bitnamiValueConflicts" .) -}}
  {{- fail (printf "these values under %q are for Bitnami's chart, and have no effect here:%s" $.Chart.Name .) -}}
{{- end -}}
{{- end -}}

{{/* One line for each conflict. */}}
{{- define "oxetcd.bitnamiValueConflicts" -}}
{{- $values := .Values -}}
{{- $settings := include "oxetcd.settings" . | fromJson -}}

{{- /* Go etcd would exit at this chart's flags. An oxetcd image may be retagged with its name, so one of Bitnami's keys must be set too. */}}
{{- $isForBitnami := false }}
{{- range list "replicaCount" "image.registry" "auth.rbac" "auth.client" "persistence.enabled" "autoCompactionMode" "extraEnvVars" }}
  {{- if include "oxetcd.valueAt" (list $ .) }}{{ $isForBitnami = true }}{{ end }}
{{- end }}
{{- if and $isForBitnami (regexMatch "(^|/)(bitnami[a-z]*|milvusdb|openebs|coreos|etcd-development)/etcd$" $values.image.repository) }}
  image.repository: {{ $values.image.repository }} is Go etcd; set it to oxetcd's image
{{- end }}
{{- if and $isForBitnami (regexMatch "^v?3\\.[0-9]+\\.[0-9]+(-debian-[0-9]+)?(-r[0-9]+)?$" ($values.image.tag | default "")) }}
  image.tag: {{ $values.image.tag }} is Go etcd's; set image.tag=""
{{- end }}

{{- if and (not (kindIs "invalid" $values.replicaCount)) (ne (int $values.replicaCount) (int $values.replicas)) }}
  replicaCount: it is {{ int $values.replicaCount }}; give it and replicas the same value
{{- end }}
{{- range $key, $variable := dict "Mode" "ETCD_AUTO_COMPACTION_MODE" "Retention" "ETCD_AUTO_COMPACTION_RETENTION" }}
  {{- $value := include "oxetcd.text" (get $values (print "autoCompaction" $key)) }}
  {{- if and $value (ne $value (get $settings $variable)) }}
    autoCompaction{{ $key }}: set autoCompaction.{{ lower $key }}={{ $value }}
  {{- end }}
{{- end }}
{{- if kindIs "slice" $values.extraEnvVars }}
  {{- $extra := include "oxetcd.settingsOf" (dict "args" $values.extraArgs "env" $values.extraEnv) | fromJson }}
  {{- range $name, $value := include "oxetcd.settingsOf" (dict "env" $values.extraEnvVars) | fromJson }}
    {{- if not (or (hasKey $extra $name) (eq (get $settings $name) $value)) }}
      extraEnvVars: move {{ $name }} to extraEnv
    {{- end }}
  {{- end }}
{{- else if $values.extraEnvVars }}
  extraEnvVars: move its variables to extraEnv
{{- end }}
{{- with $values.auth.rbac }}
  {{- if and (or .create .enabled) (not $values.auth.existingSecret) }}
    auth.rbac: set auth.existingSecret to a Secret with root's password
  {{- else if and (or .create .enabled) .existingSecret (ne .existingSecret $values.auth.existingSecret) }}
    auth.rbac.existingSecret: set auth.existingSecret={{ .existingSecret }}
  {{- end }}
{{- end }}
{{- if and (eq (toString $values.podAntiAffinityPreset) "hard") (ne $values.antiAffinity "hard") (not $values.affinity) }}
  podAntiAffinityPreset: set antiAffinity=hard
{{- end }}
{{- if eq (toString $values.persistence.enabled) "false" }}
  persistence.enabled: this chart always uses volume claims; set it to true
{{- end }}
{{- if and (eq (toString ($values.podSecurityContext).enabled) "false") ($values.podSecurityContext).runAsUser }}
  podSecurityContext.enabled: remove it, or set runAsUser, runAsGroup and fsGroup beside it to null
{{- end }}
{{- if and $values.networkPolicy.enabled (eq (toString $values.networkPolicy.allowExternal) "false") }}
  networkPolicy.allowExternal: replace it with networkPolicy.clientsFrom
{{- end }}
{{- $servicePort := (first (include "oxetcd.serviceSpec" . | fromYaml).ports).port }}
{{- range $key, $port := dict "service.port" $servicePort "service.ports.client" $servicePort "containerPorts.client" 2379 "containerPorts.peer" 2380 }}
  {{- with include "oxetcd.valueAt" (list $ $key) }}
    {{- if ne (int .) (int $port) }}
      {{ $key }}: set it to {{ int $port }}, the port that this chart uses
    {{- end }}
  {{- end }}
{{- end }}

{{- range $key, $counterpart := include "oxetcd.bitnamiCounterparts" . | fromYaml }}
  {{- if and (include "oxetcd.valueAt" (list $ $key)) (not (and $counterpart (include "oxetcd.valueAt" (list $ $counterpart)))) }}
    {{ $key }}: {{ empty $counterpart | ternary "this chart has no such setting; remove it" (print "set " $counterpart) }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* If the key on the left is set, the one on the right must be. */}}
{{- define "oxetcd.bitnamiCounterparts" -}}
args: extraArgs
auth.client.enableAuthentication: tls.client.requireClientCertificate
auth.client.secureTransport: tls.client.enabled
auth.peer.secureTransport: tls.peer.enabled
auth.token.privateKey.existingSecret: auth.jwt.existingSecret
command: ""
configuration: ""
disasterRecovery.enabled: backup.url
existingConfigmap: ""
extraDeploy: ""
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumeClaimTemplates: ""
hostAliases: ""
image.digest: ""
initContainers: ""
metrics.podMonitor.enabled: metrics.serviceMonitor.enabled
metrics.prometheusRule.rules: ""
namespaceOverride: ""
networkPolicy.extraIngress: networkPolicy.ingress
nodeAffinityPreset.type: affinity
persistence.existingClaim: ""
persistence.selector: ""
runtimeClassName: ""
schedulerName: ""
service.clusterIP: service.extraSpec.clusterIP
service.externalIPs: service.extraSpec.externalIPs
service.loadBalancerClass: service.extraSpec.loadBalancerClass
service.loadBalancerIP: service.extraSpec.loadBalancerIP
service.loadBalancerSourceRanges: service.extraSpec.loadBalancerSourceRanges
serviceAccount.name: ""
sidecars: ""
startFromSnapshot.enabled: restore.url
{{- end -}}

{{/* The value at a path such as a.b, as text; empty if it is absent, false or empty. Takes the root context and the path. */}}
{{- define "oxetcd.valueAt" -}}
{{- $value := (first .).Values -}}
{{- range splitList "." (last .) -}}
  {{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end -}}
{{- end -}}
{{- with $value }}{{ include "oxetcd.text" . }}{{ end -}}
{{- end -}}
