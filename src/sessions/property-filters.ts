import type { Message } from '../base/message/message.ts'
import { rawText } from '../base/message/raw-user-properties.ts'
import type { SentFilter } from '../base/message/topic-mapping.ts'
import { sentAsIs, SentFilters } from './sent-filters.ts'
import { conditionsSize } from './session-size.ts'
import { DecodedMessage, type PropertyValues, propertiesOf, SubscriptionMatrix } from './subscription-matrix.ts'

/** User properties of SUBSCRIBE whose names begin with it are conditions. */
const conditionPrefix = 'match:'

/** The user properties that a subscription asks for. A name may have several values. */
export type PropertyConditions = readonly (readonly [name: string, value: string])[]

/** What a subscription has besides its filter and its grant. */
export interface Conditions {
  readonly properties: PropertyConditions
  /** The one partition of a queue or stream that it reads. */
  readonly partition?: number | undefined
  /** The filters that the client has sent for it, if a rule has rewritten one of them. */
  readonly sources?: readonly SentFilter[] | undefined
}

/** The conditions among the user properties of SUBSCRIBE. Undefined: there are none. */
export function conditionsOf(userProperties: PropertyConditions): Conditions | undefined {
  const properties = userProperties
    .filter(([name]) => name.startsWith(conditionPrefix))
    .map(([name, value]) => [name.slice(conditionPrefix.length), value] as const)
  return properties.length === 0 ? undefined : { properties }
}

/** For a subscription that two sessions had with different conditions. Either's properties would drop messages that the other accepts. */
export function mergedConditions(one: Conditions | undefined, other: Conditions | undefined): Conditions | undefined {
  if ((one?.sources ?? other?.sources) === undefined) return undefined
  const sources = [...(other?.sources ?? sentAsIs), ...(one?.sources ?? sentAsIs)]
  return { properties: [], sources: [...new Map(sources.map((source) => [source.filter, source])).values()] }
}

/** The subscriptions of a session, once one of them has `Conditions`. */
export class PropertyFilters {
  /** The size of the conditions in `limits.sessionBytes`. */
  bytes = 0
  /** Created for the first subscription with sources. */
  sentFilters: SentFilters | undefined = undefined
  readonly #conditions = new Map<string, Conditions>()
  /** For each subscription, a function that removes it from its matrix. */
  readonly #removals = new Map<string, (() => void) | undefined>()
  /** Empty until a subscription has properties. */
  readonly #matrices: SubscriptionMatrix[] = []

  /** @param filters those that the session has, without conditions */
  constructor(filters: Iterable<string>) {
    for (const filter of filters) this.set(filter, undefined)
  }

  /** By the filter of each subscription that has any. */
  get conditions(): ReadonlyMap<string, Conditions> {
    return this.#conditions
  }

  /** Adds or replaces a subscription. */
  set(filter: string, conditions: Conditions | undefined): void {
    this.remove(filter)
    if (conditions?.sources !== undefined && this.sentFilters === undefined) {
      this.sentFilters = new SentFilters()
      for (const other of this.#removals.keys()) this.sentFilters.add(other)
    }
    this.sentFilters?.add(filter, conditions?.sources)
    this.#removals.set(filter, undefined)
    if (conditions !== undefined) this.#conditions.set(filter, conditions)
    this.bytes += conditionsSize(conditions)
    if (this.#matrices.length > 0) this.#addToMatrix(filter)
    else if (conditions?.properties.length) for (const one of this.#removals.keys()) this.#addToMatrix(one)
  }

  #addToMatrix(filter: string): void {
    const conditions = this.#conditions.get(filter)
    let matrix = this.#matrices.find(({ isFull }) => !isFull)
    if (matrix === undefined) this.#matrices.push((matrix = new SubscriptionMatrix()))
    this.#removals.set(
      filter,
      matrix.add(filter, () => valuesOf(conditions?.properties)),
    )
  }

  remove(filter: string): void {
    this.bytes -= conditionsSize(this.#conditions.get(filter))
    this.#removals.get(filter)?.()
    this.#removals.delete(filter)
    this.sentFilters?.delete(filter)
    this.#conditions.delete(filter)
  }

  /** The test of the conditions of one subscription, if it has any. */
  of(filter: string): ((message: Message) => boolean) | undefined {
    return conditionTest(this.#conditions.get(filter)?.properties)
  }

  /** Whether a message is left out: all subscriptions that match its topic have a condition that it fails. */
  excludes(message: Message): boolean {
    if (this.#matrices.length === 0) return false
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

  /** The subscriptions whose filter and conditions a message meets. Undefined: none has properties. */
  accepting(message: Message): string[] | undefined {
    if (this.#matrices.length === 0) return undefined
    const decoded = DecodedMessage.of(message)
    return this.#matrices.flatMap((matrix) => matrix.accepting(decoded))
  }
}

/** Undefined: all messages pass. */
export function conditionTest(conditions: PropertyConditions | undefined): ((message: Message) => boolean) | undefined {
  const values = valuesOf(conditions)
  return values.size === 0 ? undefined : (message) => meets(DecodedMessage.of(message).properties, values)
}

const noValues: PropertyValues = new Map()

function valuesOf(conditions: PropertyConditions | undefined): PropertyValues {
  if (conditions === undefined) return noValues
  return propertiesOf(conditions.map(([name, value]) => [rawText(name), rawText(value)] as const))
}

/** Each name must have one of its values. */
function meets(properties: PropertyValues, conditions: PropertyValues): boolean {
  for (const [name, wanted] of conditions) {
    const values = properties.get(name)
    if (values === undefined || !(wanted.has('*') || [...values].some((value) => wanted.has(value)))) return false
  }
  return true
}
