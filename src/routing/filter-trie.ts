import { tenantLevel } from '../base/message/tenant-name.ts'
import { sameBytes } from '../base/message/bytes.ts'
import { allowsPlus, type FilterSearch } from './filter-search.ts'
import type { HashKey, TopicPath } from './path.ts'
import { firstOwnField, LevelTrie, rootNode } from './level-trie.ts'

// The lists in a node: subscriptions to the node's filter, and to the same filter followed by "/#".
const firstList = firstOwnField
const exactList = 0
const wildcardList = 1

/** With `+` at so many levels, a search visits up to 8 nodes for each level, so `#matchableLevels` would save nothing. */
const maxUncheckedPlusLevels = 3

const dollar = 0x24
const tenantBytes = Buffer.from(tenantLevel)

/**
 * Topic filters by level, with the head of each filter's subscription list. `#` has no node of its own. It is a second
 * list of the parent node, because `a/#` also matches `a` (MQTT 5.0, 4.7.1.2).
 *
 *   root ─ "a" ─┬─ "+" ─── "c"   exactList: a/+/c
 *               └─ "b"           exactList: a/b      wildcardList: a/b/#
 *
 * Filter number = 2 * node + `exactList` or `wildcardList`.
 * Invariant: each leaf except the root has a list that is not empty.
 */
export class FilterTrie {
  readonly #trie: LevelTrie
  /**
   * Nodes that match the levels read so far, and those for the next level. Members, so that `collect` allocates
   * nothing.
   */
  #current: number[] = []
  #next: number[] = []
  /** Number of subscriptions with `+`, and with `#`, at each level. */
  readonly #plusAt: number[] = []
  readonly #hashAt: number[] = []
  /** Level numbers of the topic, set by `#matchableLevels`. */
  readonly #levels: number[] = []
  /** Nodes that the last `collect` has visited. */
  visited = 0
  /** The last `collect` would find the same for all topics that begin with so many equal bytes. Undefined: not known. */
  decidingBytes: number | undefined = undefined
  /** Number of levels at which a filter has `+`. Each can double the nodes that a search visits. */
  plusLevels = 0

  constructor(key: HashKey) {
    this.#trie = new LevelTrie(2, key)
  }

  get levels(): LevelTrie['levels'] {
    return this.#trie.levels
  }

  get nodes(): number {
    return this.#trie.size
  }

  get bytes(): number {
    return this.#trie.bytes
  }

  /** The number of a filter; 0 when it has no subscription. Sets `path.levels`. */
  find(path: TopicPath): number {
    const depth = path.endsInHash ? path.length - 1 : path.length
    let node = firstUnknownParent(path, depth)
    for (let at = Math.min(path.knownNodes, depth); at < depth; at++) {
      const level = this.#trie.levels.find(path, at)
      node = this.#child(node, level, path.isPlus(at))
      if (node === 0) return 0
      reached(path, at, level, node)
    }
    return node * 2 + (path.endsInHash ? wildcardList : exactList)
  }

  /** As `find`, but adds missing nodes. */
  enter(path: TopicPath): number {
    const { levels } = this.#trie
    const depth = path.endsInHash ? path.length - 1 : path.length
    let node = firstUnknownParent(path, depth)
    for (let at = Math.min(path.knownNodes, depth); at < depth; at++) {
      const isPlus = path.isPlus(at)
      const level = levels.intern(path, at)
      // A level without uses has no nodes.
      const child = levels.uses(level) === 0 ? 0 : this.#child(node, level, isPlus)
      node = child || this.#trie.add(node, level, at, isPlus)
      reached(path, at, level, node)
    }
    return node * 2 + (path.endsInHash ? wildcardList : exactList)
  }

  /** Counts a subscription to the filter in `path`, which `enter` or `find` has read. */
  hold(path: TopicPath): void {
    const { levels } = this.#trie
    this.#countWildcards(path, 1)
    for (let at = path.endsInHash ? path.length - 2 : path.length - 1; at >= 0; at--) levels.hold(path.levels[at]!)
  }

  /** Counts one subscription less. Call it before `prune`. */
  release(path: TopicPath): void {
    path.knownNodes = 0
    this.#countWildcards(path, -1)
    for (let at = path.endsInHash ? path.length - 2 : path.length - 1; at >= 0; at--)
      this.#trie.levels.release(path.levels[at]!)
  }

  head(filter: number): number {
    return this.#trie.nodes.get(filter >>> 1, firstList + (filter & 1))
  }

  setHead(filter: number, head: number): void {
    this.#trie.nodes.set(filter >>> 1, firstList + (filter & 1), head)
  }

  /** Removes the nodes that no other filter needs. The filter's lists must be empty. */
  prune(filter: number): void {
    let node = filter >>> 1
    while (node !== rootNode && this.#isUnused(node)) node = this.#trie.remove(node)
  }

  /** Stores the list heads of all filters that match the topic in `found`. Returns their number. */
  collect(topic: TopicPath, found: number[]): number {
    const { nodes, levels } = this.#trie
    const searchedLevels = this.plusLevels > maxUncheckedPlusLevels ? this.#matchableLevels(topic) : topic.length
    const dollarLevel = dollarLevelOf(topic)
    let count = 0
    let width = 1
    this.visited = 0
    this.decidingBytes = undefined
    this.#current[0] = rootNode
    for (let at = 0; at < searchedLevels && width > 0; at++) {
      let level: number | undefined
      const from = this.#current
      const to = this.#next
      let nextWidth = 0
      for (let i = 0; i < width; i++) {
        const node = from[i]!
        const wildcardHead = nodes.get(node, firstList + wildcardList)
        if (wildcardHead !== 0 && at > dollarLevel) found[count++] = wildcardHead
        const plus = this.#trie.plus(node)
        if (plus !== 0 && allowsPlus(at, dollarLevel)) to[nextWidth++] = plus
        if (!this.#trie.hasLiteralChild(node)) continue
        level ??= levels.find(topic, at)
        const child = this.#trie.find(node, level)
        if (child !== 0) to[nextWidth++] = child
      }
      this.#current = to
      this.#next = from
      this.visited += width
      width = nextWidth
      // The search ends without reading this level. The first byte always counts, because it may be "$".
      if (width === 0 && level === undefined && dollarLevel < 0) this.decidingBytes = Math.max(topic.starts[at]!, 1)
    }
    for (let i = 0; i < width; i++) {
      const node = this.#current[i]!
      const exact = nodes.get(node, firstList + exactList)
      if (exact !== 0 && searchedLevels === topic.length) found[count++] = exact
      const wildcardHead = nodes.get(node, firstList + wildcardList)
      if (wildcardHead !== 0 && searchedLevels > dollarLevel) found[count++] = wildcardHead
    }
    return count
  }

  /**
   * Joins levels of a topic with dots wherever a filter has such a level. As in RabbitMQ, `+` matches one of the given levels.
   * @param fixed so many levels at the start are the prefix of a tenant
   * @param scratch is overwritten
   * @returns the names that match a filter and differ from the topic. A name can repeat
   */
  spellings(words: readonly string[], fixed: number, scratch: TopicPath): string[] {
    const trie = this.#trie
    const names: string[] = []
    const visit = (node: number, at: number, levels: readonly string[]): void => {
      const matches = this.head(node * 2 + wildcardList) !== 0 || (at === words.length && this.head(node * 2) !== 0)
      if (matches && levels.length < at) names.push([...levels, ...words.slice(at)].join('/'))
      if (at === words.length) return
      if (at >= fixed && trie.plus(node) !== 0) visit(trie.plus(node), at + 1, [...levels, words[at]!])
      const lastEnd = at < fixed ? at + 1 : words.length
      for (let end = at + 1; end <= lastEnd && trie.hasLiteralChild(node); end++) {
        const level = words.slice(at, end).join('.')
        const child = trie.find(node, trie.levels.find(scratch.readLevel(level), 0))
        if (child !== 0) visit(child, end, [...levels, level])
      }
    }
    visit(rootNode, 0, [])
    return names
  }

  /** Does a part of the work of `collect`. True: the search is complete. */
  collectStep(topic: TopicPath, search: FilterSearch): boolean {
    const levels = this.#levels.slice(0, this.#matchableLevels(topic))
    const dollarLevel = dollarLevelOf(topic)
    const add = (filter: number): unknown => this.head(filter) !== 0 && search.found.push(this.head(filter))
    const reached = (node: number, depth: number): void => {
      if (depth > dollarLevel) add(node * 2 + wildcardList)
      if (depth === topic.length) add(node * 2 + exactList)
    }
    return search.step({ trie: this.#trie, levels, dollarLevel, reached })
  }

  /**
   * How many levels of the topic must be searched. Behind a level that no filter has at this position, only filters
   * with `#` before it can match, unless a filter has `+` there. With many `+` filters, this avoids visiting up to
   * 2^levels nodes.
   */
  #matchableLevels(topic: TopicPath): number {
    const { levels } = this.#trie
    for (let at = 0; at < topic.length; at++) {
      const level = (this.#levels[at] = levels.find(topic, at))
      if (this.#plusAt[at] || (level !== 0 && this.#trie.mayBeAt(level, at))) continue
      let last = at
      while (last > 0 && !this.#hashAt[last]) last--
      return last
    }
    return topic.length
  }

  #countWildcards(path: TopicPath, more: number): void {
    for (let at = 0; at < path.length; at++) {
      if (!path.isPlus(at)) continue
      const before = this.#plusAt[at] ?? 0
      this.#plusAt[at] = before + more
      if (before === 0 || before + more === 0) this.plusLevels += more
    }
    if (path.endsInHash) this.#hashAt[path.length - 1] = (this.#hashAt[path.length - 1] ?? 0) + more
  }

  #child(parent: number, level: number, isPlus: boolean): number {
    return isPlus ? this.#trie.plus(parent) : this.#trie.find(parent, level)
  }

  #isUnused(node: number): boolean {
    const { nodes } = this.#trie
    return (
      this.#trie.isLeaf(node) &&
      nodes.get(node, firstList + exactList) === 0 &&
      nodes.get(node, firstList + wildcardList) === 0
    )
  }
}

/**
 * The level that no wildcard matches, because the topic begins with "$" there [MQTT-4.7.2-1]; -1: none. For the clients of a
 * tenant, a topic begins behind `$tenant/NAME/`.
 */
function dollarLevelOf(topic: TopicPath): number {
  if (!beginsWithDollar(topic, 0)) return -1
  const isOfTenant = topic.length > 2 && sameBytes(tenantBytes, topic.bytes, 0, topic.ends[0]!)
  return isOfTenant && beginsWithDollar(topic, 2) ? 2 : 0
}

function beginsWithDollar({ bytes, starts, ends }: TopicPath, level: number): boolean {
  return ends[level]! > starts[level]! && bytes[starts[level]!] === dollar
}

function firstUnknownParent(path: TopicPath, depth: number): number {
  const known = Math.min(path.knownNodes, depth)
  return known === 0 ? rootNode : path.nodes[known - 1]!
}

function reached(path: TopicPath, at: number, level: number, node: number): void {
  path.levels[at] = level
  path.nodes[at] = node
  path.knownNodes = at + 1
}
