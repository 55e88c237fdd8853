import type { Clock } from '../host.ts'
import { Message } from '../mqtt/message.ts'
import type { TopicTable } from '../mqtt/topic.ts'
import type { Timed, TimingWheel } from '../sessions/wheel.ts'
import type { RecoveredSession } from '../store/port.ts'
import { RecordReader, RecordWriter } from '../store/records/codec.ts'
import { type StoredContext, StoredMessages } from './stored-messages.ts'

export interface RecentKeysContext extends StoredContext {
  readonly topics: TopicTable
  readonly wheel: TimingWheel
  readonly clock: Clock
}

const blockKeys = 1000
const flushMs = 10_000
/** Bounds the work of one call when many blocks expire together. */
const blocksPerTrim = 20

class Block {
  readonly keys: string[] = []
  /** For each key, in seconds of the store's time. */
  readonly expiries: number[] = []
}

/**
 * A set of short texts that expire. They are stored and forgotten in blocks, each of which is one stored message:
 *
 *   payload   ( key (text) · expiry (varint) )…
 *
 * The newest block is only in memory, so the owner keeps its own record of a key until `flushed` is called.
 */
export class RecentKeys extends StoredMessages {
  readonly #context: RecentKeysContext
  readonly #most: () => number
  readonly #flushed: () => void
  readonly #expiries = new Map<string, number>()
  /** By the number of their message. */
  readonly #blocks = new Map<number, Block>()
  #newest = new Block()
  readonly #timer: Timed = { dueMs: Infinity, tick: -1, due: () => this.#flush() }

  /** @param flushed all keys are in the log, so they are durable before any later change */
  constructor(clientId: string, context: RecentKeysContext, most: () => number, flushed: () => void) {
    super(clientId, context)
    this.#context = context
    this.#most = most
    this.#flushed = flushed
  }

  /** In the store's time. */
  get nowSeconds(): number {
    return (this.#context.clock.now() + this.context.store.offsetMs) / 1000
  }

  /** Keys with their expiries, including expired ones whose block is not removed yet. */
  get expiries(): ReadonlyMap<string, number> {
    return this.#expiries
  }

  includes(key: string): boolean {
    const expiry = this.#expiries.get(key)
    return expiry !== undefined && expiry > this.nowSeconds
  }

  /** Not while the record of a message is being written. */
  add(key: string, expirySeconds: number): void {
    this.#insert(this.#newest, key, Math.ceil(expirySeconds))
    if (this.#newest.keys.length >= Math.min(blockKeys, this.#most() / 10)) return this.#flush()
    if (this.#expiries.size > this.#most()) this.#trim()
    if (this.#timer.dueMs === Infinity) this.#schedule(flushMs)
  }

  override restore(session: RecoveredSession): void {
    super.restore(session)
    for (const seq of this.numbers()) {
      const payload = this.message(seq)?.payload() ?? new Uint8Array()
      const reader = new RecordReader().over(payload, 0, payload.length)
      const block = new Block()
      while (reader.left > 0) this.#insert(block, reader.text(), reader.varint())
      this.#blocks.set(seq, block)
    }
    this.#schedule(0)
  }

  #insert(block: Block, key: string, expirySeconds: number): void {
    this.#expiries.set(key, expirySeconds)
    block.keys.push(key)
    block.expiries.push(expirySeconds)
  }

  #schedule(afterMs: number): void {
    this.#context.wheel.schedule(this.#timer, this.#context.clock.now() + afterMs)
  }

  #flush(): void {
    if (this.#newest.keys.length > 0) this.#store()
    if (!this.#trim()) this.#schedule(0)
    else this.#schedule(this.size > 0 ? flushMs : Infinity)
  }

  #store(): void {
    const { store } = this.context
    const { keys, expiries } = this.#newest
    const writer = new RecordWriter()
    for (const [at, key] of keys.entries()) {
      writer.text(key)
      writer.varint(expiries[at]!)
    }
    const topic = this.#context.topics.named('$keys')
    const message = new Message(topic, 1, false, writer.view(), 0, writer.length, undefined, Infinity, undefined, 5)
    message.persistent = store.next !== 0
    this.#blocks.set(this.next, this.#newest)
    this.#newest = new Block()
    if (this.addMessage(message, 0)) store.message(message, false, 0, 0, 'fsync')
    this.#flushed()
  }

  /** Removes the oldest blocks while they have expired or there are too many keys. False: more are left to remove. */
  #trim(): boolean {
    for (let count = 0; this.size > 0; count++) {
      const { keys, expiries } = this.#blocks.get(this.head)!
      if (this.#expiries.size <= this.#most() && Math.max(...expiries) > this.nowSeconds) break
      if (count === blocksPerTrim) return false
      // A key that was added again belongs to a later block.
      for (const [at, key] of keys.entries()) if (this.#expiries.get(key) === expiries[at]) this.#expiries.delete(key)
      this.#blocks.delete(this.head)
      this.remove(this.head)
    }
    return true
  }
}
