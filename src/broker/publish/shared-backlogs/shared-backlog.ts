import type { Message } from '../../../base/message/message.ts'
import type { Delivery } from '../../../routing/delivery.ts'
import type { LocalSubscriber } from '../../../sessions/local-subscriber.ts'
import type { Outbox } from '../../../sessions/outbox.ts'
import type { Session } from '../../../sessions/session.ts'
import { Entry, isAlive, type Lsn, type Store } from '../../../store/port.ts'

/** A queued message of a shared subscription. A message from the store is valid until the next read. */
export interface SharedCopy {
  readonly message: Message
  /** `$share/group/filter`. */
  readonly group: string | undefined
  readonly isStored: boolean
}

/** The sequence numbers of one shared subscription's messages, in order. */
interface GroupEntries {
  /** Not offered to another member yet. */
  next: number[]
  /** Offered, but they cannot move at present. */
  deferred: number[]
}

/** Entries whose flags one call of `scan` visits, and messages that it reads. */
const scanLimits = { entries: 16_384, reads: 256 }

/**
 * The messages of shared subscriptions in the queue of one offline session. Only a message's record names its shared subscription,
 * so the queue is read as far as needed, and once for all of them.
 *
 *   queue   4 g · 5 not shared · 6 h · 7 g │ 8 · 9 · …          g: [4, 7]   h: [6]
 *                                       scannedTo
 */
export class SharedBacklog {
  readonly session: Session
  readonly outbox: Outbox
  /** The record that has stopped the last `scan` or `read`, because it is not in memory; 0: none. */
  missingLsn: Lsn = 0
  #missingSeq = 0
  #scannedTo: number
  readonly #store: Store
  readonly #groups = new Map<string, GroupEntries>()

  constructor(session: Session, outbox: Outbox, store: Store) {
    this.session = session
    this.outbox = outbox
    this.#store = store
    this.#scannedTo = outbox.head
  }

  get isScanned(): boolean {
    return this.#scannedTo >= this.outbox.next
  }

  /** Sorts some more entries by shared subscription. @param found called for each that has had no entry to offer */
  scan(found: (group: string) => void): void {
    const { outbox } = this
    this.missingLsn = 0
    this.#scannedTo = Math.max(this.#scannedTo, outbox.head)
    const end = Math.min(outbox.next, this.#scannedTo + scanLimits.entries)
    for (let reads = 0; this.#scannedTo < end && reads < scanLimits.reads; this.#scannedTo++) {
      const seq = this.#scannedTo
      if (!this.isMovable(seq)) continue
      reads++
      const copy = this.read(seq)
      if (copy === undefined) return
      if (copy.group !== undefined && this.#entriesOf(copy.group).next.push(seq) === 1) found(copy.group)
    }
  }

  /** The entries of a shared subscription that have been scanned, and are to be offered next. */
  nextOf(group: string): readonly number[] {
    return this.#groups.get(group)?.next ?? []
  }

  /** The first `count` of `nextOf` have been offered. @param deferred those of them that are offered again after `retry` */
  advance(group: string, count: number, deferred: readonly number[]): void {
    const entries = this.#entriesOf(group)
    entries.next.splice(0, count)
    entries.deferred.push(...deferred)
  }

  retry(group: string): void {
    const entries = this.#entriesOf(group)
    entries.next = entries.deferred.concat(entries.next)
    entries.deferred = []
  }

  /** False also for a message with QoS 2 that the client may have received, which no other member may get [MQTT-4.8.2-5]. */
  isMovable(seq: number): boolean {
    const entry = seq < this.outbox.head ? Entry.gone : this.outbox.entryOf(seq)
    return isAlive(entry) && (entry & Entry.shared) !== 0 && !((entry & Entry.qos2) !== 0 && this.mayBeSent(seq))
  }

  mayBeSent(seq: number): boolean {
    return seq < this.outbox.sentTo || (this.outbox.entryOf(seq) & Entry.stateBits) !== Entry.waiting
  }

  /** Never waits for the disk. Undefined: call `fetch` first. */
  read(seq: number): SharedCopy | undefined {
    const lsn = this.outbox.lsnOf(seq)
    if (lsn === 0) {
      const { message, options } = this.outbox.messageAt(seq)!
      return { message, group: options.shared ?? (options as Delivery<LocalSubscriber>).group?.name, isStored: false }
    }
    const copy = this.#store.read(lsn, this.session.number, seq)
    this.missingLsn = copy === undefined ? lsn : 0
    this.#missingSeq = seq
    return copy && { message: copy.message, group: copy.shared, isStored: true }
  }

  /** Reads `missingLsn` into memory, or drops its message if it is damaged. */
  fetch(then: () => void): void {
    const { outbox, session, missingLsn: lsn } = this
    const seq = this.#missingSeq
    this.#store.fetch(lsn, (found) => {
      const isQueued = session.outbox === outbox && this.isMovable(seq) && outbox.lsnOf(seq) === lsn
      if (isQueued && !(found && this.#store.readNow(lsn, session.number, seq))) outbox.drop(seq, 'damaged')
      then()
    })
  }

  #entriesOf(group: string): GroupEntries {
    return this.#groups.getOrInsertComputed(group, () => ({ next: [], deferred: [] }))
  }
}
