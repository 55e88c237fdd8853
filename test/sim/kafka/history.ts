import assert from 'node:assert/strict'

/** A value is `KEY NUMBER`. Each key has one producer, whose numbers grow. */
export type Log = Map<number, string>

interface Commit {
  readonly partition: number
  readonly offset: number
  /** The member and its generation. */
  readonly by: string
  readonly sentAt: number
  confirmedAt: number
  isRefused: boolean
}

/** What the clients were told. Its methods throw when a guarantee is broken. */
export class History {
  readonly confirmed = new Set<string>()
  /** By partition: what producers and consumers know to be at each offset. */
  readonly #logs: Log[]
  readonly #consumed = new Set<string>()
  /** The index is the metadata of the commit. */
  readonly #commits: Commit[] = []
  #events = 0

  constructor(readonly partitions: number) {
    this.#logs = Array.from({ length: partitions }, (): Log => new Map())
  }

  stored(partition: number, offset: number, value: string): void {
    const known = this.#logs[partition]!.get(offset) ?? value
    assert(known === value, `offset ${offset} of partition ${partition} names "${known}" and "${value}"`)
    this.#logs[partition]!.set(offset, value)
  }

  consumed(partition: number, offset: number, value: string): void {
    this.stored(partition, offset, value)
    this.#consumed.add(value)
  }

  /** @returns the metadata to send */
  beginCommit(partition: number, offset: number, by: string): string {
    this.#commits.push({ partition, offset, by, sentAt: ++this.#events, confirmedAt: Infinity, isRefused: false })
    return String(this.#commits.length - 1)
  }

  refuseCommit(metadata: string): void {
    this.#commits[Number(metadata)]!.isRefused = true
  }

  confirmCommit(metadata: string): void {
    const commit = this.#commits[Number(metadata)]!
    const earlier = this.#confirmedBefore(commit.partition, commit.sentAt)
    const ownAt = earlier.find(({ by }) => by === commit.by)?.confirmedAt ?? Infinity
    const successor = earlier.find(({ by, sentAt }) => by !== commit.by && sentAt > ownAt)
    assert(!successor, `${commit.by} has overwritten a commit of its successor in partition ${commit.partition}`)
    commit.confirmedAt = ++this.#events
  }

  /** @returns checks an answer of OffsetFetch */
  beginOffsetFetch(): (partition: number, offset: number, metadata: string) => void {
    const sentAt = ++this.#events
    return (partition, offset, metadata) => {
      const found = offset < 0 ? undefined : this.#commits[Number(metadata)]
      const isValid = offset < 0 || (found?.offset === offset && found.partition === partition && !found.isRefused)
      assert(isValid, `nobody has committed offset ${offset} of partition ${partition}`)
      const later = this.#confirmedBefore(partition, sentAt).find((one) => one.sentAt > (found?.confirmedAt ?? 0))
      assert(!later, `partition ${partition} has the offset ${offset} after a commit of ${later?.offset}`)
    }
  }

  get unconsumed(): string | undefined {
    return [...this.confirmed].find((value) => !this.#consumed.has(value))
  }

  /** @param logs all that the partitions have at the end */
  check(logs: readonly Log[]): void {
    const values = new Set<string>()
    const last = new Map<string, { readonly partition: number; readonly number: number }>()
    for (const [partition, log] of logs.entries()) {
      for (const [offset, value] of this.#logs[partition]!)
        assert(log.get(offset) === value, `"${value}" is no longer at offset ${offset} of partition ${partition}`)
      for (const value of log.values()) {
        const [key = '', number] = value.split(' ')
        const before = last.get(key) ?? { partition, number: -1 }
        assert(!values.has(value), `"${value}" is doubled in partition ${partition}`)
        assert(before.partition === partition, `the key ${key} is in two partitions`)
        assert(before.number < Number(number), `"${value}" comes after ${before.number} in partition ${partition}`)
        values.add(value)
        last.set(key, { partition, number: Number(number) })
      }
    }
    for (const value of this.confirmed) assert(values.has(value), `"${value}" is lost`)
    assert(this.unconsumed === undefined, `the group has not got "${this.unconsumed}"`)
    assert(
      this.#commits.some(({ confirmedAt }) => confirmedAt < Infinity),
      'no commit was confirmed',
    )
  }

  #confirmedBefore(partition: number, at: number): Commit[] {
    return this.#commits.filter((commit) => commit.partition === partition && commit.confirmedAt < at)
  }
}
