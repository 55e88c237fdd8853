import type { Clock } from '../../host.ts'
import { Message } from '../../mqtt/message.ts'
import type { TopicTable } from '../../mqtt/topic.ts'
import { Timer, type TimingWheel } from '../../sessions/wheel.ts'
import type { RecoveredSession } from '../../store/port.ts'
import { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { OwnerCounts } from '../owner-counts.ts'
import { type StoredContext, StoredMessages } from '../../services/stored/stored-messages.ts'

export interface RecentKeysContext extends StoredContext {
  readonly topics: TopicTable
  readonly wheel: TimingWheel
  readonly clock: Clock
}

const blockKeys = 1000
const flushMs = 10_000
/** Bounds the work of one call when many blocks expire together. */
const blocksPerTrim = 20

export type RecentKey = readonly [key: string, expirySeconds: number, owner: string]

class Block {
  readonly keys: string[] = []
  /** For each key, in seconds of the store's time. */
  readonly expiries: number[] = []
  readonly owners: string[] = []
}

/**
 * A set of short texts that expire. They are stored and forgotten in blocks, each of which is one stored message:
 *
 *   payload   ( key (text) · expiry (varint) )…       with expiry 0, the text is the owner of the following keys
 *
 * Half of the capacity is divided equally among the owners. One that is within its share loses no key before its expiry.
 *
 * The newest block is only in memory, so the owner keeps its own record of a key until `flushed` is called.
 */
export class RecentKeys extends StoredMessages {
  readonly #context: RecentKeysContext
  readonly #maxKeys: () => number
  readonly #flushed: () => void
  readonly #expiries = new Map<string, number>()
  readonly #owners = new OwnerCounts()
  /** By the number of their message. */
  readonly #blocks = new Map<number, Block>()
  #newest = new Block()
  readonly #timer = new Timer(() => this.#flush())

  /** @param flushed all keys are in the log, so they are durable before any later change */
  constructor(clientId: string, context: RecentKeysContext, maxKeys: () => number, flushed: () => void) {
    super(clientId, context)
    this.#context = context
    this.#maxKeys = maxKeys
    this.#flushed = flushed
  }

  /** In the store's time. */
  get nowSeconds(): number {
    return (this.#context.clock.now() + this.context.store.offsetMs) / 1000
  }

  /** The number of keys that `all` yields. */
  get keyCount(): number {
    return this.#expiries.size
  }

  /** Includes expired keys whose block is not removed yet. */
  *all(): Generator<RecentKey, void> {
    for (const block of this.#blocks.values()) yield* this.#entriesOf(block)
    yield* this.#entriesOf(this.#newest)
  }

  includes(key: string): boolean {
    const expiry = this.#expiries.get(key)
    return expiry !== undefined && expiry > this.nowSeconds
  }

  /** Not while the record of a message is being written. */
  add(key: string, expirySeconds: number, owner: string): void {
    this.#insert(this.#newest, key, Math.ceil(expirySeconds), owner)
    if (this.#newest.keys.length >= Math.min(blockKeys, this.#maxKeys() / 10)) return this.#flush()
    if (this.#expiries.size > this.#maxKeys()) this.#trim()
    if (this.#timer.dueMs === Infinity) this.#schedule(flushMs)
  }

  override restore(session: RecoveredSession): void {
    super.restore(session)
    for (const seq of this.numbers()) {
      const payload = this.message(seq)?.payload() ?? new Uint8Array()
      const reader = new RecordReader().over(payload, 0, payload.length)
      const block = new Block()
      for (let owner = ''; reader.left > 0;) {
        const [text, expirySeconds] = [reader.text(), reader.varint()]
        if (expirySeconds === 0) owner = text
        else this.#insert(block, text, expirySeconds, owner)
      }
      this.#blocks.set(seq, block)
    }
    this.#schedule(0)
  }

  *#entriesOf({ keys, expiries, owners }: Block): Generator<RecentKey, void> {
    // A key that was added again belongs to a later block.
    for (const [at, key] of keys.entries())
      if (this.#expiries.get(key) === expiries[at]) yield [key, expiries[at]!, owners[at]!]
  }

  #insert(block: Block, key: string, expirySeconds: number, owner: string): void {
    block.owners.push(this.#owners.add(owner))
    this.#expiries.set(key, expirySeconds)
    block.keys.push(key)
    block.expiries.push(expirySeconds)
  }

  #schedule(afterMs: number): void {
    this.#context.wheel.schedule(this.#timer, this.#context.clock.now() + afterMs)
  }

  #flush(): void {
    if (this.#newest.keys.length > 0) {
      this.#store(this.#newest)
      this.#newest = new Block()
      this.#flushed()
    }
    if (!this.#trim()) this.#schedule(0)
    else this.#schedule(this.size > 0 ? flushMs : Infinity)
  }

  #store(block: Block): void {
    const { store } = this.context
    const { keys, expiries, owners } = block
    const writer = new RecordWriter()
    for (const [at, key] of keys.entries()) {
      if (owners[at] !== owners[at - 1]) {
        writer.text(owners[at]!)
        writer.varint(0)
      }
      writer.text(key)
      writer.varint(expiries[at]!)
    }
    const topic = this.#context.topics.named('$keys')
    const message = new Message(topic, 1, false, writer.view(), 0, writer.length)
    message.persistent = store.hasDisk
    this.#blocks.set(this.next, block)
    if (this.addMessage(message, 0)) store.endMessage(message, 'fsync')
  }

  /** Removes the oldest blocks while they have expired or there are too many keys. False: more are left to remove. */
  #trim(): boolean {
    for (let count = 0; this.size > 0; count++) {
      const { expiries } = this.#blocks.get(this.head)!
      if (this.#expiries.size <= this.#maxKeys() && Math.max(...expiries) > this.nowSeconds) break
      // Storing keys again takes longer than removing them, so that ends the call.
      if (count === blocksPerTrim || this.#removeOldest() > 0) return false
    }
    return true
  }

  /** Removes the oldest block, after storing the keys of owners within their share again. @returns their number */
  #removeOldest(): number {
    const { head, nowSeconds } = this
    const block = this.#blocks.get(head)!
    const share = this.#maxKeys() / 2 / this.#owners.size
    const remaining: RecentKey[] = []
    for (const [key, expirySeconds, owner] of this.#entriesOf(block)) {
      this.#expiries.delete(key)
      if (expirySeconds > nowSeconds && this.#owners.of(owner) <= share) remaining.push([key, expirySeconds, owner])
    }
    for (const owner of block.owners) this.#owners.remove(owner)
    const kept = new Block()
    for (const entry of remaining) this.#insert(kept, ...entry)
    if (remaining.length > 0) this.#store(kept)
    this.#blocks.delete(head)
    this.remove(head)
    return remaining.length
  }
}
