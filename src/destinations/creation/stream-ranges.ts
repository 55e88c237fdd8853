import { boolean, checkedValue, number, objectWith, type TypeOf } from '../../coordination/port/wire/shapes.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { ReplicatedTables } from '../../coordination/tables/tables.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import type { DestinationState } from '../tables.ts'

/** The offsets that the streams with one address may have used. */
export type StreamRange = TypeOf<typeof rangeShape>
const rangeShape = objectWith({
  /** The generation of the newest stream. It grows by one when the stream is created again. */
  generation: number,
  /** No offset from this one on was used. */
  end: number,
  /** Then `end` is exact. */
  isDeleted: boolean,
})

/** A stream reserves offsets in these steps. At least half a step is left for the time in which its node reaches no other. */
const reservedOffsets = 1e9
/** Further deleted streams share one row, which applies to all addresses without a row of their own. */
const maxDeleted = 10_000
const sharedRow = ''
/** Stays on this node. */
const floorRow = 'floor'

/**
 * Lets an offset name one message for ever: a stream that is created again begins after the offsets of the old one. Each node has all
 * rows, so they outlast the node of a stream. Of two rows the later one wins, in whatever order they arrive.
 */
export class StreamRanges {
  readonly rows: ReplicatedTable<StreamRange>
  /** The number of rows of deleted streams. */
  #deleted: number

  constructor(tables: ReplicatedTables) {
    this.rows = tables.open<StreamRange>({
      name: 'stream-ranges',
      isStored: true,
      codec: jsonCodec(),
      received: (row) => checkedValue(rangeShape, row),
      merge: (known, other, address) => (address === sharedRow ? covering(known, other) : later(known, other)),
      isLocal: (address) => address === floorRow,
    })
    this.#deleted = this.#deletedRows().length
    this.rows.onChange(({ key, row, before }) => {
      if (key === sharedRow) return
      this.#deleted += Number(row?.isDeleted === true) - Number(before?.isDeleted === true)
      if (row?.isDeleted && this.#deleted > maxDeleted) this.#shareOldest()
    })
  }

  /** After a restore, streams that the backup lacks may have used the offsets before this one. */
  get floor(): number {
    return this.rows.get(floorRow)?.end ?? 0
  }

  set floor(end: number) {
    this.rows.replace(floorRow, { generation: 0, end, isDeleted: false })
  }

  /** The highest offset at which a new stream, or one that was deleted, would begin. */
  get highestStart(): number {
    return this.rows
      .shared()
      .reduce((most, [, { end, isDeleted }]) => (isDeleted ? Math.max(most, end) : most), this.floor)
  }

  of(address: string): StreamRange | undefined {
    return this.rows.get(address)
  }

  /** The generation and the first offset of a new stream. */
  next(address: string): Pick<DestinationState, 'generation' | 'first' | 'gaps'> {
    const last = this.rows.get(address) ?? this.rows.get(sharedRow)
    const [generation, first] = last ? [last.generation + 1, last.end] : [0, 0]
    return { generation, first, ...(first < this.floor && { gaps: [[first, this.floor]] }) }
  }

  /** Call it regularly. @param end the next offset of the stream */
  reserve(address: string, generation: number, end: number): void {
    const reserved = Math.ceil(end / reservedOffsets + 0.5) * reservedOffsets
    this.rows.merge(address, { generation, end: reserved, isDeleted: false })
  }

  deleted(address: string, generation: number, end: number): void {
    this.rows.merge(address, { generation, end, isDeleted: true })
  }

  /** Sends the row of an address to the other nodes again. */
  resend(address: string): void {
    const range = this.of(address)
    if (range) this.rows.replace(address, range)
  }

  #deletedRows(): [address: string, range: StreamRange][] {
    return this.rows.shared().filter(([address, { isDeleted }]) => isDeleted && address !== sharedRow)
  }

  #shareOldest(): void {
    // Half of them at once, so that the search is rare.
    for (const [address, range] of this.#deletedRows().slice(0, maxDeleted / 2)) {
      this.rows.merge(sharedRow, range)
      this.rows.forget(address)
    }
  }
}

function later(known: StreamRange, other: StreamRange): StreamRange {
  const order = other.generation - known.generation || +other.isDeleted - +known.isDeleted || other.end - known.end
  return order > 0 ? other : known
}

function covering(known: StreamRange, { generation, end }: StreamRange): StreamRange {
  if (generation <= known.generation && end <= known.end) return known
  return { generation: Math.max(generation, known.generation), end: Math.max(end, known.end), isDeleted: true }
}
