import type { Channel } from '../cluster-port/channel.ts'
import type { StreamRange } from '../destinations/creation/stream-ranges.ts'
import type { LayoutRow } from '../destinations/partitions/layouts.ts'
import type { ReaderTable } from '../destinations/stream/reader-table.ts'
import type { Clock } from '../host.ts'
import { rowWithoutTime } from '../older-formats/reader-table.ts'
import type { ReplicatedTable } from '../replicated-tables/table.ts'
import type { RecordReader } from '../store/records/codec.ts'
import { runsPreviousRelease } from './links.ts'

// 0.4.0 has other frames for each of these tables, on the channel of its feature.

const rowsPerFrame = 500

type SendRows<T> = (node: string, rows: readonly (readonly [key: string, row: T])[], isChange: boolean) => void

/** Sends the changes of a table to the nodes of 0.4.0. @returns must be called for each new link, and sends all rows */
function copyRows<T>(table: ReplicatedTable<T>, channel: Channel, send: SendRows<T>): (node: string) => void {
  const nodes = new Set<string>()
  table.onUnsent((key, row) => {
    for (const node of nodes) if (runsPreviousRelease(channel, node)) send(node, [[key, row]], true)
  })
  return (node) => {
    if (!runsPreviousRelease(channel, node)) return
    nodes.add(node)
    const rows = table.shared()
    for (let at = 0; at < rows.length; at += rowsPerFrame) send(node, rows.slice(at, at + rowsPerFrame), false)
  }
}

function sendJson(channel: Channel, node: string, frame: unknown): void {
  channel.send(node, (writer) => writer.text(JSON.stringify(frame)))
}

export function previousRanges(table: ReplicatedTable<StreamRange>, channel: Channel) {
  return {
    linked: copyRows(table, channel, (node, rows) => sendJson(channel, node, { type: 'ranges', rows })),
    frame: (frame: object): void => {
      for (const row of 'rows' in frame ? (frame.rows as [string, StreamRange][]) : []) table.receive(...row)
    },
  }
}

/** 0.4.0 takes a row from a frame or from an announcement. It announces all its rows, and sends few as frames. */
export function previousLayouts(table: ReplicatedTable<LayoutRow>, channel: Channel) {
  return {
    linked: copyRows(table, channel, (node, rows) => rows.forEach((row) => sendJson(channel, node, row))),
    /** False: the frame has no row. */
    frame: (head: unknown): boolean => {
      if (Array.isArray(head)) table.receive(...(head as [string, LayoutRow]))
      return Array.isArray(head)
    },
    announced: (node: string, base: string, row: LayoutRow): void => {
      // The gossip of a node without a link comes through another node, so its release is not known.
      if (runsPreviousRelease(channel, node) || channel.wireVersion(node) === 0) table.receive(base, row)
    },
  }
}

/**
 * The frames of `KnownReaders` and `GroupStarts` on the channel of queues. A change replaces a value, and a new link fills in missing ones.
 *
 *   7 or 9 (u8) · Unix time of the sender (varint) · is a change (u8) · ( key (text) · value, or 0 for a deletion (varint) )…
 */
export function previousReaders(known: ReaderTable, starts: ReaderTable, channel: Channel, clock: Pick<Clock, 'wall'>) {
  const wall = (): number => Math.max(0, Math.floor(clock.wall()))
  const tables = new Map([
    [7, known],
    [9, starts],
  ])
  const copies = [...tables].map(([type, table]) =>
    copyRows(table.rows, channel, (node, rows, isChange) => {
      channel.send(node, (writer) => {
        writer.u8(type)
        writer.varint(wall())
        writer.u8(isChange ? 1 : 0)
        for (const [key, { value = 0 }] of rows) {
          writer.text(key)
          writer.varint(value)
        }
      })
    }),
  )
  return {
    linked: (node: string): void => copies.forEach((copy) => copy(node)),
    /** False: the frame has another type. */
    frame: (from: string, type: number, reader: RecordReader): boolean => {
      const table = tables.get(type)
      if (table === undefined) return false
      const aheadMs = Math.max(0, reader.varint() - wall())
      const isChange = reader.u8() === 1
      while (reader.left > 0) {
        const [key, value] = [reader.text(), reader.varint() || undefined]
        table.rows.receive(key, isChange ? table.nextRow(key, value, from) : rowWithoutTime(value), aheadMs)
      }
      return true
    },
  }
}
