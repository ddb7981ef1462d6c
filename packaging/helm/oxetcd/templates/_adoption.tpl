{{/*
Compares the values with a running release of Bitnami's chart, and fails with all that must be done first. Takes the root
context and its StatefulSet. Each of the checks below prints one line for each finding.
*/}}
{{- define "oxetcd.adoptionChecks" -}}
{{- $root := first . -}}
{{- $set := last . -}}
{{- $container := include "oxetcd.etcdContainer" $set.spec.template.spec | fromJson -}}

{{- /* The running settings, by variable. `env` overrides `envFrom`. */ -}}
{{- $old := dict -}}
{{- range $container.envFrom -}}
  {{- $prefix := .prefix | default "" -}}
  {{- with .configMapRef -}}
    {{- range $key, $value := (lookup "v1" "ConfigMap" $root.Release.Namespace .name).data }}{{ $_ := set $old (print $prefix $key) $value }}{{ end -}}
  {{- end -}}
  {{- with .secretRef -}}
    {{- range $key, $value := (lookup "v1" "Secret" $root.Release.Namespace .name).data }}{{ $_ := set $old (print $prefix $key) "?" }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- $_ := include "oxetcd.settingsOf" (dict "env" $container.env "args" (concat ($container.command | default list) ($container.args | default list))) | fromJson | mergeOverwrite $old -}}

{{- $context := dict "root" $root "values" $root.Values "set" $set "container" $container "old" $old -}}
{{- $findings := list -}}
{{- range list "StatefulSet" "Volumes" "Settings" "Auth" "Tls" "Secrets" "Network" "Policies" -}}
  {{- $findings = append $findings (include (print "oxetcd.adopt" .) $context) -}}
{{- end -}}
{{- with include "oxetcd.items" (join "\n" $findings) }}{{ fail (print "to adopt this release of Bitnami's chart:" .) }}{{ end -}}
{{- end -}}

{{- define "oxetcd.adoptStatefulSet" -}}
{{- $spec := .set.spec }}
{{- $minor := regexFind ":v?3\\.[4-7]([^0-9]|$)" .container.image | regexFind "3\\.[4-7]" }}
{{- if or (not .values.holdClusterVersion) (and $minor (not (has .values.holdClusterVersion (list $minor "none")))) }}
  set holdClusterVersion to {{ $minor | default "the minor version that runs" }}, with --set-string, to keep a rollback possible
{{- end }}
{{- if not $spec.replicas }}
  scale the StatefulSet up, so that its members can be checked
{{- else if ne (int $spec.replicas) (int .values.replicas) }}
  set replicas={{ int $spec.replicas }}, and scale afterwards
{{- end }}
{{- with include "oxetcd.selectorValues" (list .root .set) }}
  set {{ . }}, because the selector cannot change
{{- end }}
{{- if ne ($spec.serviceName | default "") (print .set.metadata.name "-headless") }}
  restore a snapshot into a new release instead, because the StatefulSet's serviceName is not {{ .set.metadata.name }}-headless
{{- end }}
{{- if ne $spec.podManagementPolicy "Parallel" }}
  run `kubectl delete statefulset {{ .set.metadata.name }} --cascade=orphan`, and upgrade with Bitnami's chart and podManagementPolicy=Parallel
{{- end }}
{{- /* The hook records the removal on the volume. After a rollback, Bitnami's image would find that and delete the new member's data. */}}
{{- range include "oxetcd.runningContainers" .set | fromJsonArray }}
  {{- if regexMatch "prestop\\.sh|member.{1,3}remove" (toJson (.lifecycle).preStop) }}
    upgrade with Bitnami's chart and removeMemberOnContainerTermination=false, and wait for the rollout, because the pods' preStop hook removes their members
  {{- end }}
{{- end }}
{{- end -}}

{{- define "oxetcd.adoptVolumes" -}}
{{- $pod := .set.spec.template.spec }}
{{- $claims := list }}
{{- range .set.spec.volumeClaimTemplates }}{{ $claims = append $claims .metadata.name }}{{ end }}
{{- if not (has "data" $claims) }}
  restore a snapshot into a new release instead, because with persistence off the data is lost with each pod
{{- end }}
{{- with include "oxetcd.claimValues" (list .root .set) }}
  set {{ . }}, because the claim template cannot change
{{- end }}
{{- range .container.volumeMounts }}
  {{- if and (eq .name "data") $.old.ETCD_DATA_DIR (or .subPath (ne (clean $.old.ETCD_DATA_DIR) (print (clean .mountPath) "/data")) $.old.ETCD_WAL_DIR) }}
    restore a snapshot into a new release instead, because the database or the WAL is not in the directory "data" of the volume
  {{- end }}
{{- end }}
{{- /* Only their owner can read etcd's files. */}}
{{- $user := dig "securityContext" "runAsUser" (dig "securityContext" "runAsUser" "" $pod) .container | include "oxetcd.text" }}
{{- $newUser := dig "runAsUser" (.values.podSecurityContext).runAsUser (.values.securityContext | default dict) | include "oxetcd.text" }}
{{- if and $user (ne $user $newUser) }}
  set podSecurityContext.runAsUser={{ $user }}, the owner of the files{{ if eq $user "0" }}, and podSecurityContext.runAsNonRoot=false{{ end }}
{{- end }}
{{- if and (eq (get .old "ETCD_DISASTER_RECOVERY") "yes") (not .values.backup.url) }}
  set backup.url, because the CronJob that saves snapshots is removed
{{- end }}
{{- range $pod.volumes }}
  {{- with (.persistentVolumeClaim).claimName }}
    {{- $annotations := dig "metadata" "annotations" dict (lookup "v1" "PersistentVolumeClaim" $.root.Release.Namespace .) }}
    {{- if and (eq (get $annotations "meta.helm.sh/release-name") $.root.Release.Name) (ne (get $annotations "helm.sh/resource-policy") "keep") }}
      run `kubectl annotate pvc {{ . }} helm.sh/resource-policy=keep`, or Helm deletes that claim with its snapshots
    {{- end }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Every setting of etcd must stay as it is, except those that other checks cover and those of Bitnami's scripts. */}}
{{- define "oxetcd.adoptSettings" -}}
{{- $new := include "oxetcd.settings" .root | fromJson }}
{{- $covered := "NAME|DATA_DIR|WAL_DIR|LOG_LEVEL|INITIAL_(CLUSTER.*|ADVERTISE_PEER_URLS)|(LISTEN|ADVERTISE)_(CLIENT|PEER|METRICS)_URLS|AUTH_TOKEN|(PEER_)?(CERT_FILE|KEY_FILE|TRUSTED_CA_FILE|CLIENT_CERT_AUTH|AUTO_TLS)" }}
{{- $ofScripts := "ON_K8S|CLUSTER_DOMAIN|ROOT_PASSWORD.*|START_FROM_SNAPSHOT|INIT_SNAPSHOT.*|SNAPSHOTS_DIR|SNAPSHOT_HISTORY_LIMIT|DISASTER_RECOVERY|DISABLE_(PRESTOP|STORE_MEMBER_ID)" }}
{{- $values := dict "ETCD_QUOTA_BACKEND_BYTES" "quotaBackendBytes" "ETCD_AUTO_COMPACTION_MODE" "autoCompaction.mode" "ETCD_AUTO_COMPACTION_RETENTION" "autoCompaction.retention" }}
{{- $old := merge (deepCopy .old) (dict "ETCD_AUTO_COMPACTION_MODE" "periodic" "ETCD_AUTO_COMPACTION_RETENTION" "0") }}
{{- if eq $old.ETCD_AUTO_COMPACTION_RETENTION "0" }}{{ $_ := unset $old "ETCD_AUTO_COMPACTION_MODE" }}{{ end }}
{{- $extra := include "oxetcd.settingsOf" (dict "args" .values.extraArgs "env" .values.extraEnv) | fromJson }}
{{- range $name, $value := $old }}
  {{- if and $value (hasPrefix "ETCD_" $name) (not (regexMatch (printf "^ETCD_(%s|%s)$" $covered $ofScripts) $name)) }}
    {{- if eq $value "?" }}
      {{- if not (hasKey $extra $name) }}
        add {{ $name }} to extraEnv, with the value that it has now
      {{- end }}
    {{- else if not (has (get $new $name) (list $value "?")) }}
      set {{ if and (hasKey $values $name) (not (hasKey $extra $name)) }}{{ get $values $name }}={{ $value }}{{ else }}{{ $name }}={{ $value }} in extraEnv{{ end }}, as it is now
    {{- end }}
  {{- end }}
{{- end }}
{{- range $mount := .container.volumeMounts }}
  {{- range $.set.spec.template.spec.volumes }}
    {{- if and (eq .name $mount.name) .configMap (hasPrefix "/opt/bitnami/etcd/conf" $mount.mountPath) }}
      upgrade with Bitnami's chart and extraEnvVars instead of the configuration file, which this chart cannot compare
    {{- end }}
  {{- end }}
{{- end }}
{{- end -}}
