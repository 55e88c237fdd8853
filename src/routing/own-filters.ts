import type { Subscriber } from './delivery.ts'
import { HashIndex } from './hash-index.ts'
import { type HashKey, TopicPath } from './path.ts'
import { inlineEntry } from './subscription-lists.ts'
import type { SubscriberTable } from './subscriber-table.ts'

/** Each pattern is one bit in the record of a subscriber. */
const maxPatterns = 32
const maxFilterLength = 256
const slash = 0x2f
const dollar = 0x24

/** Printable ASCII without the characters that separate levels or are wildcards. */
const plainName = /^[!"$-*,\-0-~]+$/
/** Printable ASCII without `+`, and without the dot, for which AMQP bindings search the trie. */
const plainFilter = /^[ -*,\-/-~]+$/

/** A filter without its subscriber's client ID, and a grant. */
export class FilterPattern {
  /** The level that is the client ID. */
  readonly level: number
  /** The number of its subscriptions. */
  uses = 0
  readonly #before: Buffer
  /** Without a final "/#". */
  readonly #after: Buffer
  readonly #endsInHash: boolean

  constructor(
    readonly bit: number,
    readonly prefix: string,
    readonly suffix: string,
    readonly grant: number,
  ) {
    this.level = prefix.split('/').length - 1
    this.#endsInHash = suffix.endsWith('/#')
    this.#before = Buffer.from(prefix)
    this.#after = Buffer.from(this.#endsInHash ? suffix.slice(0, -2) : suffix)
  }

  /** @param at where the client ID begins in the filter */
  describes(filter: string, at: number, idLength: number): boolean {
    const { prefix, suffix } = this
    if (prefix.length !== at || at + idLength + suffix.length !== filter.length) return false
    return filter.endsWith(suffix) && filter.startsWith(prefix)
  }

  /** The first position at which the topic differs from the prefix; -1: it begins with it. */
  mismatchIn({ bytes, ends, length }: TopicPath): number {
    const before = this.#before
    const size = ends[length - 1]!
    for (let at = 0; at < before.length; at++) if (at === size || bytes[at] !== before[at]) return at
    return -1
  }

  /** For a topic that begins with the prefix. */
  matchesEnd({ bytes, ends, length }: TopicPath): boolean {
    const after = this.#after
    const start = ends[this.level]!
    const left = ends[length - 1]! - start - after.length
    if (left < 0 || (left > 0 && !(this.#endsInHash && bytes[start + after.length] === slash))) return false
    for (let at = 0; at < after.length; at++) if (bytes[start + at] !== after[at]) return false
    return true
  }
}

/**
 * Subscriptions to filters that have the subscriber's client ID as a level. A fleet has millions of them, but only a few patterns, so
 * each takes one bit instead of nodes in the trie.
 *
 *   meter-7 subscribes to d/meter-7/set and d/meter-7/ota/#       patterns:  0: d/ · /set     1: d/ · /ota/#
 *   topic d/meter-7/set ─▶ pattern 0 matches ─▶ the subscribers named "meter-7" ─▶ those that have bit 0
 *
 * Other filters are in the trie, and so are these when all patterns are in use.
 */
export class OwnFilters<S extends Subscriber> {
  /** The last `collect` would find the same for all topics that begin with so many equal bytes. */
  decidingBytes = 0
  readonly #subscribers: Pick<SubscriberTable<S>, 'get' | 'patternsOf' | 'setPatterns'>
  /** The hash of a client ID ─▶ the numbers of the subscribers that have a pattern. */
  readonly #byName = new HashIndex(8)
  readonly #name: TopicPath
  #patterns: FilterPattern[] = []
  #usedBits = 0

  constructor(subscribers: Pick<SubscriberTable<S>, 'get' | 'patternsOf' | 'setPatterns'>, key: HashKey) {
    this.#subscribers = subscribers
    this.#name = new TopicPath(key)
  }

  get bytes(): number {
    return this.#byName.bytes
  }

  /** The pattern by which subscriber number `owner` has this filter. */
  find(owner: number, filter: string): FilterPattern | undefined {
    const bits = owner === 0 ? 0 : this.#subscribers.patternsOf(owner)
    if (bits === 0) return undefined
    const id = this.#subscribers.get(owner)!.clientId!
    const at = placeOf(id, filter)
    for (const pattern of this.#patterns)
      if ((pattern.bit & bits) !== 0 && pattern.describes(filter, at, id.length)) return pattern
    return undefined
  }

  /** The pattern for a new subscription, which must then be given to `add`. Undefined: it belongs in the trie. */
  patternFor({ clientId: id, subscriberNumber }: S, filter: string, grant: number): FilterPattern | undefined {
    // Only kinds of subscribers of which there can be millions have a number.
    if (id === undefined || subscriberNumber === undefined) return undefined
    const at = placeOf(id, filter)
    // Wildcards have special rules for topics that begin with "$".
    if (at < 0 || filter.charCodeAt(0) === dollar || !plainName.test(id)) return undefined
    for (const pattern of this.#patterns)
      if (pattern.grant === grant && pattern.describes(filter, at, id.length)) return pattern
    if (this.#patterns.length === maxPatterns || !plainFilter.test(filter)) return undefined
    const lowestFreeBit = ~this.#usedBits & (this.#usedBits + 1)
    // The filter may be part of a larger string, which a slice would keep in memory.
    const text = Buffer.from(filter)
    const [prefix, suffix] = [text.toString('latin1', 0, at), text.toString('latin1', at + id.length)]
    return new FilterPattern(lowestFreeBit, prefix, suffix, grant)
  }

  add(owner: number, pattern: FilterPattern): void {
    if (pattern.uses++ === 0) {
      this.#patterns.push(pattern)
      this.#usedBits |= pattern.bit
    }
    const bits = this.#subscribers.patternsOf(owner)
    if (bits === 0) this.#byName.insert(this.hashOf(owner), owner)
    this.#subscribers.setPatterns(owner, bits | pattern.bit)
  }

  remove(owner: number, pattern: FilterPattern): void {
    if (--pattern.uses === 0) {
      this.#patterns = this.#patterns.filter((other) => other !== pattern)
      this.#usedBits &= ~pattern.bit
    }
    const bits = this.#subscribers.patternsOf(owner) & ~pattern.bit
    if (bits === 0) this.#byName.remove(this.hashOf(owner), owner)
    this.#subscribers.setPatterns(owner, bits)
  }

  /** Equals `TopicPath.hashOf` for a level that is the client ID of this subscriber. */
  hashOf(owner: number): number {
    return this.#name.readLevel(this.#subscribers.get(owner)!.clientId!).hashOf(0)
  }

  /** Adds a list of one entry to `found[count…]` for each matching subscription. Returns the new count. */
  collect(topic: TopicPath, found: number[], count: number): number {
    const patterns = this.#patterns
    this.decidingBytes = 0
    for (let i = 0; i < patterns.length; i++) {
      const pattern = patterns[i]!
      const mismatch = pattern.mismatchIn(topic)
      // No topic is that long.
      this.decidingBytes = Math.max(this.decidingBytes, mismatch < 0 ? 0x2_0000 : mismatch + 1)
      if (mismatch >= 0 || !pattern.matchesEnd(topic)) continue
      const byName = this.#byName
      for (let owner = byName.first(topic.hashOf(pattern.level)); owner !== 0; owner = byName.next()) {
        if ((this.#subscribers.patternsOf(owner) & pattern.bit) === 0) continue
        if (isLevel(this.#subscribers.get(owner)!.clientId!, topic, pattern.level))
          found[count++] = inlineEntry(owner, pattern.grant)
      }
    }
    return count
  }
}

/** Where the first level that equals the client ID begins; -1: there is none, or the filter is long. */
function placeOf(id: string, filter: string): number {
  if (id === '' || filter.length > maxFilterLength) return -1
  for (let at = filter.indexOf(id); at >= 0; at = filter.indexOf(id, at + 1)) {
    const end = at + id.length
    if (
      (at === 0 || filter.charCodeAt(at - 1) === slash) &&
      (end === filter.length || filter.charCodeAt(end) === slash)
    )
      return at
  }
  return -1
}

/** @param id in ASCII */
function isLevel(id: string, { bytes, starts, ends }: TopicPath, level: number): boolean {
  const start = starts[level]!
  if (ends[level]! - start !== id.length) return false
  for (let at = 0; at < id.length; at++) if (bytes[start + at] !== id.charCodeAt(at)) return false
  return true
}
