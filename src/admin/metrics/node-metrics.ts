import { letterReasons } from '../api/letter-reasons.ts'
import { kindNames } from '../api/alarm-kinds.ts'
import type { TenantStats } from '../../clients/statistics/tenant-stats.ts'
import { type Metric, metricsFrom, type NodeStats } from './metric.ts'

const { counter, gauge } = metricsFrom<NodeStats>()

/** Metrics that every node has. */
export const nodeMetrics: readonly Metric<NodeStats>[] = [
  gauge(
    'godwit_build_info',
    'Always 1; the label contains the version.',
    ({ broker }) => [[broker.version, 1]],
    'version',
  ),
  gauge(
    'godwit_alarms',
    'Active alarms on the node, by kind. `godwit status` shows their names and remedies.',
    ({ alarms }) => kindNames.map((kind) => [kind, alarms.filter(({ alarm }) => alarm === kind).length] as const),
    'kind',
  ),

  gauge('godwit_connections', 'Open connections, including those that have not sent CONNECT.', (f) => f.connections),
  gauge('godwit_clients_connected', 'Clients with an accepted CONNECT.', (f) => f.broker.clientsConnected),
  gauge('godwit_sessions', 'Sessions of connected and disconnected clients.', (f) => f.broker.clientsTotal),
  counter('godwit_connects_total', 'CONNECT packets, accepted or not.', (f) => f.connects),
  counter(
    'godwit_session_takeovers_total',
    'Session takeovers: clients disconnected because another connection used their client ID.',
    (f) => f.broker.clientsTakenOver,
  ),
  counter(
    'godwit_sessions_expired_total',
    'Sessions that expired before their client reconnected.',
    (f) => f.broker.clientsExpired,
  ),
  gauge('godwit_subscriptions', 'Subscriptions across all sessions.', (f) => f.broker.subscriptions),

  counter(
    'godwit_received_packets_total',
    'Packets of all types received from clients.',
    (f) => f.broker.messagesReceived,
  ),
  counter('godwit_sent_packets_total', 'Packets of all types sent to clients.', (f) => f.broker.messagesSent),
  counter('godwit_received_bytes_total', 'Bytes of packets received from clients.', (f) => f.broker.bytesReceived),
  counter('godwit_sent_bytes_total', 'Bytes of packets sent to clients.', (f) => f.broker.bytesSent),

  counter('godwit_received_messages_total', 'PUBLISH packets received from clients.', (f) => f.broker.publishReceived),
  counter(
    'godwit_published_messages_total',
    'Messages from clients, last wills, the host application and the broker itself, by result: `matched` has a subscriber, ' +
      '`unmatched` has none, `refused` was rejected.',
    ({ ledger }) => [
      ['matched', ledger.matched],
      ['unmatched', ledger.unmatched],
      ['refused', ledger.refused],
    ],
    'result',
  ),
  counter(
    'godwit_deliveries_total',
    'Messages for subscribers, one for each recipient: the sum of delivered, queued and dropped messages, and dead letters.',
    (f) => f.ledger.copies,
  ),
  counter(
    'godwit_delivered_messages_total',
    'Messages that were sent (QoS 0) or acknowledged (QoS 1 and 2).',
    (f) => f.ledger.delivered,
  ),
  counter(
    'godwit_dropped_messages_total',
    'Messages that did not reach a subscriber and are not kept as dead letters, by reason.',
    (f) => Object.entries(f.ledger.lost),
    'reason',
  ),
  counter(
    'godwit_dead_letters_total',
    'Messages that did not reach a subscriber and were kept as dead letters, by reason.',
    ({ ledger }) => {
      const counts = {
        ...ledger.deadLetters,
        withdrawn: ledger.withdrawnLetters,
        'publish-denied': ledger.deniedLetters,
      }
      return letterReasons.map((reason) => [reason, counts[reason]])
    },
    'reason',
  ),
  gauge(
    'godwit_queued_messages',
    'Messages in session queues, including unacknowledged ones.',
    ({ ledger }) => ledger.pending,
  ),
  gauge('godwit_queued_bytes', 'Size of the queued messages.', (f) => f.broker.held.queuedBytes),
  gauge('godwit_retained_messages', 'Retained messages.', (f) => f.broker.retainedMessages),
  gauge('godwit_retained_bytes', 'Size of the retained messages.', (f) => f.broker.held.retainedBytes),
  counter(
    'godwit_unretained_messages_total',
    'Messages that were not retained because a limit was reached.',
    (f) => f.ledger.notRetained,
  ),
  counter(
    'godwit_abandoned_sessions_removed_total',
    'Sessions that were offline for over `limits.abandonedSeconds`, and were removed because a limit was reached.',
    (f) => f.ledger.abandonedSessions,
  ),
  counter(
    'godwit_slowed_publishers_total',
    'How often a publisher was paused because it exceeded its rate.',
    (f) => f.broker.publishSlowed,
  ),

  counter(
    'godwit_refused_connections_total',
    'Connections that closed before CONNECT, by reason.',
    (f) => Object.entries(f.refusals.connections),
    'reason',
  ),
  counter(
    'godwit_refused_requests_total',
    'Rejected clients, subscriptions and messages, and connections closed for an error, by MQTT reason code.',
    (f) => Object.entries(f.refusals.reasons),
    'reason',
  ),
  counter(
    'godwit_denied_log_ins_total',
    'Failed authentication attempts, by the source that denied them.',
    (f) => Object.entries(f.refusals.logIns.denied),
    'source',
  ),
  counter(
    'godwit_delayed_log_ins_total',
    'Authentication attempts delayed because of earlier failures.',
    (f) => f.refusals.logIns.waited,
  ),
  gauge('godwit_bans', 'Bans that have not expired.', (f) => f.bans.active),
  counter(
    'godwit_ban_refusals_total',
    'CONNECT packets that were rejected because of a ban.',
    (f) => f.bans.counts.refused,
  ),
  counter(
    'godwit_ban_disconnects_total',
    'Clients that were disconnected by a new ban.',
    (f) => f.bans.counts.disconnected,
  ),
  counter(
    'godwit_banned_loops_total',
    'Bans that this node has added because of reconnect loops.',
    (f) => f.bans.counts.automatic,
  ),
  gauge(
    'godwit_certificate_expiry_timestamp_seconds',
    'Certificate expiry of a TLS listener or the cluster port (`cluster`), in Unix time.',
    (f) => Array.from(f.certificates, ([listener, expiresMs]) => [listener, expiresMs / 1000] as const),
    'listener',
  ),

  gauge('process_start_time_seconds', 'Process start time, in Unix time.', (f) => f.process.startedSeconds),
  counter('process_cpu_seconds_total', 'CPU time used by the process.', (f) => f.process.cpuSeconds),
  gauge('process_resident_memory_bytes', 'Resident memory of the process.', (f) => f.process.residentBytes),
  gauge('godwit_heap_bytes', 'Heap memory used by JavaScript objects.', (f) => f.broker.heapBytes),
  gauge(
    'godwit_held_bytes',
    'Memory used for clients, by purpose: `unsent` data for slow clients, `unread` packets, and an estimate for ' +
      '`sessions` and their subscriptions.',
    ({ broker: { held } }) => [
      ['unsent', held.unsentBytes],
      ['unread', held.unreadBytes],
      ['sessions', held.sessionBytes],
    ],
    'purpose',
  ),
  gauge(
    'godwit_memory_step',
    'Memory pressure, from 0 (none) to 4 (clients are disconnected).',
    (f) => f.broker.memoryStep,
  ),
  counter(
    'godwit_memory_refused_clients_total',
    'Clients that were rejected because memory was low.',
    (f) => f.broker.memoryRefused,
  ),
  counter(
    'godwit_memory_disconnected_clients_total',
    'Clients that were disconnected because memory was low.',
    (f) => f.broker.memoryDisconnected,
  ),
  counter(
    'godwit_event_loop_active_seconds_total',
    'Time that the event loop was busy. A rate of 1 means full load.',
    (f) => f.process.activeSeconds,
  ),
  gauge(
    'godwit_event_loop_delay_p99_seconds',
    '99th percentile of the event loop delay over the last minute.',
    (f) => f.process.delayP99Seconds,
  ),
  gauge(
    'godwit_event_loop_delay_max_seconds',
    'Maximum event loop delay over the last minute.',
    (f) => f.process.delayMaxSeconds,
  ),

  gauge('godwit_tenants', 'Tenants with sessions, or with counters from earlier ones.', (f) => f.tenantCount),
  tenant(gauge, 'connections', 'Connected clients of a tenant.', (t) => t.connections),
  tenant(gauge, 'sessions', 'Sessions of a tenant.', (t) => t.sessions),
  tenant(gauge, 'subscriptions', 'Subscriptions of a tenant.', (t) => t.subscriptions),
  tenant(gauge, 'retained_messages', 'Retained messages of a tenant.', (t) => t.retainedMessages),
  tenant(gauge, 'retained_bytes', 'Size of the retained messages of a tenant.', (t) => t.retainedBytes),
  tenant(counter, 'received_messages_total', "PUBLISH packets received from a tenant's clients.", (t) => t.messagesIn),
  tenant(counter, 'sent_messages_total', "PUBLISH packets sent to a tenant's clients.", (t) => t.messagesOut),
  tenant(counter, 'received_bytes_total', "Bytes of packets received from a tenant's clients.", (t) => t.bytesIn),
  tenant(counter, 'sent_bytes_total', "Bytes of packets sent to a tenant's clients.", (t) => t.bytesOut),
  tenant(
    counter,
    'refused_total',
    'Rejected connections, subscriptions and messages of a tenant, and messages that were not retained.',
    (t) => t.refused,
  ),
]

function tenant(
  define: typeof gauge,
  name: string,
  help: string,
  read: (tenant: TenantStats) => number,
): Metric<NodeStats> {
  const values = (f: NodeStats) => f.tenants.map((one) => [one.tenant, read(one)] as const)
  return define(`godwit_tenant_${name}`, help, values, 'tenant')
}
