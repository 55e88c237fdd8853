import type { StreamStart } from '../destinations/consumer.ts'
import type { Position } from './sink.ts'
import type { OutputSource, OutputProgress } from './source.ts'

/**
 * Where an output continues, given the position that its destination has stored.
 *
 *   ahead of `offset`    this broker has stopped between the commit of the destination and its own
 *   `sent` to `offset`   both agree
 *   before `sent`        the destination has lost data, for example in a failover; it gets what the stream still has
 *
 * @returns undefined if the position is not one in this history of the stream
 */
export function resumedProgress(source: OutputSource, theirs: Position): OutputProgress | undefined {
  const { progress } = source
  if (theirs.stream !== progress.stream || theirs.generation !== progress.generation) return undefined
  if (theirs.offset >= progress.sent && theirs.offset <= progress.offset) return progress
  if (!isInHistory(source, theirs)) return undefined
  const { offset, atMs } = theirs
  return { ...progress, offset, atMs, sent: offset, rejected: progress.rejected.filter((at) => at >= offset) }
}

/** The new generation makes the position in the destination invalid. */
export function rewound(source: OutputSource, to: StreamStart): OutputProgress {
  const { stream, generation } = source.progress
  const offset = source.offsetOf(to)
  return { stream, generation: generation + 1, offset, atMs: 0, sent: offset, rejected: [] }
}

/** A store that was restored from a backup has other messages at the same offsets, or none yet. */
function isInHistory(source: OutputSource, { offset, atMs }: Position): boolean {
  if (offset > source.end) return false
  const last = source.read(Math.max(0, offset - 1), true)
  if (last?.offset === offset - 1) return last.atMs === atMs
  // That message was removed. None that would be passed over may be newer than it.
  const first = source.read(source.progress.offset, true)
  return first === undefined || first.offset >= offset || first.atMs <= atMs
}
