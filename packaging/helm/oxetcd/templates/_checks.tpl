{{/* Rejects values that contradict each other or would break the running cluster, before anything is changed. */}}
{{- define "oxetcd.checks" -}}
{{- $name := include "oxetcd.name" . -}}
{{- $standby := include "oxetcd.standbyUrl" . -}}
{{- include (.Chart.IsRoot | ternary "oxetcd.unknownValueChecks" "oxetcd.bitnamiValueChecks") . -}}
{{- include "oxetcd.settingChecks" . -}}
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
{{- if and (include "oxetcd.egress" .) (not (include "oxetcd.hasPolicy" .)) -}}
  {{- fail "networkPolicy.egress has no effect; set networkPolicy.enabled=true, or networkPolicy.egress=none" -}}
{{- end -}}
{{- range $url := list .Values.backup.url .Values.restore.url $standby -}}
  {{- $isOnClaim := and $.Values.backup.existingClaim (regexMatch "^file:///backup(/|$)" $url) -}}
  {{- if and (hasPrefix "file:" $url) (not (or $isOnClaim $.Values.extraVolumeMounts)) -}}
    {{- fail (printf "%s is not on a volume; set backup.existingClaim, and use a URL below file:///backup" $url) -}}
  {{- end -}}
{{- end -}}
{{- with .Values.audit -}}
  {{- if and .enabled (hasPrefix "/" (.path | default "")) -}}
    {{- $path := .path -}}
    {{- $isOnVolume := or (hasPrefix "/var/lib/etcd/" $path) (hasPrefix "/dev/std" $path) -}}
    {{- range $.Values.extraVolumeMounts -}}
      {{- $isOnVolume = or $isOnVolume (hasPrefix (print (trimSuffix "/" .mountPath) "/") $path) -}}
    {{- end -}}
    {{- if not $isOnVolume -}}
      {{- fail (printf "audit.path %s is not on a volume; add one with extraVolumes and extraVolumeMounts, or use stdout" $path) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- with .Values.restore -}}
  {{- if and (not .url) (or .toTime .toRevision .timeline .takeOverOnce) }}{{ fail "the settings in restore have no effect; set restore.url" }}{{ end -}}
  {{- if and .toTime .toRevision }}{{ fail "set restore.toTime or restore.toRevision, not both" }}{{ end -}}
{{- end -}}
{{- $decrypts := or (and $standby .Values.standby.identitySecret) (and .Values.restore.url .Values.restore.identitySecret) -}}
{{- if and $decrypts .Values.backup.url (not .Values.backup.recipients) -}}
  {{- fail "identitySecret decrypts a backup, and backup.url would archive the same data in plaintext; set backup.recipients" -}}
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
  {{- $annotations := .metadata.annotations | default dict -}}
  {{- $isOfRelease := has $.Release.Name (list (get $labels "app.kubernetes.io/instance") (get $annotations "meta.helm.sh/release-name")) -}}
  {{- /* A parent may have this chart several times, under other aliases. */ -}}
  {{- $charts := $.Chart.IsRoot | ternary "^(ox)?etcd-" "^etcd-" -}}
  {{- $isOfChart := and (eq (get $labels "app.kubernetes.io/component") "etcd") (regexMatch $charts (get $labels "helm.sh/chart")) -}}
  {{- if and $isOfRelease (or $isOfChart (include "oxetcd.isBitnami" .)) (not (hasKey $annotations "oxetcd/separate-cluster")) -}}
    {{- if not (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) -}}
      {{- $beside := $.Chart.IsRoot | ternary "" (printf ", or if the parent keeps that cluster too, run `kubectl annotate statefulset %s oxetcd/separate-cluster=true`" .metadata.name) -}}
      {{- fail (printf "another name would start an empty cluster on new volumes; set fullnameOverride=%s%s" .metadata.name $beside) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- include "oxetcd.foundingChecks" . -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $running := include "oxetcd.etcdContainer" .spec.template.spec -}}
  {{- if include "oxetcd.isBitnami" . }}{{ include "oxetcd.adoptionChecks" (list $ .) }}{{ end -}}
  {{- with include "oxetcd.selectorValues" (list $ .) -}}
    {{- fail (print "Kubernetes cannot change a StatefulSet's selector; set " .) -}}
  {{- end -}}
  {{- if and $standby (not (contains "--standby-url" $running)) -}}
    {{- fail "a running cluster cannot become a standby; install a new release with new volumes and keep these, or if standby.url was cleared before the promotion, run `helm rollback`" -}}
  {{- end -}}
  {{- /* A sole member updates its own peer URL. */ -}}
  {{- $isSole := and (eq (int .spec.replicas) 1) (eq (int $.Values.replicas) 1) -}}
  {{- if and (ne (contains "https://0.0.0.0:2380" $running) $.Values.tls.peer.enabled) (not $isSole) -}}
    {{- fail "tls.peer.enabled cannot change, because the member list holds the peer URLs; in three upgrades, set replicas=1, change it, and scale up again, or restore a backup into a new release" -}}
  {{- end -}}
  {{- $expanded := regexReplaceAllLiteral "\\$\\((CHART_)?POD_NAMESPACE\\)" $running $.Release.Namespace -}}
  {{- if not (contains (print "." (include "oxetcd.domain" $) ":2380") $expanded) -}}
    {{- fail (printf "the members' peer URLs do not end in %s:2380; set clusterDomain as it was" (include "oxetcd.domain" $)) -}}
  {{- end -}}
  {{- if and (contains "--hold-cluster-version" $running) (not (or $.Values.holdClusterVersion (include "oxetcd.settings" $ | fromJson).ETCD_HOLD_CLUSTER_VERSION)) -}}
    {{- fail "without holdClusterVersion there is no rollback to Go etcd; set it as it was, or to none" -}}
  {{- end -}}
  {{- if and (dig "annotations" "oxetcd/egress-rules" "" .metadata) (not $.Values.networkPolicy.egress) -}}
    {{- fail "without networkPolicy.egress the members may lose each other, or reach more than now; set networkPolicy as it was, or networkPolicy.egress=none" -}}
  {{- end -}}
  {{- with include "oxetcd.claimValues" (list $ .) -}}
    {{- fail (printf "Kubernetes cannot change a StatefulSet's claim template; set %s, and resize the claims themselves" .) -}}
  {{- end -}}
  {{- if and (contains "--root-password-file" $running) (not $.Values.auth.existingSecret) -}}
    {{- fail "auth would stay enabled, and members could not rejoin; keep auth.existingSecret, or see \"Auth\" in docs/kubernetes.md" -}}
  {{- end -}}
  {{- if lt (int $.Values.replicas) (int .spec.replicas) }}{{ include "oxetcd.shrinkChecks" (list $ .) }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The values that the immutable selector requires, unless they are set. Takes the root context and the StatefulSet. */}}
{{- define "oxetcd.selectorValues" -}}
{{- $root := first . -}}
{{- $own := include "oxetcd.selector" $root | fromYaml -}}
{{- $values := list -}}
{{- range $key, $value := (last .).spec.selector.matchLabels -}}
  {{- if ne (get $own $key) $value -}}
    {{- $isName := and (eq $key "app.kubernetes.io/name") (not (hasKey ($root.Values.podLabels | default dict) $key)) -}}
    {{- $values = append $values ($isName | ternary (print "nameOverride=" $value) (printf "the label %s=%s in podLabels" $key $value)) -}}
  {{- end -}}
{{- end -}}
{{- join " and " $values -}}
{{- end -}}
