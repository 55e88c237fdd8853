import type { Quota } from '../../base/quotas/quotas.ts'
import { setNested } from '../../base/util/nested-map.ts'
import type { Table } from '../../store/tables/table.ts'
import { addressOfKey, type ProducerRow } from '../tables.ts'
import type { LogContext } from './message-log.ts'

/** The place of a batch among those that an idempotent producer sends to one stream. */
export interface BatchSequence {
  readonly producer: string
  readonly epoch: number
  /** The number of its first message. */
  readonly first: number
  readonly isTransactional?: boolean
  /** The producer has no earlier batch to send, so it may continue here if its last one is not known. */
  readonly mayResume?: boolean
}

export type SequenceRefusal = 'unknown-producer' | 'old-epoch' | 'out-of-order'

/** The producers of an owner count like one session, so a program that starts one for each record leaves space for the others. */
const holder = 'idempotent Kafka producers'

type SequenceContext = LogContext & { readonly sessionQuota: Quota }

/** A producer has at most this many batches in flight. */
const keptBatches = 5
const sequences = 2 ** 31
const maxProducers = 10_000
const keepMs = 7 * 86_400_000
/** While its user has used half of its share. By default, clients stop repeating a batch after at most five minutes. */
const shortKeepMs = 600_000
/** The memory of a producer. */
const producerBytes = 1024

/** Compares sequence numbers, which wrap around. */
export function isLater(sequence: number, other: number): boolean {
  return sequence !== other && (sequence - other + sequences) % sequences < sequences / 2
}

/** The last batches of each idempotent producer of a stream. Ids count for each owner, so no user can disturb another one's. */
export class ProducerSequences {
  readonly #prefix: string
  readonly #context: SequenceContext
  /** By owner and the key of the row: the monotonic time of the last batch, or of the start or move. The oldest is first. */
  readonly #used = new Map<string, Map<string, number>>()
  /** Keys without a batch since the start or move. The store may be a backup, which lacks their last batches. */
  readonly #inherited = new Set<string>()
  #size = 0

  constructor(address: string, context: SequenceContext) {
    this.#prefix = `${address}/producer/`
    this.#context = context
  }

  /** @returns the first offset of a batch that was stored before; undefined: it is the next one */
  check(
    owner: string,
    { producer, epoch, first, mayResume }: BatchSequence,
    count: number,
  ): number | SequenceRefusal | undefined {
    const key = this.#keyOf(owner, producer)
    const row = this.#context.tables.producers.get(key)
    const unknown = mayResume ? undefined : 'unknown-producer'
    if (row === undefined) return first === 0 ? undefined : unknown
    if (epoch < row.epoch) return 'old-epoch'
    const gap = this.#inherited.has(key) ? unknown : 'out-of-order'
    if (epoch > row.epoch) return first === 0 ? undefined : gap
    const [lastFirst, lastCount] = row.batches.at(-1)!
    const next = (lastFirst + lastCount) % sequences
    if (first === next) return undefined
    if (isLater(first, next)) return gap
    return row.batches.find((batch) => batch[0] === first && batch[1] === count)?.[2] ?? 'out-of-order'
  }

  /** Forgets another producer if this one is new and needs its place. @returns why there is no space */
  reserve(owner: string, { producer }: BatchSequence): string | undefined {
    if (this.#used.get(owner)?.has(this.#keyOf(owner, producer))) return undefined
    const quota = this.#context.sessionQuota
    const why = quota.refuseGrowth(owner, producerBytes, quota.holders.of(owner, holder))
    if (why !== undefined || this.#size < maxProducers) return why
    const [largest, keys] = [...this.#used].reduce((a, b) => (b[1].size > a[1].size ? b : a))
    this.#forget(largest, keys.keys().next().value!)
    return undefined
  }

  /** Call it atomically with the messages of the batch. */
  add(owner: string, { producer, epoch, first }: BatchSequence, count: number, offset: number): void {
    const { producers } = this.#context.tables
    const key = this.#keyOf(owner, producer)
    const row = producers.get(key)
    const earlier = row?.epoch === epoch ? row.batches.slice(1 - keptBatches) : []
    producers.set(key, { owner, epoch, batches: [...earlier, [first, count, offset]] })
    this.#use(owner, key)
    this.#inherited.delete(key)
  }

  /** Takes over rows of the table, after a start or a move. Deletes those without a stream. */
  static restore(
    table: Table<ProducerRow>,
    rows: Iterable<readonly [string, ProducerRow]>,
    of: (address: string) => ProducerSequences | undefined,
  ): void {
    const lastOffset = ({ batches }: ProducerRow): number => batches.at(-1)![2]
    for (const [key, { owner }] of [...rows].sort((a, b) => lastOffset(a[1]) - lastOffset(b[1]))) {
      const producers = of(addressOfKey(key))
      if (producers === undefined) table.delete(key)
      else {
        producers.#use(owner, key)
        producers.#inherited.add(key)
      }
    }
  }

  /** @param nowMs Infinity: forgets all */
  expire(nowMs: number): void {
    const quota = this.#context.sessionQuota
    for (const [owner, keys] of this.#used)
      for (const [key, usedMs] of keys) {
        const idleMs = nowMs - usedMs
        if (idleMs < shortKeepMs || (idleMs < keepMs && !quota.refusal(owner, quota.of(owner)))) break
        this.#forget(owner, key)
      }
  }

  #keyOf(owner: string, producer: string): string {
    return `${this.#prefix}${producer}/${owner}`
  }

  #use(owner: string, key: string): void {
    const keys = this.#used.get(owner) ?? new Map<string, number>()
    if (!keys.delete(key)) {
      this.#size++
      this.#context.sessionQuota.take(owner, producerBytes, holder)
    }
    this.#used.set(owner, keys.set(key, this.#context.clock.now()))
  }

  #forget(owner: string, key: string): void {
    setNested(this.#used, owner, key, undefined)
    this.#inherited.delete(key)
    this.#size--
    this.#context.sessionQuota.release(owner, producerBytes, holder)
    this.#context.tables.producers.delete(key)
  }
}
