import type { Table } from '../../store/tables/table.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeQueue } from './node-queue.ts'
import type { OutgoingStream } from './stream.ts'

const kind = 'rerouted'

/**
 * Stored QoS 2 messages that a node has returned and another member has got. Each stays in its stream until it is acknowledged, so
 * after a restart it is returned again.
 */
export class ReroutedMessages {
  readonly #rows: Table<number>
  /** By the number of the stream: the seq of each row. */
  readonly #streams = new Map<number, Map<string, number>>()

  constructor(rows: Table<number>) {
    this.#rows = rows
    for (const [row, seq] of rows)
      if (row.startsWith(rowKey(kind, ''))) this.#remember(parseInt(parseRowKey(row)[1]), row, seq)
  }

  has(stream: OutgoingStream, seq: number, group: string): boolean {
    return this.#rows.has(keyOf(stream, seq, group))
  }

  /** Call it atomically with the record of the new copy. */
  add(stream: OutgoingStream, seq: number, group: string): void {
    const row = keyOf(stream, seq, group)
    this.#rows.set(row, seq)
    this.#remember(stream.number, row, seq)
  }

  /** Deletes the rows of messages that are never sent again. */
  prune(queues: Iterable<NodeQueue>): void {
    if (this.#streams.size === 0) return
    const streams = [...queues].flatMap((queue) => queue.streams)
    for (const [number, rows] of this.#streams) {
      const resendFrom = streams.find((stream) => stream.number === number)?.resendFrom ?? Infinity
      for (const [row, seq] of rows) {
        if (seq >= resendFrom) break
        rows.delete(row)
        this.#rows.delete(row)
      }
      if (rows.size === 0) this.#streams.delete(number)
    }
  }

  #remember(number: number, row: string, seq: number): void {
    this.#streams.set(number, (this.#streams.get(number) ?? new Map<string, number>()).set(row, seq))
  }
}

function keyOf({ number }: OutgoingStream, seq: number, group: string): string {
  return rowKey(kind, `${number}/${seq}/${group}`)
}
