import type { SinkContext } from '../definition.ts'
import type { Batches } from './batches.ts'
import type { IdempotentProducer } from './producer.ts'

const producersKey = 'kafka-producers'

interface StoredProducers {
  /** The cluster and the topic. In another cluster, the ids belong to other programs. */
  readonly place: string
  readonly ids: readonly string[]
}

interface PreviousProducer {
  /** The partitions for which a request may be under way. Undefined: all. */
  readonly unsettled: ReadonlySet<number> | undefined
  readonly fenced: Set<number>
  /** By partition: since when its leader refuses to fence. */
  readonly refusedMs: Map<number, number>
}

const maxPrevious = 8
/** A leader that has answered for so long has also read the requests of earlier connections. */
const refusingMs = 60_000

const previousProducer = (unsettled?: ReadonlySet<number>): PreviousProducer => ({
  unsettled,
  fenced: new Set(),
  refusedMs: new Map(),
})

/**
 * Stores the ids of the producers whose requests may be under way, so that the next run of the output can fence them.
 *
 * It does not continue with such an id. A restored store would repeat sequence numbers, and Kafka would confirm those records
 * without storing them.
 */
export class PreviousProducers {
  readonly #context: SinkContext
  #place: string | undefined
  #own: IdempotentProducer | undefined
  /** By id. */
  readonly #previous: Map<string, PreviousProducer>
  /** The previous producers have sent no message from this offset on. */
  #end: number

  constructor(context: SinkContext) {
    const stored = context.buffer?.state.get<StoredProducers>(producersKey)
    this.#context = context
    this.#place = stored?.place
    this.#previous = new Map(stored?.ids.map((id) => [id, previousProducer()]))
    this.#end = context.buffer?.end ?? 0
  }

  /** Resolves when a producer may send. */
  async begin(place: string, producer: IdempotentProducer): Promise<void> {
    const { buffer, broker } = this.#context
    if (buffer === undefined || broker === undefined) return
    if (place !== this.#place) this.#previous.clear()
    else if (this.#own !== undefined && this.#own !== producer && this.#own.unsettled.size > 0) {
      this.#previous.set(String(this.#own.id), previousProducer(this.#own.unsettled))
      this.#end = buffer.end
    }
    this.#previous.delete(String(producer.id))
    this.#place = place
    this.#own = producer
    const { store } = broker.parts
    if (this.#save()) await new Promise<void>((done) => store.whenDurable(store.sync(), done))
  }

  /** A producer that must be fenced before this request, with the first record of each partition concerned. */
  unfenced(request: Batches): { id: string; batches: Batches } | undefined {
    for (const [id, { unsettled, fenced }] of this.#previous) {
      const batches: Batches = new Map()
      for (const [partition, [first]] of request)
        if (first!.offset < this.#end && unsettled?.has(partition) !== false && !fenced.has(partition))
          batches.set(partition, [first!])
      if (batches.size > 0) return { id, batches }
    }
    return undefined
  }

  fenced(id: string, partition: number): void {
    this.#previous.get(id)?.fenced.add(partition)
  }

  /** The leader has answered the attempt to fence with an error. It may do so for ever, if it has dropped that producer. */
  refused(id: string, partition: number): void {
    const nowMs = this.#context.host.clock.now()
    const refusedMs = this.#previous.get(id)?.refusedMs
    const sinceMs = refusedMs?.get(partition) ?? nowMs
    refusedMs?.set(partition, sinceMs)
    if (nowMs - sinceMs >= refusingMs) this.fenced(id, partition)
  }

  /** The current producer stops. It is forgotten if none of its requests is under way. */
  settle(): void {
    if (this.#own?.unsettled.size !== 0) return
    this.#own = undefined
    this.#save()
  }

  /** False: nothing has changed. */
  #save(): boolean {
    const { state, progress } = this.#context.buffer!
    if (progress.offset >= this.#end) this.#previous.clear()
    const ids = [...this.#previous.keys()].slice(-maxPrevious).concat(this.#own ? String(this.#own.id) : [])
    const row = ids.length === 0 ? undefined : { place: this.#place, ids }
    if (JSON.stringify(row) === JSON.stringify(state.get(producersKey))) return false
    state.set(producersKey, row)
    return true
  }
}
