import { Entry, type Lsn, type QueueView, isAlive } from '../../store/port.ts'

/** A message in a queue, without its content. */
export interface AedesQueueItem {
  readonly seq: number
  lsn: Lsn
  /** See `Entry`. */
  entry: number
  /** `identityOf` its packet; undefined: it was not read since the start. */
  identity: string | undefined
  /** Packet id from Aedes or the client; undefined: none yet. */
  messageId: number | undefined
  /** It is being removed, and is not found any more. */
  isEnding: boolean
}

/**
 * A queue with three indexes. Removed messages leave a gap until the head moves past them.
 *
 *   number ─▶ item          all messages, in order
 *   identity ─▶ items       those without a packet id. A restarted broker may use an identity again
 *   packet id ─▶ items      those with a packet id. Aedes may use an id twice
 *
 *   before           items {7, 8}   unsent {"1 x": [7], "2 x": [8]}   sent {}
 *   assign(7, 31)    items {7, 8}   unsent {"2 x": [8]}               sent {31: [7]}
 */
export class AedesQueue implements QueueView {
  head = 0
  next = 0
  readonly #items = new Map<number, AedesQueueItem>()
  readonly #unsent = new Map<string, AedesQueueItem[]>()
  readonly #sent = new Map<number, AedesQueueItem[]>()

  /** Copies a queue that was read from the store. */
  restore(kept: QueueView): void {
    const { head, next } = kept
    this.head = head
    this.next = next
    for (let seq = head; seq < next; seq++) {
      const entry = kept.entryOf(seq)
      if (!isAlive(entry)) continue
      const lsn = kept.lsnOf(seq)
      this.#items.set(seq, { seq, entry, lsn, identity: undefined, messageId: undefined, isEnding: false })
    }
    this.#trim()
  }

  get size(): number {
    return this.#items.size
  }

  lsnOf(seq: number): Lsn {
    return this.#items.get(seq)?.lsn ?? 0
  }

  entryOf(seq: number): number {
    return this.#items.get(seq)?.entry ?? Entry.gone
  }

  expiryOf(): number {
    return 0
  }

  get(seq: number): AedesQueueItem | undefined {
    return this.#items.get(seq)
  }

  /** In order. */
  items(): Iterable<AedesQueueItem> {
    return this.#items.values()
  }

  push(lsn: Lsn, entry: number): AedesQueueItem {
    const item = { seq: this.next++, lsn, entry, identity: undefined, messageId: undefined, isEnding: false }
    this.#items.set(item.seq, item)
    return item
  }

  /** Sets the identity, if it is not known yet. */
  identify(item: AedesQueueItem, identity: string): void {
    if (item.identity !== undefined) return
    item.identity = identity
    if (item.messageId === undefined) this.#unsent.getOrInsert(identity, []).push(item)
  }

  /** Sets or replaces the packet id. */
  assign(item: AedesQueueItem, messageId: number): void {
    this.#forget(item)
    item.messageId = messageId
    this.#sent.getOrInsert(messageId, []).push(item)
  }

  /** The first message with this packet id. */
  withId(messageId: number): AedesQueueItem | undefined {
    return this.#sent.get(messageId)?.[0]
  }

  /** The first message with this identity, preferably one without a packet id. */
  withIdentity(identity: string): AedesQueueItem | undefined {
    const unsent = this.#unsent.get(identity)?.[0]
    if (unsent) return unsent
    for (const item of this.#items.values()) if (item.identity === identity && !item.isEnding) return item
    return undefined
  }

  /** Hides an item from lookups until `remove` is called. */
  beginRemoval(item: AedesQueueItem): void {
    this.#forget(item)
    item.isEnding = true
  }

  remove(item: AedesQueueItem): void {
    if (!item.isEnding) this.#forget(item)
    this.#items.delete(item.seq)
    this.#trim()
  }

  #forget(item: AedesQueueItem): void {
    if (item.messageId !== undefined) drop(this.#sent, item.messageId, item)
    else if (item.identity !== undefined) drop(this.#unsent, item.identity, item)
  }

  #trim(): void {
    while (this.head < this.next && !this.#items.has(this.head)) this.head++
  }
}

function drop<K>(lists: Map<K, AedesQueueItem[]>, key: K, item: AedesQueueItem): void {
  const list = lists.get(key)
  const at = list?.indexOf(item) ?? -1
  if (!list || at < 0) return
  if (list.length === 1) lists.delete(key)
  else list.splice(at, 1)
}
