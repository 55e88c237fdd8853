import { parseJson } from '../../base/util/attempt.ts'
import { compare } from '../../base/util/compare.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { array, boolean, number, oneOf, optional, string, tuple } from '../../coordination/port/wire/shapes.ts'
import { ReplicatedTable } from '../../coordination/tables/table.ts'
import { textCodec } from '../../store/tables/codecs.ts'
import { type DesiredReason, desiredReasons, type DesiredState } from '../devices/desired-status.ts'
import { rowBytes } from './values.ts'

/** How far one entry of `devices.desired` has got with one device. Times are Unix times in milliseconds. */
export interface Attempt {
  /** A hash of the values. Other values begin a new attempt. */
  readonly signature: number
  readonly state: DesiredState
  readonly reason: DesiredReason
  /** The copies that were sent, and the time of the last one. */
  readonly copies: number
  readonly sentMs: number
  /** Since when the device is in sync, or the next copy is waiting; 0: none is. */
  readonly sinceMs: number
  /** How often in a row the device has drifted again soon after it was in sync. */
  readonly relapses: number
  /** The device may have been asleep when the last copy was sent, so its next wake-up repeats that copy. */
  readonly mayBeMissed: boolean
  /** The device may have applied an earlier copy with other values, so its last report does not show that it is in sync. */
  readonly isCorrection: boolean
}

/** By the name of the entry. */
export type DeviceAttempts = ReadonlyMap<string, Attempt>

const firstPauseMs = 10_000
const maxPauseMs = 6 * 3_600_000
export const stuckAfterCopies = 3
/** An obstacle may last as long as the pauses after these copies. */
export const stuckAfterMs = 130_000
/** A device may be reset a few times in a row, such as on a test bench. */
const freeRelapses = 5
const relapseWithinMs = 60_000
/** The row of a device in sync stays until the other nodes have it, and a relapse no longer counts. */
const keptMs = 2 * relapseWithinMs
/** If a value is removed before the device has reported it, a value that is set within this time is still a correction. */
const doubtKeptMs = 86_400_000

function pauseMs(count: number): number {
  return Math.min(maxPauseMs, firstPauseMs * 3 ** (count - 1))
}

/** The attempt for a device that has drifted. */
export function attemptFor(before: Attempt | undefined, signature: number, nowMs: number): Attempt {
  const isSame = before?.signature === signature
  if (isSame && before.state !== 'in-sync') return before
  const isRelapse = isSame && nowMs - before.sinceMs < relapseWithinMs
  const relapses = isRelapse ? before.relapses + Math.sign(before.copies) : 0
  const how = relapses > freeRelapses ? (['stuck', 'reverts'] as const) : (['pending', 'due'] as const)
  const isCorrection = before !== undefined && isInDoubt(before, signature)
  return {
    signature,
    state: how[0],
    reason: how[1],
    copies: 0,
    sentMs: 0,
    sinceMs: nowMs,
    relapses,
    mayBeMissed: false,
    isCorrection,
  }
}

/** Whether the device was sent values that it has not reported. */
export function isUnconfirmed({ isCorrection, copies, state }: Attempt): boolean {
  return isCorrection || (copies > 0 && state !== 'in-sync')
}

/** Whether the device may have other values than both the reported ones and those with this signature. */
export function isInDoubt(attempt: Attempt, signature: number): boolean {
  return attempt.signature === signature ? attempt.isCorrection : isUnconfirmed(attempt)
}

/** How long the next copy must still wait. */
export function remainingPauseMs({ copies, sentMs, sinceMs, relapses }: Attempt, nowMs: number): number {
  if (copies === 0 && relapses <= freeRelapses) return 0
  const [fromMs, lengthMs] = copies > 0 ? [sentMs, pauseMs(copies)] : [sinceMs, pauseMs(relapses - freeRelapses)]
  // The time may be from a clock that was far ahead.
  return fromMs > nowMs + lengthMs ? 0 : Math.max(0, fromMs + lengthMs - nowMs)
}

export function afterCopy(attempt: Attempt, nowMs: number, mayBeMissed: boolean): Attempt {
  const { copies, relapses, reason } = attempt
  const state = copies >= stuckAfterCopies || relapses > freeRelapses ? 'stuck' : 'pending'
  const keepsReason = reason === 'no-acknowledgement' || reason === 'reverts'
  return {
    ...attempt,
    state,
    reason: keepsReason ? reason : 'no-report',
    copies: copies + 1,
    sentMs: nowMs,
    sinceMs: 0,
    mayBeMissed,
  }
}

export function stateOf(attempts: Iterable<Attempt>): DesiredState {
  const states = Array.from(attempts, ({ state }) => state)
  return states.includes('stuck') ? 'stuck' : states.includes('pending') ? 'pending' : 'in-sync'
}

type Fields = [string, number, DesiredState, DesiredReason, number, number, number, number, ...Flags]
type Flags = [mayBeMissed: boolean | undefined, isCorrection: boolean | undefined]
/** The later time wins. */
type Row = [atMs: number, attempts: readonly Readonly<Fields>[], isClosed: boolean]

const [state, reason] = [
  oneOf('in-sync', 'pending', 'stuck'),
  oneOf(...(Object.keys(desiredReasons) as DesiredReason[])),
]
const rowShape = tuple<Row>(
  number,
  array(
    tuple<Fields>(string, number, state, reason, number, number, number, number, optional(boolean), optional(boolean)),
  ),
  boolean,
)
const none: DeviceAttempts = new Map()

/** The attempts of the devices that have drifted, by `deviceKey`. All nodes share them, because a device may wake on any node. */
export class Attempts {
  readonly rows: ReplicatedTable<string>
  /** An estimate. */
  bytes = 0
  readonly #parts: Pick<BrokerServices, 'clock' | 'memory'>

  constructor(parts: Pick<BrokerServices, 'store' | 'clock' | 'memory'>) {
    this.#parts = parts
    this.rows = new ReplicatedTable(parts.store, {
      name: 'desired-attempts',
      isStored: true,
      codec: textCodec,
      merge: (known, other) => ((timeOf(other) - timeOf(known) || compare(other, known)) > 0 ? other : known),
    })
    for (const [key, row] of this.rows) this.bytes += bytesOf(key, row)
    this.rows.onChange(({ key, before, row }) => (this.bytes += bytesOf(key, row) - bytesOf(key, before)))
  }

  /** The part of their memory that the rows use. */
  get fill(): number {
    return this.bytes / (this.#parts.memory.limitBytes / 8)
  }

  has(key: string): boolean {
    return this.rows.size > 0 && this.rows.get(key) !== undefined
  }

  get(key: string): DeviceAttempts {
    const row = this.rows.size > 0 ? this.rows.get(key) : undefined
    return row === undefined ? none : attemptsIn(row)
  }

  set(key: string, attempts: DeviceAttempts): void {
    const fields = Array.from(attempts, ([name, one]): Fields => [
      name,
      one.signature,
      one.state,
      one.reason,
      one.copies,
      one.sentMs,
      one.sinceMs,
      one.relapses,
      one.mayBeMissed,
      one.isCorrection,
    ])
    const atMs = Math.max(Math.floor(this.#parts.clock.wall()), timeOf(this.rows.get(key) ?? '[0') + 1)
    const row: Row = [atMs, fields, stateOf(attempts.values()) === 'in-sync']
    this.rows.replace(key, JSON.stringify(row))
  }

  /** Each node forgets such a row by itself. `old`: the device had drifted, and all nodes have long known what it reported then. */
  ageOf(row: string): 'recent' | 'old' | 'expired' {
    const ageMs = this.#parts.clock.wall() - timeOf(row)
    if (ageMs < keptMs) return 'recent'
    if (!row.endsWith('true]')) return 'old'
    return ageMs < doubtKeptMs && attemptsIn(row).values().some(isUnconfirmed) ? 'recent' : 'expired'
  }

  /** Whether the row of another node is merged. An expired one still closes the row that this node has. */
  accepts(key: string, row: string): boolean {
    return rowShape.fault(parseJson(row)) === undefined && (this.ageOf(row) !== 'expired' || this.has(key))
  }
}

function attemptsIn(row: string): DeviceAttempts {
  return new Map(
    (JSON.parse(row) as Row)[1].map(([name, signature, state, reason, copies, sentMs, sinceMs, relapses, ...flags]) => {
      const [mayBeMissed = false, isCorrection = false] = flags
      return [name, { signature, state, reason, copies, sentMs, sinceMs, relapses, mayBeMissed, isCorrection }]
    }),
  )
}

function timeOf(row: string): number {
  return Number.parseInt(row.slice(1))
}

function bytesOf(key: string, row: string | undefined): number {
  return row === undefined ? 0 : rowBytes + key.length + row.length
}
