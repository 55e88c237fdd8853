import { topicMatches } from '../base/message/topic.ts'

const slash = '/'
/** The character after "/": `a0` is later than all names that start with `a/`. */
const afterSlash = '0'
/** The character after "$". */
const afterDollar = '%'

/**
 * Finds the names that match a filter in an ordered list, and skips ranges that cannot match.
 *
 *   filter a/+/c     at a/1/b: continue at a/1/c
 *                    at a/1/d/x: no other name below a/1/ matches, continue at a/10
 *                    at b/…: no later name matches
 */
export class FilterScan {
  readonly #filter: string
  /** Split on first use, because the filter of a device needs no `nextCandidate`. */
  #levels: readonly string[] | undefined = undefined
  readonly #startsWithWildcard: boolean
  /** The first name that can match. All others begin with it. */
  readonly start: string

  constructor(filter: string) {
    this.#filter = filter
    const plus = filter.indexOf('+')
    const wildcard = plus < 0 ? filter.indexOf('#') : plus
    this.#startsWithWildcard = wildcard === 0
    this.start = wildcard < 0 ? filter : filter.slice(0, Math.max(0, wildcard - 1))
  }

  /** The first name behind `name` that can match. The empty text is before all names. */
  startAfter(name: string): string {
    // No topic contains U+0000, so none is between `name` and this text.
    return name < this.start || name === '' ? this.start : `${name}\0`
  }

  matches(name: string): boolean {
    return topicMatches(this.#filter, name)
  }

  /** For a name that does not match: the next name that could. Undefined when no later name can match. */
  nextCandidate(name: string): string | undefined {
    if (this.#startsWithWildcard && name.startsWith('$')) return afterDollar
    this.#levels ??= this.#filter.split(slash)
    let start = 0
    for (const level of this.#levels) {
      const stop = levelEnd(name, start)
      if (level !== '+' && !isLevel(level, name, start, stop)) {
        const exact = name.slice(0, start) + level
        if (exact > name) return exact
        // Names such as "b!" come between "b" and "b/…".
        if (exact + slash > name) return exact + slash
        return start === 0 ? undefined : name.slice(0, start - 1) + afterSlash
      }
      // The name has too few levels. Longer names may follow.
      if (stop === name.length) return name
      start = stop + 1
    }
    return name.slice(0, start - 1) + afterSlash
  }
}

function levelEnd(name: string, start: number): number {
  const stop = name.indexOf(slash, start)
  return stop < 0 ? name.length : stop
}

function isLevel(level: string, name: string, start: number, stop: number): boolean {
  return stop - start === level.length && name.startsWith(level, start)
}
