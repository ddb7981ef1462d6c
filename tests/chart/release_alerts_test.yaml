# For `promtool test rules`, beside the rules that the chart renders for the release "etcd" in the namespace "default".
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: a release that has never had a pod, while another has
    interval: 1m
    input_series:
      - {series: 'up{job="etcd-headless", namespace="other", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd-headless", namespace="other", pod="etcd-0"}', values: '3x30'}
      - {series: 'oxetcd_cluster_info{job="etcd-headless", namespace="other", pod="etcd-0", cluster_id="a"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdClusterHasNoPods", namespace="default"}', value: 1}
  - name: a Pending pod
    interval: 1m
    input_series:
      - {series: 'up{job="etcd-headless", namespace="default", pod="etcd-0"}', values: '1x30'}
      - {series: 'oxetcd_cluster_voters{job="etcd-headless", namespace="default", pod="etcd-0"}', values: '2x30'}
      - {series: 'oxetcd_cluster_info{job="etcd-headless", namespace="default", pod="etcd-0", cluster_id="a"}', values: '1x30'}
      - {series: 'oxetcd_stateful_set_replicas{job="etcd-headless", namespace="default", pod="etcd-0"}', values: '2x30'}
      - {series: 'up{job="etcd-headless", namespace="other", pod="etcd-1"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 8m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="EtcdMemberIsMissing", namespace="default"}', value: 1}
