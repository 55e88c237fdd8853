import { inSlices, itemsPerStep, type SliceClock, type Steps } from '../../util/steps.ts'
import { naturalOrder } from '../../api/natural-order.ts'

/** An unordered list. */
export interface NameList {
  /** Differs between lists, and between searches. */
  readonly id: string
  /** Undefined stands for a name that the search leaves out, so that the scan can pause there. */
  names(): Iterable<string | undefined>
}

interface NameRange {
  /** The last name of the previous page. */
  readonly after: string | undefined
  /** Items on earlier pages. */
  readonly position: number
  readonly limit: number
}

/** The first names after a cursor, in order. */
interface NameWindow {
  readonly names: readonly string[]
  /** Names after the cursor, also those beyond the window. */
  readonly following: number
  readonly total: number
}

const maxWindows = 8
const windowMs = 10_000

/**
 * Sorted pages of large unordered lists. A scan selects three times as many names as the caller has read so far, and keeps
 * the rest for its next requests. So the first page takes one scan, and all pages of a million names take seven.
 */
export class NamePages {
  readonly #clock: SliceClock
  /** By list and cursor. */
  readonly #kept = new Map<string, { window: NameWindow; start: number; untilMs: number }>()

  constructor(clock: SliceClock) {
    this.#clock = clock
  }

  async page(list: NameList, range: NameRange): Promise<{ names: string[]; total: number; hasMore: boolean }> {
    const { after, position, limit } = range
    const { window, start } = this.#take(`${list.id}\n${after}`, limit) ?? {
      window: await inSlices(windowOf(list, after, Math.max(1, limit, 3 * position)), this.#clock),
      start: 0,
    }
    const names = window.names.slice(start, start + limit)
    const end = start + names.length
    if (names.length > 0 && end < window.names.length)
      this.#kept.set(`${list.id}\n${names.at(-1)}`, { window, start: end, untilMs: this.#clock.now() + windowMs })
    return { names, total: window.total, hasMore: end < window.following }
  }

  #take(key: string, limit: number): { window: NameWindow; start: number } | undefined {
    for (const [old, { untilMs }] of this.#kept)
      if (untilMs < this.#clock.now() || this.#kept.size > maxWindows) this.#kept.delete(old)
    const kept = this.#kept.get(key)
    this.#kept.delete(key)
    return kept && Math.min(kept.start + limit, kept.window.following) <= kept.window.names.length ? kept : undefined
  }
}

function* windowOf(list: NameList, after: string | undefined, size: number): Steps<NameWindow> {
  let best: string[] = []
  let worst: string | undefined
  let [steps, total, following] = [0, 0, 0]
  for (const name of list.names()) {
    if (++steps % itemsPerStep === 0) yield
    if (name === undefined) continue
    total++
    if (after !== undefined && naturalOrder(name, after) <= 0) continue
    following++
    if (worst !== undefined && naturalOrder(name, worst) > 0) continue
    if (best.push(name) < 2 * size) continue
    best = (yield* sorted(best)).slice(0, size)
    worst = best.at(-1)
  }
  return { names: (yield* sorted(best)).slice(0, size), following, total }
}

/** A merge sort, as `sort` cannot pause. */
function* sorted(names: string[]): Steps<string[]> {
  yield
  if (names.length <= 256) return names.sort(naturalOrder)
  const half = names.length >> 1
  const [a, b] = [yield* sorted(names.slice(0, half)), yield* sorted(names.slice(half))]
  for (let i = 0, j = 0, at = 0; at < names.length; at++) {
    if (at % 1024 === 0) yield
    names[at] = j === b.length || (i < a.length && naturalOrder(a[i]!, b[j]!) <= 0) ? a[i++]! : b[j++]!
  }
  return names
}
