import type { Message } from '../../base/message/message.ts'
import type { WillPacket } from '../../mqtt/packets.ts'
import type { DeliveryOptions, OutboxContext } from '../outbox-context.ts'
import { Ring } from '../ring.ts'
import { Entry, isAlive, type Lsn, type RecoveredSession, type SessionState } from '../../store/port.ts'
import type { StoredSessions } from './stored-sessions.ts'
import { annotationOfCopy } from '../older-formats/annotation.ts'

export interface StoredContext {
  readonly queues: OutboxContext
  readonly stored: StoredSessions
}

/** What `Store.internalRecipient` records, for a message that is only in memory. */
export interface KeptCopy extends DeliveryOptions {
  readonly arrivalMs: number
  readonly annotation: string | undefined
}

/**
 * Messages of the broker itself, which the store keeps as the queue of an internal session. Each has a number, and any
 * of them can be removed.
 */
export class StoredMessages extends Ring implements SessionState {
  readonly epoch = 0
  readonly expirySeconds = Infinity
  readonly username = undefined
  readonly will: WillPacket | undefined = undefined
  readonly endDueMs = Infinity
  readonly willDueMs = Infinity
  readonly online = false
  readonly subscriptions: SessionState['subscriptions'] = new Map<string, number>()
  /** Its number in the store; 0 until a message must be stored. */
  number = 0
  /** Messages that are not removed. */
  size = 0
  readonly #stored: StoredSessions

  /** @param clientId begins with a prefix of `internalQueues` */
  constructor(
    readonly clientId: string,
    { queues, stored }: StoredContext,
  ) {
    super(queues)
    this.#stored = stored
  }

  get queue(): this {
    return this
  }

  incoming(): Iterable<number> {
    return []
  }

  /** Takes over what the store has read. */
  restore({ number, queue }: RecoveredSession): void {
    this.number = number
    this.#stored.add(this)
    const { head, next } = queue
    this.startAt(head, next - head)
    for (let seq = head; seq < next; seq++) {
      const entry = queue.entryOf(seq)
      if (!isAlive(entry)) continue
      this.restoreEntry(queue, seq, entry)
      this.size++
    }
    queue.release()
    this.removeCompleted()
  }

  /** Records the session. Not while the record of a message is being written. */
  save(): void {
    const { store } = this.context
    if (this.number === 0) {
      this.number = store.newSessionNumber()
      this.#stored.add(this)
    }
    store.session(this)
  }

  /** Removes the session and its messages from the store. @returns the lsn of the record */
  delete(): Lsn {
    while (this.size > 0) this.remove(this.head)
    this.clear()
    this.#stored.remove(this)
    return this.context.store.ended(this.number)
  }

  /**
   * @param dueSeconds stored with the message, and known after a start without reading it; 0: none
   * @param annotation stored with the message
   * @returns true when the message was added to the store's record, which the caller must then complete with `store.message`
   */
  protected addMessage(message: Message, dueSeconds: number, annotation?: string): boolean {
    const { store } = this.context
    if (message.persistent && this.number === 0) this.save()
    const seq = this.next
    const slot = this.append(Entry.waiting)
    const kept: KeptCopy = { subscriptionIds: undefined, arrivalMs: 0, annotation }
    if (message.persistent) this.setStored(slot, message)
    else this.setInMemory(slot, message, kept)
    if (dueSeconds !== 0) this.page.setExpiry(slot, dueSeconds)
    this.size++
    if (message.persistent) store.internalRecipient(message, this.number, seq, 0, annotation, false)
    return message.persistent
  }

  has(seq: number): boolean {
    return seq >= this.head && seq < this.next && isAlive(this.entryOf(seq))
  }

  /** The numbers of all messages, the oldest first. */
  *numbers(): Iterable<number> {
    for (let seq = this.head; seq < this.next; seq++) if (this.has(seq)) yield seq
  }

  /** The message, if it is in memory. Its payload is valid until the next read. */
  protected read(seq: number): Message | undefined {
    const lsn = this.lsnOf(seq)
    return lsn === 0 ? this.messageAt(seq)?.message : this.context.store.read(lsn, this.number, seq)?.message
  }

  /** As `read`, but reads from the disk if necessary. Undefined: it was removed or is damaged. */
  message(seq: number): Message | undefined {
    if (!this.has(seq)) return undefined
    return this.read(seq) ?? this.context.store.readNow(this.lsnOf(seq), this.number, seq)?.message
  }

  /**
   * As `read`, with the text that was passed to `addMessage`.
   * @param blocks reads from the disk if necessary
   */
  copyOf(
    seq: number,
    blocks: boolean,
  ): { readonly message: Message; readonly annotation: string | undefined } | undefined {
    if (!this.has(seq)) return undefined
    const { store } = this.context
    const lsn = this.lsnOf(seq)
    if (lsn === 0) {
      const kept = this.messageAt(seq)
      return kept && { message: kept.message, annotation: (kept.options as KeptCopy).annotation }
    }
    const copy = store.read(lsn, this.number, seq) ?? (blocks ? store.readNow(lsn, this.number, seq) : undefined)
    return copy && { message: copy.message, annotation: annotationOfCopy(copy) }
  }

  /** The size of a message, as limits count it. */
  bytesOf(seq: number): number {
    return this.entryOf(seq) >>> Entry.bytesShift
  }

  /** False: there is no such message. */
  remove(seq: number): boolean {
    if (!this.has(seq)) return false
    const slot = this.slot(seq - this.head)
    const lsn = this.page.lsn(slot)
    this.size--
    this.releaseMessage(slot)
    this.entries[slot] = Entry.gone
    this.removeCompleted()
    if (lsn !== 0) this.context.store.settled(this.number, this.head, seq, lsn)
    return true
  }
}
