import assert from 'node:assert/strict'
import type { Log } from '../history.ts'

/** What InitProducerId has given to a producer. */
export interface Identity {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

/**
 *   open        its producer has not asked for an end
 *   undecided   its producer has asked for a commit, and nobody knows the result
 *   committed   its producer or a reader knows that
 *   aborted     its producer has asked for an abort, or the commit was refused
 *   fenced      its producer has asked for a commit after another one had taken the id
 */
type State = 'open' | 'undecided' | 'committed' | 'aborted' | 'fenced'

export interface Transaction {
  readonly number: number
  readonly identity: Identity
  state: State
  /** The confirmed ones. A value is `TRANSACTION.INDEX`, and that of a copy continues with ` of VALUE`. */
  readonly records: { readonly partition: string; readonly offset: number; readonly value: string }[]
  /** The offsets of the group, by partition. Their metadata is the number of the transaction. */
  readonly offsets: Map<number, number>
}

export const compactedTopic = 'table'
/** The start of each value that is written without a transaction. */
export const plainPrefix = 'plain'

/** The key of all records of a transaction. */
export function keyOf(transaction: number): string {
  return String(transaction % 11)
}

/** What the clients were told. Its methods throw when a guarantee is broken. A partition is named `TOPIC:INDEX`. */
export class TransactionHistory {
  /** Values without a transaction. */
  readonly confirmed = new Set<string>()
  /** Restores that are no failover. The copy may be an old one, so a restored coordinator ends all producer ids. */
  restores = 0
  readonly #transactions: Transaction[] = []
  /** By producer id: the epochs that were given out. */
  readonly #epochs = new Map<number, number[]>()
  /** By partition of the source: the highest offset of the group that is known to be committed. */
  readonly #offsets = new Map<number, number>()
  readonly #reads: { readonly partition: string; readonly from: number; readonly to: number; readonly log: Log }[] = []

  constructor(
    readonly partitions: number,
    readonly log: (line: string) => void,
  ) {}

  initialized({ transactionalId, producerId, producerEpoch }: Identity): void {
    const epochs = this.#epochs.get(producerId) ?? []
    assert(!epochs.includes(producerEpoch), `${transactionalId} has got the epoch ${producerEpoch} twice`)
    this.#epochs.set(producerId, [...epochs, producerEpoch])
  }

  begin(identity: Identity): Transaction {
    const number = this.#transactions.length
    this.#transactions.push({ number, identity, state: 'open', records: [], offsets: new Map() })
    return this.#transactions[number]!
  }

  beginCommit(transaction: Transaction): void {
    const { producerId, producerEpoch } = transaction.identity
    transaction.state = this.#epochs.get(producerId)!.some((epoch) => epoch > producerEpoch) ? 'fenced' : 'undecided'
  }

  /** @param evidence what shows that it is committed */
  committed(transaction: Transaction, evidence: string): void {
    const { number, state, offsets } = transaction
    assert(state === 'undecided' || state === 'committed', `${evidence}, but transaction ${number} is ${state}`)
    transaction.state = 'committed'
    for (const [index, offset] of offsets) this.#offsets.set(index, Math.max(offset, this.#offsets.get(index) ?? -1))
  }

  aborted(transaction: Transaction): void {
    assert(transaction.state !== 'committed', `transaction ${transaction.number} was read, but its commit is refused`)
    transaction.state = 'aborted'
  }

  received(reader: string, value: string): void {
    if (value.startsWith(plainPrefix)) return
    const transaction = this.#transactions[Number.parseInt(value)]
    assert(transaction, `${reader} has read ${JSON.stringify(value)}, which nobody has written`)
    this.committed(transaction, `${reader} has read "${value}"`)
  }

  /** A reader of committed records has moved from one offset to another, and has got `log` on the way. */
  read(partition: string, from: number, to: number, log: Log): void {
    for (const value of log.values()) this.received(`a reader of ${partition}`, value)
    if (to > from && !partition.startsWith(compactedTopic)) this.#reads.push({ partition, from, to, log })
  }

  /** @returns checks an answer of OffsetFetch with `require_stable` */
  beginOffsetFetch(index: number): (offset: number, metadata: string) => void {
    const least = this.#offsets.get(index) ?? -1
    return (offset, metadata) => {
      const evidence = `partition ${index} has the stable offset ${offset}`
      assert(offset >= least, `${evidence} after a commit of ${least}`)
      if (offset < 0) return
      const transaction = this.#transactions[Number.parseInt(metadata)]
      assert(transaction?.offsets.get(index) === offset, `${evidence}, which nobody has committed`)
      this.committed(transaction, evidence)
    }
  }

  /** @param logs by partition: all committed records at the end, which were also passed to `read` */
  check(logs: ReadonlyMap<string, Log>): void {
    const records = this.#transactions.flatMap((one) => (one.state === 'committed' ? one.records : []))
    for (const { partition, offset, value } of records)
      assert(
        logs.get(partition)!.get(offset) === value ||
          (partition.startsWith(compactedTopic) && isReplaced(logs.get(partition)!, offset, value)),
        `the committed "${value}" is missing at offset ${offset} of ${partition}`,
      )
    const values = new Set<string>()
    for (const [partition, log] of logs)
      for (const value of log.values()) {
        assert(!values.has(value), `"${value}" is doubled in ${partition}`)
        values.add(value)
      }
    for (const value of this.confirmed) assert(values.has(value), `"${value}" is lost`)
    for (const { partition, from, to, log } of this.#reads) {
      const expected = new Map([...logs.get(partition)!].filter(([offset]) => offset >= from && offset < to))
      assert.deepEqual(log, expected, `a reader has got other records from ${from} to ${to} of ${partition}`)
    }
  }
}

function isReplaced(log: Log, offset: number, value: string): boolean {
  const key = keyOf(Number.parseInt(value))
  return [...log].some(([at, later]) => at > offset && keyOf(Number.parseInt(later)) === key)
}

/** The target has one copy of each record of the source, in the same order. */
export function checkCopies(source: Log, target: Log): void {
  const originals = [...source.values()]
  const copies = [...target.values()].flatMap((value) => value.split(' of ')[1] ?? [])
  for (const value of originals) {
    const count = copies.filter((copy) => copy === value).length
    assert(count === 1, `"${value}" is copied ${count} times`)
  }
  assert.deepEqual(copies, originals, 'the copies have another order')
}
