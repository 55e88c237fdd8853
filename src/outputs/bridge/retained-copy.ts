import type { Message } from '../../mqtt/message.ts'
import type { TopicFilter } from '../../mqtt/topic.ts'
import type { BrokerServices } from '../../services/services.ts'
import type { SinkContext } from '../definition.ts'
import { type BridgeSettings, ruleFor } from './settings.ts'
import { BridgeKey, type CopiedFilters } from './state.ts'

const stepMessages = 1000

/** Adds the retained messages that are older than an entry of `out` to the buffer, in steps. Later changes enter it when they are published. */
export class RetainedCopy {
  readonly #settings: BridgeSettings
  readonly #parts: Pick<BrokerServices, 'retained' | 'now'>
  readonly #buffer: NonNullable<SinkContext['buffer']>
  #searches: { readonly filter: string; readonly messages: Iterator<Message | undefined, void> }[] = []
  /** The topic for which the buffer had no room. */
  #pending: string | undefined = undefined

  constructor(settings: BridgeSettings, { broker, buffer }: SinkContext) {
    this.#settings = settings
    this.#parts = broker!.parts
    this.#buffer = buffer!
    this.#begin(this.#copied)
  }

  /** Copies all of them again, for a remote broker that may have lost its data. */
  restart(): void {
    this.#begin([])
  }

  step(): void {
    const { retained } = this.#parts
    for (let count = 0; count < stepMessages && this.#searches.length > 0; count++) {
      const { filter, messages } = this.#searches[0]!
      // It is read again, because it may have changed.
      const next = this.#pending === undefined ? messages.next() : { done: false, value: retained.get(this.#pending) }
      this.#pending = undefined
      if (next.done) {
        this.#copied = [...this.#copied, filter]
        this.#searches.shift()
      } else if (next.value && ruleFor(this.#settings.out, next.value.topic.name)?.source === filter) {
        if (!this.#buffer.add(next.value)) return void (this.#pending = next.value.topic.name)
      }
    }
  }

  /** A new buffer, as after an eviction, has none of the messages that waited in the old one. */
  get #copied(): readonly string[] {
    const copied = this.#buffer.state.get<CopiedFilters>(BridgeKey.retained)
    return copied?.stream === this.#buffer.progress.stream ? copied.filters : []
  }

  set #copied(filters: readonly string[]) {
    this.#buffer.state.set(BridgeKey.retained, { stream: this.#buffer.progress.stream, filters })
  }

  #begin(copied: readonly string[]): void {
    const { retained, now } = this.#parts
    const all = this.#settings.retain ? [...new Set(this.#settings.out.map(({ source }) => source))] : []
    this.#copied = copied.filter((filter) => all.includes(filter))
    this.#pending = undefined
    this.#searches = all
      .filter((filter) => !copied.includes(filter))
      .map((filter) => ({ filter, messages: retained.matching(filter as TopicFilter, now(), 100) }))
  }
}
