import type { SinkContext } from '../definition.ts'
import type { Batches } from './batches.ts'

const producersKey = 'kafka-producers'

interface StoredProducers {
  /** The cluster and the topic. In another cluster, the ids belong to other programs. */
  readonly place: string
  readonly ids: readonly string[]
}

const maxPrevious = 8

/**
 * Stores the ids of the producers whose requests may be under way, so that the next run of the output can fence them.
 *
 * It does not continue with such an id. A restored store would repeat sequence numbers, and Kafka would confirm those records
 * without storing them.
 */
export class PreviousProducers {
  readonly #context: SinkContext
  #place: string | undefined
  #own: string | undefined
  /** By id: the partitions in which it is fenced. */
  readonly #previous: Map<string, Set<number>>
  /** The previous producers have sent no message from this offset on. */
  #end: number

  constructor(context: SinkContext) {
    const stored = context.buffer?.state.get<StoredProducers>(producersKey)
    this.#context = context
    this.#place = stored?.place
    this.#previous = new Map(stored?.ids.map((id) => [id, new Set()]))
    this.#end = context.buffer?.end ?? 0
  }

  /** Resolves when a producer may send. */
  async begin(place: string, id: string): Promise<void> {
    const { buffer, broker } = this.#context
    if (buffer === undefined || broker === undefined) return
    if (place !== this.#place) this.#previous.clear()
    else if (this.#own !== undefined && this.#own !== id) {
      this.#previous.set(this.#own, new Set())
      this.#end = buffer.end
    }
    this.#previous.delete(id)
    this.#place = place
    this.#own = id
    const { store } = broker.parts
    if (this.#save()) await new Promise<void>((done) => store.whenDurable(store.sync(), done))
  }

  /** A producer that must be fenced before this request, with the first record of each partition concerned. */
  unfenced(request: Batches): { id: string; batches: Batches } | undefined {
    for (const [id, fenced] of this.#previous) {
      const batches: Batches = new Map()
      for (const [partition, [first]] of request)
        if (first!.offset < this.#end && !fenced.has(partition)) batches.set(partition, [first!])
      if (batches.size > 0) return { id, batches }
    }
    return undefined
  }

  fenced(id: string, partition: number): void {
    this.#previous.get(id)?.add(partition)
  }

  /** The current producer stops, and none of its requests is under way. */
  settle(): void {
    if (this.#own === undefined) return
    this.#own = undefined
    this.#save()
  }

  /** False: nothing has changed. */
  #save(): boolean {
    const { state, progress } = this.#context.buffer!
    if (progress.offset >= this.#end) this.#previous.clear()
    const ids = [...this.#previous.keys()].slice(-maxPrevious).concat(this.#own ?? [])
    const row = ids.length === 0 ? undefined : { place: this.#place, ids }
    if (JSON.stringify(row) === JSON.stringify(state.get(producersKey))) return false
    state.set(producersKey, row)
    return true
  }
}
