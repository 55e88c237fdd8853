# Alert rules for godwit. In prometheus.yaml:   rule_files: [alerts.yaml]
# The thresholds suit most installations; adapt them to yours.
groups:
  - name: godwit
    rules:
      - alert: GodwitNodeDown
        expr: up{job="godwit"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: >-
            Prometheus cannot scrape the node. Check that the process runs (systemctl status godwit) and read the end of
            its log. If clients can connect, the admin listener or the token is the cause: the page "Targets" of
            Prometheus shows the error.

      - alert: GodwitDiskNearlyFull
        expr: >-
          godwit_store_free_bytes < 1e9
          or (godwit_store_free_bytes and predict_linear(godwit_store_free_bytes[1h], 4 * 3600) < 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full'
          description: >-
            {{ $value | humanize1024 }}B are free, or nothing will be in 4 hours at this rate. A full disk stops all
            messages that must be stored. Find what grows: godwit_store_log_bytes is the part of the broker, which
            consists mostly of messages for offline clients. Remove files or old sessions, or enlarge the volume.

      - alert: GodwitDiskFull
        expr: godwit_store_full == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses messages: its disk is full'
          description: >-
            Messages that must be stored are refused, and so are new persistent sessions. Free space on the volume of the
            data directory; the broker continues by itself within seconds.

      - alert: GodwitReplicaUnreachable
        expr: godwit_replica_state{state="unreachable"} == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not reach its replica'
          description: >-
            Messages that must be stored are refused, or kept on one disk only. Run godwit replica status for the last
            error of the database; the broker continues by itself when the database answers.

      - alert: GodwitStandInRunning
        expr: godwit_replica_stand_ins > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has taken over a failed node'
          description: >-
            Run godwit replica status for its name. Start or replace that node, or remove it with godwit cluster leave
            --node NAME.

      - alert: GodwitDataLost
        expr: godwit_store_lost_messages_total > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost {{ $value }} stored messages'
          description: >-
            Parts of the log were damaged. The log of the broker names the clients; the damaged parts are in the folder
            "quarantine" of the data directory. Check the disk (smartctl, dmesg) and replace it if it reports errors.

      - alert: GodwitMessagesDropped
        expr: >-
          sum by (job, instance, reason)
          (rate(godwit_dropped_messages_total{reason=~"congested|queue-full|too-large|damaged"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} drops messages ({{ $labels.reason }})'
          description: >-
            {{ $value | humanize }} messages a second do not reach a subscriber. "queue-full": clients are offline for too
            long or too slow; see limits.queueMessages and limits.queueBytes. "congested": clients read too slowly for
            QoS 0. "too-large": the client accepts only smaller packets. The log names the clients.

      - alert: GodwitCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(godwit_store_commit_duration_seconds_bucket[5m])))
          > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is slow'
          description: >-
            1 % of the commits take longer than {{ $value | humanizeDuration }}, and publishers wait that long for their
            acknowledgements. Look for other programs that write to this disk (iostat -x), or use a faster one.

      - alert: GodwitEventLoopDelayed
        expr: godwit_event_loop_delay_p99_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} responds slowly'
          description: >-
            The event loop is late by {{ $value | humanizeDuration }}. Check the load of the machine, and
            rate(godwit_event_loop_active_seconds_total[5m]): near 1 the broker itself is the limit. Then move clients to
            another node, or limit those that send the most (rates).

      - alert: GodwitMemoryShort
        expr: godwit_memory_step >= 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses clients: memory is short'
          description: >-
            New clients, subscriptions and retained topics are refused. godwit_queued_bytes, godwit_retained_bytes and
            godwit_held_bytes show what needs the memory. Raise memory.limitBytes if the machine has more.

      - alert: GodwitQueuesGrow
        expr: godwit_queued_messages > 10000 and delta(godwit_queued_messages[1h]) > 0.2 * godwit_queued_messages
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'Queues of {{ $labels.instance }} grow'
          description: >-
            {{ $value | humanize }} messages wait for their subscribers, over 20 % more than an hour ago. Usually clients
            with persistent sessions are offline. Reconnect them, or remove sessions that nobody needs.

      - alert: GodwitCertificateExpires
        expr: godwit_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires soon ({{ $labels.listener }})'
          description: >-
            It expires in {{ $value | humanizeDuration }}; clients will refuse it afterwards. Replace the files and send
            SIGHUP to the broker. The certificate of the listener "cluster" is renewed automatically: if that fails, the
            log says why.

      - alert: GodwitClusterLinkDown
        expr: godwit_cluster_link_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has no link to node {{ $labels.node }}'
          description: >-
            Messages for that node wait on this one. Check that the other node runs, and that the cluster port is open
            between both machines. If the node will not return, remove it: godwit cluster evict {{ $labels.node }}.

      - alert: GodwitLogInsFail
        expr: sum by (job, instance) (rate(godwit_denied_log_ins_total[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Many log-ins fail on {{ $labels.instance }}'
          description: >-
            {{ $value | humanize }} log-ins a second are denied. Either devices have an old password or token, or somebody
            guesses passwords. The audit log has the addresses and users.
