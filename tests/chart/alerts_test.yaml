# For `promtool test rules`. In each case the member "bad" has the problem, and "good" comes close to it.
rule_files: [../../packaging/helm/oxetcd/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: corruption
    interval: 1m
    input_series:
      - {series: 'oxetcd_corruption_detected_total{job="etcd", instance="bad"}', values: '0 0 1x30'}
      - {series: 'oxetcd_corruption_detected_total{job="etcd", instance="good"}', values: '0x32'}
      - {series: 'oxetcd_corruption_repair_in_progress{job="etcd", instance="bad"}', values: '0 0 1x30'}
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCorruptionDetected", instance="bad"}', value: 1}
      - eval_time: 20m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCorruptionDetected", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdRepairIsStuck", instance="bad"}', value: 1}
  - name: divergence, also if it is found before the first scrape
    interval: 1m
    input_series:
      - {series: 'oxetcd_history_mismatches_total{job="etcd", instance="bad"}', values: '1x10'}
      - {series: 'oxetcd_history_suspended{job="etcd", instance="bad"}', values: '1x10'}
      - {series: 'oxetcd_history_mismatches_total{job="etcd", instance="good"}', values: '0x10'}
      - {series: 'oxetcd_history_suspended{job="etcd", instance="good"}', values: '0x4 1 0x5'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdHistoriesDiffer", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsSuspended", instance="bad"}', value: 1}
  - name: seal
    interval: 1m
    input_series:
      - {series: 'oxetcd_sealed{job="etcd", instance="forgotten"}', values: '1x10'}
      - {series: 'oxetcd_sealed{job="etcd", instance="aborted"}', values: '1 1 0x8'}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdClusterIsSealed", instance="forgotten"}', value: 1}
  - name: members
    interval: 1m
    input_series:
      - {series: 'oxetcd_member_waiting{job="etcd", instance="bad", to="rejoin"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="bad"}', values: '0x20'}
      - {series: 'up{job="etcd", instance="down"}', values: '0x20'}
      - {series: 'up{job="etcd", instance="good"}', values: '1 0 0 1x17'}
      - {series: 'up{job="other", instance="other"}', values: '0x20'}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdMemberWaitsForPeers", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsDown", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsDown", instance="down"}', value: 1}
  - name: backup
    interval: 1m
    input_series:
      - {series: 'oxetcd_backup_lag_seconds{job="etcd", instance="bad"}', values: '0+60x20'}
      - {series: 'oxetcd_backup_other_histories{job="etcd", instance="bad"}', values: '1x20'}
      - {series: 'oxetcd_backup_lag_seconds{job="etcd", instance="good"}', values: '4 70 130 3x17'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdBackupIsBehind", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdBackupIsAmbiguous", instance="bad"}', value: 1}
  - name: rejections
    interval: 1m
    input_series:
      - {series: 'oxetcd_requests_rejected_total{job="etcd", instance="bad", reason="memory"}', values: '0+5x20'}
      - {series: 'oxetcd_requests_rejected_total{job="etcd", instance="good", reason="memory"}', values: '0 0 500x18'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 15m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdRejectsRequests", instance="bad"}', value: 1}
  - name: quota
    interval: 1m
    input_series:
      - {series: 'oxetcd_maintenance_quota_warning{job="etcd", instance="bad"}', values: '1x30'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="bad"}', values: '85x15 99x14'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="bad"}', values: '100x30'}
      - {series: 'oxetcd_maintenance_defrags_postponed_total{job="etcd", instance="bad"}', values: '0+1x30'}
      - {series: 'oxetcd_maintenance_quota_warning{job="etcd", instance="good"}', values: '1x5 0x24'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="good"}', values: '99x30'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="good"}', values: '-1x30'}
    promql_expr_test:
      - eval_time: 12m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdQuotaIsNearlyFull", instance="bad"}', value: 1}
      - eval_time: 20m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdQuotaIsNearlyFull", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdQuotaIsFull", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdDefragmentationLacksSpace", instance="bad"}', value: 1}
  - name: a standby that lags, stalls or reaches a fork
    interval: 1m
    input_series:
      - {series: 'oxetcd_standby_lag_seconds{job="etcd", instance="behind"}', values: '0+60x40'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="behind", state="following"}', values: '1x40'}
      - {series: 'oxetcd_standby_lag_seconds{job="etcd", instance="stalled"}', values: '5x40'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="stalled", state="stalled"}', values: '1x40'}
      - {series: 'oxetcd_standby_lag_seconds{job="etcd", instance="forked"}', values: '5x40'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="forked", state="forked"}', values: '1x40'}
      - {series: 'oxetcd_standby_lag_seconds{job="etcd", instance="good"}', values: '4 70 130 3x37'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="good", state="following"}', values: '1 0 0 1x37'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="good", state="stalled"}', values: '0 1 1 0x37'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="good", state="forked"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdStandbyIsForked", instance="forked"}', value: 1}
      - eval_time: 35m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdStandbyIsBehind", instance="behind"}', value: 1}
          - {labels: '{alertname="EtcdStandbyIsStalled", instance="stalled"}', value: 1}
          - {labels: '{alertname="EtcdStandbyIsForked", instance="forked"}', value: 1}
  - name: a standby without a base snapshot raises only its own alert, and a promoted one those of any member
    interval: 1m
    input_series:
      - {series: 'oxetcd_standby_state{job="etcd", instance="bad", state="bootstrapping"}', values: '1x40'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="bad"}', values: '0x40'}
      - {series: 'oxetcd_member_waiting{job="etcd", instance="bad", to="restore"}', values: '1x40'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="retrying", state="bootstrapping"}', values: '1x20 0 1x18'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="retrying", state="stalled"}', values: '0x20 1 0x18'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="good", state="bootstrapping"}', values: '1x25 0x14'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="good", state="following"}', values: '0x25 1x14'}
      - {series: 'oxetcd_standby_lag_seconds{job="etcd", instance="good"}', values: '_x26 2x14'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="leaderless", state="bootstrapping"}', values: '0x40'}
      - {series: 'oxetcd_standby_state{job="etcd", instance="leaderless", state="promoted"}', values: '1x40'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="leaderless"}', values: '0x40'}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdMemberIsDown", instance="leaderless"}', value: 1}
      - eval_time: 35m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdStandbyHasNoBase", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdStandbyHasNoBase", instance="retrying"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsDown", instance="leaderless"}', value: 1}
  - name: a Pending pod, of a voter or of a new replica; a short absence is a restart
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", namespace="voter", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="voter", pod="etcd-0"}', values: '3x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="voter", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="voter", pod="etcd-1"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="replica", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="replica", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="replica", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'oxetcd_stateful_set_replicas{job="etcd", namespace="replica", pod="etcd-0"}', values: '2x30'}
      - {series: 'up{job="etcd", namespace="good", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="good", pod="etcd-0"}', values: '2x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="good", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'oxetcd_stateful_set_replicas{job="etcd", namespace="good", pod="etcd-0"}', values: '2x30'}
      - {series: 'up{job="etcd", namespace="good", pod="etcd-1"}', values: '1 1 stale _ _ 1x25'}
    promql_expr_test:
      - eval_time: 8m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdMemberIsMissing", namespace="voter"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsMissing", namespace="replica"}', value: 1}
  - name: one job scrapes two clusters outside Kubernetes, and loses a target of one
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", instance="0"}', values: '2x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", instance="0", cluster_id="a"}', values: '1x30'}
      - {series: 'up{job="etcd", instance="1"}', values: '1x14 stale'}
      - {series: 'up{job="etcd", instance="2"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", instance="2"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", instance="2", cluster_id="b"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 28m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdMemberIsMissing", job="etcd"}', value: 1}
  - name: no pod at all, while another cluster has its own
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", namespace="bad", pod="etcd-0"}', values: '1 1 stale'}
      - {series: 'up{job="etcd", namespace="good", pod="etcd-0"}', values: '1 1 stale _ 1x26'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdClusterHasNoPods", namespace="bad"}', value: 1}
  - name: more voters than pods, for longer than a scale-down takes
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", namespace="bad", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="bad", pod="etcd-0"}', values: '2x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="bad", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'oxetcd_stateful_set_replicas{job="etcd", namespace="bad", pod="etcd-0"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="bad", pod="etcd-1"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="good", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="good", pod="etcd-0"}', values: '2x3 1x26'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="good", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'oxetcd_stateful_set_replicas{job="etcd", namespace="good", pod="etcd-0"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 8m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdHasMoreVotersThanPods", namespace="bad"}', value: 1}
  - name: two cluster IDs in one StatefulSet, and in two that share a job
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", namespace="bad", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="bad", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="bad", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="bad", pod="etcd-1"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="bad", pod="etcd-1"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="bad", pod="etcd-1", cluster_id="b"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="good", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="good", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="good", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'up{job="etcd", namespace="good", pod="other-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd", namespace="good", pod="other-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_info{job="etcd", namespace="good", pod="other-0", cluster_id="b"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdReleaseHasSeveralClusters", namespace="bad"}', value: 1}
  - name: two clusters with one ID
    interval: 1m
    input_series:
      - {series: 'oxetcd_stateful_set_rivals{job="etcd", namespace="bad", instance="0"}', values: '2x10'}
      - {series: 'oxetcd_stateful_set_rivals{job="etcd", namespace="good", instance="0"}', values: '0x10'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdReleaseHasSeveralClusters", namespace="bad"}', value: 1}
  - name: a StatefulSet that cannot be read
    interval: 1m
    input_series:
      - {series: 'oxetcd_stateful_set_readable{job="etcd", instance="bad"}', values: '0x30'}
      - {series: 'oxetcd_stateful_set_readable{job="etcd", instance="good"}', values: '0x10 1x20'}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdStatefulSetIsUnreadable", instance="bad"}', value: 1}
  - name: audit logs that lose lines or hang
    interval: 1m
    input_series:
      - {series: 'oxetcd_audit_dropped_lines_total{job="etcd", instance="full"}', values: '0x25 3x5'}
      - {series: 'oxetcd_audit_dropped_lines_total{job="etcd", instance="new"}', values: '_x25 3x5'}
      - {series: 'oxetcd_audit_dropped_lines_total{job="etcd", instance="recovered"}', values: '0x5 3x25'}
      - {series: 'oxetcd_audit_queued_lines{job="etcd", instance="hung"}', values: '2x30'}
      - {series: 'oxetcd_audit_written_lines_total{job="etcd", instance="hung"}', values: '9x30'}
      - {series: 'oxetcd_audit_queued_lines{job="etcd", instance="busy"}', values: '2x30'}
      - {series: 'oxetcd_audit_written_lines_total{job="etcd", instance="busy"}', values: '9+9x30'}
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdAuditLogDropsLines", instance="full"}', value: 1}
          - {labels: '{alertname="EtcdAuditLogDropsLines", instance="new"}', value: 1}
          - {labels: '{alertname="EtcdAuditLogIsStalled", instance="hung"}', value: 1}
  - name: prefixes at their quota, and a rules file that is rejected
    interval: 1m
    input_series:
      - {series: 'oxetcd_prefix_usage{job="etcd", instance="0", prefix="/full/", resource="keys"}', values: '80x10'}
      - {series: 'oxetcd_prefix_quota{job="etcd", instance="0", prefix="/full/", resource="keys"}', values: '100x10'}
      - {series: 'oxetcd_prefix_usage{job="etcd", instance="1", prefix="/full/", resource="keys"}', values: '80x10'}
      - {series: 'oxetcd_prefix_quota{job="etcd", instance="1", prefix="/full/", resource="keys"}', values: '100x10'}
      - {series: 'oxetcd_prefix_usage{job="etcd", instance="0", prefix="/good/", resource="keys"}', values: '79x10'}
      - {series: 'oxetcd_prefix_quota{job="etcd", instance="0", prefix="/good/", resource="keys"}', values: '100x10'}
      - {series: 'oxetcd_prefix_rejected_total{job="etcd", instance="0", prefix="/over/"}', values: '0+1x10'}
      - {series: 'oxetcd_prefix_rejected_total{job="etcd", instance="0", prefix="/good/"}', values: '5x10'}
      - {series: 'oxetcd_rules_file_usable{job="etcd", instance="0"}', values: '0x10'}
      - {series: 'oxetcd_rules_file_usable{job="etcd", instance="1"}', values: '1x10'}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, prefix, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdPrefixIsNearItsQuota", prefix="/full/"}', value: 1}
          - {labels: '{alertname="EtcdPrefixIsOverItsQuota", prefix="/over/"}', value: 1}
          - {labels: '{alertname="EtcdRulesFileIsInvalid", instance="0"}', value: 1}
  - name: certificates of a year; the clock starts at 0
    interval: 1m
    input_series:
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="31-days", use="client"}', values: '-28857600x5'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="31-days", use="client"}', values: '2678400x5'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="29-days", use="client"}', values: '-29030400x5'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="29-days", use="client"}', values: '2505600x5'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="6-days", use="peer"}', values: '-31017600x5'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="6-days", use="peer"}', values: '518400x5'}
      - {series: 'oxetcd_tls_self_signed{job="etcd", instance="6-days", use="peer"}', values: '0x5'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="expired", use="client"}', values: '-31622400x5'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="expired", use="client"}', values: '-86400x5'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="auto", use="peer"}', values: '-31622400x5'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="auto", use="peer"}', values: '-86400x5'}
      - {series: 'oxetcd_tls_self_signed{job="etcd", instance="auto", use="peer"}', values: '1x5'}
      - {series: 'oxetcd_tls_files_usable{job="etcd", instance="broken", use="peer"}', values: '0x5'}
      - {series: 'oxetcd_tls_files_usable{job="etcd", instance="renewing", use="peer"}', values: '1 1 1 1 0 0'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiresSoon", instance="29-days"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiresSoon", instance="6-days"}', value: 1}
          - {labels: '{alertname="EtcdTLSIsAboutToFail", instance="6-days"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiresSoon", instance="expired"}', value: 1}
          - {labels: '{alertname="EtcdTLSIsAboutToFail", instance="expired"}', value: 1}
          - {labels: '{alertname="EtcdTLSFilesAreUnusable", instance="broken"}', value: 1}
  - name: certificates of an hour, one of which is renewed after 40 minutes
    interval: 1m
    input_series:
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="good", use="client"}', values: '0x39 2400x20'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="good", use="client"}', values: '3600x39 6000x20'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", instance="bad", use="client"}', values: '0x60'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", instance="bad", use="client"}', values: '3600x60'}
    promql_expr_test:
      - eval_time: 39m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 52m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiresSoon", instance="bad"}', value: 1}
      - eval_time: 59m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiresSoon", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdTLSIsAboutToFail", instance="bad"}', value: 1}
  - name: certificates of a day, before and after their first renewal, which may come with a new pod
    interval: 1m
    input_series:
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", namespace="bad", instance="0", use="client"}', values: '0x70'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", namespace="bad", instance="0", use="client"}', values: '86400x70'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", namespace="bad", instance="1", use="client"}', values: '9x70'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", namespace="bad", instance="1", use="client"}', values: '86409x70'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", namespace="good", instance="0", use="client"}', values: '-57000x9 600x60'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", namespace="good", instance="0", use="client"}', values: '29400x9 87000x60'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", namespace="new-pod", instance="0", use="client"}', values: '-57000x9 stale'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", namespace="new-pod", instance="0", use="client"}', values: '29400x9 stale'}
      - {series: 'oxetcd_tls_not_before_seconds{job="etcd", namespace="new-pod", instance="1", use="client"}', values: '_x10 600x60'}
      - {series: 'oxetcd_tls_not_after_seconds{job="etcd", namespace="new-pod", instance="1", use="client"}', values: '_x10 87000x60'}
    promql_expr_test:
      - eval_time: 70m
        expr: count by (alertname, namespace) (ALERTS)
        exp_samples:
          - {labels: '{alertname="EtcdCertificateRenewalIsUnproven", namespace="bad"}', value: 2}
  - name: CAs, of which some are short-lived
    interval: 1m
    input_series:
      - {series: 'oxetcd_tls_ca_not_before_seconds{job="etcd", instance="31-days", use="client", file="trusted"}', values: '-259200000x5'}
      - {series: 'oxetcd_tls_ca_not_after_seconds{job="etcd", instance="31-days", use="client", file="trusted"}', values: '2678400x5'}
      - {series: 'oxetcd_tls_ca_not_before_seconds{job="etcd", instance="one-day", use="client", file="trusted"}', values: '0x5'}
      - {series: 'oxetcd_tls_ca_not_after_seconds{job="etcd", instance="one-day", use="client", file="trusted"}', values: '86400x5'}
      - {series: 'oxetcd_tls_ca_not_before_seconds{job="etcd", instance="6-days", use="client", file="trusted"}', values: '-259200000x5'}
      - {series: 'oxetcd_tls_ca_not_after_seconds{job="etcd", instance="6-days", use="client", file="trusted"}', values: '518400x5'}
      - {series: 'oxetcd_tls_ca_not_before_seconds{job="etcd", instance="short-lived", use="client", file="chain"}', values: '0x5'}
      - {series: 'oxetcd_tls_ca_not_after_seconds{job="etcd", instance="short-lived", use="client", file="chain"}', values: '86400x5'}
      - {series: 'oxetcd_tls_ca_not_before_seconds{job="etcd", instance="29-days", use="client", file="chain"}', values: '-259200000x5'}
      - {series: 'oxetcd_tls_ca_not_after_seconds{job="etcd", instance="29-days", use="client", file="chain"}', values: '2505600x5'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdCAExpiresSoon", instance="6-days"}', value: 1}
          - {labels: '{alertname="EtcdTLSIsAboutToFail", instance="6-days"}', value: 1}
          - {labels: '{alertname="EtcdCAExpiresSoon", instance="29-days"}', value: 1}
  - name: a client's certificate enters its last week, also across a new pod, and a short-lived one never has more
    interval: 1m
    input_series:
      - {series: 'oxetcd_client_certificate_not_after_seconds{job="etcd", namespace="bad", instance="old"}', values: '604860x1 stale'}
      - {series: 'oxetcd_client_certificate_not_after_seconds{job="etcd", namespace="bad", instance="new"}', values: '_x2 604860x70'}
      - {series: 'oxetcd_client_certificate_not_after_seconds{job="etcd", namespace="good", instance="0"}', values: '86400x72'}
    promql_expr_test:
      - eval_time: 70m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdClientCertificateExpiresSoon", namespace="bad"}', value: 1}
  - name: clients and peers that are locked out, but not a mistyped password or a dropped line
    interval: 1m
    input_series:
      - {series: 'oxetcd_rejections_total{job="etcd", instance="tls", cause="client_tls"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="login", cause="login"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="permission", cause="permission"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="quota", cause="quota"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="peer", cause="peer_tls"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="limit", cause="limit"}', values: '0+1x20'}
      - {series: 'oxetcd_requests_rejected_total{job="etcd", instance="limit", reason="rate"}', values: '0+1x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="good", cause="login"}', values: '0x8 3x11'}
      - {series: 'oxetcd_rejections_total{job="etcd", instance="good", cause="log_line"}', values: '0+1x20'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 13m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdRejectsClients", instance="tls"}', value: 1}
          - {labels: '{alertname="EtcdRejectsClients", instance="login"}', value: 1}
          - {labels: '{alertname="EtcdRejectsClients", instance="permission"}', value: 1}
          - {labels: '{alertname="EtcdRejectsClients", instance="quota"}', value: 1}
          - {labels: '{alertname="EtcdRejectsPeers", instance="peer"}', value: 1}
          - {labels: '{alertname="EtcdRejectsRequests", instance="limit"}', value: 1}
  - name: expired tokens count only if their clients do not log in again
    interval: 1m
    input_series:
      - {series: 'oxetcd_rejections_total{job="etcd", namespace="good", instance="0", cause="token"}', values: '0+6x20'}
      - {series: 'grpc_server_handled_total{job="etcd", namespace="good", instance="1", grpc_method="Authenticate", grpc_code="OK"}', values: '0+2x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", namespace="stuck", instance="0", cause="token"}', values: '0+60x20'}
      - {series: 'grpc_server_handled_total{job="etcd", namespace="stuck", instance="0", grpc_method="Authenticate", grpc_code="OK"}', values: '0+2x20'}
      - {series: 'oxetcd_rejections_total{job="etcd", namespace="no-logins", instance="0", cause="token"}', values: '0+1x20'}
    promql_expr_test:
      - eval_time: 18m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdRejectsTokens", namespace="stuck"}', value: 1}
          - {labels: '{alertname="EtcdRejectsTokens", namespace="no-logins"}', value: 1}
  - name: slow fsyncs, but not a single one on an idle member
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="bad", le="0.128"}', values: '0+98x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="bad", le="0.256"}', values: '0+100x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="bad", le="+Inf"}', values: '0+100x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="good", le="0.128"}', values: '0+995x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="good", le="0.256"}', values: '0+1000x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="good", le="+Inf"}', values: '0+1000x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="idle", le="0.128"}', values: '0x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="idle", le="0.256"}', values: '0x8 1x11'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="idle", le="+Inf"}', values: '0x8 1x11'}
      - {series: 'oxetcd_disk_waiting_seconds{job="etcd", instance="hung"}', values: '0+60x20'}
      - {series: 'oxetcd_disk_waiting_seconds{job="etcd", instance="good"}', values: '0x12 9 0x6'}
    promql_expr_test:
      - eval_time: 13m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdFsyncsAreSlow", instance="bad"}', value: 1}
          - {labels: '{alertname="EtcdDiskIsStalled", instance="hung"}', value: 1}
  - name: free disk space
    interval: 1m
    input_series:
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="no-second-database", directory="database"}', values: '2e9x70'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="no-second-database"}', values: '2e9x70'}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="full", directory="wal"}', values: '5e7x70'}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="filling", directory="wal"}', values: '1e11-5e8x70'}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="good", directory="database"}', values: '9e9x30 7e9x39'}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="good", directory="wal"}', values: '3e8x70'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="good"}', values: '2e9x70'}
    promql_expr_test:
      - eval_time: 65m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdDiskIsNearlyFull", instance="no-second-database"}', value: 1}
          - {labels: '{alertname="EtcdDiskIsNearlyFull", instance="full"}', value: 1}
          - {labels: '{alertname="EtcdDiskIsFull", instance="full"}', value: 1}
          - {labels: '{alertname="EtcdDiskIsFillingUp", instance="filling"}', value: 1}
  - name: leader changes, but not those of a rolling restart
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", namespace="bad"}', values: '1x50 2+1x6 8x5'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", namespace="good"}', values: '9x50 10+1x4 1x7'}
    promql_expr_test:
      - eval_time: 62m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdLeaderChangesOften", namespace="bad"}', value: 1}
