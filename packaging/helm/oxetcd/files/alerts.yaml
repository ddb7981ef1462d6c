# Prometheus alert rules for oxetcd. They select jobs with "etcd" in their name, as etcd's own rules do.
groups:
  - name: oxetcd
    rules:
      - alert: EtcdCorruptionDetected
        expr: oxetcd_corruption_detected_total{job=~".*etcd.*"} > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} found corrupt data on its disk since it started'
          description: 'Its disk or memory is suspect. See docs/recovery.md#corruption; a restart clears this alert.'
      - alert: EtcdRepairIsStuck
        expr: oxetcd_corruption_repair_in_progress{job=~".*etcd.*"} == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has been repairing its database for 15 minutes'
          description: 'It needs a healthy peer and room for a second database. See docs/recovery.md#corruption.'
      - alert: EtcdHistoriesDiffer
        expr: oxetcd_history_mismatches_total{job=~".*etcd.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} found a peer with different data since it started'
          description: 'See docs/recovery.md#members-differ; a restart clears this alert.'
      - alert: EtcdMemberIsSuspended
        expr: oxetcd_history_suspended{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} serves no keys, because no quorum agrees with its history'
          description: 'Start the other members, or choose the history to keep. See docs/recovery.md#members-differ.'
      - alert: EtcdPrefixIsNearItsQuota
        expr: >-
          max without (instance, pod) (oxetcd_prefix_usage{job=~".*etcd.*"} / (oxetcd_prefix_quota{job=~".*etcd.*"} > 0)) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }}'
          description: 'Writes that grow it stop at the quota. See docs/sharing.md.'
      - alert: EtcdPrefixIsOverItsQuota
        expr: sum without (instance, pod) (rate(oxetcd_prefix_rejected_total{job=~".*etcd.*"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'Writes to {{ $labels.prefix }} are rejected for its quota'
          description: 'Delete keys there, or raise the limit. See docs/sharing.md.'
      - alert: EtcdRulesFileIsInvalid
        expr: oxetcd_rules_file_usable{job=~".*etcd.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has rejected its rules file, and could not restart with it'
          description: 'Its server log names the line. The earlier rules still apply.'
      - alert: EtcdClusterIsSealed
        expr: oxetcd_sealed{job=~".*etcd.*"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} rejects writes, because a switchover has sealed its cluster'
          description: 'Finish or abort the switchover, or stop the old primary. See docs/two-sites.md.'
      - alert: EtcdMemberWaitsForPeers
        expr: >-
          oxetcd_member_waiting{job=~".*etcd.*"} == 1
          unless ignoring (state, to) oxetcd_standby_state{job=~".*etcd.*", state="bootstrapping"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no data and cannot join or restore its cluster'
          description: 'Its /readyz says why. See "Quorum loss" in docs/kubernetes.md.'
      - alert: EtcdMemberIsDown
        expr: >-
          up{job=~".*etcd.*"} == 0 or (etcd_server_has_leader{job=~".*etcd.*"} == 0
          unless ignoring (state) oxetcd_standby_state{job=~".*etcd.*", state="bootstrapping"} == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is down or has no leader'
          description: 'A member that is fenced or cannot repair itself exits; its server log says why.'
      # A Pending pod has no address, and so no target that could be down. One job may scrape several clusters, hence the sum.
      - alert: EtcdMemberIsMissing
        expr: >-
          count by (cluster, namespace, job) (up{job=~".*etcd.*"})
          < sum by (cluster, namespace, job) (max by (cluster, namespace, job, cluster_id)
          (oxetcd_cluster_info{job=~".*etcd.*"} * ignoring (cluster_id) group_left () oxetcd_cluster_voters{job=~".*etcd.*"}))
          or count by (cluster, namespace, job) (up{job=~".*etcd.*"})
          < max by (cluster, namespace, job) (oxetcd_stateful_set_replicas{job=~".*etcd.*"})
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has {{ $value }} targets, fewer than voters or replicas'
          description: 'Look for a Pending pod, or for a member that Prometheus does not scrape. See docs/kubernetes.md.'
      # absent() would stay silent while any other cluster has a target. The Helm chart uses it, for its one release.
      - alert: EtcdClusterHasNoPods
        expr: >-
          group by (cluster, namespace, job) (last_over_time(up{job=~".*etcd.*"}[1d]))
          unless group by (cluster, namespace, job) (up{job=~".*etcd.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has no targets'
          description: 'All its pods are Pending or gone, or Prometheus no longer finds them. See docs/kubernetes.md.'
      - alert: EtcdHasMoreVotersThanPods
        expr: >-
          max by (cluster, namespace, job)
          (oxetcd_cluster_voters{job=~".*etcd.*"} > oxetcd_stateful_set_replicas{job=~".*etcd.*"})
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has {{ $value }} voters, more than its StatefulSet has replicas'
          description: 'Members without a pod count toward the quorum. The server log says why they stay. See docs/kubernetes.md.'
      # Only in Kubernetes, where the names of the pods tell which belong together.
      - alert: EtcdReleaseHasSeveralClusters
        expr: >-
          count by (cluster, namespace, job, statefulset) (group by (cluster, namespace, job, statefulset, cluster_id)
          (label_replace(oxetcd_cluster_info{job=~".*etcd.*", namespace!=""}, "statefulset", "$1", "pod", "(.*)-[0-9]+"))) > 1
          or on (cluster, namespace, job) max by (cluster, namespace, job) (oxetcd_stateful_set_rivals{job=~".*etcd.*"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The pods of {{ $labels.job }} belong to different clusters'
          description: 'Their /readyz says which. See "Old and misplaced volumes" in docs/kubernetes.md.'
      - alert: EtcdStatefulSetIsUnreadable
        expr: oxetcd_stateful_set_readable{job=~".*etcd.*"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot read its StatefulSet'
          description: 'A scale-down would remove no member. The server log has the cause. See docs/kubernetes.md.'
      - alert: EtcdBackupIsBehind
        expr: oxetcd_backup_lag_seconds{job=~".*etcd.*"} > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a backup that lags or fails, or does not own it'
          description: 'oxetcd_backup_problem and the server log have the cause. See docs/backup.md#continuous-backup.'
      - alert: EtcdBackupIsAmbiguous
        expr: oxetcd_backup_other_histories{job=~".*etcd.*"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} shares its backup URL with another history'
          description: 'A drill or a clone needs its own URL. See docs/backup.md#continuous-backup.'
      - alert: EtcdStandbyIsBehind
        expr: oxetcd_standby_lag_seconds{job=~".*etcd.*"} > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is a standby that lags by more than a minute'
          description: 'The primary is down, or its backup lags or cannot be read. See docs/two-sites.md.'
      - alert: EtcdStandbyIsStalled
        expr: oxetcd_standby_state{job=~".*etcd.*", state="stalled"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is a standby that cannot follow the backup'
          description: '`etcdctl standby status` and the server log have the cause. See docs/two-sites.md.'
      - alert: EtcdStandbyIsForked
        expr: oxetcd_standby_state{job=~".*etcd.*", state="forked"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is a standby that has stopped at a fork of the backup'
          description: 'Run `etcdctl standby status`. See docs/two-sites.md.'
      # The lag is absent until the first base snapshot is complete, whichever states the standby goes through.
      - alert: EtcdStandbyHasNoBase
        expr: >-
          max without (state) (oxetcd_standby_state{job=~".*etcd.*", state!="promoted"}) == 1
          unless oxetcd_standby_lag_seconds{job=~".*etcd.*"}
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is a standby that has had no base snapshot for 30 minutes'
          description: 'Check its URL, credentials and identity; the server log has the cause. See docs/two-sites.md.'
      - alert: EtcdRejectsRequests
        expr: rate(oxetcd_requests_rejected_total{job=~".*etcd.*"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has been rejecting requests for 10 minutes'
          description: '`etcdctl top` shows the clients. See docs/sizing.md#overload.'
      - alert: EtcdAuditLogDropsLines
        # The second part is for lines that were dropped before the first scrape.
        expr: >-
          increase(oxetcd_audit_dropped_lines_total{job=~".*etcd.*"}[15m]) > 0
          or (oxetcd_audit_dropped_lines_total{job=~".*etcd.*"} > 0 unless oxetcd_audit_dropped_lines_total{job=~".*etcd.*"} offset 15m)
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has served requests that its audit log lacks'
          description: 'Check the space and speed of its output. See docs/security.md#audit-log.'
      - alert: EtcdAuditLogIsStalled
        expr: oxetcd_audit_queued_lines{job=~".*etcd.*"} > 0 and increase(oxetcd_audit_written_lines_total{job=~".*etcd.*"}[5m]) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has been unable to write its audit log for several minutes'
          description: 'Its disk hangs, or its pipe is not read. See docs/security.md#audit-log.'
      - alert: EtcdQuotaIsNearlyFull
        expr: oxetcd_maintenance_quota_warning{job=~".*etcd.*"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses over 80% of its quota'
          description: 'Compact more, delete keys or raise the quota. See docs/maintenance.md.'
      - alert: EtcdQuotaIsFull
        expr: etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} / (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0) > 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} uses over 95% of its quota'
          description: 'Writes are rejected at 100%. See docs/maintenance.md.'
      - alert: EtcdDefragmentationLacksSpace
        expr: increase(oxetcd_maintenance_defrags_postponed_total{job=~".*etcd.*"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has too little disk space to defragment'
          description: 'Enlarge its volume. See docs/maintenance.md.'
      # Short-lived certificates are renewed automatically, usually with a third of their lifetime left.
      # Peers do not verify the self-signed certificates of --peer-auto-tls.
      - alert: EtcdCertificateExpiresSoon
        expr: >-
          oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - time()
          < clamp_max((oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - oxetcd_tls_not_before_seconds{job=~".*etcd.*"}) / 5, 30 * 86400)
          unless oxetcd_tls_self_signed{job=~".*etcd.*", use!="client"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.use }} certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left'
          description: 'Renew it. See docs/security.md#rotate-certificates.'
      # For these, the rule above leaves less than a day. That is enough only if something is known to renew them.
      - alert: EtcdCertificateRenewalIsUnproven
        expr: >-
          oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - time() < 86400
          and oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - oxetcd_tls_not_before_seconds{job=~".*etcd.*"} < 5 * 86400
          unless on (cluster, namespace, job, use)
          min by (cluster, namespace, job, use) (min_over_time(oxetcd_tls_not_after_seconds{job=~".*etcd.*"}[7d:15m]))
          < min by (cluster, namespace, job, use) (oxetcd_tls_not_after_seconds{job=~".*etcd.*"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.use }} certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left, and no renewal was seen yet'
          description: 'Renew it, or check what renews it. The first renewal ends this alert. See docs/security.md#rotate-certificates.'
      - alert: EtcdCAExpiresSoon
        expr: >-
          oxetcd_tls_ca_not_after_seconds{job=~".*etcd.*"} - time()
          < clamp_max((oxetcd_tls_ca_not_after_seconds{job=~".*etcd.*"} - oxetcd_tls_ca_not_before_seconds{job=~".*etcd.*"}) / 5, 30 * 86400)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A CA in the {{ $labels.use }} TLS files of {{ $labels.instance }} has {{ $value | humanizeDuration }} left'
          description: 'Rotate it, or remove it from the file if it is retired. See docs/security.md#rotate-the-cas.'
      - alert: EtcdTLSIsAboutToFail
        expr: >-
          (oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - time()
          < clamp_max((oxetcd_tls_not_after_seconds{job=~".*etcd.*"} - oxetcd_tls_not_before_seconds{job=~".*etcd.*"}) / 20, 7 * 86400)
          unless oxetcd_tls_self_signed{job=~".*etcd.*", use!="client"} == 1)
          or oxetcd_tls_ca_not_after_seconds{job=~".*etcd.*"} - time()
          < clamp_max((oxetcd_tls_ca_not_after_seconds{job=~".*etcd.*"} - oxetcd_tls_ca_not_before_seconds{job=~".*etcd.*"}) / 20, 7 * 86400)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if $labels.file }}A CA{{ else }}The certificate{{ end }} in the {{ $labels.use }} TLS files of {{ $labels.instance }}
            has {{ $value | humanizeDuration }} left
          description: 'New connections fail once it has expired. See docs/security.md#rotate-certificates.'
      # The lifetime is unknown here. While clients with short-lived certificates are connected, a week is never left.
      - alert: EtcdClientCertificateExpiresSoon
        expr: >-
          oxetcd_client_certificate_not_after_seconds{job=~".*etcd.*"} - time() < 7 * 86400
          and on (cluster, namespace, job)
          max_over_time((oxetcd_client_certificate_not_after_seconds{job=~".*etcd.*"} - time())[14d:1h]) > 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'A client of {{ $labels.instance }} uses a certificate that has {{ $value | humanizeDuration }} left'
          description: '`etcdctl doctor` names it. Renew it, and reconnect the client. See docs/security.md#rotate-certificates.'
      - alert: EtcdTLSFilesAreUnusable
        expr: oxetcd_tls_files_usable{job=~".*etcd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot load its {{ $labels.use }} TLS files, and could not restart with them'
          description: 'Its server log has the cause. The earlier files still apply. See docs/security.md#rotate-certificates.'
      # The second part leaves to EtcdRejectsRequests what that reports already.
      - alert: EtcdRejectsClients
        expr: >-
          rate(oxetcd_rejections_total{job=~".*etcd.*", cause=~"client_tls|login|permission|limit|quota|too_large|http"}[5m]) > 0
          unless (oxetcd_rejections_total{job=~".*etcd.*", cause=~"limit|quota|too_large"}
          and ignoring (cause, reason) rate(oxetcd_requests_rejected_total{job=~".*etcd.*"}[5m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has been rejecting clients for 10 minutes, with the cause {{ $labels.cause }}'
          description: '`etcdctl doctor` names the client and the error. See docs/troubleshooting.md.'
      # Tokens expire all the time. A working client then logs in again, on any member.
      - alert: EtcdRejectsTokens
        expr: >-
          sum by (cluster, namespace, job) (rate(oxetcd_rejections_total{job=~".*etcd.*", cause="token"}[5m])) > 0
          unless sum by (cluster, namespace, job) (rate(oxetcd_rejections_total{job=~".*etcd.*", cause="token"}[5m]))
          <= 10 * sum by (cluster, namespace, job) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_method="Authenticate", grpc_code="OK"}[5m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Clients of {{ $labels.job }} keep sending invalid tokens, and do not log in again'
          description: '`etcdctl doctor` names them. See docs/security.md#authentication.'
      - alert: EtcdRejectsPeers
        expr: rate(oxetcd_rejections_total{job=~".*etcd.*", cause=~"peer_tls|peer"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has been rejecting peers for 10 minutes, with the cause {{ $labels.cause }}'
          description: '`etcdctl doctor` names the peer and the error. See docs/troubleshooting.md.'
      # 128 ms is the bound of a bucket, so the interpolation cannot cause a false alert.
      - alert: EtcdFsyncsAreSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m])) > 0.128
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '1% of the WAL fsyncs of {{ $labels.instance }} take {{ $value | humanizeDuration }} or longer'
          description: 'Writes wait for them. Give the WAL a faster disk, or one of its own. See docs/sizing.md.'
      # An fsync enters the histogram only when it returns.
      - alert: EtcdDiskIsStalled
        expr: oxetcd_disk_waiting_seconds{job=~".*etcd.*"} > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has been waiting for a write or fsync for {{ $value | humanizeDuration }}'
          description: 'Check its disk. See docs/troubleshooting.md.'
      # A defragmentation or a snapshot from the leader needs room for a second database. A WAL segment has 64 MB.
      - alert: EtcdDiskIsNearlyFull
        expr: >-
          oxetcd_disk_free_bytes{job=~".*etcd.*"} < 256e6
          or oxetcd_disk_free_bytes{job=~".*etcd.*", directory="database"}
          < ignoring (directory) group_left () etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} + 256e6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.directory }} volume of {{ $labels.instance }} has only {{ $value | humanize }}B free'
          description: 'Enlarge it, or remove other files from it. See "A full disk" in docs/maintenance.md.'
      - alert: EtcdDiskIsFillingUp
        expr: predict_linear(oxetcd_disk_free_bytes{job=~".*etcd.*"}[30m], 4 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'At this rate, the {{ $labels.directory }} volume of {{ $labels.instance }} is full within 4 hours'
          description: 'Find out what grows there. See "A full disk" in docs/maintenance.md.'
      - alert: EtcdDiskIsFull
        expr: oxetcd_disk_free_bytes{job=~".*etcd.*"} < 64e6
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The {{ $labels.directory }} volume of {{ $labels.instance }} has only {{ $value | humanize }}B free'
          description: 'The member exits when a write fails. See "A full disk" in docs/maintenance.md.'
      # In a rolling restart of five members, one of them can see six leaders. increase() extrapolates, hence the half.
      - alert: EtcdLeaderChangesOften
        expr: max by (cluster, namespace, job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[1h])) > 6.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has had {{ $value | printf "%.0f" }} leader changes within an hour'
          description: 'A disk, a link or a CPU is too slow, or a member keeps restarting. Run `etcdctl doctor`.'
