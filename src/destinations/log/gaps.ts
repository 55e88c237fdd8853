import type { OffsetRange } from '../tables.ts'

// A gap is a range of offsets that a stream has skipped after a restore, because the lost store may have used them.
//
//   0 … 99 │ gap: 100 … 149 were lost │ 200,000,000,000,000 …
//
// The gaps of a log are in the order of their offsets.

/** A gap ends in this range. As Unix microseconds these numbers are before the year 2002, so no client means a time by them. */
export const restoredOffsets = { from: 1e14, to: 1e15 } as const
const epochMs = 1.6e12
/** Reaches `restoredOffsets.to` in the year 2077. */
const offsetsPerMs = 500
/** For a clock that is wrong. */
const blindOffsets = 1e9

/**
 * Where a stream continues after a restore. A backup does not know how often it was restored before, so only the clock gives an offset
 * above all used ones: it advances faster than a stream does on average.
 * @param end the next offset in the backup
 */
export function offsetAfterRestore(wallMs: number, end: number): number {
  const byClock = restoredOffsets.from + offsetsPerMs * Math.max(0, Math.floor(wallMs - epochMs))
  return byClock > end && byClock < restoredOffsets.to ? byClock : Math.max(restoredOffsets.from, end + blindOffsets)
}

export function isInGap(gaps: readonly OffsetRange[], offset: number): boolean {
  return gaps.some(([from, to]) => offset >= from && offset < to)
}

/** The number of offsets in [first, end) that are in no gap. */
export function usedOffsets(gaps: readonly OffsetRange[], first: number, end: number): number {
  let count = Math.max(0, end - first)
  for (const [from, to] of gaps) count -= Math.max(0, Math.min(to, end) - Math.max(from, first))
  return count
}

/** The offset that is `count` used offsets before `end`; at least 0. */
export function offsetBefore(gaps: readonly OffsetRange[], end: number, count: number): number {
  let offset = end - count
  for (const [from, to] of gaps.toReversed()) if (from < end && offset < to) offset -= Math.min(to, end) - from
  return Math.max(0, offset)
}
