import type { BrokerServices } from '../../broker-services.ts'
import { type Channel, ChannelKind } from '../../cluster-port/channel.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClientDefinition } from '../definition.ts'
import { noteAnnouncement } from '../remote/directory.ts'
import type { DestinationState } from '../tables.ts'
import { withoutImpliedSize } from './implied-size.ts'

type LayoutParts = Pick<BrokerServices, 'clock' | 'cluster' | 'store' | 'limits' | 'host'>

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
  /** With a layout: the revision that has deleted an earlier queue or stream with this address. */
  readonly after?: number | undefined
}

/** A deletion is remembered for at least this time, in which moves of its partitions end. */
const deletionMs = 600_000
/** Deletions stay until there are more rows, because a restored backup can bring back a layout of any age. */
const keptRows = 10_000

/**
 * Each node stores and announces the newest layouts that it knows, so they outlast any one node. They travel in the same table as
 * subscriptions: a node that knows the subscription of a partition also knows its layout.
 */
export class Layouts {
  readonly channel: Channel
  readonly #rows: Table<LayoutRow>
  readonly #parts: LayoutParts
  /** The revisions of the layouts that other nodes announce, by address and node. */
  readonly #elsewhere = new Map<string, Map<string, number>>()

  /**
   * @param adopted called after another node has changed a layout
   * @param frame gets the other frames of the channel, each of which begins with JSON
   */
  constructor(
    parts: LayoutParts,
    adopted: () => void,
    frame: (node: string, head: unknown, rest: RecordReader) => void = () => {},
  ) {
    this.#parts = parts
    this.#rows = parts.store.table('partition-layouts', jsonCodec<LayoutRow>())
    const adopt = (base: string, row: LayoutRow): void => {
      const own = this.#rows.get(base)
      if (own ? !replaces(row, own) : row.layout === undefined && this.size >= keptRows) return
      this.#store(base, this.#upgraded(base, row) ?? row)
      if (row.layout ?? own?.layout) adopted()
    }
    this.channel = parts.cluster.channel(ChannelKind.partitions, {
      frame: (node, reader) => {
        const head: unknown = JSON.parse(reader.text())
        if (Array.isArray(head)) adopt(...(head as [string, LayoutRow]))
        else frame(node, head, reader)
      },
      // The table may arrive after the messages that have waited for the node, which would take them for later ones than the deletion.
      beforeLinked: (node) => {
        for (const entry of this.#rows)
          if (this.isOutdatedOn(node, entry[0])) this.channel.send(node, (writer) => writer.text(JSON.stringify(entry)))
      },
      announced: (node, key, value) => {
        const [base, row] = JSON.parse(key) as [string, LayoutRow]
        if (value === 0 ? this.#elsewhere.get(base)?.get(node) === row.revision : row.layout !== undefined)
          noteAnnouncement(this.#elsewhere, base, node, value === 0 ? 0 : row.revision)
        if (value !== 0) adopt(base, row)
      },
    })
    for (const [base, row] of [...this.#rows]) {
      const upgraded = this.#upgraded(base, row)
      if (upgraded) this.#rows.set(base, upgraded)
      this.channel.announce(JSON.stringify([base, upgraded ?? row]), 1)
    }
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

  revisionOf(base: string): number | undefined {
    return this.#rows.get(base)?.revision
  }

  /** The revision of the last deletion; 0: there was none. */
  deletionOf(base: string): number {
    const row = this.#rows.get(base)
    return (row?.layout ? row.after : row?.revision) ?? 0
  }

  /** Whether this revision is of a queue or stream that was deleted, even if another one has its address now. */
  hasEnded(base: string, revision = Infinity): boolean {
    return this.isDeleted(base) || revision < this.deletionOf(base)
  }

  /** Whether another node has not heard of a deletion. */
  isOutdatedOn(node: string, base: string): boolean {
    const revision = this.#elsewhere.get(base)?.get(node)
    return revision !== undefined && this.hasEnded(base, revision)
  }

  all(): (readonly [base: string, layout: Layout])[] {
    return [...this.#rows].flatMap(([base, { layout }]) => (layout ? [[base, layout] as const] : []))
  }

  /** @returns false when nothing has changed */
  set(base: string, layout: Layout | undefined): boolean {
    if (JSON.stringify(layout) === JSON.stringify(this.get(base))) return false
    const before = this.#rows.get(base)
    const revision = Math.max(Math.floor(this.#parts.clock.wall()), (before?.revision ?? 0) + 1)
    this.#store(base, { revision, layout, after: layout && (before?.layout ? before.after : before?.revision) })
    return true
  }

  forgetDeletions(): void {
    const { clock, cluster } = this.#parts
    if (this.size <= keptRows) return
    for (const [base, { revision, layout }] of [...this.#rows].sort((a, b) => a[1].revision - b[1].revision)) {
      if (this.size <= keptRows) return
      if (layout !== undefined || clock.wall() < revision + deletionMs || !cluster.ready) continue
      if (this.channel.reachesAll() && !this.#elsewhere.has(base)) this.#store(base, undefined)
    }
  }

  /**
   * Corrects a Kafka topic of 0.4.0. With the next revision, the result replaces the row on all nodes, also on those of 0.4.0, but never
   * a later change or deletion that this node has missed. Undefined: the row stays.
   */
  #upgraded(base: string, row: LayoutRow): LayoutRow | undefined {
    const { layout, revision } = row
    if (layout?.origin !== 'client') return undefined
    const { limits, host } = this.#parts
    const definition = withoutImpliedSize(layout.definition, limits.clientQueueBytes)
    if (definition === undefined) return undefined
    host.log.info(
      { address: base, maxBytes: layout.definition.maxBytes },
      'the default size limit of a Kafka topic is removed: it now uses the share of its user',
    )
    return { ...row, revision: revision + 1, layout: { ...layout, definition } }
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

function replaces(row: LayoutRow, own: LayoutRow): boolean {
  return row.revision === own.revision ? JSON.stringify(row) > JSON.stringify(own) : row.revision > own.revision
}
