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

      - alert: GodwitDataLost
        expr: godwit_store_lost_messages_total > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost {{ $value }} stored messages'
          description: >-
            Parts of the log were damaged. The log of the broker names the clients; the damaged parts are in the folder
            "quarantine" of the data directory. Check the disk (smartctl, dmesg) and replace it if it reports errors.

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

      - alert: GodwitQueuesGrow
        expr: godwit_queued_messages > 10000 and delta(godwit_queued_messages[1h]) > 0.2 * godwit_queued_messages
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'Queues of {{ $labels.instance }} grow'
          description: >-
            {{ $value | humanize }} messages wait for their subscribers, over 20 % more than an hour ago. Usually clients
            with persistent sessions are offline. Reconnect them, or remove sessions that nobody needs.

      - alert: GodwitLogInsFail
        expr: sum by (job, instance) (rate(godwit_denied_log_ins_total[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Many log-ins fail on {{ $labels.instance }}'
          description: >-
            {{ $value | humanize }} log-ins a second are denied. Either devices have an old password or token, or somebody
            guesses passwords. The audit log has the addresses and users.

  # One rule for each kind of alarm that `godwit status` shows.
  - name: godwit-alarms
    rules:
      - alert: GodwitDiskFull
        expr: godwit_alarms{kind="disk"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses messages: its disk is full'
          description: >-
            Messages that must be stored are refused, and so are new persistent sessions. Free space on the volume of
            the data directory; the broker continues by itself within seconds.

      - alert: GodwitReplicaUnreachable
        expr: godwit_alarms{kind="replica"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The replica of {{ $labels.instance }} is not reachable or not current'
          description: >-
            Messages that must be stored are refused, or kept on one disk only. Run godwit replica status for the last
            error of the database; the broker continues by itself when the database answers.

      - alert: GodwitLogInDatabaseFailing
        expr: godwit_alarms{kind="log-in-database"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The database of {{ $labels.instance }} cannot check log-ins'
          description: >-
            Only clients that have logged in within the last day can connect. godwit status shows the error of the
            database; the broker continues by itself when the database answers.

      - alert: GodwitMemoryShort
        expr: godwit_alarms{kind="memory"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is short of memory'
          description: >-
            godwit_memory_step shows what is refused. godwit_queued_bytes, godwit_retained_bytes and godwit_held_bytes
            show what needs the memory. Raise memory.limitBytes if the machine has more.

      - alert: GodwitClusterLinkDown
        expr: godwit_alarms{kind="node-down"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not reach another node'
          description: >-
            Messages for that node wait on this one; godwit status names it. Check that it runs, and that the cluster
            port is open between both machines. If it will not return, follow the advice of godwit status. With a
            replica, restore the node and do not evict it, because an eviction drops messages.

      - alert: GodwitNodeDisplaced
        expr: godwit_alarms{kind="node-displaced"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} reports two machines with the same node name'
          description: >-
            A second machine has taken over the replica of a running node, which has stopped. godwit status names both
            machines and says what to do. Every machine needs its own cluster.node.

      - alert: GodwitNodeOpen
        expr: godwit_alarms{kind="node-open"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} and another node differ in their log-ins or permissions'
          description: >-
            Clients can do at one node what the other refuses; godwit status names the nodes and settings. Give all
            nodes the same configuration and files, and reload them.

      - alert: GodwitDrainFailed
        expr: godwit_alarms{kind="drain-failed"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} accepts no clients, because its drain has failed'
          description: >-
            godwit status shows what could not be moved. Fix the cause and run godwit cluster drain again, or restart the
            node to cancel the drain.

      - alert: GodwitQueueWithoutNode
        expr: godwit_alarms{kind="no-node"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A queue or stream that is configured on {{ $labels.instance }} has no node'
          description: >-
            Its consumers get no messages; godwit status names it. Start its node, or correct the key "node" in the
            configuration and reload.

      - alert: GodwitMessagesDropped
        expr: godwit_alarms{kind="dropped"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has dropped acknowledged messages'
          description: >-
            godwit status names the client, queue or node, the reason and the remedy. godwit_dropped_messages_total has
            the numbers by reason.

      - alert: GodwitReaderOvertaken
        expr: godwit_alarms{kind="overtaken"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'Retention on {{ $labels.instance }} has removed messages that a reader had not read'
          description: >-
            godwit status names the stream and the reader. Start the reader or make it faster, raise the limits of the
            stream, or remove a group that nobody uses.

      - alert: GodwitOutputFull
        expr: godwit_alarms{kind="output-full"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'The buffer of an output of {{ $labels.instance }} is full'
          description: >-
            Messages for it are refused. godwit outputs ls shows the output and its last error. Repair or resume it, or
            raise its maxBytes and reload.

      - alert: GodwitOutputBlocked
        expr: godwit_alarms{kind="output-blocked"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'An output of {{ $labels.instance }} is blocked'
          description: >-
            Its messages wait on disk. godwit outputs show NAME has the error, such as a wrong password or a missing
            column. Correct the target, or the configuration and reload.

      - alert: GodwitOutputFailing
        expr: godwit_alarms{kind="output-failing"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'The target of an output of {{ $labels.instance }} keeps failing'
          description: >-
            Its messages wait on disk. godwit outputs show NAME has the last error. Start the target, or check the
            network; the output continues by itself.

      - alert: GodwitOutputDegraded
        expr: godwit_alarms{kind="output-degraded"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An output of {{ $labels.instance }} skips or rejects most messages'
          description: >-
            godwit outputs ls shows the output and the reason. godwit dlq ls --output NAME lists the rejected messages.

      - alert: GodwitOutputImpaired
        expr: godwit_alarms{kind="output-impaired"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A part of an output or bridge of {{ $labels.instance }} does not work'
          description: >-
            For example, the remote broker has refused a subscription, or no message has a field that the output reads.
            godwit outputs show NAME has the warning.

      - alert: GodwitOutputFilling
        expr: godwit_alarms{kind="output-filling"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'The buffer of an output of {{ $labels.instance }} is nearly full'
          description: >-
            godwit_output_lag_bytes shows which one. Repair or resume the output, make its target faster, or raise
            its maxBytes and reload.

      - alert: GodwitOutputRemoved
        expr: godwit_alarms{kind="output-removed"} > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has unsent messages of an output that is no longer configured'
          description: >-
            godwit outputs ls shows it. Configure it again to send the messages, or delete them with godwit outputs rm
            NAME.

      - alert: GodwitDeadLetters
        expr: godwit_alarms{kind="dead-letters"} > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has new dead letters'
          description: >-
            List them with godwit dlq ls, remove the cause, and then use godwit dlq replay or godwit dlq rm.

      - alert: GodwitConsumerStalled
        expr: godwit_alarms{kind="stalled"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A consumer on {{ $labels.instance }} does not acknowledge its messages'
          description: >-
            godwit status names it. Restart or disconnect it; if a consumer of a queue needs more time, raise
            ackSeconds.

      - alert: GodwitTransactionOpen
        expr: godwit_alarms{kind="transaction-open"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A Kafka transaction holds back the readers of a stream on {{ $labels.instance }}'
          description: >-
            godwit streams transactions lists it. Restart its producer, or end it with godwit streams abort.

      - alert: GodwitQueuesFillDisk
        expr: godwit_alarms{kind="disk-filling"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Queues and streams are filling the disk of {{ $labels.instance }}'
          description: >-
            Their messages will be refused; godwit status names the largest one. Limit its size or age, consume its
            messages, or enlarge the volume.

      - alert: GodwitLimitReached
        expr: godwit_alarms{kind="limit"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A shared limit of {{ $labels.instance }} is nearly reached, or refuses requests'
          description: >-
            godwit status names the limit and the user. Raise the limit and reload, or remove what is no longer needed.

      - alert: GodwitReplicaSlow
        expr: godwit_alarms{kind="replica-slow"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The database of {{ $labels.instance }} answers slowly'
          description: >-
            Acknowledgements wait for its commits. Check the load and the disk of the database, its synchronous
            standby, and the network.

      - alert: GodwitNoFailover
        expr: godwit_alarms{kind="no-failover"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'No other node could take over {{ $labels.instance }}'
          description: >-
            If this node fails, its sessions and messages stay unavailable until it is replaced. godwit status says how
            much memory or disk space the other nodes lack.

      - alert: GodwitSessionsLost
        expr: godwit_alarms{kind="sessions-lost"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} keeps messages for sessions that a node has lost'
          description: >-
            A node was evicted or has returned without its data. Clients receive the messages when they reconnect and
            subscribe again. godwit status shows when the remaining messages become dead letters.

      - alert: GodwitStandInRunning
        expr: godwit_alarms{kind="stand-in"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} reports a failed node that was taken over'
          description: >-
            godwit status names the node. Start or replace it. To continue without it, wait until godwit cluster status
            shows it as left, and then run godwit cluster evict NODE.

      - alert: GodwitDevicesSilent
        expr: godwit_alarms{kind="devices-silent"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An unusual part of a group of devices has fallen silent, as {{ $labels.instance }} reports'
          description: >-
            godwit status names the group, and godwit devices ls --state silent lists the devices. Check what they
            share, such as a network or a firmware. All nodes of a cluster report the same devices.

      - alert: GodwitDeviceCertificates
        expr: godwit_alarms{kind="device-certificates"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Certificates of devices expire soon or have expired, as {{ $labels.instance }} reports'
          description: >-
            godwit devices ls --certificate-expiring lists the devices. Renew their certificates, and remove retired
            devices with godwit devices rm. All nodes of a cluster report the same devices.

      - alert: GodwitCommandStopped
        expr: godwit_alarms{kind="command-stopped"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A command for devices has stopped after too many failures, as {{ $labels.instance }} reports'
          description: >-
            godwit status names the command, and godwit commands show ID --status failed lists the answers. All nodes
            of a cluster report the same command.

      - alert: GodwitCommandStalled
        expr: godwit_alarms{kind="command-stalled"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A command with a limit of failures stands still, as {{ $labels.instance }} reports'
          description: >-
            godwit status names the command, and says how to continue it. godwit commands show ID lists the devices
            that have it and have not succeeded.

      - alert: GodwitUsersMissing
        expr: godwit_alarms{kind="users-missing"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Users have disappeared from a file of {{ $labels.instance }}, and will be deleted after a week'
          description: >-
            godwit status names the file. Put the right file back, and reload. If the users were removed on purpose,
            run godwit users rm --missing.

      - alert: GodwitSettingsDiffer
        expr: godwit_alarms{kind="settings-differ"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} and another node differ in their settings, or have one Kafka address'
          description: >-
            godwit status names the nodes and settings. Give all nodes the same configuration and files, and reload
            them. Each node needs its own value of listeners[].advertise.

      - alert: GodwitClocksDiffer
        expr: godwit_alarms{kind="clocks-differ"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The clocks of {{ $labels.instance }} and another node differ'
          description: godwit status names the nodes. Synchronise their clocks, for example with NTP.

      - alert: GodwitTakeoverLoop
        expr: godwit_alarms{kind="takeover-loop"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A client id on {{ $labels.instance }} is taken over repeatedly'
          description: >-
            godwit status names the id and the addresses. If these are several clients, give each its own id. If it is one
            device that sleeps or reconnects without closing its connection, let it disconnect first.

      - alert: GodwitClientsSlow
        expr: godwit_alarms{kind="slow-clients"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Clients of {{ $labels.instance }} are too slow for their messages'
          description: >-
            They delay publishers and lose messages; godwit top lists them. Make them faster, or divide their messages
            with a shared subscription.

      - alert: GodwitCertificateExpires
        expr: godwit_alarms{kind="certificate"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires soon, or its renewal is faulty'
          description: godwit status names the file and what to do. Clients will refuse the certificate once it has expired.

      - alert: GodwitCertificateExpired
        expr: godwit_alarms{kind="certificate-expired"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} has expired'
          description: Clients or other nodes cannot connect. godwit status names the file and what to do.
