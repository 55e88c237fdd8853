# `promtool test rules`: node b has every problem that an alert rule describes, and node a has none.
rule_files: [../../../deploy/prometheus/alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="godwit", instance="a"}', values: '1x90' }
      - { series: 'up{job="godwit", instance="b"}', values: '0x90' }
      - { series: 'godwit_store_free_bytes{job="godwit", instance="a"}', values: '5e10x90' }
      - { series: 'godwit_store_free_bytes{job="godwit", instance="b"}', values: '2e10-2e8x90' }
      - { series: 'godwit_store_lost_messages_total{job="godwit", instance="a"}', values: '0x90' }
      - { series: 'godwit_store_lost_messages_total{job="godwit", instance="b"}', values: '3x90' }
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
      - { series: 'godwit_queued_messages{job="godwit", instance="a"}', values: '500000+10x90' }
      - { series: 'godwit_queued_messages{job="godwit", instance="b"}', values: '20000+1000x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="certificate"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="certificate"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="certificate-expired"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="certificate-expired"}', values: '1x90' }
      - { series: 'godwit_denied_log_ins_total{job="godwit", instance="a", source="users"}', values: '0+10x90' }
      - { series: 'godwit_denied_log_ins_total{job="godwit", instance="b", source="users"}', values: '0+120x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="disk"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="disk"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="replica"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="replica"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="log-in-database"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="log-in-database"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="memory"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="memory"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="node-down"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="node-down"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="no-node"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="no-node"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="dropped"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="dropped"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="overtaken"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="overtaken"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="dead-letters"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="dead-letters"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="stalled"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="transaction-open"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="stalled"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="transaction-open"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="disk-filling"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="disk-filling"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="limit"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="limit"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="replica-slow"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="replica-slow"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="no-failover"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="no-failover"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="stand-in"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="stand-in"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="takeover-loop"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="takeover-loop"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="node-displaced"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="node-displaced"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="node-open"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="node-open"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="drain-failed"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="settings-differ"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="clocks-differ"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="settings-differ"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="clocks-differ"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="devices-silent"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="device-certificates"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="command-stopped"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="command-stalled"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="desired-paused"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="desired-stopped"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="slow-clients"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="slow-clients"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-full"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-full"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-blocked"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-blocked"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-failing"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-failing"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-filling"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-filling"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-removed"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-removed"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-impaired"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="a", kind="output-degraded"}', values: '0x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-impaired"}', values: '1x90' }
      - { series: 'godwit_alarms{job="godwit", instance="b", kind="output-degraded"}', values: '1x90' }
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{instance="b", alertname="GodwitNodeDown"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDiskNearlyFull"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDataLost"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCommitsSlow"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitEventLoopDelayed"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitQueuesGrow"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCertificateExpires"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCertificateExpired"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitLogInsFail"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDiskFull"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitReplicaUnreachable"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitLogInDatabaseFailing"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitMemoryShort"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitClusterLinkDown"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDrainFailed"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitQueueWithoutNode"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitMessagesDropped"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitReaderOvertaken"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputFull"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputBlocked"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputFailing"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputImpaired"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputDegraded"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputFilling"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitOutputRemoved"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDeadLetters"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitConsumerStalled"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitTransactionOpen"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitQueuesFillDisk"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitLimitReached"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitReplicaSlow"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitNoFailover"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitStandInRunning"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitTakeoverLoop"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitNodeDisplaced"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitNodeOpen"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitSettingsDiffer"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitClocksDiffer"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDevicesSilent"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDeviceCertificates"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCommandStopped"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitCommandStalled"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDesiredPaused"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitDesiredStopped"}', value: 1 }
          - { labels: '{instance="b", alertname="GodwitClientsSlow"}', value: 1 }
