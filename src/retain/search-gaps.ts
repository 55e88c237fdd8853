import { topicMatches } from '../base/message/topic.ts'

/** A search shares its progress after it has examined this many names in a row without a match. */
export const minGapNames = 1000

const maxFilters = 32
const maxGapsPerFilter = 1000

/** Each new topic is compared with the remembered filters, so they are kept only for a wave of subscribers. */
const keepMs = 60_000

/**
 * Ranges of names in which one filter has no match.
 *
 *   +/+/config     "" ── 100,000 other names ──▶ zone/0/config
 */
interface FilterGaps {
  readonly sinceMs: number
  /** The last name of each range, by the match or the start that the range follows. */
  readonly ends: Map<string, string>
}

/** Lets the searches for one filter share their work, so that a thousand subscribers cost about as much as one. */
export class SearchGaps {
  readonly #byFilter = new Map<string, FilterGaps>()

  find(filter: string): FilterGaps | undefined {
    return this.#byFilter.size === 0 ? undefined : this.#byFilter.get(filter)
  }

  open(filter: string, nowMs: number): FilterGaps {
    const known = this.find(filter)
    if (known !== undefined) return known
    if (this.#byFilter.size >= maxFilters) this.#byFilter.delete(this.#byFilter.keys().next().value!)
    const gaps: FilterGaps = { sinceMs: nowMs, ends: new Map() }
    this.#byFilter.set(filter, gaps)
    return gaps
  }

  /** A topic that had no retained message has one now. */
  inserted(name: string): void {
    if (this.#byFilter.size === 0) return
    for (const filter of this.#byFilter.keys()) if (topicMatches(filter, name)) this.#byFilter.delete(filter)
  }

  tick(nowMs: number): void {
    for (const [filter, { sinceMs }] of this.#byFilter) if (nowMs - sinceMs >= keepMs) this.#byFilter.delete(filter)
  }
}

/**
 * The gap that one search is in. The search keeps the `FilterGaps` that it has begun to use, even after a new topic has outdated
 * them: it skips that topic anyway, and later searches no longer find them.
 */
export class SearchProgress {
  /** No name behind the last match, up to and including this one, matches. */
  reached: string
  #lastMatch: string
  #gaps: FilterGaps | undefined = undefined
  readonly #shared: SearchGaps | undefined
  readonly #filter: string

  /** @param shared undefined: the search works alone */
  constructor(shared: SearchGaps | undefined, filter: string, after: string) {
    this.#shared = shared
    this.#filter = filter
    this.reached = this.#lastMatch = after
  }

  /** Moves `reached` as far as any search has come in this gap, and returns it. */
  skip(): string {
    // Within a gap, a topic may have been added to the part that this search has passed.
    if (this.reached === this.#lastMatch) this.#gaps ??= this.#shared?.find(this.#filter)
    const end = this.#gaps?.ends.get(this.#lastMatch)
    if (end !== undefined && end > this.reached) this.reached = end
    return this.reached
  }

  matched(name: string): void {
    this.endGap()
    this.reached = this.#lastMatch = name
  }

  /** Call it before each pause of the search, or before none. */
  share(nowMs: number): void {
    this.#gaps ??= this.#shared?.open(this.#filter, nowMs)
    const ends = this.#gaps?.ends
    if (ends !== undefined && (ends.size < maxGapsPerFilter || ends.has(this.#lastMatch)))
      ends.set(this.#lastMatch, this.skip())
  }

  /** Completes the gap, if it is long enough to be shared. */
  endGap(): void {
    const ends = this.#gaps?.ends
    if (ends?.has(this.#lastMatch) === true) ends.set(this.#lastMatch, this.skip())
  }
}
