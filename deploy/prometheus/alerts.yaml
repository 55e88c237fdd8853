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
          summary: '{{ $labels.instance }} is not responding'
          description: >-
            Prometheus cannot scrape the node. Check that the process is running (systemctl status godwit), and read the
            end of its log. If clients can connect, the problem is the REST API or the API token: the Targets page in
            Prometheus shows the error.

      - alert: GodwitDiskNearlyFull
        expr: >-
          godwit_store_free_bytes < 1e9
          or (godwit_store_free_bytes and predict_linear(godwit_store_free_bytes[1h], 4 * 3600) < 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk on {{ $labels.instance }} is nearly full'
          description: >-
            {{ $value | humanize1024 }}B are free. That is less than 1 GB, or will run out within 4 hours at this rate.
            When the disk is full, messages that must be stored are rejected. godwit_store_log_bytes shows the broker's
            usage, which is mostly messages for offline clients. Delete files or old sessions, or enlarge the volume.

      - alert: GodwitDataLost
        expr: godwit_store_lost_messages_total > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost {{ $value }} stored messages'
          description: >-
            Parts of the write-ahead log were damaged. The broker's log names the affected clients, and the damaged data
            is in the quarantine subdirectory of the data directory. Check the disk (smartctl, dmesg), and replace it if
            it reports errors.

      - alert: GodwitCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(godwit_store_commit_duration_seconds_bucket[5m])))
          > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk on {{ $labels.instance }} is slow'
          description: >-
            1% of commits take longer than {{ $value | humanizeDuration }}, which delays acknowledgements to publishers.
            Look for other processes that write to this disk (iostat -x), or use a faster disk.

      - alert: GodwitEventLoopDelayed
        expr: godwit_event_loop_delay_p99_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is responding slowly'
          description: >-
            The event loop delay is {{ $value | humanizeDuration }}. Check the machine's load. If
            rate(godwit_event_loop_active_seconds_total[5m]) is near 1, the broker itself is the bottleneck: move
            clients to another node, or set rate limits (rates) for the busiest publishers.

      - alert: GodwitQueuesGrow
        expr: godwit_queued_messages > 10000 and delta(godwit_queued_messages[1h]) > 0.2 * godwit_queued_messages
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'The message backlog on {{ $labels.instance }} is growing'
          description: >-
            {{ $value | humanize }} messages are waiting for subscribers, over 20% more than an hour ago. Usually,
            clients with persistent sessions are offline. Reconnect them, or delete sessions that are no longer needed.

      - alert: GodwitLogInsFail
        expr: sum by (job, instance) (rate(godwit_denied_log_ins_total[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Many authentication failures on {{ $labels.instance }}'
          description: >-
            {{ $value | humanize }} authentication attempts per second are failing. Either devices have an outdated
            password or token, or someone is guessing passwords. The audit log lists the addresses and users.

  # One rule for each kind of alarm that `godwit status` shows.
  - name: godwit-alarms
    rules:
      - alert: GodwitDiskFull
        expr: godwit_alarms{kind="disk"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is rejecting messages because its disk is full'
          description: >-
            Messages that must be stored and new persistent sessions are rejected. Free up space on the data directory's
            volume; the broker recovers automatically within seconds.

      - alert: GodwitReplicaUnreachable
        expr: godwit_alarms{kind="replica"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The replica of {{ $labels.instance }} is unreachable or not up to date'
          description: >-
            Messages that must be stored are rejected, or stored on the local disk only. godwit replica status shows the
            last database error; the broker recovers automatically when the database responds.

      - alert: GodwitLogInDatabaseFailing
        expr: godwit_alarms{kind="log-in-database"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The authentication database of {{ $labels.instance }} is failing'
          description: >-
            Only database users that authenticated within the last day can connect. godwit status shows the database
            error; the broker recovers automatically when the database responds.

      - alert: GodwitMemoryShort
        expr: godwit_alarms{kind="memory"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is low on memory'
          description: >-
            godwit_memory_step shows what is being rejected. godwit_queued_bytes, godwit_retained_bytes and
            godwit_held_bytes show what is using the memory. Raise memory.limitBytes if the machine has more.

      - alert: GodwitClusterLinkDown
        expr: godwit_alarms{kind="node-down"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot reach another node'
          description: >-
            Messages for that node are queued on this one; godwit status names it. Check that it is running, and that
            the cluster port is open between the two machines. If it will not come back, follow the advice in godwit
            status. With a replica, restore the node instead of evicting it, because an eviction drops messages.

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
          summary: '{{ $labels.instance }} and another node have different authentication or permissions'
          description: >-
            One node allows what the other denies; godwit status names the nodes and settings. Give all nodes the same
            configuration and files, and reload them.

      - alert: GodwitDrainFailed
        expr: godwit_alarms{kind="drain-failed"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is not accepting clients because its drain failed'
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
            Its consumers receive no messages; godwit status names it. Start its node, or correct the "node" key in the
            configuration and reload.

      - alert: GodwitMessagesDropped
        expr: godwit_alarms{kind="dropped"} > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has dropped acknowledged messages'
          description: >-
            godwit status names the client, queue or node, the reason and the fix. godwit_dropped_messages_total counts
            the messages by reason.

      - alert: GodwitReaderOvertaken
        expr: godwit_alarms{kind="overtaken"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'Retention on {{ $labels.instance }} has removed messages that a reader had not read'
          description: >-
            godwit status names the stream and the reader. Start or speed up the reader, raise the stream's limits, or
            remove a consumer group that nobody uses.

      - alert: GodwitOutputFull
        expr: godwit_alarms{kind="output-full"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'An output buffer on {{ $labels.instance }} is full'
          description: >-
            Messages for the output are rejected. godwit outputs ls shows the output and its last error. Fix or resume
            it, or raise its maxBytes and reload.

      - alert: GodwitOutputBlocked
        expr: godwit_alarms{kind="output-blocked"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'An output on {{ $labels.instance }} is blocked'
          description: >-
            Its messages are buffered on disk. godwit outputs show NAME shows the error, such as a wrong password or a
            missing column. Fix the target, or fix the configuration and reload.

      - alert: GodwitOutputFailing
        expr: godwit_alarms{kind="output-failing"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An output target of {{ $labels.instance }} keeps failing'
          description: >-
            The output's messages are buffered on disk. godwit outputs show NAME shows the last error. Start the target,
            or check the network; the output resumes automatically.

      - alert: GodwitOutputDegraded
        expr: godwit_alarms{kind="output-degraded"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An output on {{ $labels.instance }} skips or rejects most messages'
          description: >-
            godwit outputs ls shows the output and the reason. godwit dlq ls --output NAME lists the rejected messages.

      - alert: GodwitOutputImpaired
        expr: godwit_alarms{kind="output-impaired"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An output or bridge on {{ $labels.instance }} is only partly working'
          description: >-
            For example, the remote broker has rejected a subscription, or the output reads a field that no message
            contains. godwit outputs show NAME shows the warning.

      - alert: GodwitOutputFilling
        expr: godwit_alarms{kind="output-filling"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'An output buffer on {{ $labels.instance }} is nearly full'
          description: >-
            godwit_output_lag_bytes shows which one. Fix or resume the output, speed up its target, or raise its
            maxBytes and reload.

      - alert: GodwitOutputRemoved
        expr: godwit_alarms{kind="output-removed"} > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has unsent messages for an output that is no longer configured'
          description: >-
            godwit outputs ls shows it. Configure it again to send the messages, or delete them with godwit outputs rm
            NAME --delete-messages.

      - alert: GodwitDeadLetters
        expr: godwit_alarms{kind="dead-letters"} > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has new dead letters'
          description: >-
            List them with godwit dlq ls, fix the cause, and then use godwit dlq replay or godwit dlq rm.

      - alert: GodwitConsumerStalled
        expr: godwit_alarms{kind="stalled"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A consumer on {{ $labels.instance }} is not acknowledging its messages'
          description: >-
            godwit status names it. Restart or disconnect it; if a queue consumer needs more time, raise ackSeconds.

      - alert: GodwitTransactionOpen
        expr: godwit_alarms{kind="transaction-open"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A Kafka transaction is blocking stream readers on {{ $labels.instance }}'
          description: >-
            godwit streams transactions lists it. Restart its producer, or abort it with godwit streams abort.

      - alert: GodwitQueuesFillDisk
        expr: godwit_alarms{kind="disk-filling"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Queues and streams are filling the disk on {{ $labels.instance }}'
          description: >-
            Their messages will be rejected when the space runs out; godwit status names the largest one. Limit its size
            or age, consume its messages, or enlarge the volume.

      - alert: GodwitLimitReached
        expr: godwit_alarms{kind="limit"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A shared limit on {{ $labels.instance }} is nearly reached, or is rejecting requests'
          description: >-
            godwit status names the limit and the user. Raise the limit and reload, or remove what is no longer needed.

      - alert: GodwitReplicaSlow
        expr: godwit_alarms{kind="replica-slow"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The replica database of {{ $labels.instance }} is responding slowly'
          description: >-
            Slow commits delay acknowledgements. Check the database's load, disk and synchronous standby, and the
            network.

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
          summary: '{{ $labels.instance }} is keeping messages for sessions that a node has lost'
          description: >-
            A node was evicted or has returned without its data. Clients receive the messages when they reconnect and
            subscribe again. godwit status shows when the remaining messages become dead letters.

      - alert: GodwitOwnerOffline
        expr: godwit_alarms{kind="owner-offline"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is keeping messages for an offline member of a hashed group'
          description: >-
            With a hash strategy, no other member receives these messages. Start the worker with the same client ID, or
            delete its session. godwit status names it.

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
          summary: 'An unusually large part of a device group has gone silent (reported by {{ $labels.instance }})'
          description: >-
            godwit status names the group, and godwit devices ls --state silent lists the devices. Check what they have
            in common, such as a network or a firmware version. All nodes of a cluster report the same devices.

      - alert: GodwitDeviceCertificates
        expr: godwit_alarms{kind="device-certificates"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Device certificates expire soon or have expired (reported by {{ $labels.instance }})'
          description: >-
            godwit devices ls --certificate-expiring lists the devices. Renew their certificates, and remove retired
            devices with godwit devices rm. All nodes of a cluster report the same devices.

      - alert: GodwitCommandStopped
        expr: godwit_alarms{kind="command-stopped"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A device command has stopped after too many failures (reported by {{ $labels.instance }})'
          description: >-
            godwit status names the command, and godwit commands show ID --status failed lists the answers. All nodes
            of a cluster report the same command.

      - alert: GodwitCommandStalled
        expr: godwit_alarms{kind="command-stalled"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A device command with a failure limit is stalled (reported by {{ $labels.instance }})'
          description: >-
            godwit status names the command, and says how to resume it. godwit commands show ID lists the devices that
            have received it but have not succeeded.

      - alert: GodwitDesiredPaused
        expr: godwit_alarms{kind="desired-paused"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Desired values are not being sent after a restore (reported by {{ $labels.instance }})'
          description: >-
            The values come from a backup and may be outdated. Review them with godwit desired ls, then run godwit
            desired resume.

      - alert: GodwitDesiredStopped
        expr: godwit_alarms{kind="desired-stopped"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A staged change of desired values has stopped (reported by {{ $labels.instance }})'
          description: >-
            godwit status names the change. godwit devices ls --change ID lists its devices. Continue it with godwit
            desired resume ID, or undo it with godwit desired rm --change ID.

      - alert: GodwitHookFaulty
        expr: godwit_alarms{kind="hook-faulty"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'A hook on {{ $labels.instance }} has neither allowed nor denied a request'
          description: >-
            godwit status names the hook and its mistake. A hook must return true to allow a request, and false to deny it.

      - alert: GodwitUsersMissing
        expr: godwit_alarms{kind="users-missing"} > 0
        labels: { severity: warning }
        annotations:
          summary: 'Users have disappeared from a file on {{ $labels.instance }}, and will be deleted after a week'
          description: >-
            godwit status names the file. Restore the correct file, and reload. If the users were removed on purpose,
            run godwit users rm --missing.

      - alert: GodwitSettingsDiffer
        expr: godwit_alarms{kind="settings-differ"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} and another node have different settings, or advertise the same Kafka address'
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
          summary: 'A client ID on {{ $labels.instance }} is taken over repeatedly'
          description: >-
            godwit status names the client ID and the addresses. If these are several clients, give each its own client
            ID. If it is one device that sleeps or reconnects without closing its connection, make it disconnect first.

      - alert: GodwitClientsSlow
        expr: godwit_alarms{kind="slow-clients"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Clients on {{ $labels.instance }} cannot keep up with their messages'
          description: >-
            They cause backpressure on publishers and lose messages; godwit top lists them. Speed them up, or spread the
            load with a shared subscription.

      - alert: GodwitCertificateExpires
        expr: godwit_alarms{kind="certificate"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'A certificate on {{ $labels.instance }} expires soon, or its renewal has a problem'
          description: >-
            godwit status names the file and the fix. Clients will reject the certificate once it has expired.

      - alert: GodwitCertificateExpired
        expr: godwit_alarms{kind="certificate-expired"} > 0
        labels: { severity: critical }
        annotations:
          summary: 'A certificate on {{ $labels.instance }} has expired'
          description: >-
            Clients or other nodes cannot connect. godwit status names the file and the fix.
