import { type TopicFilter, topicMatches } from '../../../base/message/topic.ts'

export const nameLevel = '%d'
/** A name of one or more levels. */
export const nameLevels = '%d+'
/** Each message is compared with each entry. */
export const maxDeviceTopics = 32
const slash = 0x2f
const plus = 0x2b
const hash = 0x23
const dollar = 0x24

/** An entry of `devices.topics`. It applies within each tenant. */
export class DeviceTopic {
  readonly groups: readonly string[]
  /** Matches all reports, and with `%d+` or `except` further topics. */
  readonly filter: TopicFilter
  /** The index of the level at which the name begins. */
  readonly level: number
  /** Where the name is in the topic of the last successful `find`. */
  nameStart = 0
  nameEnd = 0
  /** The pattern with `+` for the name, and the position of that `+`. */
  readonly #bytes: Uint8Array
  readonly #nameAt: number
  /** The number of levels that follow `%d+`. -1: the name has one level. */
  readonly #levelsAfter: number
  readonly #excluded: readonly { readonly level: Buffer; readonly isOnlyFirst: boolean }[]

  /**
   * @param pattern a valid topic filter in which exactly one level is `%d`, or `%d+` if it has no `#`
   * @param except levels that no name has; `LEVEL/#`: with which no name begins
   */
  constructor(
    readonly pattern: string,
    group?: string,
    readonly silentAfterMs?: number,
    readonly except: readonly string[] = [],
  ) {
    const levels = pattern.split('/')
    this.groups = group === undefined ? [] : [group]
    this.filter = pattern.replace(/%d\+.*/s, '+/#').replace(nameLevel, '+') as TopicFilter
    this.#bytes = new TextEncoder().encode(pattern.replace(/%d\+?/, '+'))
    this.#nameAt = Buffer.from(pattern).indexOf(nameLevel)
    this.level = levels.findIndex((level) => level.startsWith(nameLevel))
    this.#levelsAfter = levels.toReversed().indexOf(nameLevels)
    this.#excluded = except.map((one) => ({ level: Buffer.from(one.split('/')[0]!), isOnlyFirst: one.endsWith('/#') }))
  }

  matches(topic: string): boolean {
    if (!topicMatches(this.filter, topic)) return false
    return (this.#levelsAfter < 0 && this.except.length === 0) || this.find(Buffer.from(topic))
  }

  /** The filter for the reports of one device. @param topic that of one report, which tells the levels before the name */
  filterFor(name: string, topic: string): string {
    const levels = this.pattern.split('/')
    const before = (this.matches(topic) ? topic.split('/') : levels).slice(0, this.level)
    return [...before, name, ...levels.slice(this.level + 1)].join('/')
  }

  /** The levels of a matching topic that precede the name. */
  placeOf(topic: string): string {
    return topic.split('/', this.level).join('/')
  }

  /** Whether the topic matches, and has a valid name. It reads bytes, because most topics are never decoded. */
  find(topic: Uint8Array): boolean {
    const filter = this.#bytes
    const { length } = topic
    if (filter[0] === plus && topic[0] === dollar) return false
    let at = 0
    for (let position = 0; position < filter.length; position++) {
      const byte = filter[position]
      if (position === this.#nameAt) {
        if (!this.#findName(topic, at)) return false
        at = this.nameEnd
      } else if (byte === plus) while (at < length && topic[at] !== slash) at++
      else if (at < length && topic[at] === byte) at++
      // `a/#` also matches `a`.
      else return byte === hash || (at === length && position + 2 === filter.length && filter[position + 1] === hash)
    }
    return at === length
  }

  /** False: a level of the name is missing, empty or excluded. */
  #findName(topic: Uint8Array, start: number): boolean {
    let end = this.#levelsAfter < 0 ? start : topic.length
    for (let left = this.#levelsAfter; left > 0 && end > start;) if (topic[--end] === slash) left--
    this.nameStart = start
    for (let from = start, at = start; from <= end; from = ++at) {
      while (at < topic.length && topic[at] !== slash) at++
      if (at === from) return false
      for (let index = 0; index < this.#excluded.length; index++) {
        const { level, isOnlyFirst } = this.#excluded[index]!
        if (level.length === at - from && (from === start || !isOnlyFirst) && !level.compare(topic, from, at))
          return false
      }
      this.nameEnd = at
    }
    return true
  }
}

/** The first entry that matches a topic. */
export function entryFor(entries: readonly DeviceTopic[], topic: string): DeviceTopic | undefined {
  return entries.find((entry) => entry.matches(topic))
}
