import { inSlices, itemsPerStep, type Steps, serial } from '../../util/steps.ts'
import type { Page } from '../../api/pages.ts'
import type { BrokerParts } from '../../broker/parts.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { Timed } from '../../sessions/wheel.ts'
import { type Compare, comparisonOf, scattered, shortKey } from '../pages.ts'
import { countBelow, type BlockExpression, SessionBlock } from './session-block.ts'

export interface SessionQuery {
  /** Each is evaluated once for each session that meets those before it. */
  readonly where: readonly BlockExpression<boolean>[]
  /** A whole number for each row of a block. Sessions with the same value are sorted by position. Default: 0. */
  readonly sortBy?: ((block: SessionBlock) => readonly number[]) | undefined
  readonly descending: boolean
  readonly limit: number
  /** The page begins after this key. */
  readonly after: readonly [value: number, position: string] | undefined
  /** The page includes the session with that key. */
  readonly inclusive?: boolean
}

type Parts = Pick<BrokerParts, 'sessions' | 'clock' | 'wheel'>

/**
 * The sessions in the order of their client ids, with their fields in arrays. Sessions are spread over the heap, so
 * reading an array is several times faster than visiting them, and a page compares row numbers instead of texts.
 *
 *   position   [ a   b   c  ]  [ d   e  ]        bounds: [ c ]
 *   user       [ ann bob ann]  [ bob bob]
 *
 * The first list builds it. From then on a change of a session is noted, and applied at the next tick or list.
 */
export class SessionIndex {
  readonly #parts: Parts
  readonly #blockRows: number
  readonly #compare: Compare
  readonly #blocks: SessionBlock[] = []
  /** The highest position that belongs in each block but the last. */
  readonly #bounds: string[] = []
  #changedKeys = new Set<string>()
  readonly #timer: Timed = { dueMs: Infinity, tick: -1, due: () => void this.#run(this.#update()) }
  readonly #inTurn = serial()

  constructor(parts: Parts, blockRows = 512, natural = false) {
    this.#compare = comparisonOf(natural)
    this.#parts = parts
    this.#blockRows = blockRows
  }

  /** Its keys are value and position. Other clients are served in between. */
  page(query: SessionQuery): Promise<Page<Session>> {
    return this.#run(this.#search(query))
  }

  /** One task at a time, so that rows do not move during a search. */
  #run<T>(steps: Steps<T>): Promise<T> {
    return this.#inTurn(() => inSlices(steps, this.#parts.clock))
  }

  *#search(query: SessionQuery): Steps<Page<Session>> {
    if (this.#blocks.length === 0) yield* this.#build()
    yield* this.#update()
    const { after, descending } = query
    const search = new RowSearch(this.#blocks, this.#blockRows, query, after ? this.#rankOf(after[1]) : 0)
    for (const at of scattered(this.#blocks.length)) {
      search.visit(descending ? this.#blocks.length - 1 - at : at)
      yield
    }
    return search.page()
  }

  *#build(): Steps<void> {
    const { sessions, wheel } = this.#parts
    this.#blocks.push(new SessionBlock())
    sessions.listeners.onChange((key) => {
      if (this.#changedKeys.size === 0) wheel.schedule(this.#timer, 0)
      this.#changedKeys.add(key)
    })
    // Later sessions are among the changes.
    let left = sessions.size
    for (const session of sessions.values()) {
      if (left-- === 0) break
      this.#set(session.clientId, session)
      if (left % itemsPerStep === 0) yield
    }
  }

  *#update(): Steps<void> {
    const keys = this.#changedKeys
    this.#changedKeys = new Set()
    let count = 0
    for (const key of keys) {
      this.#set(key, this.#parts.sessions.get(key))
      if (++count % itemsPerStep === 0) yield
    }
  }

  #set(key: string, session: Session | undefined): void {
    const position = positionOf(key)
    const at = countBelow(this.#bounds, position, this.#compare)
    const block = this.#blocks[at]!
    block.set(position, session, this.#compare)
    if (block.sessions.length > this.#blockRows) {
      this.#blocks.splice(at + 1, 0, block.split())
      this.#bounds.splice(at, 0, block.positions.at(-1)!)
    } else if (block.sessions.length === 0 && at < this.#bounds.length) {
      this.#blocks.splice(at, 1)
      this.#bounds.splice(at, 1)
    }
  }

  /** Between two ranks, if no session has the position. */
  #rankOf(position: string): number {
    const at = countBelow(this.#bounds, position, this.#compare)
    const { positions } = this.#blocks[at]!
    const row = countBelow(positions, position, this.#compare)
    return at * this.#blockRows + row - (positions[row] === position ? 0 : 0.5)
  }
}

/** Sorts session keys by client id, then by tenant and user. */
export function positionOf(key: string): string {
  const client = clientIdOf(key)
  return client === key ? shortKey(key) : `${shortKey(client)}\0${shortKey(key)}`
}

/** Both numbers are negated in a descending list. */
interface RowKey {
  readonly value: number
  /** Number of the block × most rows of a block + row. */
  readonly rank: number
}

/** Keeps the rows of one page while the blocks are visited. */
class RowSearch {
  readonly #blocks: readonly SessionBlock[]
  readonly #query: SessionQuery
  readonly #sign: 1 | -1
  readonly #rows: Uint16Array
  readonly #after: RowKey
  /** The last key of a full page, as far as it is known. */
  #worst: RowKey = { value: Infinity, rank: 0 }
  #best: RowKey[] = []
  #total = 0

  constructor(blocks: readonly SessionBlock[], blockRows: number, query: SessionQuery, afterRank: number) {
    this.#blocks = blocks
    this.#query = query
    this.#sign = query.descending ? -1 : 1
    this.#rows = new Uint16Array(blockRows)
    this.#after = {
      value: query.after ? this.#sign * query.after[0] : -Infinity,
      rank: this.#sign * afterRank - (query.inclusive ? 0.5 : 0),
    }
  }

  visit(blockNumber: number): void {
    const block = this.#blocks[blockNumber]!
    const { where, sortBy, limit } = this.#query
    const [rows, sign] = [this.#rows, this.#sign]
    const count = block.select(where, rows)
    this.#total += count
    const first = blockNumber * rows.length
    const [worst, after] = [this.#worst, this.#after]
    const [low, high] = sign > 0 ? [first, first + rows.length] : [-first - rows.length, -first]
    if (count === 0 || (sortBy === undefined && (isAfter(0, low, worst) || !isAfter(0, high, after)))) return
    const values = sortBy?.(block)
    // Most rows end at one comparison. Behind the last row of the page, an equal value is not enough.
    const most = low > worst.rank ? worst.value - 1 : worst.value
    for (let at = 0; at < count; at++) {
      const row = rows[at]!
      const value = values === undefined ? 0 : sign * values[row]!
      if (value > most) continue
      const rank = sign * (first + row)
      if (!isAfter(value, rank, worst) && isAfter(value, rank, after)) this.#best.push({ value, rank })
    }
    if (this.#best.length >= 2 * limit) this.#cut()
  }

  page(): Page<Session> {
    this.#cut()
    const { length } = this.#rows
    const ranks = this.#best.map(({ rank }) => Math.abs(rank))
    const items = ranks.map((rank) => this.#blocks[Math.floor(rank / length)]!.sessions[rank % length]!)
    const keys = this.#best.map(({ value }, at) => [this.#sign * value, positionOf(items[at]!.clientId)] as const)
    return { items, keys, total: this.#total, descending: this.#query.descending }
  }

  #cut(): void {
    const { limit } = this.#query
    this.#best = this.#best.sort((a, b) => a.value - b.value || a.rank - b.rank).slice(0, limit)
    this.#worst = this.#best[limit - 1] ?? this.#worst
  }
}

function isAfter(value: number, rank: number, key: RowKey): boolean {
  return value > key.value || (value === key.value && rank > key.rank)
}
