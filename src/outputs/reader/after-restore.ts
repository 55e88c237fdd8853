// A restored store has messages that the lost store, or another restored copy, has handled since. The position in the target cannot
// tell which: it passes dead letters too, and each copy uses the same offsets for new messages. So the target also records its
// `Coverage`. The restored store skips what the target has, and makes dead letters of what the target has passed.

import type { FoundPosition, Rejection } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'
import { lettersPerStep, type ProgressWriter } from './progress.ts'
import { ownOffset, periodStart } from './resume.ts'

const why = 'the database did not get the message before the restore: it was rejected or dropped after the backup'

/** Whether the store was restored, and the output has not reached a target since. */
export function isAfterRestore({ progress }: OutputSource): boolean {
  return progress.generation < (progress.restore?.nextGeneration ?? 0)
}

/**
 * Makes the dead letters, in short steps.
 * @returns the offset before which all messages are done
 */
export function* skipCovered(
  source: OutputSource,
  writer: ProgressWriter,
  found: FoundPosition,
): Generator<void, number> {
  const { runs, passed, replayed: originals } = found.coverage!
  const start = source.progress.offset
  // The coverage of a refill is that of the first attempt.
  if (start < (periodStart(source.progress) ?? 0)) return start
  const reached = new Map(runs.map(({ id, end }) => [id, end]))
  let end = Math.max(start, ownOffset(source, found))
  for (const run of source.runsBetween?.(start, source.end) ?? [])
    if ((reached.get(run.id) ?? 0) > run.from) end = Math.max(end, Math.min(reached.get(run.id)!, run.end))
  const replayed = new Set(originals.map(String))
  for (const [from, to] of passed.toSorted(([a], [b]) => a - b))
    for (let offset = Math.max(from, source.progress.offset); offset < Math.min(to, end); yield) {
      const { progress } = source
      const rejections: Rejection[] = []
      for (let step = 0; step < lettersPerStep && offset < Math.min(to, end); step++) {
        const record = source.read(offset, true)
        const isWithin = record !== undefined && record.offset < Math.min(to, end)
        offset = isWithin ? record.offset + 1 : Math.min(to, end)
        if (!isWithin || record.isDone === true || progress.rejected.includes(record.offset)) continue
        if (!replayed.has(String([record.firstOffset ?? record.offset, record.atMs])))
          rejections.push({ offset: record.offset, why })
      }
      if (rejections.length > 0) writer.writeLetters(rejections, { ...progress, offset, atMs: 0 })
    }
  return end
}
