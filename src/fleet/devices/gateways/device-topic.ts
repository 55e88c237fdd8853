import { type TopicFilter, topicMatches } from '../../../base/message/topic.ts'

export const nameLevel = '%d'
/** Each message is compared with each entry. */
export const maxDeviceTopics = 32
const slash = 0x2f
const plus = 0x2b
const hash = 0x23
const dollar = 0x24

/** An entry of `devices.topics`. It applies within each tenant. */
export class DeviceTopic {
  readonly groups: readonly string[]
  /** The pattern with `+` for the name. */
  readonly filter: TopicFilter
  /** Where the name is in the topic of the last successful `find`. */
  nameStart = 0
  nameEnd = 0
  readonly #bytes: Uint8Array
  readonly #level: number
  /** The position of the name in `#bytes`. */
  readonly #nameAt: number

  /** @param pattern a valid topic filter in which exactly one level is `%d` */
  constructor(
    readonly pattern: string,
    group?: string,
    readonly silentAfterMs?: number,
  ) {
    this.groups = group === undefined ? [] : [group]
    this.filter = pattern.replace(nameLevel, '+') as TopicFilter
    this.#bytes = new TextEncoder().encode(this.filter)
    this.#level = pattern.split('/').indexOf(nameLevel)
    this.#nameAt = Buffer.from(pattern).indexOf(nameLevel)
  }

  /** The filter for the reports of one device. @param topic that of one report, which tells the levels before the name */
  filterFor(name: string, topic: string): string {
    const levels = this.pattern.split('/')
    const before = (topicMatches(this.filter, topic) ? topic.split('/') : levels).slice(0, this.#level)
    return [...before, name, ...levels.slice(this.#level + 1)].join('/')
  }

  /** The levels of a matching topic that precede the name. */
  placeOf(topic: string): string {
    return topic.split('/', this.#level).join('/')
  }

  /** Whether the topic matches, and has a name that is not empty. It reads bytes, because most topics are never decoded. */
  find(topic: Uint8Array): boolean {
    const filter = this.#bytes
    const { length } = topic
    if (filter[0] === plus && topic[0] === dollar) return false
    let at = 0
    for (let position = 0; position < filter.length; position++) {
      const byte = filter[position]
      if (byte === plus) {
        const start = at
        while (at < length && topic[at] !== slash) at++
        if (position !== this.#nameAt) continue
        if (at === start) return false
        this.nameStart = start
        this.nameEnd = at
      } else if (at < length && topic[at] === byte) at++
      // `a/#` also matches `a`.
      else return byte === hash || (at === length && position + 2 === filter.length && filter[position + 1] === hash)
    }
    return at === length
  }
}

/** The first entry that matches a topic. */
export function entryFor(entries: readonly DeviceTopic[], topic: string): DeviceTopic | undefined {
  for (const entry of entries) if (topicMatches(entry.filter, topic)) return entry
  return undefined
}
