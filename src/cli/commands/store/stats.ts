import { outputOfAddress } from '../../../destinations/address.ts'
import { internalQueues } from '../../../sessions/stored/stored-sessions.ts'
import type { OfflineStore } from '../../../store/inspect/offline.ts'
import { escapeControls, plural, sum } from '../../support/text.ts'
import { filesIn, type OpenedData } from './open.ts'
import { type ListedSession, listedSessions } from './sessions.ts'

/** Figures of the queues that a start would restore. */
export interface QueueStats {
  /** The sessions of clients, without the internal ones. */
  readonly sessions: number
  /** The messages that are deleted once they are delivered. */
  readonly queued: QueueSize
  /** The messages in streams and in the buffers of outputs, which keep them after their delivery. */
  readonly streamed: QueueSize
  readonly retained: QueueSize
}

export interface QueueSize {
  readonly messages: number
  /** Counted as for the limits of queues. */
  readonly bytes: number
}

export function statsOf(store: OfflineStore): QueueStats {
  const { retained } = store
  const all = userQueues(store)
  return {
    sessions: all.filter(({ session }) => !session.head.clientId.startsWith('\0')).length,
    queued: sizeOf(all.filter((one) => !keepsDelivered(one))),
    streamed: sizeOf(all.filter(keepsDelivered)),
    retained: { messages: retained.size, bytes: sum([...retained.values()], ({ bytes }) => bytes) },
  }
}

function sizeOf(queues: readonly QueueSize[]): QueueSize {
  return { messages: sum(queues, ({ messages }) => messages), bytes: sum(queues, ({ bytes }) => bytes) }
}

function keepsDelivered({ session: { head } }: ListedSession): boolean {
  const { prefix } = internalQueues.destination
  if (!head.clientId.startsWith(prefix)) return false
  const address = head.clientId.slice(prefix.length)
  return address.startsWith('$stream/') || outputOfAddress(address) !== undefined
}

/** The sessions of clients, queues and streams, and the other sessions in which messages of users wait. */
export function userQueues(store: OfflineStore): ListedSession[] {
  return listedSessions(store).filter(({ session: { head }, messages }) => {
    if (!head.clientId.startsWith('\0') || head.clientId.startsWith(internalQueues.destination.prefix)) return true
    return messages > 0 && !ownMessages.some((prefix) => head.clientId.startsWith(prefix))
  })
}

/** The messages of these sessions are blocks of ids, or copies of messages that another node has. */
const ownMessages = ['\0dedup/', '\0tx/outcomes', internalQueues.arriving.prefix]

/** The number of rows by table. */
export function tableStats({ tables }: OfflineStore): Record<string, number> {
  const counts = Array.from(tables, ([name, rows]) => [name, rows.size] as const).filter(([, rows]) => rows > 0)
  return Object.fromEntries(counts.sort(([a], [b]) => (a < b ? -1 : 1)))
}

export function tablesText(tables: Record<string, number>): string {
  const texts = Object.entries(tables).map(([name, rows]) => `${escapeControls(name)} (${plural(rows, 'row')})`)
  return texts.join(', ') || 'none'
}

export function indexStats({ folder, store }: OpenedData): { bytes: number; entries: number } {
  return { bytes: sum(filesIn(folder, 'index'), ({ bytes }) => bytes), entries: store.indexEntries }
}

/** An ISO time for JSON; null for never or unknown. */
export function timeOf(wallMs: number): string | null {
  // The latest time of a Date.
  return wallMs > 0 && wallMs <= 8.64e15 ? new Date(wallMs).toISOString() : null
}
