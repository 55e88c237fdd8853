// Where an output continues when it has connected.
//
// A target that stores the position may be another one than before, or may have been restored from a dump. So the output remembers
// which offsets it has given to which of them. Each period has a generation of its own, which is part of the stored position.
//
//   period   generation 0, A   1, B    2, A    rewind    4, A
//   offsets  0 ─────▲───── 10 ──── 20 ──── 30   ···   40 ──── 50
//                   position in a dump of A: it lacks 5 to 10, 20 to 30, and 40 to 50
//
// The store itself may have been restored. A position that the lost store wrote in the restored generation covers the restored
// messages before it. That only holds while no other store writes in that generation, so a restored store begins its own.

import type { StreamStart } from '../../destinations/consumer.ts'
import { endBeforeGaps, usedOffsets } from '../../destinations/log/gaps.ts'
import type { OffsetRange, OutputPeriod } from '../../destinations/tables.ts'
import type { Log } from '../../base/host.ts'
import type { FoundPosition, Position } from '../sink.ts'
import type { OutputProgress, OutputSource } from '../source/source.ts'

/** The periods are stored with each batch. */
const maxPeriods = 64

type EndedPeriod = OutputPeriod & { readonly to: number }

type SourceHistory = Pick<OutputSource, 'progress' | 'end' | 'gaps' | 'read' | 'offsetOf'>

/** The messages that a target has lost, and those of them that it cannot get again. */
export interface RefillSize {
  readonly missing: number
  readonly noLongerStored: number
}

export const lostDataText = 'the target has lost data; resending the missing messages that are still stored'

/**
 * Stores where the output continues.
 * @param covered the result of `skipCovered`
 * @returns true if that has changed, and must be durable before a batch is sent
 */
export function resume(source: OutputSource, found: FoundPosition, log: Log, covered = 0): boolean {
  const { progress } = source
  const storesPosition = found.place !== undefined || found.position !== undefined
  const fields = { offset: progress.offset, destinationOffset: found.position?.offset }
  const isExplained = found.coverage !== undefined && found.coverage.runs.length > 0
  if (found.position !== undefined && !isExplained && ownPosition(source, found.position) === undefined)
    log.warn(fields, 'the position in the target is from another history of the stream; messages may be repeated')
  const report = (size: RefillSize): void => {
    log.warn({ ...fields, ...size }, lostDataText)
    source.losses?.countGap(size.noLongerStored)
  }
  const resumed = storesPosition
    ? afterRestore(resumedAt(source, progress, found, report), covered)
    : withoutPeriod(progress)
  if (resumed === progress) return false
  source.save({ ...resumed, rejected: resumed.rejected.filter((offset) => offset >= resumed.offset) })
  return true
}

/** As `resume`, for a previous source of which only the progress is at hand. Undefined: the target has nothing new for it. */
export function resumedWithout(
  progress: OutputProgress,
  found: FoundPosition,
): { progress: OutputProgress; size: RefillSize | undefined } | undefined {
  let size: RefillSize | undefined
  const source = { progress, end: Infinity, read: () => undefined, offsetOf: () => Infinity }
  const resumed = resumedAt(source, progress, found, (one) => (size = one))
  const renamed = withPlace(progress, found.place ?? '', found.position)
  if (size !== undefined) return { progress: resumed, size }
  return renamed === progress ? undefined : { progress: renamed, size }
}

/** How far the found position shows that the messages of this store are done. */
export function ownOffset(source: OutputSource, { position }: FoundPosition): number {
  const own = position && ownPosition(source, position)
  return own?.generation === source.progress.generation ? own.offset : 0
}

/** Whether this is the target of the current period, also under another address. */
export function isCurrentPlace(source: OutputSource, { place, position }: FoundPosition): boolean {
  const theirs = position && ownPosition(source, position)
  return place !== undefined && currentPeriod(withPlace(source.progress, place, theirs))?.place === place
}

/** After `resume`: stores a progress whose position differs from the found one, for `Sink.fence`. */
export function fencePosition(source: OutputSource, found: FoundPosition): Position {
  const { progress } = source
  if (found.position?.generation === progress.generation) source.save(inGeneration(progress, progress.generation + 1))
  const { stream, generation, offset } = source.progress
  const last = source.read(Math.max(0, offset - 1), true)
  return { stream, generation, offset, atMs: last?.offset === offset - 1 ? last.atMs : progress.atMs }
}

/** The new generation makes the position in the target an earlier one. */
export function rewound(source: OutputSource, to: StreamStart): OutputProgress {
  const { progress } = source
  const offset = source.offsetOf(to)
  const current = currentPeriod(progress)
  const givesUp = current !== undefined && progress.offset < current.from
  // The operator decides about the rest of a refill. The next connection must not find it missing again.
  const periods = endedPeriods(progress).map((one) =>
    givesUp && one.place === current.place ? endedBefore(one, progress.offset) : one,
  )
  const generation = progress.generation + 1
  const rewind = { generation, from: offset, end: source.end }
  return { ...progress, generation, offset, atMs: 0, sent: offset, rejected: [], periods, rewind, isSending: false }
}

/** Undefined: the target stores no position. Otherwise, earlier messages are only sent in a refill. */
export function periodStart(progress: Omit<OutputProgress, 'stream'>): number | undefined {
  return currentPeriod(progress)?.from
}

/** The first offset from this one on that the target is to get. A refill leaves out what was skipped, or went to another one. */
export function nextWanted(progress: Omit<OutputProgress, 'stream'>, offset: number): number {
  const current = currentPeriod(progress)
  if (current === undefined || offset >= current.from) return offset
  return Math.max(offset, current.refill.find(([, to]) => to > offset)?.[0] ?? current.from)
}

/** @returns `stored` itself if nothing changes; each read of `source.progress` may give a new object */
function resumedAt(
  source: SourceHistory,
  stored: OutputProgress,
  { place = '', position }: FoundPosition,
  report: (size: RefillSize) => void,
): OutputProgress {
  const theirs = position && ownPosition(source, position)
  const progress = withPlace(stored, place, theirs)
  const current = currentPeriod(progress)
  if (theirs?.generation === current?.generation && theirs !== undefined && theirs.offset >= progress.sent) {
    if (theirs.offset <= progress.offset) return progress
    // This broker has stopped between the commit of the target and its own.
    return { ...progress, offset: theirs.offset, atMs: theirs.atMs, sent: theirs.offset }
  }

  const periods = endedPeriods(progress)
  const from = Math.max(progress.offset, current?.from ?? 0)
  const isOtherHistory = position !== undefined && theirs === undefined
  const lacks = isOtherHistory
    ? { ranges: missingInOtherHistory(source, periods, place, position), floor: 0 }
    : missingIn(periods, place, theirs)
  const refill = within(lacks.ranges, 0, from)
  const floor = from < (periods.at(-1)?.to ?? 0) ? 0 : lacks.floor
  const isPlanned = current?.place === place && String(within(current.refill, progress.sent)) === String(refill)
  // A generation of its own tells what follows from another history, whatever the clock has shown.
  const least = (position?.generation ?? 0) + (isOtherHistory && position.stream === progress.stream ? 1 : 0)
  if (isPlanned && floor <= from && least <= progress.generation) return progress

  const offset = refill[0]?.[0] ?? Math.max(from, floor)
  if (refill.length > 0) {
    const first = source.read(0, true)?.offset ?? source.end
    report({ missing: sizeOf(refill, source), noLongerStored: sizeOf(within(refill, 0, first), source) })
  }
  const isFirst = periods.length === 0 && position === undefined
  const generation = isFirst ? progress.generation : Math.max(progress.generation, position?.generation ?? 0) + 1
  const period = { generation, place, from, refill }
  return { ...progress, generation, offset, atMs: 0, sent: offset, periods: [...periods, period].slice(-maxPeriods) }
}

function afterRestore(resumed: OutputProgress, covered: number): OutputProgress {
  const least = resumed.restore?.nextGeneration ?? 0
  const skips = resumed.offset < covered && resumed.offset >= (periodStart(resumed) ?? 0)
  const progress = skips ? { ...resumed, offset: covered, atMs: 0 } : resumed
  // No period may claim the skipped messages, because the position in the target does not show them.
  if (skips) return inGeneration(progress, Math.max(least, progress.generation + 1))
  return progress.generation < least ? inGeneration(progress, least) : progress
}

/** Ends the current period, and continues with the same target in a new one. */
function inGeneration(progress: OutputProgress, generation: number): OutputProgress {
  const { offset } = progress
  const current = currentPeriod(progress)!
  const from = Math.max(offset, current.from)
  const period = { generation, place: current.place, from, refill: within(current.refill, offset) }
  return { ...progress, generation, sent: offset, periods: [...endedPeriods(progress), period].slice(-maxPeriods) }
}

/** The position tells which periods belong to a target, also if it has another address now, as after a failover. */
function withPlace(progress: OutputProgress, place: string, theirs: Position | undefined): OutputProgress {
  if (theirs === undefined) return progress
  const { generation, sent, periods = [] } = progress
  const known = periods.find((one) => one.generation === theirs.generation)?.place
  if (known === place) return progress
  if (known !== undefined)
    return { ...progress, periods: periods.map((one) => (one.place === known ? { ...one, place } : one)) }
  if (theirs.generation !== generation) return progress
  // Earlier releases have stored no periods.
  const from = generation === 0 ? 0 : Math.min(theirs.offset, sent)
  return { ...progress, periods: [...endedPeriods(progress), { generation, place, from, refill: [] }] }
}

/** @returns what a target lacks, and the offset before which it must get nothing again, because a confirmation was lost */
function missingIn(
  periods: readonly EndedPeriod[],
  place: string,
  theirs: Position | undefined,
): { ranges: OffsetRange[]; floor: number } {
  const ranges: OffsetRange[] = []
  let floor = 0
  for (const [at, period] of periods.entries()) {
    const { generation, from, to, refill } = period
    // A rewind asks for a repetition.
    if (from < (periods[at - 1]?.to ?? 0)) floor = 0
    if (generation === theirs?.generation) ranges.push(...within([...refill, [from, to]], (floor = theirs.offset)))
    // The refill of a later period has only repeated what earlier ones have sent.
    else if (period.place === place && generation > (theirs?.generation ?? -1))
      ranges.push(...within([[from, to]], floor))
  }
  return { ranges: merged(ranges), floor }
}

/**
 * A backup of the store was restored, and the target is in a state from between that backup and its restore. The offsets do not
 * compare. But it cannot have what was sent in a later generation, or has arrived after its last message.
 */
function missingInOtherHistory(
  source: SourceHistory,
  periods: readonly EndedPeriod[],
  place: string,
  { stream, generation, atMs }: Position,
): OffsetRange[] {
  if (stream !== source.progress.stream) return []
  const newer = source.offsetOf({ atMs: atMs + 1 })
  const own = periods.filter((period) => period.place === place)
  return merged(own.flatMap((one) => within([[one.from, one.to]], one.generation > generation ? 0 : newer)))
}

/** A target without a position does not get the refill of another one. */
function withoutPeriod(progress: OutputProgress): OutputProgress {
  const current = currentPeriod(progress)
  if (current === undefined) return progress
  return { ...progress, offset: Math.max(progress.offset, current.from), periods: endedPeriods(progress) }
}

function currentPeriod({ generation, periods }: Omit<OutputProgress, 'stream'>): OutputPeriod | undefined {
  const last = periods?.at(-1)
  return last?.generation === generation && last.to === undefined ? last : undefined
}

/** An open period of another generation was ended before periods were stored, at an unknown offset. */
function endedPeriods({ generation, sent, periods = [] }: OutputProgress): EndedPeriod[] {
  return periods.map((one) => ({ ...one, to: one.to ?? Math.max(one.from, one.generation === generation ? sent : 0) }))
}

function endedBefore(period: EndedPeriod, end: number): EndedPeriod {
  const { from, to, refill } = period
  return { ...period, to: Math.max(from, Math.min(to, end)), refill: within(refill, 0, end) }
}

/** The position in the offsets of this store. Undefined: it is from another history, and does not show what the target has. */
function ownPosition(source: SourceHistory, position: Position): Position | undefined {
  if (isInHistory(source, position)) return position
  const { stream, restore } = source.progress
  const isPastRestored =
    position.stream === stream && position.generation === restore?.generation && position.offset > restore.end
  // The time in the position is that of a message which this store lacks.
  return isPastRestored ? { ...position, offset: restore.end, atMs: 0 } : undefined
}

/** A store that was restored from a backup has other messages at the same offsets, or none yet. */
function isInHistory(source: SourceHistory, { stream, generation, offset, atMs }: Position): boolean {
  const { progress } = source
  if (stream !== progress.stream || generation > progress.generation) return false
  if (endBeforeGaps(source.gaps ?? [], offset) > source.end) return false
  const isCurrent = generation === progress.generation && offset >= progress.sent && offset <= progress.offset
  // Two histories may have reached the same offset.
  if (isCurrent && (offset < progress.offset || progress.atMs === 0 || atMs === progress.atMs)) return true
  const last = source.read(Math.max(0, offset - 1), true)
  if (last?.offset === offset - 1) return last.atMs === atMs
  // That message was removed. None that would be passed over may be newer than it.
  const first = source.read(progress.offset, true)
  return first === undefined || first.offset >= offset || first.atMs <= atMs
}

function within(ranges: readonly OffsetRange[], least: number, end = Infinity): OffsetRange[] {
  return ranges
    .map(([from, to]) => [Math.max(from, least), Math.min(to, end)] as const)
    .filter(([from, to]) => from < to)
}

/** In order, and without overlaps. */
function merged(ranges: readonly OffsetRange[]): OffsetRange[] {
  const result: [number, number][] = []
  for (const [from, to] of ranges.toSorted((a, b) => a[0] - b[0])) {
    const last = result.at(-1)
    if (last !== undefined && from <= last[1]) last[1] = Math.max(last[1], to)
    else result.push([from, to])
  }
  return result
}

function sizeOf(ranges: readonly OffsetRange[], { gaps = [] }: SourceHistory): number {
  return ranges.reduce((sum, [from, to]) => sum + usedOffsets(gaps, from, to), 0)
}
