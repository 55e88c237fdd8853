import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { naturalOrder } from '../api/natural-order.ts'
import type { Broker } from '../../broker/broker.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { parseFilter, topicMatches } from '../../base/message/topic.ts'
import type { ItemPosition } from '../../base/util/ordered-items.ts'
import { maxListedLength } from '../../clients/monitoring/topic-activity.ts'
import { parseField } from '../http/problem.ts'
import { partitionPoint } from '../../base/util/search.ts'

/** Which names a pass over the topics selects. */
interface NameSelection {
  /** Only names that begin with it are visited. */
  readonly prefix: string
  /** Selects the next level behind the prefix, and skips the levels below. Otherwise it selects whole topics. */
  readonly isLevel: boolean
  readonly matches?: (name: string) => boolean
}

/** The result of a pass over more names is used again, for a time that grows with their number. */
const freshNames = 5000
const reuseMsPerName = 0.1
const maxReuseMs = 60_000
const maxResults = 32

/** Natural order, except that topics which begin with `$` follow those of users. */
export function topicOrder(a: string, b: string): number {
  return Number(a.startsWith('$')) - Number(b.startsWith('$')) || naturalOrder(a, b)
}

/** Finds the names of the topics that have retained messages or traffic. Both sources are sorted by character codes. */
export class TopicNames {
  readonly #parts: Broker['parts']
  readonly #results = new Map<string, { readonly names: string[]; readonly untilMs: number }>()

  constructor(parts: Broker['parts']) {
    this.#parts = parts
  }

  has(topic: string): boolean {
    return this.#nameFrom(topic) === topic || this.hasChildren(topic)
  }

  hasChildren(topic: string): boolean {
    return this.#nameFrom(`${topic}/`)?.startsWith(`${topic}/`) === true
  }

  /** The first children in the order of character codes. It visits no others. @param after a topic */
  *children(prefix: string, after: string | undefined, limit: number): Steps<string[]> {
    // No topic contains U+0000, so none is between the cursor and this text.
    const start = after === undefined ? prefix : `${after}\0`
    const found = new Set<string>()
    for (let name = this.#nameFrom(start); name?.startsWith(prefix) && found.size < limit; yield) {
      const topic = childOf(prefix, name)
      if (topic >= start && topic.length <= maxListedLength) found.add(topic)
      name = this.#nameFrom(behind(topic, name))
    }
    // "b" is before "b-1", but "b/x" is after it, so the search may have ended too early.
    const last = [...found].at(-1) ?? ''
    for (let end = prefix.length; end < last.length; end++) {
      const topic = last.slice(0, end)
      if (topic >= start && this.hasChildren(topic)) found.add(topic)
    }
    return [...found].sort().slice(0, limit)
  }

  /** The first children in `topicOrder`. */
  naturalChildren(prefix: string, after: string | undefined, limit: number): Steps<string[]> {
    return this.#first(prefix, { prefix, isLevel: true }, after, limit)
  }

  /** The first topics in `topicOrder` that match a filter, or contain a text. @throws AdminProblem */
  search(text: string, after: string | undefined, limit: number): Steps<string[]> {
    return this.#first(text, { prefix: '', isLevel: false, matches: matcherOf(text) }, after, limit)
  }

  /** Natural order needs a pass over all candidates, which an open page must not cause every 2 seconds. */
  *#first(text: string, selection: NameSelection, after: string | undefined, limit: number): Steps<string[]> {
    const { now } = this.#parts
    const results = this.#results
    for (const [key, { untilMs }] of results) if (untilMs <= now()) results.delete(key)
    const key = JSON.stringify([text, selection.isLevel, after, limit])
    const known = results.get(key)?.names
    if (known?.every((name) => this.has(name))) return known
    results.delete(key)
    const names: string[] = []
    const visited = yield* this.#visit(selection, (name) => {
      if (names.length === limit && topicOrder(name, names[limit - 1]!) >= 0) return
      if (after === undefined || topicOrder(name, after) > 0) insertSorted(names, name, limit)
    })
    if (visited > freshNames)
      results.set(key, { names, untilMs: now() + Math.min(maxReuseMs, visited * reuseMsPerName) })
    if (results.size > maxResults) results.delete(results.keys().next().value!)
    return names
  }

  /** A name can be selected more than once. @returns the number of visited names */
  *#visit({ prefix, isLevel, matches }: NameSelection, select: (name: string) => void): Steps<number> {
    const { retained, activity } = this.#parts
    const { ordered } = activity
    const activeFrom = (start: string, position: ItemPosition): string | undefined => {
      let level = ordered.seek(position, start)
      while (!isLevel && level?.isTopic === false) level = ordered.after(position, level.name)
      return level?.name
    }
    let visited = 0
    for (const nameFrom of [activeFrom, retained.nameFrom.bind(retained)]) {
      const position = { version: -1, leaf: 0, index: 0 }
      for (let name = nameFrom(prefix, position); name?.startsWith(prefix);) {
        const topic = isLevel ? childOf(prefix, name) : name
        if (topic.length <= maxListedLength && (matches?.(topic) ?? true)) select(topic)
        if (++visited % itemsPerStep === 0) yield
        name = nameFrom(behind(topic, name), position)
      }
    }
    return visited
  }

  /** The first known topic that is `start` or later. */
  #nameFrom(start: string): string | undefined {
    const retained = this.#parts.retained.nameFrom(start)
    const active = this.#parts.activity.ordered.nameFrom(start)
    return active === undefined || (retained !== undefined && retained < active) ? retained : active
  }
}

/** The name up to the end of the level that follows the prefix. */
function childOf(prefix: string, name: string): string {
  const end = name.indexOf('/', prefix.length)
  return end < 0 ? name : name.slice(0, end)
}

/** Where a search continues after `name`, which is `topic` or below it. "0" is the character after "/". */
function behind(topic: string, name: string): string {
  return topic.length === name.length ? `${topic}\0` : `${topic}0`
}

function insertSorted(names: string[], name: string, limit: number): void {
  const low = partitionPoint(names.length, (at) => topicOrder(names[at]!, name) < 0)
  if (names[low] !== name) names.splice(low, 0, name)
  if (names.length > limit) names.pop()
}

/** A filter also finds the topics of tenants as their clients write them. */
function matcherOf(text: string): (name: string) => boolean {
  const part = text.toLowerCase()
  if (!/[+#]/.test(text)) return (name) => name.toLowerCase().includes(part)
  const { filter } = parseField('text', () => parseFilter(text))
  return (name) => {
    const hidden = hiddenPrefixLength(name)
    return topicMatches(filter, name) || (hidden > 0 && topicMatches(filter, name.slice(hidden)))
  }
}
