import type { BrokerServices } from '../../broker-services.ts'
import { type Channel, ChannelKind } from '../../cluster-port/channel.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClientDefinition } from '../definition.ts'
import type { DestinationState } from '../tables.ts'

/** What all nodes know of a partitioned queue or stream. */
export interface Layout extends Pick<DestinationState, 'origin' | 'owner'> {
  readonly definition: ClientDefinition
  /** So many partitions are to exist. It stays below that of the definition while a node of an earlier release is in the cluster. */
  readonly count: number
  /** Keys are spread over so many. It follows `count` when the new partitions exist. */
  readonly active: number
}

interface LayoutRow {
  /** Its Unix time in milliseconds, but above that of the row before. */
  readonly revision: number
  /** Undefined: it is deleted. */
  readonly layout?: Layout | undefined
}

/** A deletion is remembered for at least this time, in which moves of its partitions end. */
const deletionMs = 600_000

/**
 * Each node stores and announces the newest layouts that it knows, so they outlast any one node. They travel in the same table as
 * subscriptions: a node that knows the subscription of a partition also knows its layout.
 */
export class Layouts {
  readonly channel: Channel
  readonly #rows: Table<LayoutRow>
  readonly #parts: Pick<BrokerServices, 'clock' | 'cluster'>
  /** The addresses of the layouts that other nodes announce, by node and key. */
  readonly #elsewhere = new Map<string, string>()

  /** @param adopted called after another node has changed a layout */
  constructor(parts: Pick<BrokerServices, 'clock' | 'cluster' | 'store'>, adopted: () => void) {
    this.#parts = parts
    this.#rows = parts.store.table('partition-layouts', jsonCodec<LayoutRow>())
    this.channel = parts.cluster.channel(ChannelKind.partitions, {
      frame() {},
      announced: (node, key, value) => {
        const [base, row] = JSON.parse(key) as [string, LayoutRow]
        if (value === 0) return void this.#elsewhere.delete(node + key)
        if (row.layout !== undefined) this.#elsewhere.set(node + key, base)
        if (!replaces(row, this.#rows.get(base))) return
        this.#store(base, row)
        adopted()
      },
    })
    for (const entry of this.#rows) this.channel.announce(JSON.stringify(entry), 1)
  }

  get size(): number {
    return this.#rows.size
  }

  get(base: string): Layout | undefined {
    return this.#rows.get(base)?.layout
  }

  isDeleted(base: string): boolean {
    return this.#rows.has(base) && this.get(base) === undefined
  }

  all(): (readonly [base: string, layout: Layout])[] {
    return [...this.#rows].flatMap(([base, { layout }]) => (layout ? [[base, layout] as const] : []))
  }

  /** @returns false when nothing has changed */
  set(base: string, layout: Layout | undefined): boolean {
    if (JSON.stringify(layout) === JSON.stringify(this.get(base))) return false
    const revision = Math.max(Math.floor(this.#parts.clock.wall()), (this.#rows.get(base)?.revision ?? 0) + 1)
    this.#store(base, { revision, layout })
    return true
  }

  forgetDeletions(): void {
    const { clock, cluster } = this.#parts
    for (const [base, { revision, layout }] of this.#rows) {
      if (layout !== undefined || clock.wall() < revision + deletionMs || !cluster.ready) continue
      if (this.channel.reachesAll() && ![...this.#elsewhere.values()].includes(base)) this.#store(base, undefined)
    }
  }

  #store(base: string, row: LayoutRow | undefined): void {
    const before = this.#rows.get(base)
    if (row === undefined) this.#rows.delete(base)
    else {
      this.#rows.set(base, row)
      this.channel.announce(JSON.stringify([base, row]), 1)
    }
    if (before !== undefined) this.channel.announce(JSON.stringify([base, before]), 0)
  }
}

function replaces(row: LayoutRow, own: LayoutRow | undefined): boolean {
  if (own === undefined) return row.layout !== undefined
  return row.revision === own.revision ? JSON.stringify(row) > JSON.stringify(own) : row.revision > own.revision
}
