# `promtool test rules`: node b has every problem that an alert rule describes, and node a has none.
rule_files: [../../deploy/prometheus/alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="godwit", instance="a"}', values: '1x90' }
      - { series: 'up{job="godwit", instance="b"}', values: '0x90' }
      - { series: 'godwit_store_free_bytes{job="godwit", instance="a"}', values: '5e10x90' }
      - { series: 'godwit_store_free_bytes{job="godwit", instance="b"}', values: '2e10-2e8x90' }
      - { series: 'godwit_replica_state{job="godwit", instance="a", state="unreachable"}', values: '0x90' }
      - { series: 'godwit_replica_state{job="godwit", instance="b", state="unreachable"}', values: '1x90' }
      - { series: 'godwit_replica_stand_ins{job="godwit", instance="a"}', values: '0x90' }
      - { series: 'godwit_replica_stand_ins{job="godwit", instance="b"}', values: '1x90' }
      - { series: 'godwit_store_full{job="godwit", instance="a"}', values: '0x90' }
      - { series: 'godwit_store_full{job="godwit", instance="b"}', values: '1x90' }
      - { series: 'godwit_store_lost_messages_total{job="godwit", instance="a"}', values: '0x90' }
      - { series: 'godwit_store_lost_messages_total{job="godwit", instance="b"}', values: '3x90' }
      - { series: 'godwit_dropped_messages_total{job="godwit", instance="a", reason="offline"}', values: '0+60x90' }
      - { series: 'godwit_dropped_messages_total{job="godwit", instance="b", reason="queue-full"}', values: '0+60x90' }
      - {
          series: 'godwit_store_commit_duration_seconds_bucket{job="godwit", instance="a", le="0.5"}',
          values: '0+100x90',
        }
      - {
          series: 'godwit_store_commit_duration_seconds_bucket{job="godwit", instance="a", le="+Inf"}',
          values: '0+100x90',
        }
      - {
          series: 'godwit_store_commit_duration_seconds_bucket{job="godwit", instance="b", le="0.5"}',
          values: '0+90x90',
        }
      - {
          series: 'godwit_store_commit_duration_seconds_bucket{job="godwit", instance="b", le="1"}',
          values: '0+100x90',
        }
      - {
          series: 'godwit_store_commit_duration_seconds_bucket{job="godwit", instance="b", le="+Inf"}',
          values: '0+100x90',
        }
      - { series: 'godwit_event_loop_delay_p99_seconds{job="godwit", instance="a"}', values: '0.002x90' }
      - { series: 'godwit_event_loop_delay_p99_seconds{job="godwit", instance="b"}', values: '0.3x90' }
      - { series: 'godwit_memory_step{job="godwit", instance="a"}', values: '1x90' }
      - { series: 'godwit_memory_step{job="godwit", instance="b"}', values: '2x90' }
      - { series: 'godwit_queued_messages{job="godwit", instance="a"}', values: '500000+10x90' }
      - { series: 'godwit_queued_messages{job="godwit", instance="b"}', values: '20000+1000x90' }
      - {
          series: 'godwit_certificate_expiry_timestamp_seconds{job="godwit", instance="a", listener="cluster"}',
          values: '1e8x90',
        }
      - {
          series: 'godwit_certificate_expiry_timestamp_seconds{job="godwit", instance="b", listener="cluster"}',
          values: '1e6x90',
        }
      - { series: 'godwit_cluster_link_up{job="godwit", instance="a", node="b"}', values: '1x90' }
      - { series: 'godwit_cluster_link_up{job="godwit", instance="b", node="a"}', values: '0x90' }
      - { series: 'godwit_denied_log_ins_total{job="godwit", instance="a", source="users"}', values: '0+10x90' }
      - { series: 'godwit_denied_log_ins_total{job="godwit", instance="b", source="users"}', values: '0+120x90' }
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{instance="b", alertname="GodwitNodeDown"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDiskNearlyFull"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDiskFull"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDataLost"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitMessagesDropped"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCommitsSlow"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitEventLoopDelayed"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitMemoryShort"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitQueuesGrow"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCertificateExpires"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitClusterLinkDown"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitLogInsFail"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitReplicaUnreachable"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitStandInRunning"}', value: 1 }
