import { setNested } from '../../base/util/nested-map.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import {
  checkedValue,
  number,
  objectWith,
  optional,
  string,
  tuple,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import { definitionShape } from '../definition.ts'
import { announcedJson, originShape } from '../shapes.ts'
import { convertTopicSize } from '../older-formats/kafka-topic-sizes.ts'

type LayoutParts = Pick<BrokerServices, 'clock' | 'cluster' | 'replicatedTables' | 'limits' | 'host'>

/** What all nodes know of a partitioned queue or stream. */
export type Layout = TypeOf<typeof layoutShape>
const layoutShape = objectWith({
  origin: originShape,
  owner: optional(string),
  definition: definitionShape('queue', 'stream'),
  /** So many partitions are to exist. */
  count: number,
  /** Keys are spread over so many partitions. The number follows `count` when the new partitions exist. */
  active: number,
})

export type LayoutRow = TypeOf<typeof rowShape>
const rowShape = objectWith({
  /** The Unix time of the change in milliseconds, but above that of the row before. */
  revision: number,
  /** Undefined: it is deleted. */
  layout: optional(layoutShape),
  /** With a layout: the revision that has deleted an earlier queue or stream with this address. */
  after: optional(number),
})

/** The key of an announcement, as JSON. */
const announcedLayout = tuple<[base: string, row: LayoutRow]>(string, rowShape)

/** A deletion is remembered for at least this time, in which moves of its partitions end. */
const deletionMs = 600_000
/** Deletions stay until there are more rows, because a restored backup can bring back a layout of any age. */
const keptRows = 10_000

/**
 * The layouts are a replicated table, so they outlast any one node, and a node knows a layout before the subscriptions of its partitions.
 * Each node also announces the layouts that it follows, which shows the others whether it has missed a deletion.
 */
export class Layouts {
  readonly channel: Channel
  /** Called when the result of `isOutdatedOn` may change. */
  onRevision = (_base: string): void => {}
  readonly #rows: ReplicatedTable<LayoutRow>
  readonly #parts: LayoutParts
  /** The revisions of the layouts that other nodes announce, by address and node. */
  readonly #elsewhere = new Map<string, Map<string, number>>()

  /**
   * @param adopted called after another node has changed a layout
   * @param frame gets the frames of the channel
   */
  constructor(
    parts: LayoutParts,
    adopted: (base: string) => void,
    frame: (node: string, reader: RecordReader) => void = () => {},
  ) {
    this.#parts = parts
    this.#rows = parts.replicatedTables.open<LayoutRow>({
      name: 'partition-layouts',
      isStored: true,
      codec: jsonCodec(),
      received: (row) => checkedValue(rowShape, row),
      merge: (known, other) => (replaces(other, known) ? other : known),
    })
    this.channel = parts.cluster.channel(ChannelKind.partitions, {
      frame,
      announced: (node, key, value) => {
        const announced = announcedJson(announcedLayout, key)
        if (announced === undefined) return
        const [base, row] = announced
        this.onRevision(base)
        if (value === 0 ? this.#elsewhere.get(base)?.get(node) === row.revision : row.layout !== undefined)
          setNested(this.#elsewhere, base, node, value === 0 ? undefined : row.revision)
        // A node without a link sends no rows, but its gossip comes through other nodes.
        if (value !== 0 && this.channel.wireVersion(node) === 0) this.#rows.receive(base, row)
      },
    })
    this.#rows.onChange(({ key: base, row, before, cause }) => {
      this.#announce(base, row, 1)
      this.#announce(base, before, 0)
      this.onRevision(base)
      if (cause !== 'received' || row === undefined) return
      this.#upgrade(base, row)
      if (row.layout ?? before?.layout) adopted(base)
    })
    for (const [base, row] of [...this.#rows]) {
      this.#announce(base, row, 1)
      this.#upgrade(base, row)
    }
  }

  get size(): number {
    return this.#rows.size
  }

  get(base: string): Layout | undefined {
    return this.#rows.get(base)?.layout
  }

  isDeleted(base: string): boolean {
    return this.#rows.get(base) !== undefined && this.get(base) === undefined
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
    this.#rows.replace(base, { revision, layout, after: layout && (before?.layout ? before.after : before?.revision) })
    return true
  }

  forgetDeletions(): void {
    const { clock, cluster } = this.#parts
    if (this.size <= keptRows) return
    for (const [base, { revision, layout }] of [...this.#rows].sort((a, b) => a[1].revision - b[1].revision)) {
      if (this.size <= keptRows) return
      if (layout !== undefined || clock.wall() < revision + deletionMs || !cluster.ready) continue
      if (this.channel.reachesAll() && !this.#elsewhere.has(base)) this.#rows.forget(base)
    }
  }

  #upgrade(base: string, row: LayoutRow): void {
    const converted = convertTopicSize(base, row, this.#parts)
    if (converted) this.#rows.replace(base, converted)
  }

  #announce(base: string, row: LayoutRow | undefined, value: 0 | 1): void {
    if (row?.layout) this.channel.announce(JSON.stringify([base, row]), value)
  }
}

function replaces(row: LayoutRow, own: LayoutRow): boolean {
  return row.revision === own.revision ? JSON.stringify(row) > JSON.stringify(own) : row.revision > own.revision
}
