import { jsonCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import { publicFilters } from '../address.ts'
import type { ClientDefinition } from '../definition.ts'
import type { Directory } from '../remote/directory.ts'
import type { StreamVotes, VoteParts } from './stream-votes.ts'
import { keyOfFact } from './wire.ts'

export interface PendingStream {
  readonly definition: ClientDefinition
  /** Unix time. */
  readonly createdSeconds: number
}

/** A filter of a stream for which a node waits for a majority. */
interface PendingFilter {
  readonly node: string
  readonly address: string
  readonly filter: string
}

/** A stream that another node has created stays pending for this time, in which all nodes that keep its messages learn of it. */
const overlapMs = 5000

/**
 * Streams and queues that the admin API has defined without a majority. The node announces their filters, and each node that knows them
 * keeps the messages (`AbsentDestinations`). The stream is created as soon as possible, unless the other side has done that.
 */
export class PendingStreams {
  /** The pending streams of this node, by address. */
  readonly own: Table<PendingStream>
  /** Grows with each change of `filters`. */
  version = 0
  readonly #filters = new Map<string, PendingFilter>()
  readonly #foundMs = new Map<string, number>()
  readonly #parts: VoteParts
  readonly #votes: StreamVotes
  readonly #directory: Directory
  readonly #create: (address: string, definition: ClientDefinition) => void

  constructor(
    parts: VoteParts,
    votes: StreamVotes,
    directory: Directory,
    create: (address: string, definition: ClientDefinition) => void,
  ) {
    this.#parts = parts
    this.#votes = votes
    this.#directory = directory
    this.#create = create
    this.own = parts.store.table('pending-streams', jsonCodec<PendingStream>())
    votes.onPending = (node, address, filter, isPending) => this.#record({ node, address, filter }, isPending)
    parts.cluster.onDrain({
      left: () => this.own.size,
      handOver() {},
      holdings: () => [{ kind: 'pending-streams', count: this.own.size }],
      describe: () => Array.from(this.own.keys(), (address) => `${address}: it is waiting for a majority of the nodes`),
    })
  }

  /** The filters of the pending streams of all nodes. */
  get filters(): PendingFilter[] {
    return [...this.#filters.values()]
  }

  restore(): void {
    for (const address of this.own.keys()) this.#announce(address, 1)
  }

  /** Creates a stream on this node, or lets it wait. @param then called when one of the two has happened */
  define(address: string, definition: ClientDefinition, then: () => void): void {
    const { clock, host } = this.#parts
    this.#votes.request(address, false, (why) => {
      this.#remove(address)
      if (why === undefined) this.#create(address, definition)
      else {
        this.own.set(address, { definition, createdSeconds: Math.floor(clock.wall() / 1000) })
        this.#announce(address, 1)
        host.log.warn({ address, why }, 'a queue or stream cannot be created yet: its messages are kept')
      }
      then()
    })
  }

  tick(nowMs: number): void {
    if (this.own.size === 0 || !this.#parts.cluster.ready) return
    for (const address of [...this.own.keys()]) {
      const [node] = this.#directory.nodesOf(address)
      if (node !== undefined) this.#found(address, node, nowMs)
      else if (!this.#votes.has(address))
        this.#votes.request(address, false, (why) => why === undefined && this.#granted(address))
    }
  }

  #granted(address: string): void {
    const pending = this.own.get(address)
    if (pending) this.#create(address, pending.definition)
    this.#remove(address)
  }

  #found(address: string, node: string, nowMs: number): void {
    const foundMs = this.#foundMs.get(address)
    if (foundMs !== undefined) return nowMs - foundMs >= overlapMs ? this.#remove(address) : undefined
    this.#foundMs.set(address, nowMs)
    this.#parts.host.log.warn(
      { address, node },
      'another node has created a pending queue or stream: its settings apply',
    )
  }

  #remove(address: string): void {
    if (!this.own.has(address)) return
    this.#announce(address, 0)
    this.own.delete(address)
    this.#foundMs.delete(address)
  }

  #announce(address: string, value: number): void {
    const { channel } = this.#votes
    const filters = publicFilters(address, this.own.get(address)!.definition)
    for (const filter of filters.length > 1 ? filters.slice(1) : filters) {
      channel.announce(keyOfFact({ type: 'pending', address, filter }), value)
      this.#record({ node: channel.self, address, filter }, value !== 0)
    }
  }

  #record(pending: PendingFilter, isPending: boolean): void {
    const key = JSON.stringify([pending.node, pending.address, pending.filter])
    if (isPending) this.#filters.set(key, pending)
    else this.#filters.delete(key)
    this.version++
  }
}
