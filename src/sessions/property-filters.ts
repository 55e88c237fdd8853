import type { Message } from '../mqtt/message.ts'
import { decodeMessageProperties } from '../mqtt/message-properties.ts'
import { topicMatches } from '../mqtt/topic.ts'

type Pairs = readonly (readonly [name: string, value: string])[]

/** User properties of SUBSCRIBE whose names begin with it are conditions. */
const conditionPrefix = 'match:'
/**
 * The conditions of a subscription are kept as one more subscription, `$match/` and [filter, conditions] as JSON in
 * base64url. So the store and the nodes of all releases keep them with the session.
 */
const entryPrefix = '$match/'
export const maxEntryLength = 16_384

export function isPropertyEntry(filter: string): boolean {
  return filter.startsWith(entryPrefix)
}

/** The entry for a subscription with these user properties. Undefined: they contain no condition. */
export function propertyEntry(filter: string, userProperties: Pairs): string | undefined {
  const conditions = userProperties
    .filter(([name]) => name.startsWith(conditionPrefix))
    .map(([name, value]) => [name.slice(conditionPrefix.length), value])
  if (conditions.length === 0) return undefined
  return entryPrefix + Buffer.from(JSON.stringify([filter, conditions])).toString('base64url')
}

/** The conditions of a session's subscriptions on the user properties of messages. */
export class PropertyFilters {
  readonly #byFilter = new Map<string, { readonly entry: string; readonly test: (message: Message) => boolean }>()

  /** Ignores an entry that is an ordinary filter of an earlier release. */
  add(entry: string): void {
    try {
      const json = Buffer.from(entry.slice(entryPrefix.length), 'base64url').toString()
      const [filter, conditions] = JSON.parse(json) as [string, Pairs]
      this.#byFilter.set(filter, { entry, test: testOf(conditions) })
    } catch (fault) {
      if (!(fault instanceof SyntaxError || fault instanceof TypeError)) throw fault
    }
  }

  /** Removes the conditions of a subscription. @returns their entry */
  remove(filter: string): string | undefined {
    const entry = this.#byFilter.get(filter)?.entry
    this.#byFilter.delete(filter)
    return entry
  }

  of(filter: string): ((message: Message) => boolean) | undefined {
    return this.#byFilter.get(filter)?.test
  }

  /** Whether a message is left out: all subscriptions that match its topic have a condition that it fails. */
  excludes(message: Message, subscriptions: { keys(): Iterable<string> }): boolean {
    const { name } = message.topic
    let hasFailed = false
    for (const [filter, { test }] of this.#byFilter) {
      if (!topicMatches(filter, name)) continue
      if (test(message)) return false
      hasFailed = true
    }
    if (!hasFailed) return false
    for (const filter of subscriptions.keys())
      if (!this.#byFilter.has(filter) && topicMatches(filter, name)) return false
    return true
  }
}

/** Each name must have one of its values; `*` stands for any value. */
function testOf(conditions: Pairs): (message: Message) => boolean {
  const byName = new Map<string, Set<string>>()
  for (const [name, value] of conditions) byName.set(name, (byName.get(name) ?? new Set<string>()).add(value))
  const wanted = [...byName]
  return ({ properties }) => {
    const own = decodeMessageProperties(properties)?.userProperties ?? []
    return wanted.every(([name, values]) =>
      own.some(([known, value]) => known === name && (values.has(value) || values.has('*'))),
    )
  }
}
