import type { Topic, TopicFilter } from '../../base/message/topic.ts'
import { Act } from '../../clients/access/rules/rules.ts'
import type { Rights } from '../../sessions/rights.ts'
import { topicOfAddress } from '../address.ts'
import type { Destinations } from '../destinations.ts'

/**
 * Tells why the reader of a stream may not receive a message. If a rule denies the topic, or allows only some topics of the stream,
 * the message is meant to be skipped. Otherwise the reader would pass all messages for good, only because a rule is missing.
 */
export class MissingRule {
  readonly #destinations: Destinations
  readonly #address: string
  /** Computed once, because a reader can skip most messages. */
  #filters: 'none' | 'allowed' | 'not-allowed' | undefined = undefined

  constructor(destinations: Destinations, address: string) {
    this.#destinations = destinations
    this.#address = address
  }

  /** @param topic one that the rights do not allow */
  explains(rights: Rights, topic: Topic): boolean {
    this.#filters ??= this.#checkFilters(rights)
    if (this.#filters === 'allowed') return false
    // The message is from an earlier filter, of which the reader may be allowed a part.
    if (this.#filters === 'none' && topic.name !== topicOfAddress(this.#address)) return false
    return !rights.denies(Act.receive, topic.shown)
  }

  /** The rules or the filters may have changed. */
  reset(): void {
    this.#filters = undefined
  }

  #checkFilters(rights: Rights): 'none' | 'allowed' | 'not-allowed' {
    const filters = this.#destinations.knownFilters(this.#address)
    if (filters.length === 0) return 'none'
    return filters.some((filter) => rights.receivesAny(filter as TopicFilter)) ? 'allowed' : 'not-allowed'
  }
}
