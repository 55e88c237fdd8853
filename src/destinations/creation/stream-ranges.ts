import type { Table } from '../../store/tables/table.ts'
import type { DestinationState } from '../tables.ts'

/** The offsets that the streams with one address may have used. */
export interface StreamRange {
  /** The generation of the newest stream. It grows by one when the stream is created again. */
  readonly generation: number
  /** No offset from this one on was used. */
  readonly end: number
  /** Then `end` is exact. */
  readonly isDeleted: boolean
}

export type RangeRow = readonly [address: string, range: StreamRange]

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
  readonly #rows: Table<StreamRange>
  readonly #publish: (row: RangeRow) => void

  /** @param publish sends a change to the other nodes */
  constructor(rows: Table<StreamRange>, publish: (row: RangeRow) => void) {
    this.#rows = rows
    this.#publish = publish
  }

  get rows(): RangeRow[] {
    return [...this.#rows].filter(([address]) => address !== floorRow)
  }

  /** After a restore, streams that the backup lacks may have used the offsets before this one. */
  get floor(): number {
    return this.#rows.get(floorRow)?.end ?? 0
  }

  set floor(end: number) {
    this.#rows.set(floorRow, { generation: 0, end, isDeleted: false })
  }

  /** The highest offset at which a new stream, or one that was deleted, would begin. */
  get highestStart(): number {
    return this.rows.reduce((most, [, { end, isDeleted }]) => (isDeleted ? Math.max(most, end) : most), this.floor)
  }

  of(address: string): StreamRange | undefined {
    return this.#rows.get(address)
  }

  /** The generation and the first offset of a new stream. */
  next(address: string): Pick<DestinationState, 'generation' | 'first' | 'gaps'> {
    const last = this.#rows.get(address) ?? this.#rows.get(sharedRow)
    const [generation, first] = last ? [last.generation + 1, last.end] : [0, 0]
    return { generation, first, ...(first < this.floor && { gaps: [[first, this.floor]] }) }
  }

  /** Call it regularly. @param end the next offset of the stream */
  reserve(address: string, generation: number, end: number): void {
    const reserved = Math.ceil(end / reservedOffsets + 0.5) * reservedOffsets
    this.#change(address, { generation, end: reserved, isDeleted: false })
  }

  deleted(address: string, generation: number, end: number): void {
    this.#change(address, { generation, end, isDeleted: true })
  }

  /** False: the row is not later than the known one. */
  merge(address: string, range: StreamRange): boolean {
    const known = this.#rows.get(address)
    if (address === sharedRow) return this.#share(range)
    if (known !== undefined && compare(range, known) <= 0) return false
    this.#rows.set(address, range)
    if (range.isDeleted && this.#rows.size > maxDeleted) this.#shareOldest()
    return true
  }

  #change(address: string, range: StreamRange): void {
    if (this.merge(address, range)) this.#publish([address, range])
  }

  #shareOldest(): void {
    const deleted = this.rows.filter(([address, { isDeleted }]) => isDeleted && address !== sharedRow)
    // Half of them at once, so that the search is rare.
    for (const [address, range] of deleted.length > maxDeleted ? deleted.slice(0, maxDeleted / 2) : []) {
      this.#share(range)
      this.#rows.delete(address)
    }
  }

  #share({ generation, end }: StreamRange): boolean {
    const known = this.#rows.get(sharedRow) ?? { generation: -1, end: 0 }
    if (generation <= known.generation && end <= known.end) return false
    const shared = { generation: Math.max(generation, known.generation), end: Math.max(end, known.end) }
    this.#rows.set(sharedRow, { ...shared, isDeleted: true })
    return true
  }
}

function compare(a: StreamRange, b: StreamRange): number {
  return a.generation - b.generation || +a.isDeleted - +b.isDeleted || a.end - b.end
}
