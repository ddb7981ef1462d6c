{{/* Rejects values that contradict each other or would break the running cluster, before anything is changed. */}}
{{- define "oxetcd.checks" -}}
{{- $name := include "oxetcd.name" . -}}
{{- $standby := include "oxetcd.standbyUrl" . -}}
{{- range $side := list "client" "peer" -}}
  {{- $tls := get $.Values.tls $side -}}
  {{- if and $tls.enabled (not (or $tls.existingSecret $tls.auto $.Values.tls.certManager.issuerRef)) -}}
    {{- fail (printf "tls.%s.enabled needs tls.%s.existingSecret or tls.certManager.issuerRef" $side $side) -}}
  {{- end -}}
  {{- if and (not $tls.enabled) (or $tls.existingSecret $tls.auto $tls.requireClientCertificate $tls.allowedCN) -}}
    {{- fail (printf "the settings in tls.%s have no effect; set tls.%s.enabled=true" $side $side) -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.tls.certManager.issuerRef (not (or .Values.tls.client.enabled .Values.tls.peer.enabled)) -}}
  {{- fail "tls.certManager has no effect; set tls.client.enabled or tls.peer.enabled" -}}
{{- end -}}
{{- range $url := list .Values.backup.url .Values.restore.url $standby -}}
  {{- $isOnClaim := and $.Values.backup.existingClaim (regexMatch "^file:///backup(/|$)" $url) -}}
  {{- if and (hasPrefix "file:" $url) (not (or $isOnClaim $.Values.extraVolumeMounts)) -}}
    {{- fail (printf "%s is not on a volume; set backup.existingClaim, and use a URL below file:///backup" $url) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.restore -}}
  {{- if and (not .url) (or .toTime .toRevision .timeline) }}{{ fail "the settings in restore have no effect; set restore.url" }}{{ end -}}
  {{- if and .toTime .toRevision }}{{ fail "set restore.toTime or restore.toRevision, not both" }}{{ end -}}
{{- end -}}
{{- if $standby -}}
  {{- if ne (int .Values.replicas) 1 -}}
    {{- fail "a standby is a single member; set replicas=1, or to grow it, run `etcdctl standby promote` and then clear standby.url" -}}
  {{- end -}}
  {{- if .Values.restore.url -}}
    {{- fail "a standby takes its data from standby.url and cannot also restore; clear restore.url or standby.url" -}}
  {{- end -}}
  {{- if .Values.recovery.survivor -}}
    {{- fail "a standby has no quorum to recover; clear recovery.survivor, and run `etcdctl standby promote` to make it writable" -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.auth.turningOff (not .Values.auth.existingSecret) -}}
  {{- fail "auth.turningOff would keep a later auth.existingSecret from enabling auth; set auth.turningOff=false too" -}}
{{- end -}}
{{- if and .Values.auth.existingSecret (contains "--root-password-file" (toJson .Values.extraArgs)) -}}
  {{- fail "extraArgs would override auth.existingSecret; to turn auth off, set auth.turningOff=true" -}}
{{- end -}}
{{- with .Values.recovery.survivor -}}
  {{- $pods := list -}}
  {{- range until (int (max $.Values.replicas (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name)))) -}}
    {{- $pods = append $pods (printf "%s-%d" $name .) -}}
  {{- end -}}
  {{- if not (has . $pods) -}}
    {{- fail (printf "recovery.survivor must be the name of a pod, such as %s-0" $name) -}}
  {{- end -}}
{{- end -}}

{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
  {{- $labels := .metadata.labels | default dict -}}
  {{- $isOwn := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/component") "etcd") -}}
  {{- if and $isOwn (ne .metadata.name $name) (regexMatch "^(ox)?etcd-" (get $labels "helm.sh/chart")) (not (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name)) -}}
    {{- if or $.Chart.IsRoot (hasPrefix "etcd-" (get $labels "helm.sh/chart")) -}}
      {{- fail (printf "another name would start an empty cluster on new volumes; set fullnameOverride=%s" .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $running := toJson (first .spec.template.spec.containers) -}}
  {{- if and $standby (not (contains "--standby-url" $running)) -}}
    {{- fail "a running cluster cannot become a standby; install a new release with empty volumes, or if standby.url was cleared before the promotion, run `helm rollback`" -}}
  {{- end -}}
  {{- /* A sole member updates its own peer URL. */ -}}
  {{- $isSole := and (eq (int .spec.replicas) 1) (eq (int $.Values.replicas) 1) -}}
  {{- if and (ne (contains "https://0.0.0.0:2380" $running) $.Values.tls.peer.enabled) (not $isSole) -}}
    {{- fail "tls.peer.enabled cannot change, because the member list holds the peer URLs; in three upgrades, set replicas=1, change it, and scale up again, or restore a backup into a new release" -}}
  {{- end -}}
  {{- if not (contains (print "." (include "oxetcd.domain" $) ":2380") $running) -}}
    {{- fail (printf "the members' peer URLs do not end in %s:2380; set clusterDomain as it was" (include "oxetcd.domain" $)) -}}
  {{- end -}}
  {{- if and (contains "--hold-cluster-version" $running) (not $.Values.holdClusterVersion) -}}
    {{- fail "without holdClusterVersion there is no rollback to Go etcd; set it as it was, or to none" -}}
  {{- end -}}
  {{- $claim := (first .spec.volumeClaimTemplates).spec -}}
  {{- $class := $claim.storageClassName | default "" -}}
  {{- if or (ne $claim.resources.requests.storage $.Values.persistence.size) (ne $class $.Values.persistence.storageClass) -}}
    {{- fail (printf "Kubernetes cannot change a StatefulSet's claim template; set persistence.size=%s and persistence.storageClass=%q, and resize the claims themselves" $claim.resources.requests.storage $class) -}}
  {{- end -}}
  {{- if and (contains "--root-password-file" $running) (not $.Values.auth.existingSecret) -}}
    {{- fail "auth would stay enabled, and members could not rejoin; keep auth.existingSecret, or see \"Auth\" in docs/kubernetes.md" -}}
  {{- end -}}
  {{- if contains "BITNAMI_DEBUG" $running }}{{ include "oxetcd.adoptionChecks" (list $ . $running) }}{{ end -}}
  {{- if lt (int $.Values.replicas) (int .spec.replicas) }}{{ include "oxetcd.shrinkChecks" (list $ .) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Takes the root context, the StatefulSet of Bitnami's chart, and its container as JSON. */}}
{{- define "oxetcd.adoptionChecks" -}}
{{- $values := (first .).Values -}}
{{- $set := index . 1 -}}
{{- $running := index . 2 -}}
{{- $missing := list -}}
{{- $container := first $set.spec.template.spec.containers -}}
{{- $minor := regexFind ":v?3\\.[4-7]\\." $container.image | trimAll ":v." -}}
{{- if or (not $values.holdClusterVersion) (and $minor (not (has $values.holdClusterVersion (list $minor "none")))) -}}
  {{- $missing = append $missing (printf "holdClusterVersion to %s, with --set-string, to keep a rollback possible" ($minor | default "the minor version that runs")) -}}
{{- end -}}
{{- with get $set.spec.selector.matchLabels "app.kubernetes.io/name" -}}
  {{- if ne . ($values.nameOverride | default "etcd") }}{{ $missing = append $missing (print "nameOverride=" .) }}{{ end -}}
{{- end -}}
{{- if ne (int $set.spec.replicas) (int $values.replicas) -}}
  {{- $missing = append $missing (printf "replicas=%d, and scale afterwards" (int $set.spec.replicas)) -}}
{{- end -}}
{{- if contains "ETCD_ROOT_PASSWORD" $running -}}
  {{- if not $values.auth.existingSecret }}{{ $missing = append $missing "auth.existingSecret to the Secret with root's password" }}{{ end -}}
  {{- if and (contains "jwt,priv-key" $running) (not $values.auth.jwt.existingSecret) -}}
    {{- $missing = append $missing (printf "auth.jwt.existingSecret, usually to %s-jwt-token" $set.metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- if ne (contains "https://0.0.0.0:2379" $running) $values.tls.client.enabled -}}
  {{- $missing = append $missing "tls.client as it is now" -}}
{{- else if and (contains "ETCD_TRUSTED_CA_FILE" $running) (not $values.tls.client.requireClientCertificate) -}}
  {{- $missing = append $missing "tls.client.requireClientCertificate=true" -}}
{{- end -}}
{{- if and (not (contains "ETCD_AUTO_COMPACTION_RETENTION" $running)) (ne (toString $values.autoCompaction.retention) "0") -}}
  {{- $missing = append $missing "autoCompaction.retention=0, because this cluster keeps all its history" -}}
{{- end -}}
{{- if $missing }}{{ fail (print "to adopt this release of Bitnami's chart, set:\n- " (join "\n- " $missing)) }}{{ end -}}
{{- end -}}
