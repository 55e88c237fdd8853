import { hasPlaceholder, type TopicLevels } from '../../../clients/access/rules/placeholders.ts'
import { joined } from '../../../clients/access/rules/rule-tree.ts'

// Compares the topics of rules with each other. Unlike a `RuleTree`, it needs no client to fill in placeholders, and
// a search ends at its first result.

interface Branch<T> {
  items?: T[]
  below?: Map<string, Branch<T>>
}

/** Most branches and items of one search, so that the time of a review grows linearly with the number of rules. */
const maxSteps = 500

/** Items by the key of a client, and by topic filter. A level with a placeholder is indexed as `+`. */
export class PatternIndex<T> {
  readonly #root: Branch<T> = {}

  add(client: string, levels: TopicLevels, item: T): void {
    let branch = this.#root
    for (const word of [client, ...levels.map((level) => (isVariable(level) ? '+' : level))]) {
      const below = (branch.below ??= new Map<string, Branch<T>>())
      branch = below.get(word) ?? {}
      below.set(word, branch)
    }
    branch.items = joined(branch.items, item)
  }

  /**
   * The first accepted item among those whose filter may cover or overlap `levels`. `accepts` must check that exactly.
   * @returns `too-many` if the search has ended early
   */
  find(
    client: string,
    levels: TopicLevels,
    relation: 'covers' | 'overlaps',
    accepts: (item: T) => boolean,
  ): T | 'too-many' | undefined {
    let steps = 0
    for (const item of candidates(this.#root.below?.get(client), levels, 0, relation === 'overlaps')) {
      if (item !== undefined && accepts(item)) return item
      if (++steps === maxSteps) return 'too-many'
    }
    return undefined
  }
}

/** Yields undefined for each branch, so that the caller can count it. */
function* candidates<T>(
  branch: Branch<T> | undefined,
  levels: TopicLevels,
  at: number,
  overlapping: boolean,
): Generator<T | undefined, void, void> {
  if (branch === undefined) return
  yield undefined
  const level = levels[at]
  const { items = [], below } = branch
  if (level === undefined || level === '#') yield* items
  yield* below?.get('#')?.items ?? []
  if (level === undefined || below === undefined) return
  const next = level === '#' ? at : at + 1
  if (overlapping && (level === '#' || isVariable(level))) {
    for (const [word, child] of below) if (word !== '#') yield* candidates(child, levels, next, overlapping)
  } else if (level !== '#') {
    if (!isVariable(level)) yield* candidates(below.get(level), levels, next, overlapping)
    yield* candidates(below.get('+'), levels, next, overlapping)
  }
}

/** Whether `outer` matches each topic of `inner`, for any client. */
export function covers(outer: TopicLevels, inner: TopicLevels): boolean {
  if (missesReserved(outer, inner)) return false
  for (const [at, level] of outer.entries()) {
    if (level === '#') return true
    const other = inner[at]
    if (other === undefined || other === '#' || (level !== '+' && level !== other)) return false
  }
  return outer.length === inner.length
}

/** Whether a topic matches both, for some client. */
export function overlaps(a: TopicLevels, b: TopicLevels): boolean {
  if (missesReserved(a, b) || missesReserved(b, a)) return false
  for (let at = 0; at < Math.max(a.length, b.length); at++) {
    const [one, other] = [a[at], b[at]]
    if (one === '#' || other === '#') return true
    if (one === undefined || other === undefined) return false
    if (one !== other && !isVariable(one) && !isVariable(other)) return false
  }
  return true
}

/** A filter that begins with a wildcard does not match topics that begin with "$" [MQTT-4.7.2-1]. */
function missesReserved([first = '']: TopicLevels, [other = '']: TopicLevels): boolean {
  return (first === '#' || isVariable(first)) && other.startsWith('$') && !first.startsWith('$')
}

function isVariable(level: string): boolean {
  return level === '+' || hasPlaceholder(level)
}
