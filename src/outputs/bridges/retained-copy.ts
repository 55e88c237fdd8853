import { retainedCopyId, withBridgeId } from '../../routing/bridge-id.ts'
import { Message } from '../../base/message/message.ts'
import type { TopicFilter } from '../../base/message/topic.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { SinkContext } from '../definition.ts'
import type { AcceptedLink } from './connector.ts'
import { type LoopTag, withoutLoopTags } from './loop-tag.ts'
import { type BridgeSettings, isTwoWay, ruleFor } from './settings.ts'
import { BridgeKey, type CopiedFilters, type CopyBasis } from './state.ts'

const stepMessages = 1000

/** Adds the retained messages that are older than an entry of `out` to the buffer, in steps. Later changes enter it when they are published. */
export class RetainedCopy {
  readonly #settings: BridgeSettings
  readonly #tag: LoopTag
  readonly #parts: Pick<BrokerServices, 'retained' | 'now' | 'cluster' | 'clock'>
  readonly #buffer: NonNullable<SinkContext['buffer']>
  #searches: { readonly filter: string; readonly messages: Iterator<Message | undefined, void> }[] = []
  /** The topic for which the buffer was full. */
  #pending: string | undefined = undefined
  /** `RetainedSync` compares those with the remote broker. */
  #skipsTwoWay = false
  /** The searches have waited for the messages of other nodes. Those published in this time of `Clock.wall` are in the buffer. */
  #wait: { readonly fromMs: number; readonly toMs?: number } | undefined = undefined

  constructor(settings: BridgeSettings, tag: LoopTag, { broker, buffer }: SinkContext) {
    this.#settings = settings
    this.#tag = tag
    this.#parts = broker!.parts
    this.#buffer = buffer!
    this.#begin(this.#copied)
  }

  /** Copies all of them again if the remote broker may have lost its data, or is another one. */
  connected({ url, connack }: AcceptedLink): void {
    const { state } = this.#buffer
    const basis = state.get<CopyBasis>(BridgeKey.copyBasis)
    if (basis?.url !== url) state.set(BridgeKey.copyBasis, { url, dropped: basis?.dropped ?? 0 })
    const hasConnected = state.get(BridgeKey.subscribed) !== undefined
    if (!hasConnected || (connack.sessionPresent && (basis?.url ?? url) === url)) return
    if (this.#settings.in.length > 0) state.set(BridgeKey.restores, true)
    this.#skipsTwoWay ||= this.#searches.length === 0
    this.#begin([])
  }

  /** Call it when the backlog is sent. Copies all of them again if the buffer has dropped messages. */
  caughtUp(): void {
    const { state } = this.#buffer
    const basis = state.get<CopyBasis>(BridgeKey.copyBasis)!
    const { dropped } = this.#buffer.figures()
    if (dropped === basis.dropped) return
    state.set(BridgeKey.copyBasis, { ...basis, dropped })
    this.#skipsTwoWay = false
    this.#begin([])
  }

  step(): void {
    const { retained, cluster, clock } = this.#parts
    if (this.#wait !== undefined && this.#wait.toMs === undefined) {
      if (cluster.retained.isCopying()) return
      const { fromMs } = this.#wait
      this.#begin(this.#copied)
      this.#wait = { fromMs, toMs: clock.wall() }
    }
    for (let count = 0; count < stepMessages && this.#searches.length > 0; count++) {
      const { filter, messages } = this.#searches[0]!
      // It is read again, because it may have changed.
      const next = this.#pending === undefined ? messages.next() : { done: false, value: retained.get(this.#pending) }
      this.#pending = undefined
      if (next.done) {
        this.#copied = [...this.#copied, filter]
        this.#searches.shift()
      } else if (next.value && this.#isWanted(next.value, filter)) {
        if (!this.#buffer.add(retainedCopyOf(next.value))) return void (this.#pending = next.value.topic.name)
      }
    }
  }

  #isWanted(message: Message, filter: string): boolean {
    const settings = this.#settings
    const { name } = message.topic
    const setMs = message.stamp?.ms ?? 0
    if (this.#wait !== undefined && setMs > this.#wait.fromMs && setMs <= this.#wait.toMs!) return false
    if (ruleFor(settings.out, name)?.source !== filter || name === settings.localStateTopic) return false
    return !this.#tag.wasEverOn(message) && !(this.#skipsTwoWay && isTwoWay(settings, name))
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
    const { retained, now, cluster, clock } = this.#parts
    this.#wait = cluster.retained.isCopying() ? { fromMs: clock.wall() } : undefined
    const all = this.#settings.retain ? [...new Set(this.#settings.out.map(({ source }) => source))] : []
    this.#copied = copied.filter((filter) => all.includes(filter))
    this.#pending = undefined
    this.#searches = all
      .filter((filter) => !copied.includes(filter))
      .map((filter) => ({ filter, messages: retained.matching(filter as TopicFilter, now(), 100) }))
  }
}

/** A remote godwit drops it if it has the same message. It begins a new way, so the loop tags of an earlier way must not stop it. */
export function retainedCopyOf(message: Message): Message {
  const { topic, qos, source, payloadStart, payloadEnd, expiresAtMs } = message
  const properties = withoutLoopTags(withBridgeId(message, retainedCopyId))
  return new Message(topic, qos, true, source, payloadStart, payloadEnd, properties, expiresAtMs)
}
