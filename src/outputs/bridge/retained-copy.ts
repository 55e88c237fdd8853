import type { Message } from '../../mqtt/message.ts'
import type { TopicFilter } from '../../mqtt/topic.ts'
import type { BrokerServices } from '../../services/services.ts'
import { type BridgeSettings, ruleFor } from './settings.ts'
import { bridgeTables } from './tables.ts'

const stepMessages = 1000

/** Adds the retained messages that are older than an entry of `out` to the buffer, in steps. Later changes enter it when they are published. */
export class RetainedCopy {
  readonly #settings: BridgeSettings
  readonly #parts: Pick<BrokerServices, 'store' | 'retained' | 'now'>
  readonly #add: (message: Message) => boolean
  readonly #key: string
  #searches: { readonly filter: string; readonly messages: Iterator<Message | undefined, void> }[] = []
  /** The topic for which the buffer had no room. */
  #pending: string | undefined = undefined

  /** @param add false: the buffer is full */
  constructor(
    settings: BridgeSettings,
    parts: Pick<BrokerServices, 'store' | 'retained' | 'now'>,
    add: (message: Message) => boolean,
  ) {
    this.#settings = settings
    this.#parts = parts
    this.#add = add
    this.#key = `${settings.name}/retained`
    this.#begin(bridgeTables(parts.store).filters.get(this.#key) ?? [])
  }

  /** Copies all of them again, for a remote broker that may have lost its data. */
  restart(): void {
    this.#begin([])
  }

  step(): void {
    const { retained, store } = this.#parts
    for (let count = 0; count < stepMessages && this.#searches.length > 0; count++) {
      const { filter, messages } = this.#searches[0]!
      // It is read again, because it may have changed.
      const next = this.#pending === undefined ? messages.next() : { done: false, value: retained.get(this.#pending) }
      this.#pending = undefined
      if (next.done) {
        const { filters } = bridgeTables(store)
        filters.set(this.#key, [...(filters.get(this.#key) ?? []), filter])
        this.#searches.shift()
      } else if (next.value && ruleFor(this.#settings.out, next.value.topic.name)?.source === filter) {
        if (!this.#add(next.value)) return void (this.#pending = next.value.topic.name)
      }
    }
  }

  #begin(copied: readonly string[]): void {
    const { retained, now, store } = this.#parts
    const all = this.#settings.retain ? [...new Set(this.#settings.out.map(({ source }) => source))] : []
    bridgeTables(store).filters.set(
      this.#key,
      copied.filter((filter) => all.includes(filter)),
    )
    this.#pending = undefined
    this.#searches = all
      .filter((filter) => !copied.includes(filter))
      .map((filter) => ({ filter, messages: retained.matching(filter as TopicFilter, now(), 100) }))
  }
}
