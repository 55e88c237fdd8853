import type { TransientSession } from '../../broker/connect/transient-session.ts'
import type { Session } from '../../sessions/session.ts'
import type { Compare } from '../page-selection.ts'
import { partitionPoint } from '../../base/util/search.ts'

export type ListedSession = Session | TransientSession

/** One field of all sessions. It may only depend on what `Sessions.onChange` reports. */
export interface SessionColumn<Value> {
  of(session: ListedSession): Value
  /**
   * Reads the objects that the values refer to. A search mostly waits for memory, and in a short loop without calls the
   * CPU loads several at once.
   * @returns any number that depends on what was read, so that the compiler keeps the loop
   */
  preload?(values: readonly Value[]): number
}

/** A function of a session that needs only one column. */
export interface BlockExpression<Result> {
  readonly column: SessionColumn<unknown>
  readonly evaluate: (value: unknown) => Result
}

export function expression<Value, Result>(
  column: SessionColumn<Value>,
  evaluate: (value: Value) => Result,
): BlockExpression<Result> {
  return { column, evaluate: evaluate as (value: unknown) => Result }
}

/** Consecutive rows of the `SessionIndex`. A column is built when it is first read. */
export class SessionBlock {
  readonly #columns = new Map<SessionColumn<unknown>, unknown[]>()

  constructor(
    readonly positions: string[] = [],
    readonly sessions: Session[] = [],
  ) {}

  values<Value>(column: SessionColumn<Value>): readonly Value[] {
    const values = this.#columns.getOrInsertComputed(column, () => this.sessions.map((session) => column.of(session)))
    return values as Value[]
  }

  /** Writes the rows that meet all conditions to `rows`. @returns their number */
  select(conditions: readonly BlockExpression<boolean>[], rows: Uint16Array): number {
    let count = this.sessions.length
    for (let row = 0; row < count; row++) rows[row] = row
    for (const { column, evaluate } of conditions) {
      const values = this.values(column)
      column.preload?.(values)
      let kept = 0
      for (let at = 0; at < count; at++) if (evaluate(values[rows[at]!])) rows[kept++] = rows[at]!
      count = kept
    }
    return count
  }

  /** Adds, updates or removes a row. */
  set(position: string, session: Session | undefined, compare: Compare): void {
    const row = countBelow(this.positions, position, compare)
    const known = this.positions[row] === position ? 1 : 0
    if (session === undefined) {
      for (const values of [this.positions, this.sessions, ...this.#columns.values()]) values.splice(row, known)
      return
    }
    this.positions.splice(row, known, position)
    this.sessions.splice(row, known, session)
    for (const [column, values] of this.#columns) values.splice(row, known, column.of(session))
  }

  /** Moves the second half of the rows to a new block. */
  split(): SessionBlock {
    const half = this.sessions.length >> 1
    const next = new SessionBlock(this.positions.splice(half), this.sessions.splice(half))
    for (const [column, values] of this.#columns) next.#columns.set(column, values.splice(half))
    return next
  }
}

/** The number of sorted texts that are before this one. */
export function countBelow(sorted: readonly string[], text: string, compare: Compare): number {
  return partitionPoint(sorted.length, (at) => compare(sorted[at]!, text) < 0)
}
