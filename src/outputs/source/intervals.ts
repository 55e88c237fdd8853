// A reload can give an output another source: a buffer of its own, or a stream. The output first sends what the previous source had at that
// moment. In a stream, it then leaves out the messages that an earlier source has given it.
//
//   buffer   a/#   ├── sent ──┤ reload
//   stream   #     ├── only those outside a/# are sent ──┼── all are sent ──▶

import { filtersOf } from '../../destinations/address.ts'
import type { LateArrival } from '../../destinations/former-filters.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { OutputProgress } from './source.ts'

/** In the `OutputState`: the last intervals, the oldest first. */
export const intervalsKey = 'intakes'
export const maxIntervals = 32
/** By so much the arrival times of one message on two nodes may differ. */
export const nodeSkewMs = 2000
/** By so much they may differ between two sources on one node. */
const sourceSkewMs = 20

/** A time in which an output has taken its messages from one source, with the same filters. */
export interface SourceInterval {
  readonly address: string
  /** The identity of the source, as in `Position`. */
  readonly stream: string
  readonly filters: readonly string[]
  /** The arrival times [fromMs, toMs) for which the source has all messages. `toMs` is undefined while the interval lasts. */
  readonly fromMs: number
  readonly toMs?: number | undefined
  /** By stream: where the interval has ended in the sources of the same node. Unlike a time, that is exact. */
  readonly ends?: Readonly<Record<string, number>> | undefined
  /** By stream: where the interval has begun, unless it has begun with older messages. */
  readonly starts?: Readonly<Record<string, number>> | undefined
  /** What the source has taken besides `filters`. */
  readonly late?: readonly LateArrival[] | undefined
  /** The next source takes over the pause of the output. */
  readonly isPaused?: boolean | undefined
  /** The node on which the interval has begun; empty without a cluster. */
  readonly node?: string | undefined
  /** Only in the last interval of a source that the output has finished, and only if a target stores the position. */
  readonly sent?: SentFromSource | undefined
}

/** What databases have got from a previous source. Any node can tell from it whether one of them has lost messages. */
export interface SentFromSource {
  readonly progress: OutputProgress
  /** Another stream has the address now. */
  readonly isGone?: boolean | undefined
  /** The output must connect from that source again. */
  readonly isDue?: boolean | undefined
  /** The place and position for which it has last been due. */
  readonly dueFor?: string | undefined
}

/** @param isContinued only the filters of the source have changed */
export function intervalOf(
  hosted: HostedDestination,
  isContinued: boolean,
  nowMs: number,
  node: string,
): SourceInterval {
  const { destination, state } = hosted
  const log = destination.logs[0]!
  // A stream is read from its oldest message.
  const hasOlder = !isContinued && !hosted.buffer && log.messages > 0
  const oldest = hasOlder && log.read(log.seek(0), true)
  const fromMs = oldest ? destination.arrivals!.earliestMs(oldest.atMs) : Math.floor(nowMs)
  const { address } = destination
  return { address, stream: state.id!, filters: filtersOf(address, state.definition), fromMs, node }
}

/** The first interval of an output. Its buffer may be from an earlier release, which has not recorded since when it takes messages. */
export function firstIntervalOf(name: string, hosted: HostedDestination, nowMs: number, node: string): SourceInterval {
  const interval = intervalOf(hosted, false, nowMs, node)
  if (!hosted.buffer) return interval
  const { log, outputs } = hosted.buffer
  if (outputs.of(name).sent > 0) return { ...interval, fromMs: 0 }
  const oldest = log.messages > 0 && log.read(log.seek(0), true)
  return oldest ? { ...interval, fromMs: oldest.atMs } : interval
}

export function withLateArrival(interval: SourceInterval, arrival: LateArrival): SourceInterval {
  const { late = [] } = interval
  const known = late.find(({ filter, node }) => filter === arrival.filter && node === arrival.node)
  return { ...interval, late: [...late.filter((one) => one !== known), { ...(known ?? arrival), toMs: arrival.toMs }] }
}

/** Whether an interval describes this source as it is now. */
export function isIntervalOf({ stream, filters }: SourceInterval, { destination, state }: HostedDestination): boolean {
  const now = filtersOf(destination.address, state.definition)
  return stream === state.id && now.length === filters.length && now.every((filter, at) => filter === filters[at])
}

/**
 * Whether another source gives this message of a stream. The first interval that has it decides, so two sources never rely on each other.
 *
 * The change to this stream is exact, because both sources are on one node then. Changes before it may have taken place on other nodes,
 * where only times compare. Near them, a message that was not for the output at its arrival is left out rather than one sent twice.
 */
export function isGivenByOther(
  intervals: readonly SourceInterval[],
  stream: string,
  self: string,
  { offset, atMs, message }: OutputRecord,
): boolean {
  const entered = intervals.findLastIndex((one) => one.stream !== stream && offset < (one.ends?.[stream] ?? 0))
  for (const [at, interval] of intervals.entries()) {
    const { fromMs, toMs = 0, node = self } = interval
    const end = interval.ends?.[stream]
    if (interval.stream === stream) {
      if (offset < (end ?? Infinity)) return false
      continue
    }
    const skewMs = node !== self && at <= entered && interval.ends !== undefined ? nodeSkewMs : 0
    const start = interval.starts?.[stream]
    const hasBegun = start === undefined ? atMs >= fromMs - skewMs : offset >= start
    const isWithin = hasBegun && (end === undefined ? atMs < toMs + skewMs : offset < end)
    if (isWithin && interval.filters.some((filter) => topicMatches(filter, message.topic.name))) return true
    const marginMs = skewMs || sourceSkewMs
    const isLate = (late: LateArrival): boolean =>
      atMs >= late.fromMs - marginMs && atMs <= late.toMs + marginMs && topicMatches(late.filter, message.topic.name)
    if (isWithin && interval.late?.some(isLate) === true) return true
  }
  return false
}
