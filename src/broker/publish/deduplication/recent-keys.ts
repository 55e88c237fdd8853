import type { BrokerServices } from '../../../clients/broker-services.ts'
import { Timer } from '../../../sessions/wheel.ts'
import type { Lsn } from '../../../store/port.ts'
import type { Codec, Table } from '../../../store/tables/table.ts'
import { KeyQueue } from '../../../base/util/key-queue.ts'
import { OwnerCounts } from '../../../base/util/owner-counts.ts'

export type RecentKeysContext = Pick<BrokerServices, 'store' | 'wheel' | 'clock'>

const trimMs = 10_000
// These bound the work of one call when many keys expire together, or belong to owners within their share.
const stepsPerKey = 16
const stepsPerTick = 5000

export type RecentKey = readonly [key: string, expirySeconds: number, owner: string]

interface KeyRow {
  /** In the store's time. */
  readonly expirySeconds: number
  readonly owner: string
}

/**
 * A set of short texts that expire, as the rows of a table. When there are too many, the oldest are forgotten early.
 * Half of the capacity is divided equally among the owners. One that is within its share loses no key before its expiry.
 */
export class RecentKeys {
  readonly #context: RecentKeysContext
  readonly #rows: Table<KeyRow>
  readonly #maxKeys: () => number
  readonly #owners = new OwnerCounts()
  /** The keys of the rows, in the order in which `#trim` checks them. */
  readonly #order = new KeyQueue()
  /** Consecutive keys usually have equal rows, and share one object. */
  #lastRow: KeyRow = { expirySeconds: 0, owner: '' }
  readonly #timer: Timer = new Timer(() => {
    this.#context.wheel.cancel(this.#timer)
    this.#trim(stepsPerTick)
  })

  constructor(
    table: 'message-ids' | 'transaction-outcomes' | 'bridge-ids',
    context: RecentKeysContext,
    maxKeys: () => number,
  ) {
    this.#context = context
    this.#rows = context.store.table(table, keyRowCodec())
    this.#maxKeys = maxKeys
  }

  /** In the store's time. */
  get nowSeconds(): number {
    return (this.#context.clock.now() + this.#context.store.offsetMs) / 1000
  }

  /** The number of keys that `all` yields. */
  get size(): number {
    return this.#order.size
  }

  /** Takes over the stored keys. Must be called before the first `add`. */
  restore(): void {
    for (const [key, { owner }] of [...this.#rows].sort((a, b) => a[1].expirySeconds - b[1].expirySeconds)) {
      this.#order.add(key)
      this.#owners.add(owner)
    }
    this.#trim(0)
  }

  /** Includes expired keys that are not removed yet. */
  *all(): Generator<RecentKey, void> {
    for (const key of this.#order) {
      const { expirySeconds, owner } = this.#rows.get(key)!
      yield [key, expirySeconds, owner]
    }
  }

  includes(key: string): boolean {
    const row = this.#rows.get(key)
    return row !== undefined && row.expirySeconds > this.nowSeconds
  }

  /** @returns the lsn of its row */
  add(key: string, expirySeconds: number, owner: string): Lsn {
    this.delete(key)
    const row = { expirySeconds: Math.ceil(expirySeconds), owner: this.#owners.add(owner) }
    if (row.expirySeconds !== this.#lastRow.expirySeconds || row.owner !== this.#lastRow.owner) this.#lastRow = row
    const lsn = this.#rows.set(key, this.#lastRow)
    this.#order.add(key)
    this.#trim(stepsPerKey)
    return lsn
  }

  delete(key: string): void {
    const row = this.#rows.get(key)
    if (row !== undefined) this.#remove(key, row)
  }

  /** Removes the oldest keys while they have expired or there are too many. The timer continues after `steps` keys. */
  #trim(steps: number): void {
    const { nowSeconds } = this
    const maxKeys = this.#maxKeys()
    while (this.size > 0) {
      const key = this.#order.oldest!
      const row = this.#rows.get(key)!
      const isExpired = row.expirySeconds <= nowSeconds
      if (!isExpired && this.size <= maxKeys) return this.#trimWithin(trimMs)
      if (steps-- === 0) return this.#trimWithin(0)
      if (isExpired || this.#owners.of(row.owner) > maxKeys / 2 / this.#owners.size) this.#remove(key, row)
      else {
        this.#order.delete(key)
        this.#order.add(key)
      }
    }
  }

  #trimWithin(ms: number): void {
    const { wheel, clock } = this.#context
    if (ms === 0 || this.#timer.dueMs === Infinity) wheel.schedule(this.#timer, clock.now() + ms)
  }

  #remove(key: string, { owner }: KeyRow): void {
    this.#order.delete(key)
    this.#owners.remove(owner)
    this.#rows.delete(key)
  }
}

function keyRowCodec(): Codec<KeyRow> {
  // The rows of an owner share one text, to save memory.
  const owners = new Map<string, string>()
  return {
    write(writer, { expirySeconds, owner }) {
      writer.varint(expirySeconds)
      writer.text(owner)
    },
    read(reader) {
      const [expirySeconds, owner] = [reader.varint(), reader.text()]
      return { expirySeconds, owner: owners.getOrInsert(owner, owner) }
    },
  }
}
