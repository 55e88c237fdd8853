import type { Log } from '../../host.ts'
import { producerOffsetProperty } from '../../mqtt/producer-offset.ts'
import { reasonName } from '../../mqtt/reason.ts'
import type { QoS } from '../../mqtt/topic.ts'
import type { OutputState } from '../states.ts'
import type { AcceptedLink } from './connector.ts'
import { type BridgeLink, maxMessageId } from './link.ts'
import { type BridgeSettings, covers, mayOverlap } from './settings.ts'
import { BridgeKey } from './state.ts'

/** The id before it is that of the state message. */
const packetId = maxMessageId + 2
const retryMs = 30_000

/**
 * Makes the subscriptions of the remote session those of the configuration, on one connection. It subscribes even if the session
 * is present, because the connection that created it may have ended before its SUBSCRIBE.
 */
export class BridgeSubscriptions {
  readonly #link: BridgeLink
  readonly #log: Log
  readonly #state: OutputState
  readonly #wanted = new Map<string, QoS>()
  /** Filters to subscribe to or, if they are not wanted, to remove. One at a time, which is within the limits of every broker. */
  #todo: string[]
  #sentMs: number | undefined = undefined
  readonly #refused = new Map<string, number>()
  #retryAtMs = 0

  constructor({ link, connack }: AcceptedLink, settings: BridgeSettings, state: OutputState, log: Log) {
    this.#link = link
    this.#log = log
    this.#state = state
    for (const { source, group, qos } of settings.in.toReversed())
      this.#wanted.set(group === undefined ? source : `$share/${group}/${source}`, qos)
    this.#removeCovered(
      link.version === 5 && connack.properties?.userProperties?.[producerOffsetProperty] === undefined,
    )
    const stored = state.get<string[]>(BridgeKey.subscribed)
    // Old filters are removed last, so that a topic of an old and a new one always has a subscription.
    this.#todo = [...new Set([...this.#wanted.keys(), ...(connack.sessionPresent ? (stored ?? []) : [])])]
    if (JSON.stringify(stored) !== JSON.stringify(this.#todo)) state.set(BridgeKey.subscribed, [...this.#todo])
  }

  get isAnswered(): boolean {
    return this.#todo.length === 0
  }

  get warning(): string | undefined {
    const filters = [...this.#refused].map(([filter, reason]) => `${filter} (${reasonName(reason)})`)
    return filters.length === 0 ? undefined : `the remote broker refuses the subscription to ${filters.join(', ')}`
  }

  tick(nowMs: number, timeoutMs: number): void {
    if (this.#sentMs !== undefined) {
      if (nowMs - this.#sentMs > timeoutMs) this.#link.fail(`no answer to the subscription to ${this.#todo[0]}`)
      return
    }
    if (this.#todo.length === 0 && nowMs >= this.#retryAtMs) this.#todo = [...this.#refused.keys()]
    this.#sendNext(nowMs)
  }

  /** SUBACK or UNSUBACK has arrived. */
  answered(reason: number, nowMs: number): void {
    if (this.#sentMs === undefined) return
    const filter = this.#todo.shift()!
    this.#sentMs = undefined
    this.#retryAtMs = nowMs + retryMs
    if (!this.#wanted.has(filter))
      this.#state.set(
        BridgeKey.subscribed,
        this.#state.get<string[]>(BridgeKey.subscribed)!.filter((stored) => stored !== filter),
      )
    else if (reason < 0x80) this.#refused.delete(filter)
    else {
      if (!this.#refused.has(filter))
        this.#log.warn({ filter, reason: reasonName(reason) }, 'the remote broker has refused a subscription')
      this.#refused.set(filter, reason)
    }
    this.#sendNext(nowMs)
  }

  /** A broker may send a message once for each subscription that matches, as Mosquitto does with MQTT 5. */
  #removeCovered(warns: boolean): void {
    const wanted = this.#wanted
    const plain = (): string[] => [...wanted.keys()].filter((filter) => !filter.startsWith('$share/'))
    for (const narrow of plain()) {
      const wide = plain().find((other) => other !== narrow && covers(other, narrow))
      if (wide === undefined) continue
      wanted.set(wide, Math.max(wanted.get(wide)!, wanted.get(narrow)!) as QoS)
      wanted.delete(narrow)
    }
    const filters = plain().filter((one, _, all) =>
      all.some((other) => other !== one && one.startsWith('$') === other.startsWith('$') && mayOverlap(one, other)),
    )
    if (warns && filters.length > 0)
      this.#log.warn({ filters }, 'entries of `in` overlap in part; the remote broker may send their messages twice')
  }

  #sendNext(nowMs: number): void {
    const topic = this.#todo[0]
    if (topic === undefined) return
    const qos = this.#wanted.get(topic)
    this.#sentMs = nowMs
    if (qos === undefined) return this.#link.send({ cmd: 'unsubscribe', messageId: packetId, unsubscriptions: [topic] })
    // No Local is an error for a shared subscription [MQTT-3.8.3-4]. Retained messages come only for a new subscription.
    const options = { nl: !topic.startsWith('$share/'), rap: true, rh: 1 }
    this.#link.send({ cmd: 'subscribe', messageId: packetId, subscriptions: [{ topic, qos, ...options }] })
  }
}
