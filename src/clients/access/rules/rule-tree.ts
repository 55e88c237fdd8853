import { nameInRules } from '../../../base/message/amqp/server-names.ts'
import { ShardedMap, maxMapEntries } from '../../../base/util/sharded-map.ts'
import { filledLevel, type TopicLevels, levelsOf, type Pattern, type Subject } from './placeholders.ts'

/** A topic or filter to look up in rules (MQTT 5.0, 4.7). A topic is treated as a filter that only matches itself. */
export class RequestedTopic {
  readonly levels: TopicLevels
  /** Number of levels before "#". */
  readonly fixed: number
  /** Whether it ends with "#". */
  readonly open: boolean
  /** Levels of the shortest topic that it matches: at least one, and "" is not a topic [MQTT-4.7.3-1]. */
  readonly minLevels: number
  readonly reserved: boolean
  /** A filter that begins with a wildcard does not match topics that begin with "$" [MQTT-4.7.2-1]. */
  readonly startsWithWildcard: boolean

  /** @param text a checked topic or filter, without `$share/group/` */
  constructor(text: string) {
    let levels = levelsOf(text)
    const first = levels[0]!
    if (first === '$queue' && levels.length === 2) levels = [first, nameInRules(levels[1]!)]
    this.levels = levels
    this.open = levels[levels.length - 1] === '#'
    this.fixed = this.open ? levels.length - 1 : levels.length
    this.minLevels = this.fixed === 1 && first === '' ? 2 : Math.max(1, this.fixed)
    this.reserved = first.startsWith('$')
    this.startsWithWildcard = first === '+' || first === '#'
  }
}

/** What a search reads of a node; see `Branch`. */
export interface RuleBranch<T> {
  readonly ends: readonly T[] | undefined
  readonly opens: readonly T[] | undefined
  readonly any: RuleBranch<T> | undefined
  readonly placeholders: readonly PlaceholderBranch<T>[] | undefined
  below(word: string): RuleBranch<T> | undefined
  eachWord(visit: (word: string, below: RuleBranch<T>) => void): void
}

/**
 * A node for one level. Tokens can bring rules of their own, so there may be many trees, and fields are only created
 * when needed.
 */
class Branch<T> implements RuleBranch<T> {
  ends: T[] | undefined = undefined
  /** Items of patterns that end with "#" here. */
  opens: T[] | undefined = undefined
  any: Branch<T> | undefined = undefined
  /** The first child and its level. Most nodes have no other child. */
  #word: string | undefined = undefined
  #below: Branch<T> | undefined = undefined
  #others: Map<string, Branch<T>> | ShardedMap<Branch<T>> | undefined = undefined
  /** Children for levels with placeholders. */
  placeholders: PlaceholderBranch<T>[] | undefined = undefined

  below(word: string): Branch<T> | undefined {
    return word === this.#word ? this.#below : this.#others?.get(word)
  }

  /** As `below`, but creates the child if necessary. */
  ensureChild(word: string): Branch<T> {
    const known = this.below(word)
    if (known) return known
    const below = new Branch<T>()
    if (this.#word === undefined) [this.#word, this.#below] = [word, below]
    else (this.#others ??= new Map<string, Branch<T>>()).set(word, below)
    if (this.#others?.size === maxMapEntries && this.#others instanceof Map) this.#others = new ShardedMap(this.#others)
    return below
  }

  ensurePlaceholderChild(level: string, denies: boolean): Branch<T> {
    const known = this.placeholders?.find((placeholder) => placeholder.level === level && placeholder.denies === denies)
    if (known) return known.below
    const below = new Branch<T>()
    this.placeholders = joined(this.placeholders, { level, denies, below })
    return below
  }

  eachWord(visit: (word: string, below: Branch<T>) => void): void {
    if (this.#word !== undefined) visit(this.#word, this.#below!)
    this.#others?.forEach((below, word) => visit(word, below))
  }
}

interface PlaceholderBranch<T> {
  readonly level: string
  /** As in `Pattern`. */
  readonly denies: boolean
  readonly below: Branch<T>
}

/**
 * Finds the items of all patterns that match a topic or filter. Only patterns that begin like the topic are visited.
 *
 *   root ─┬─ "a" ─── "+" ─── "s" {deny}        a/+/s
 *         └─ "dev" ─ %c ─── "#" {allow}        dev/%c/#
 */
export class RuleSearch<T, Root extends RuleBranch<T> = RuleBranch<T>> {
  constructor(protected readonly root: Root) {}

  /** Adds the items of patterns that match every topic of the filter to `found`. */
  covering(requested: RequestedTopic, subject: Subject, found: T[]): void {
    this.#cover(this.root, 0, requested, subject, found)
  }

  /** Adds the items of patterns that match at least one topic of the filter to `found`. */
  overlapping(requested: RequestedTopic, subject: Subject, found: T[]): void {
    this.#overlap(this.root, 0, requested, subject, found)
  }

  #cover(branch: RuleBranch<T>, at: number, requested: RequestedTopic, subject: Subject, found: T[]): void {
    const { levels, fixed, open, minLevels, reserved } = requested
    const matchesWildcard = at > 0 || !reserved
    if (matchesWildcard && at <= minLevels) add(branch.opens, found)
    if (!open && at === fixed) return add(branch.ends, found)
    if (at >= minLevels) return
    if (matchesWildcard && branch.any) this.#cover(branch.any, at + 1, requested, subject, found)
    // After its fixed levels, a filter with "#" matches any level, which only "+" covers.
    if (at >= fixed) return
    const level = levels[at]!
    const next = branch.below(level)
    if (next) this.#cover(next, at + 1, requested, subject, found)
    if (branch.placeholders === undefined) return
    for (const { level: placeholder, denies, below } of branch.placeholders) {
      const filled = filledLevel(placeholder, at, subject, denies)
      if (filled === level) this.#cover(below, at + 1, requested, subject, found)
      else if (filled?.includes('/')) {
        const words = levelsOf(filled)
        const end = at + words.length
        if (end <= fixed && words.every((word, ahead) => word === levels[at + ahead]))
          this.#cover(below, end, requested, subject, found)
      }
    }
  }

  /** @param shortest levels of the shortest topic that begins with this branch */
  #overlap(
    branch: RuleBranch<T>,
    at: number,
    requested: RequestedTopic,
    subject: Subject,
    found: T[],
    shortest = at,
  ): void {
    const { levels, fixed, open, minLevels, reserved, startsWithWildcard } = requested
    const matchesWildcard = at > 0 || !reserved
    // A filter without "#" matches topics of one length only, which must be long enough: "/#" does not match "".
    if (matchesWildcard && (open || shortest <= fixed)) add(branch.opens, found)
    if (open ? at >= minLevels : at === fixed) add(branch.ends, found)
    if (!open && at >= fixed) return
    if (matchesWildcard && branch.any) this.#overlap(branch.any, at + 1, requested, subject, found)
    const matches = (word: string, ahead = 0): boolean => {
      const level = at + ahead < fixed ? levels[at + ahead]! : open ? '+' : undefined
      return level === '+' ? !(at + ahead === 0 && startsWithWildcard && word.startsWith('$')) : word === level
    }
    const visit = (word: string, below: RuleBranch<T> | undefined): void => {
      if (below && matches(word))
        this.#overlap(below, at + 1, requested, subject, found, at === 0 && word === '' ? 2 : at + 1)
    }
    if (at < fixed && levels[at] !== '+') visit(levels[at]!, branch.below(levels[at]!))
    else branch.eachWord(visit)
    for (const { level: placeholder, denies, below } of branch.placeholders ?? []) {
      const filled = filledLevel(placeholder, at, subject, denies)
      const words = filled === undefined ? undefined : levelsOf(filled)
      if (words?.every(matches)) this.#overlap(below, at + words.length, requested, subject, found)
    }
  }
}

/** Patterns in a tree of objects. */
export class RuleTree<T> extends RuleSearch<T, Branch<T>> {
  constructor() {
    super(new Branch<T>())
  }

  add(pattern: Pattern, item: T): void {
    const branch = this.#branchOf(pattern)
    if (pattern.levels.at(-1) === '#') branch.opens = joined(branch.opens, item)
    else branch.ends = joined(branch.ends, item)
  }

  /** Its branches stay. */
  remove(pattern: Pattern, item: T): void {
    const branch = this.#branchOf(pattern)
    branch.opens = branch.opens?.filter((other) => other !== item)
    branch.ends = branch.ends?.filter((other) => other !== item)
  }

  #branchOf({ levels, placeholders, denies }: Pattern): Branch<T> {
    let branch = this.root
    for (const [at, level] of levels.entries()) {
      if (level === '#') break
      if (level === '+') branch = branch.any ??= new Branch<T>()
      else branch = placeholders.includes(at) ? branch.ensurePlaceholderChild(level, denies) : branch.ensureChild(level)
    }
    return branch
  }
}

/** Adds to a list. A new list gets space for one item; pushing to an empty array would reserve space for 17. */
export function joined<T>(list: T[] | undefined, item: T): T[] {
  if (list === undefined) return [item]
  list.push(item)
  return list
}

function add<T>(items: readonly T[] | undefined, found: T[]): void {
  if (items !== undefined) for (const item of items) found.push(item)
}
