import { baseAddress } from '../address.ts'
import type { StreamStart } from '../consumer.ts'
import type { Channel } from '../../cluster-port/channel.ts'
import type { Table } from '../../store/tables/table.ts'
import { Frame } from '../remote/frames.ts'
import { KnownReaders } from './known-readers.ts'
import { resolvedStart } from './start.ts'
import type { MessageStream } from './stream.ts'

const maxRows = 100_000

/**
 * Where each group of a partitioned stream has begun. Every node has a copy, so a partition that the group has never read loses nothing
 * for it, whatever a later member asks for. A group has two rows: how many partitions there were, and the Unix time of its start, if any.
 */
export class GroupStarts {
  readonly rows: KnownReaders

  constructor(table: Table<number>, channel: Channel) {
    this.rows = new KnownReaders(table, channel, Frame.groupStarts, maxRows)
  }

  /** For a partition without an offset of the group. */
  startIn(stream: MessageStream, group: string, asked: StreamStart): StreamStart {
    const { countKey, timeKey } = keysOf(stream, group)
    const count = this.rows.get(countKey)
    if (count === undefined || stream.partition === undefined) return asked
    const atMs = this.rows.get(timeKey)
    if (atMs === undefined || stream.partition >= count) return 'earliest'
    return stream.offsetOf({ atMs }) < stream.offsetOf(asked) ? { atMs } : asked
  }

  /** Does nothing if the group is known. */
  begin(stream: MessageStream, group: string, given: StreamStart): void {
    const { countKey, timeKey } = keysOf(stream, group)
    if (stream.partition === undefined || this.rows.get(countKey) !== undefined) return
    const start = resolvedStart(given, stream.log.end)
    const atMs = typeof start === 'object' && 'atMs' in start ? start.atMs : stream.context.clock.wall() + 1
    this.rows.set(timeKey, start === 'earliest' ? undefined : Math.max(1, Math.floor(atMs)))
    this.rows.set(countKey, stream.definition.partitions ?? 1)
  }

  /** A persistent session has subscribed, or has lost its offset. Sessions leave half of the rows to groups. */
  setSession(stream: MessageStream, key: string, start: StreamStart | undefined): void {
    if (stream.partition === undefined) return
    const time = start === 'latest' ? { atMs: stream.context.clock.wall() } : start
    const isKept = typeof time === 'object' && 'atMs' in time && this.rows.size < maxRows / 2
    this.rows.set(sessionKeyOf(stream, key), isKept ? Math.max(1, Math.floor(time.atMs)) : undefined)
  }

  /** For a partition without an offset of a resumed session. @param key of that offset */
  sessionStart(stream: MessageStream, key: string): StreamStart {
    const atMs = this.rows.get(sessionKeyOf(stream, key))
    return atMs === undefined ? 'earliest' : { atMs }
  }

  end(stream: MessageStream, group: string): void {
    for (const key of Object.values(keysOf(stream, group))) this.rows.set(key, undefined)
  }
}

function sessionKeyOf({ address }: MessageStream, key: string): string {
  return baseAddress(address) + key.slice(address.length)
}

function keysOf({ address }: MessageStream, group: string) {
  const base = baseAddress(address)
  return { countKey: `${base}/count/${group}`, timeKey: `${base}/time/${group}` }
}
