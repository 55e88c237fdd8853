import type { Cluster } from '../port/cluster-port.ts'
import type { Clock } from '../../base/host.ts'
import { assert } from '../../base/message/reason.ts'
import { LargeTableSync } from '../tables/large-tables.ts'
import { ReplicatedTable, type RowChange } from '../tables/table.ts'
import type { Store } from '../../store/port.ts'
import { CorruptRecordError } from '../../store/records/codec.ts'
import { bucketCount } from '../../base/util/bucket-map.ts'
import { textCodec } from '../../store/tables/codecs.ts'
import { collectionTables } from '../../store/tables/names.ts'
import {
  type CollectionEntry,
  deletedSuccessors,
  type Ending,
  isEnded,
  joinEntries,
  lastDeletedIn,
  type MergeRules,
  noEntry,
  predecessorIn,
  successorIn,
  withoutValue,
  withValue,
} from './collection-entry.ts'
import {
  entryOf,
  hasValue,
  isOriginal,
  originalIncarnation,
  isValidRow,
  joinRows,
  rowOf,
  stampOf,
  stampText,
  valueOfRow,
} from './collection-row.ts'
import { HybridClock } from './hybrid-clock.ts'

type CollectionName = (typeof collectionTables)[number]

/** The fields that decide between concurrent bans of one target. */
export interface BanTimes {
  /** Unix time. */
  readonly createdMs: number
  /** Unix time; absent: never. */
  readonly expiresMs?: number | undefined
}

const mergeRules: Record<CollectionName, MergeRules> = {
  'stored-users': {
    fields: [['password', 'scram', 'oldPassword', 'oldPasswordUntil', 'certificate'], ['tenant'], ['groups']],
    list: 'groups',
    namesPredecessor: true,
  },
  'stored-rules': { fields: [['effect', 'who', 'actions', 'topics']] },
  bans: { rank: (ban) => (ban as BanTimes).expiresMs ?? Infinity },
  'removed-users': {},
  'past-bans': { rank: (ban) => (ban as BanTimes).createdMs },
  'stored-outputs': { fields: [['definition', 'kind', 'buffer']] },
  'known-devices': {},
  'used-passwords': { fields: [['ids']] },
  'listed-names': {},
  'api-tokens': { fields: [['name', 'rights', 'createdMs', 'expiresMs'], ['lastUsedMs']] },
}

/** Objects by key that every node has completely and may change: users, rules, bans, tokens, outputs and known devices. */
export class Collections {
  /** Undefined: the node has no cluster. */
  sync: Pick<LargeTableSync, 'whenApplied' | 'whenCopied' | 'channel'> | undefined = undefined
  /** False: the node has started, and has yet to get the changes that it has missed. */
  isCurrent = true
  readonly #all: readonly Collection<object>[]
  readonly #store: Store

  constructor(store: Store, clock: Clock) {
    this.#store = store
    // Stamps need no node name, because the value decides between equal ones.
    const stamps = new HybridClock('', clock)
    this.#all = collectionTables.map((name) => new Collection(name, store, stamps))
  }

  /** Keeps the collections equal to those of the other nodes. Call it before the cluster is restored. */
  share(cluster: Pick<Cluster, 'channel' | 'onDrain'>, clock: Clock): LargeTableSync {
    const tables = this.#all.map(({ rows }) => rows)
    return (this.sync = new LargeTableSync(tables, cluster, clock))
  }

  of<T extends object>(name: CollectionName): Collection<T> {
    return this.#all[collectionTables.indexOf(name)] as unknown as Collection<T>
  }

  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had a second for it. */
  whenConfirmed(then: () => void): void {
    let left = 2
    const done = (): void => void (--left === 0 && then())
    // With a lower durability, rows alone cause no sync.
    this.#store.sync()
    this.#store.whenDurable(Math.max(...this.#all.map(({ rows }) => rows.lsn)), done)
    if (this.sync) this.sync.whenApplied(done)
    else done()
  }
}

type CollectionListener<T> = (key: string, value: T | undefined, before: T | undefined) => void

/** Values stay encoded, so each read parses JSON. Iterations have no order, and may continue after changes. */
export class Collection<T extends object> {
  /** With deletions. */
  readonly rows: ReplicatedTable<string>
  /** Counts the changes. */
  version = 0
  readonly #stamps: HybridClock
  readonly #rules: MergeRules
  readonly #listeners: CollectionListener<T>[] = []
  #size = 0

  constructor(name: CollectionName, store: Store, stamps: HybridClock) {
    const rules = (this.#rules = mergeRules[name])
    this.#stamps = stamps
    this.rows = new ReplicatedTable(store, {
      name,
      isStored: true,
      codec: textCodec,
      merge: (known, other) => joinRows(known, other, rules),
      received: (row) => {
        if (!isValidRow(row, rules)) throw new CorruptRecordError('a row of a collection is malformed')
        // A stamp from a clock that is far ahead is accepted too. Later changes of its key continue from it.
        stamps.observe(stampOf(row))
        return row
      },
    })
    for (const [, row] of this.rows) if (hasValue(row)) this.#size++
    this.rows.onChange((change) => this.#changed(change))
  }

  get size(): number {
    return this.#size
  }

  has(key: string): boolean {
    return hasValue(this.rows.get(key))
  }

  get(key: string): T | undefined {
    return valueOfRow<T>(this.rows.get(key))
  }

  *keys(): Generator<string, void, void> {
    for (const [key, row] of this.rows) if (hasValue(row)) yield key
  }

  *entries(): Generator<[string, T], void, void> {
    for (const [key, row] of this.rows) if (hasValue(row)) yield [key, valueOfRow<T>(row)!]
  }

  /** Some key, always the same for a number. Undefined: none was found quickly. */
  sample(number: number): string | undefined {
    let tries = 1024
    for (let ahead = 0; ahead < bucketCount && tries > 0; ahead++)
      for (const [key, row] of this.rows.bucket((number * 2531 + ahead) % bucketCount))
        if (hasValue(row)) return key
        else tries--
    return undefined
  }

  /** @param base the row that the value was derived from, empty if there was none. Changes since then count as concurrent */
  set(key: string, value: T, base = this.rows.get(key)): void {
    const stamp = this.#nextStamp(key)
    this.#write(key, stamp, withValue(entryOf(base, this.#rules), value, stamp, this.#rules), base)
  }

  /**
   * Gives a key its first value. That is the same incarnation on every node, and older than any other, so a change or deletion
   * on another node wins, even if this node learns of it later.
   */
  setInitial(key: string, value: T): void {
    const id = `${stampText({ ms: 1, count: 0, node: '' })}0000`
    const initial = { ...noEntry, incarnations: [{ id, value, stamps: [], removals: [] }] }
    this.#write(key, this.#nextStamp(key), joinEntries(this.#entry(key), initial, this.#rules))
  }

  /** The deletion stays in the table, so that it wins over a node that returns with the value at any later time. */
  delete(key: string): void {
    if (this.has(key)) this.#write(key, this.#nextStamp(key), withoutValue(this.#entry(key)))
  }

  /**
   * As `delete`, for values whose key follows from their content, so that a change gives them another key.
   * @param successor the key of the changed value. It is deleted too if another node deletes `key` concurrently
   * @param next what `successorOf` gives for the deleted incarnations
   */
  retire(key: string, successor?: string, next = successor && this.incarnationOf(successor)): void {
    const entry = this.#entry(key)
    const endings = entry.incarnations.map(({ id }): Ending => (next === undefined ? [id] : [id, successor!, next]))
    if (endings.length > 0) this.#write(key, this.#nextStamp(key), withoutValue(entry, endings))
  }

  /** Removes a value from this node only. For values that expire on every node. What it has replaced stays deleted. */
  forget(key: string): void {
    const [row, entry] = [this.rows.get(key), this.#entry(key)]
    if (!hasValue(row)) return
    // With an earlier stamp it changes nothing on a node that still has the value.
    const stamp = stampText({ ms: stampOf(row).ms - 1, count: 0xffff, node: '' })
    const rest = entry.ended.length > 0 ? rowOf(stamp, { ...entry, incarnations: [] }) : undefined
    this.rows.forget(key, rest)
  }

  /** Differs from that of an earlier value that was deleted. Undefined: the key has no value. */
  incarnationOf(key: string): string | undefined {
    const row = this.rows.get(key)
    return isOriginal(row) ? originalIncarnation(row) : this.#entry(key).incarnations[0]?.id
  }

  /** The incarnation that applies, and then those that have lost against it. */
  concurrent(key: string): { readonly id: string; readonly value: T }[] {
    return this.#entry(key).incarnations.map(({ id, value }) => ({ id, value: value as T }))
  }

  /** Whether an incarnation was deleted, or has lost against a concurrent one. False for one that has not arrived yet. */
  hasEnded(key: string, incarnation: string): boolean {
    if (isOriginal(this.rows.get(key))) return false
    const entry = this.#entry(key)
    return isEnded(entry, incarnation) || entry.incarnations.findIndex(({ id }) => id === incarnation) > 0
  }

  /** Whether the key has had an incarnation that has lost, or has ended without a successor. */
  wasDeleted(key: string): boolean {
    const entry = this.#entry(key)
    return lastDeletedIn(entry) !== undefined || entry.incarnations.length > 1
  }

  /** The newest incarnation that has ended without a successor, as known when the current one was created. */
  lastDeleted(key: string): string | undefined {
    const entry = this.#entry(key)
    return predecessorIn(entry) ?? lastDeletedIn(entry)
  }

  successorOf(key: string, incarnation: string): string | undefined {
    return isOriginal(this.rows.get(key)) ? undefined : successorIn(this.#entry(key), incarnation)
  }

  /** Called for each later change, also one of another node. */
  onChange(listener: CollectionListener<T>): void {
    this.#listeners.push(listener)
  }

  #changed({ key, row, before, cause }: RowChange<string>): void {
    this.version++
    this.#size += Number(hasValue(row)) - Number(hasValue(before))
    for (const listener of this.#listeners) listener(key, valueOfRow<T>(row), valueOfRow<T>(before))
    if (before !== undefined && (cause === 'received' || cause === 'combined')) this.#deleteSuccessors(key)
  }

  #deleteSuccessors(first: string): void {
    const left = deletedSuccessors(this.#entry(first))
    for (const [key, id] of left) {
      const entry = this.#entry(key)
      if (entry.endings.some((ending) => ending.length === 1 && ending[0] === id)) continue
      const next = joinEntries(entry, { ...noEntry, ended: [id], endings: [[id]] }, this.#rules)
      // The row of the successor may not have arrived yet. It is older than the row that names it.
      this.#write(key, this.#nextStamp(this.rows.get(key) === undefined ? first : key), next)
      left.push(...deletedSuccessors(next))
    }
  }

  #entry(key: string): CollectionEntry {
    return entryOf(this.rows.get(key), this.#rules)
  }

  #nextStamp(key: string): string {
    const known = this.rows.get(key)
    return stampText(this.#stamps.next(known === undefined ? undefined : stampOf(known)))
  }

  #write(key: string, stamp: string, entry: CollectionEntry, base = this.rows.get(key)): void {
    // Other nodes would refuse the row, and end their links.
    for (const { value } of entry.incarnations)
      assert(JSON.stringify(value) !== '{}', 'a value of a collection is empty')
    const isCurrent = base === this.rows.get(key)
    this.rows.replace(key, rowOf(stamp, isCurrent ? entry : joinEntries(entry, this.#entry(key), this.#rules)))
  }
}
