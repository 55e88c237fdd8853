import type { HeldMemory } from '../limits/memory.ts'
import { totalTraffic } from './traffic-rates.ts'
import type { BrokerServices } from '../broker-services.ts'

type HoldingParts = Pick<BrokerServices, 'sessions' | 'retained' | 'tree' | 'watchdogs'>

interface ProcessFacts {
  readonly version: string
  readonly heapBytes: () => number
  readonly connectionsRefused?: (() => number) | undefined
}

// Estimated memory use.
const bytesOfSession = 1000
const bytesOfSubscription = 300

/** Visits every connection: about 6 ms for 100,000. */
export function heldMemory({ sessions, retained, tree, watchdogs }: HoldingParts): HeldMemory {
  let unsentBytes = 0
  let unreadBytes = 0
  for (const client of watchdogs.keys()) {
    unsentBytes += client.heldBytes - client.unreadBytes
    unreadBytes += client.unreadBytes
  }
  return {
    queuedBytes: sessions.queued.bytes,
    retainedBytes: retained.bytes,
    unsentBytes,
    unreadBytes,
    sessionBytes: sessions.size * bytesOfSession + tree.size * bytesOfSubscription,
  }
}

/** Counts and sizes for `$SYS` and metrics. */
export function readStats(parts: BrokerServices, options: ProcessFacts) {
  const { sessions, ledger, retained, memory } = parts
  const traffic = totalTraffic(parts)
  return {
    version: options.version,
    clientsConnected: sessions.online,
    clientsDisconnected: sessions.size - sessions.online,
    clientsTotal: sessions.size,
    clientsMaximum: sessions.counts.mostOnline,
    clientsExpired: sessions.counts.expired,
    clientsTakenOver: sessions.counts.takenOver,
    messagesReceived: traffic.packetsIn,
    messagesSent: traffic.packetsOut,
    publishReceived: traffic.messagesIn,
    publishSent: ledger.delivered,
    publishDropped: ledger.lostTotal + ledger.refused,
    bytesReceived: traffic.bytesIn,
    bytesSent: traffic.bytesOut,
    retainedMessages: retained.size,
    /** Queued and unacknowledged messages, and retained ones. */
    storedMessages: ledger.pending + retained.size,
    storedBytes: sessions.queued.bytes + retained.bytes,
    subscriptions: sessions.charges.subscriptions,
    heapBytes: options.heapBytes(),
    publishSlowed: ledger.slowed,
    publishOverRate: ledger.overRate,
    memoryStep: memory.step,
    memoryRefused: memory.refused,
    memoryDisconnected: memory.disconnected,
    connectionsRefused: options.connectionsRefused?.() ?? 0,
    held: heldMemory(parts),
  }
}
