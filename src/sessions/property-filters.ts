import type { Message } from '../mqtt/message.ts'
import { rawText } from '../mqtt/raw-user-properties.ts'
import { DecodedMessage, type PropertyValues, propertiesOf, SubscriptionMatrix } from './subscription-matrix.ts'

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

interface Subscription {
  /** Undefined without conditions. */
  readonly entry: string | undefined
  readonly conditions: PropertyValues
  readonly remove: () => void
}

const noConditions: PropertyValues = new Map()

/** The subscriptions of a session that has conditions on the user properties of messages. */
export class PropertyFilters {
  readonly #byFilter = new Map<string, Subscription>()
  readonly #matrices: SubscriptionMatrix[] = []

  /** @param filters those that the session has */
  constructor(filters: Iterable<string>) {
    for (const filter of filters) this.subscribed(filter)
  }

  /** Adds a subscription, or an entry with the conditions of one, in any order. */
  subscribed(filter: string): void {
    if (isPropertyEntry(filter)) this.#addEntry(filter)
    else if (!this.#byFilter.has(filter)) this.#set(filter, undefined, noConditions)
  }

  /** Removes a subscription, which `subscribed` may add again. @returns the entry of its conditions */
  remove(filter: string): string | undefined {
    const subscription = this.#byFilter.get(filter)
    subscription?.remove()
    this.#byFilter.delete(filter)
    return subscription?.entry
  }

  /** The test of the conditions of one subscription, if it has any. */
  of(filter: string): ((message: Message) => boolean) | undefined {
    const { entry, conditions = noConditions } = this.#byFilter.get(filter) ?? {}
    return entry === undefined ? undefined : (message) => meets(DecodedMessage.of(message).properties, conditions)
  }

  /** Whether a message is left out: all subscriptions that match its topic have a condition that it fails. */
  excludes(message: Message): boolean {
    const decoded = DecodedMessage.of(message)
    let hasFailed = false
    for (const matrix of this.#matrices) {
      const matching = matrix.matching(decoded)
      if (matching === 0n) continue
      if (matrix.accepts(matching, decoded)) return false
      hasFailed = true
    }
    return hasFailed
  }

  /** Ignores an entry that is an ordinary filter of an earlier release. */
  #addEntry(entry: string): void {
    try {
      const json = Buffer.from(entry.slice(entryPrefix.length), 'base64url').toString()
      const [filter, conditions] = JSON.parse(json) as [unknown, Pairs]
      const raw = conditions.map(([name, value]) => [rawText(name), rawText(value)] as const)
      if (typeof filter === 'string') this.#set(filter, entry, propertiesOf(raw))
    } catch (fault) {
      if (!(fault instanceof SyntaxError || fault instanceof TypeError)) throw fault
    }
  }

  #set(filter: string, entry: string | undefined, conditions: PropertyValues): void {
    this.remove(filter)
    let matrix = this.#matrices.find(({ isFull }) => !isFull)
    if (matrix === undefined) this.#matrices.push((matrix = new SubscriptionMatrix()))
    this.#byFilter.set(filter, { entry, conditions, remove: matrix.add(filter, conditions) })
  }
}

/** Each name must have one of its values. */
function meets(properties: PropertyValues, conditions: PropertyValues): boolean {
  for (const [name, wanted] of conditions) {
    const values = properties.get(name)
    if (values === undefined || !(wanted.has('*') || [...values].some((value) => wanted.has(value)))) return false
  }
  return true
}
