import type { Message } from '../../base/message/message.ts'
import type { TopicTable } from '../../base/message/topic.ts'
import { checksum } from '../../base/platform/files/checksum.ts'
import type { Session } from '../../sessions/session.ts'
import type { Store } from '../../store/port.ts'
import type { Table } from '../../store/tables/table.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import { emptyMessage } from './entry-frame.ts'

/** A packet id with the checksum of its message (0: not known), plus `mergedBit`. */
export type HeldId = readonly [packetId: number, digest: number]

/** The session was merged since the message came. */
const mergedBit = 1
/** Limits the memory for a client that ignores the receive maximum and sends no PUBREL. */
const maxDigests = 1024

/**
 * Knows for which message a session holds a QoS 2 packet id. A client with two sessions releases an id in one of them only. Its next
 * message with that id must not be taken for a duplicate in the other one.
 *
 *   other topic or payload                    a new message
 *   the same, without DUP, after a merge      a new message
 *   otherwise                                 a duplicate: some clients repeat a PUBLISH without DUP
 */
export class HeldPacketIds {
  readonly #rows: Table<number>
  readonly #store: Store
  readonly #topics: TopicTable
  readonly #digests = new Map<Session, Map<number, number>>()
  /** Packet ids with a row, by the number of a session that was not restored yet, or has ended. */
  readonly #unused = new Map<number, number[]>()

  constructor(rows: Table<number>, store: Store, topics: TopicTable) {
    this.#rows = rows
    this.#store = store
    this.#topics = topics
    for (const key of rows.keys()) {
      const [number = 0, packetId = 0] = parseRowKey(key).map(Number)
      this.#unused.getOrInsert(number, []).push(packetId)
    }
  }

  sessionRestored(session: Session): void {
    const { number } = session
    const ids = this.#unused.get(number)
    this.#unused.delete(number)
    if (ids) this.#digests.set(session, new Map(ids.map((id) => [id, this.#rows.get(rowKey(number, id))!])))
  }

  /** See `Cluster.handover.heldIds.received`. */
  received(session: Session, packetId: number, message: Message, dup: boolean): void {
    if (!session.persistent) return
    const digest = digestOf(message)
    if (session.incomingLsn(packetId) !== undefined) {
      const held = this.#digests.get(session)?.get(packetId) ?? 0
      const isSame = held <= mergedBit || (held & ~mergedBit) === digest
      if (isSame && (dup || (held & mergedBit) === 0)) return
      // Before the new digest: after a crash in between, the message would be taken for a duplicate.
      session.releaseIncoming(packetId)
      this.#store.pubrel(session.number, packetId)
    }
    this.#set(session, packetId, digest)
  }

  released(session: Session, packetId: number): void {
    const digests = this.#digests.get(session)
    if (digests?.delete(packetId) === true) this.#rows.delete(rowKey(session.number, packetId))
  }

  /** The packet ids that the session holds. */
  of(session: Session): HeldId[] {
    const digests = this.#digests.get(session)
    return Array.from(session.incoming(), (id) => [id, digests?.get(id) ?? 0])
  }

  /** The session was imported with these ids. */
  imported(session: Session, ids: readonly HeldId[]): void {
    for (const [id, digest] of ids) if (digest !== 0) this.#set(session, id, digest)
  }

  /** Adds the ids of another session of the client, whose messages must not be published again. */
  merge(session: Session, others: readonly HeldId[]): void {
    for (const [id, digest] of new Map([...others, ...this.of(session)])) {
      this.#set(session, id, digest | mergedBit)
      if (session.incomingLsn(id) === undefined)
        session.addIncoming(id, this.#store.message(emptyMessage(this.#topics), false, session.number, id))
    }
  }

  /** The rows are deleted later, after the end of the session is recorded. */
  ended(session: Session): void {
    const digests = this.#digests.get(session)
    this.#digests.delete(session)
    if (digests?.size) this.#unused.set(session.number, [...digests.keys()])
  }

  tick(): void {
    for (const [number, ids] of this.#unused) for (const id of ids) this.#rows.delete(rowKey(number, id))
    this.#unused.clear()
  }

  #set(session: Session, packetId: number, digest: number): void {
    let digests = this.#digests.get(session)
    if (digests === undefined) this.#digests.set(session, (digests = new Map<number, number>()))
    digests.set(packetId, digest)
    if (session.number !== 0) this.#rows.set(rowKey(session.number, packetId), digest)
    if (digests.size > maxDigests) this.released(session, digests.keys().next().value!)
  }
}

/** Not of the properties: a client may change the expiry when it repeats a message. */
function digestOf({ topic: { bytes }, source, payloadStart, payloadEnd }: Message): number {
  return checksum(source, payloadStart, payloadEnd, checksum(bytes, 0, bytes.length, 0)) & 0x3fff_fffe || 2
}
