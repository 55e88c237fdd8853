import type { Clock } from '../host.ts'
import type { Stamp } from '../mqtt/stamp.ts'
import { attempt } from '../platform/attempt.ts'
import type { Lsn, Store } from '../store/port.ts'
import { CorruptRecordError } from '../store/records/codec.ts'
import { bucketCount } from '../store/tables/bucket-map.ts'
import { textCodec } from '../store/tables/codecs.ts'
import { largeTables } from '../store/tables/names.ts'
import type { LargeTable } from '../store/tables/table.ts'
import { HybridClock } from './hybrid-clock.ts'

// A row is one text. Of two rows for a key the greater text wins, on every node and in any order of arrival.
//
//   milliseconds (10 digits of base 36) · counter (4 digits) · the value as JSON, or "~" after a deletion

const msDigits = 10
const stampDigits = msDigits + 4
const deleted = '~'
const rowStart = /^[0-9a-z]{14}[{~]/

/** What copies rows to other nodes. */
export interface CollectionCopier {
  /** @param isOwn the change was made on this node */
  changed(collection: number, key: string, before: string | undefined, row: string | undefined, isOwn: boolean): void
  /** Calls `then` when the reachable nodes have applied all changes so far, or after about a second. */
  whenApplied(then: () => void): void
}

/** Objects by key that every node has completely and may change: users, rules and bans. */
export class Collections {
  /** The positions are on the wire. */
  readonly all: readonly Collection<object>[]
  /** Undefined: the node has no cluster. */
  copier: CollectionCopier | undefined = undefined
  /** Of the last change. */
  lsn: Lsn = 0
  readonly clock: HybridClock
  readonly #store: Store

  constructor(store: Store, clock: Clock) {
    this.#store = store
    // Stamps need no node name, because the value decides between equal ones.
    this.clock = new HybridClock('', clock)
    this.all = largeTables.map(
      (name, at) => new Collection(this, at, store.table(name, textCodec) as LargeTable<string>),
    )
  }

  of<T extends object>(name: (typeof largeTables)[number]): Collection<T> {
    return this.all[largeTables.indexOf(name)] as unknown as Collection<T>
  }

  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had a second for it. */
  whenConfirmed(then: () => void): void {
    let left = 2
    const done = (): void => void (--left === 0 && then())
    // With a lower durability, rows alone cause no sync.
    this.#store.sync()
    this.#store.whenDurable(this.lsn, done)
    if (this.copier) this.copier.whenApplied(done)
    else done()
  }

  /** As `whenConfirmed`. */
  confirmed(): Promise<void> {
    return new Promise((resolve) => this.whenConfirmed(resolve))
  }
}

type CollectionListener<T> = (key: string, value: T | undefined, before: T | undefined) => void

/** Values stay encoded, so each read parses JSON. Iterations have no order, and may continue after changes. */
export class Collection<T extends object> {
  /** With deletions. */
  readonly rows: LargeTable<string>
  /** Counts the changes. */
  version = 0
  readonly #owner: Collections
  readonly #number: number
  readonly #listeners: CollectionListener<T>[] = []
  #size = 0

  constructor(owner: Collections, number: number, rows: LargeTable<string>) {
    this.#owner = owner
    this.#number = number
    this.rows = rows
    for (const [, row] of rows) if (hasValue(row)) this.#size++
  }

  get size(): number {
    return this.#size
  }

  has(key: string): boolean {
    return hasValue(this.rows.get(key))
  }

  get(key: string): T | undefined {
    return this.#valueOf(this.rows.get(key))
  }

  *keys(): Generator<string, void, void> {
    for (const [key, row] of this.rows) if (hasValue(row)) yield key
  }

  *entries(): Generator<[string, T], void, void> {
    for (const [key, row] of this.rows) if (hasValue(row)) yield [key, this.#valueOf(row)!]
  }

  /** Some value, always the same for a number. Undefined: none was found quickly. */
  sample(number: number): T | undefined {
    let tries = 1024
    for (let ahead = 0; ahead < bucketCount && tries > 0; ahead++)
      for (const [, row] of this.rows.bucket((number * 2531 + ahead) % bucketCount))
        if (hasValue(row)) return this.#valueOf(row)
        else tries--
    return undefined
  }

  set(key: string, value: T): void {
    this.#write(key, JSON.stringify(value))
  }

  /** The deletion stays in the table, so that it wins over a node that returns with the value at any later time. */
  delete(key: string): void {
    if (this.has(key)) this.#write(key, deleted)
  }

  /** Removes a row from this node only, without a trace. For values that expire on every node. */
  forget(key: string): void {
    if (this.rows.has(key)) this.#replace(key, undefined, false)
  }

  /** Called for each later change, also one of another node. */
  onChange(listener: CollectionListener<T>): void {
    this.#listeners.push(listener)
  }

  /** Applies a row of another node if it is newer. @throws CorruptRecordError */
  merge(key: string, row: string): void {
    if (row <= (this.rows.get(key) ?? '')) return
    if (!rowStart.test(row) || (hasValue(row) && !attempt(() => this.#valueOf(row))))
      throw new CorruptRecordError('a row of a collection is malformed')
    // A stamp from a clock that is far ahead is accepted too. Later changes of its key continue from it.
    this.#owner.clock.observe(stampOf(row))
    this.#replace(key, row, false)
  }

  #write(key: string, content: string): void {
    const known = this.rows.get(key)
    const { ms, count } = this.#owner.clock.next(known === undefined ? undefined : stampOf(known))
    const parts = [ms.toString(36).padStart(msDigits, '0'), count.toString(36).padStart(stampDigits - msDigits, '0')]
    // Unlike `+`, `join` gives a flat string, which takes less memory.
    this.#replace(key, [...parts, content].join(''), true)
  }

  #replace(key: string, row: string | undefined, isOwn: boolean): void {
    const before = this.rows.get(key)
    this.#owner.lsn = row === undefined ? this.rows.delete(key) : this.rows.set(key, row)
    this.version++
    this.#size += Number(hasValue(row)) - Number(hasValue(before))
    this.#owner.copier?.changed(this.#number, key, before, row, isOwn)
    for (const listener of this.#listeners) listener(key, this.#valueOf(row), this.#valueOf(before))
  }

  #valueOf(row: string | undefined): T | undefined {
    return hasValue(row) ? (JSON.parse(row!.slice(stampDigits)) as T) : undefined
  }
}

function hasValue(row: string | undefined): boolean {
  return row !== undefined && row[stampDigits] !== deleted
}

function stampOf(row: string): Stamp {
  return { ms: parseInt(row.slice(0, msDigits), 36), count: parseInt(row.slice(msDigits, stampDigits), 36), node: '' }
}
