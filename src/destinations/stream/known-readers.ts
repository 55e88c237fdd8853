import type { Channel } from '../../cluster-port/channel.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { Table } from '../../store/tables/table.ts'
import { hashOf } from '../../util/hash.ts'
import { Frame, frameSender } from '../remote/frames.ts'
import { addressOfKey } from '../tables.ts'

const rowsPerFrame = 500
/** Instead of the mark of a stream: the offset was removed on purpose. */
const removed = 0

/** For marks that are times, which each node keeps by its own clock. */
interface MarkTimes {
  wall(): number
  /** @param sentMs the time of the sender */
  received(mark: number, sentMs: number): number
}

type ReaderRow = readonly [row: string, mark: number]

/**
 * In which stream each group and persistent reader has stored its offset. Every node has a copy, so that this is still known when
 * the stream is deleted, or lost with its node. A change goes to all linked nodes, and a new link fills in missing rows.
 */
export class KnownReaders {
  readonly #rows: Table<number>
  readonly #channel: Channel

  /** @param maxRows then the oldest rows are dropped */
  constructor(
    rows: Table<number>,
    channel: Channel,
    readonly frameType: number = Frame.readers,
    readonly maxRows = 10_000,
    readonly times?: MarkTimes,
  ) {
    this.#rows = rows
    this.#channel = channel
  }

  get size(): number {
    return this.#rows.size
  }

  /** @param key of a stored offset */
  hasReadOther(key: string, streamId: string): boolean {
    const mark = this.get(key)
    return mark !== undefined && mark !== markOf(streamId)
  }

  /** @param streamId undefined: the offset was removed from a stream that stays */
  record(key: string, streamId: string | undefined): void {
    this.set(key, streamId === undefined ? undefined : markOf(streamId))
  }

  get(key: string): number | undefined {
    return this.#rows.get(rowOf(key))
  }

  /** @param mark a whole number above 0 */
  set(key: string, mark: number | undefined): void {
    const row: ReaderRow = [rowOf(key), mark ?? removed]
    if (this.#set(...row)) for (const node of this.#channel.nodes()) this.#send(node, [row], true)
  }

  linked(node: string): void {
    const rows = [...this.#rows]
    for (let at = 0; at < rows.length; at += rowsPerFrame) this.#send(node, rows.slice(at, at + rowsPerFrame), false)
  }

  frame(reader: RecordReader): void {
    const sentMs = reader.varint()
    const isChange = reader.u8() === 1
    while (reader.left > 0) {
      const [row, mark] = [reader.text(), reader.varint()]
      if (isChange || (!this.#rows.has(row) && this.#rows.size < this.maxRows))
        this.#set(row, this.times?.received(mark, sentMs) ?? mark)
    }
  }

  /** False: nothing has changed. */
  #set(row: string, mark: number): boolean {
    const rows = this.#rows
    if ((rows.get(row) ?? removed) === mark) return false
    if (mark === removed) rows.delete(row)
    else rows.set(row, mark)
    for (const oldest of rows.keys()) {
      if (rows.size <= this.maxRows) break
      rows.delete(oldest)
    }
    return true
  }

  #send(node: string, rows: readonly ReaderRow[], isChange: boolean): void {
    const send = frameSender(this.#channel, node, this.times?.wall() ?? 0)
    send(this.frameType, (writer) => {
      writer.u8(isChange ? 1 : 0)
      for (const [row, mark] of rows) {
        writer.text(row)
        writer.varint(mark)
      }
    })
  }
}

/** A hash, because client ids can be long. */
function rowOf(key: string): string {
  return `${addressOfKey(key)}/${hashOf(key)}`
}

function markOf(streamId: string): number {
  return hashOf(streamId) || 1
}
