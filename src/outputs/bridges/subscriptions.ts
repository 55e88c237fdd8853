import type { Log } from '../../base/host.ts'
import { filterCovers } from '../../base/message/filter-cover.ts'
import { reasonName } from '../../base/message/reason.ts'
import { type QoS, topicMatches } from '../../base/message/topic.ts'
import { hideOwnRetainedFilter } from '../../routing/bridge-id.ts'
import type { Store } from '../../store/port.ts'
import type { SinkContext } from '../definition.ts'
import type { OutputState } from '../states.ts'
import type { AcceptedLink } from './connector.ts'
import { CheckId, type FilterChanges } from './filter-changes.ts'
import { noQos2 } from './in-flight.ts'
import { type BridgeLink, maxMessageId } from './link.ts'
import type { RetainedSync } from './retained-sync.ts'
import { type BridgeSettings, mayOverlap } from './settings.ts'
import { BridgeKey } from './state.ts'

/** The id before it is that of the state message. */
const packetId = maxMessageId + 2
const retryMs = 30_000
/** Most topics in one check. AWS allows 50 subscriptions. Each needs two packet ids, or four with `CheckId`. */
const maxChecks = { godwit: 250, other: 32 }

interface CheckSubscription {
  readonly topic: string
  readonly qos: QoS
  /** No Local. */
  readonly nl: boolean
}

interface RunningCheck {
  readonly topics: readonly CheckSubscription[]
  /** By the index of the topic. */
  readonly granted: boolean[]
  /** SUBACK packets that come before those of the topics. */
  leading: number
  /** SUBACK and UNSUBACK packets that have not come. */
  awaited: number
  isRemoved: boolean
  isEnded: boolean
}

/** A change to overlapping filters, see `FilterChanges`. */
interface Replacement {
  readonly added: readonly string[]
  readonly removed: readonly string[]
  /** The subscription identifier of the last SUBSCRIBE. */
  id?: number
  isSecondStep?: true
}

/**
 * Makes the subscriptions of the remote session those of the configuration, on one connection. It subscribes even if the session
 * is present: for the retained messages, and because the connection that created it may have ended before its SUBSCRIBE.
 */
export class BridgeSubscriptions {
  /** Told about the subscriptions that can cause retained messages. Set before the first `tick`. */
  events!: Pick<RetainedSync, 'subscribing' | 'subscribed'>
  readonly maxChecks: number
  readonly #link: BridgeLink
  /** The remote broker may send a message once for each subscription that matches, as Mosquitto does with MQTT 5. */
  readonly #mayDouble: boolean
  readonly #usesIds: boolean
  readonly #log: Log
  readonly #state: OutputState
  readonly #store: Store
  readonly #changes: FilterChanges
  /** The two SUBSCRIBE packets of a replacement come before `#todo`. */
  #replacement: Replacement | undefined = undefined
  /** The replaced filters count as granted until their own step, so that the next connection can repeat it or begin another. */
  readonly #replaced = new Set<string>()
  readonly #wanted = new Map<string, QoS>()
  /** Filters to subscribe to or, if they are not wanted, to remove. One at a time, which is within the limits of every broker. */
  #todo: string[]
  /** Filters that the remote session has when it gets the next packet, as far as the bridge knows. */
  readonly #active: Set<string>
  #sentMs: number | undefined = undefined
  readonly #refused = new Map<string, number>()
  #lowered: string | undefined = undefined
  #retryAtMs = 0
  #check: RunningCheck | undefined = undefined

  constructor(
    { link, connack, isGodwit }: AcceptedLink,
    { settings, context }: { readonly settings: BridgeSettings; readonly context: SinkContext },
    changes: FilterChanges,
  ) {
    const { state } = context.buffer!
    this.#link = link
    this.maxChecks = isGodwit ? maxChecks.godwit : maxChecks.other
    this.#mayDouble = link.version === 5 && !isGodwit
    this.#usesIds = this.#mayDouble && connack.properties?.subscriptionIdentifiersAvailable !== false
    this.#log = context.host.log
    this.#store = context.broker!.parts.store
    this.#changes = changes
    this.#state = state
    for (const { source, group, qos } of settings.in.toReversed())
      this.#wanted.set(group === undefined ? source : `$share/${group}/${source}`, qos)
    this.#removeCovered()
    const stored = state.get<string[]>(BridgeKey.subscribed)
    const granted = connack.sessionPresent ? (state.get<string[]>(BridgeKey.granted) ?? stored ?? []) : []
    this.#active = new Set(granted.filter((filter) => this.#wanted.has(filter)))
    if (this.#usesIds) this.#planReplacement(granted)
    this.#saveGranted()
    // ActiveMQ keeps subscriptions without reporting a session.
    const old = connack.sessionPresent || link.version === 4 ? (stored ?? []) : []
    // The topics of an interrupted check must go while their filters still have `CheckId.filter`.
    const checked = old.filter(
      (topic) =>
        this.#usesIds &&
        !this.#wanted.has(topic) &&
        !granted.includes(topic) &&
        granted.some((filter) => filterCovers(filter, topic)),
    )
    // Old filters are removed last, so that a topic of an old and a new one always has a subscription.
    this.#todo = [...new Set([...checked, ...this.#wanted.keys(), ...old])]
    if (JSON.stringify(stored) !== JSON.stringify(this.#todo)) state.set(BridgeKey.subscribed, [...this.#todo])
  }

  /** Call it before the first `tick`. */
  askForOwnRetained(): void {
    this.#todo.unshift(hideOwnRetainedFilter)
  }

  get areActive(): boolean {
    return this.#active.size === this.#wanted.size
  }

  get isAnswered(): boolean {
    return this.#todo.length === 0
  }

  /** A step of a check is not answered. */
  get isWaiting(): boolean {
    return this.#check !== undefined && this.#check.awaited > 0
  }

  /** Whether a subscription that was granted gives the retained message of a topic. */
  includes(topic: string): boolean {
    return [...this.#wanted.keys()].some((filter) => !this.#refused.has(filter) && topicMatches(filter, topic))
  }

  /** The QoS with which a message that is sent now comes back. -1: it does not, or may go to another member of a group. */
  qosOf(topic: string): number {
    let highest = -1
    for (const [filter, qos] of this.#wanted)
      if (this.#active.has(filter) && topicMatches(filter, topic)) highest = Math.max(highest, qos)
    return highest
  }

  /** Subscribes to topics that the filters include, to get their retained messages. Call `endCheck` when these have come. */
  check(topics: readonly CheckSubscription[]): void {
    const filterOf = (topic: string) =>
      [...this.#active].find((filter) => filter !== topic && topicMatches(filter, topic))
    const filters = this.#usesIds ? [...new Set(topics.flatMap(({ topic }) => filterOf(topic) ?? []))] : []
    const awaited = topics.length + 2 * filters.length
    const check = (this.#check = {
      topics,
      granted: [],
      leading: filters.length,
      awaited,
      isRemoved: false,
      isEnded: false,
    })
    this.#state.set(BridgeKey.subscribed, [...new Set([...this.#wanted.keys(), ...topics.map(({ topic }) => topic)])])
    for (const [at, filter] of filters.entries())
      this.#setId(packetId + 2 * this.maxChecks + at, [filter], CheckId.filter)
    for (const [at, { topic, qos, nl }] of topics.entries()) {
      const id = this.#usesIds && filterOf(topic) !== undefined ? CheckId.topic : undefined
      const wanted = this.#wanted.get(topic)
      this.#subscribe(packetId + at, topic, wanted ?? qos, nl || (wanted !== undefined && this.#mayDouble), id)
    }
    // Others may end the retained messages with the subscription.
    if (this.#mayDouble) this.#removeChecked(check)
    for (const [at, filter] of filters.entries()) this.#setId(packetId + 3 * this.maxChecks + at, [filter], undefined)
  }

  /** @returns for each topic, whether its subscription was granted */
  endCheck(): readonly boolean[] {
    const check = this.#check!
    check.isEnded = true
    if (!check.isRemoved) this.#removeChecked(check)
    this.#finishCheck(check)
    return check.granted
  }

  get warning(): string | undefined {
    const filters = [...this.#refused].map(([filter, reason]) => `${filter} (${reasonName(reason)})`)
    return filters.length === 0 ? this.#lowered : `the remote broker rejected the subscription to ${filters.join(', ')}`
  }

  tick(nowMs: number, timeoutMs: number): void {
    if (this.#check !== undefined) return
    if (this.#sentMs !== undefined) {
      if (nowMs - this.#sentMs > timeoutMs) this.#link.fail(`no response to the subscription to ${this.#todo[0]}`)
      return
    }
    if (this.#todo.length === 0 && nowMs >= this.#retryAtMs) this.#todo = [...this.#refused.keys()]
    this.#sendNext(nowMs)
  }

  /** SUBACK or UNSUBACK has arrived. */
  answered(reason: number, nowMs: number): void {
    if (this.#check !== undefined) return this.#checkAnswered(this.#check, reason)
    if (this.#sentMs === undefined) return
    if (this.#replacement !== undefined) return this.#replacementAnswered(this.#replacement, reason, nowMs)
    const filter = this.#todo.shift()!
    this.#replaced.delete(filter)
    this.#sentMs = undefined
    this.#retryAtMs = nowMs + retryMs
    if (this.#wanted.has(filter)) this.events.subscribed(filter, reason < 0x80, false)
    if (!this.#wanted.has(filter))
      this.#state.set(
        BridgeKey.subscribed,
        this.#state.get<string[]>(BridgeKey.subscribed)!.filter((stored) => stored !== filter),
      )
    else if (reason < 0x80) {
      if (reason < 2 && this.#wanted.get(filter) === 2) this.#lowered = noQos2
      this.#refused.delete(filter)
      this.#active.add(filter)
    } else {
      if (!this.#refused.has(filter))
        this.#log.warn({ filter, reason: reasonName(reason) }, 'the remote broker rejected a subscription')
      this.#refused.set(filter, reason)
      this.#active.delete(filter)
    }
    this.#saveGranted()
    this.#sendNext(nowMs)
  }

  /** Call it while no SUBSCRIBE waits for its answer. */
  #saveGranted(): void {
    const granted = [...new Set([...this.#active, ...this.#replaced])]
    if (JSON.stringify(this.#state.get(BridgeKey.granted)) !== JSON.stringify(granted))
      this.#state.set(BridgeKey.granted, granted)
  }

  #planReplacement(granted: readonly string[]): void {
    const wanted = [...this.#wanted.keys()]
    const removed = granted.filter((old) => !this.#wanted.has(old) && wanted.some((filter) => overlap(filter, old)))
    const added = wanted.filter((filter) => removed.some((old) => overlap(filter, old)))
    if (removed.length === 0 || !this.#changes.mayBegin([...added, ...removed])) return
    this.#replacement = { added, removed }
    for (const filter of removed) this.#replaced.add(filter)
  }

  #sendReplacement(replacement: Replacement): void {
    const { added, removed, id, isSecondStep } = replacement
    const filters = isSecondStep ? added : [...added, ...removed]
    replacement.id = id === undefined ? this.#changes.begin(filters) : id + 1
    // After a crash, the identifier must still be known.
    this.#link.delayOutput((then) => this.#store.whenDurable(this.#store.sync(), then))
    this.#setId(packetId, filters, replacement.id)
  }

  /** Subscribes without causing retained messages. */
  #setId(messageId: number, filters: readonly string[], id: number | undefined): void {
    // For old filters: copies with different QoS may not stay next to each other.
    const highest = filters.reduce<number>((qos, filter) => Math.max(qos, this.#wanted.get(filter) ?? 0), 0) as QoS
    const subscriptions = filters.map((topic) => ({
      topic,
      qos: this.#wanted.get(topic) ?? highest,
      nl: true,
      rap: true,
      rh: 2,
    }))
    this.#link.send({ cmd: 'subscribe', messageId, subscriptions, ...withId(id) })
  }

  #replacementAnswered(replacement: Replacement, reason: number, nowMs: number): void {
    const isGranted = reason < 0x80
    this.#changes.answered(isGranted)
    if (!isGranted || replacement.isSecondStep) this.#replacement = undefined
    if (isGranted && replacement.isSecondStep) {
      this.#todo = [...new Set([...replacement.removed, ...this.#todo])]
      for (const filter of replacement.added) this.#replaced.add(filter)
    }
    replacement.isSecondStep = true
    this.#sendNext(nowMs)
  }

  #checkAnswered(check: RunningCheck, reason: number): void {
    const { topic } = check.topics[check.granted.length] ?? {}
    check.awaited--
    if (check.leading-- > 0) return
    if (topic === undefined) return this.#finishCheck(check)
    check.granted.push(reason < 0x80)
    this.events.subscribed(topic, reason < 0x80, true)
  }

  #removeChecked(check: RunningCheck): void {
    check.isRemoved = true
    check.awaited += check.topics.length
    for (const [at, { topic }] of check.topics.entries()) {
      const messageId = packetId + this.maxChecks + at
      const qos = this.#wanted.get(topic)
      // With MQTT 3.1.1, each subscription causes retained messages. So a filter stays as it is.
      if (qos === undefined) this.#link.send({ cmd: 'unsubscribe', messageId, unsubscriptions: [topic] })
      else if (this.#link.version === 4 || this.#mayDouble) check.awaited--
      else this.#link.send({ cmd: 'subscribe', messageId, subscriptions: [{ topic, qos, nl: true, rap: true, rh: 2 }] })
    }
  }

  #finishCheck({ awaited, isEnded }: RunningCheck): void {
    if (awaited > 0 || !isEnded) return
    this.#check = undefined
    this.#state.set(BridgeKey.subscribed, [...this.#wanted.keys()])
  }

  #removeCovered(): void {
    const wanted = this.#wanted
    const plain = (): string[] => [...wanted.keys()].filter((filter) => !filter.startsWith('$share/'))
    for (const narrow of plain()) {
      const wide = plain().find((other) => other !== narrow && filterCovers(other, narrow))
      if (wide === undefined) continue
      wanted.set(wide, Math.max(wanted.get(wide)!, wanted.get(narrow)!) as QoS)
      wanted.delete(narrow)
    }
    const filters = plain().filter((one, _, all) => all.some((other) => other !== one && overlap(one, other)))
    if (this.#mayDouble && filters.length > 0)
      this.#log.warn({ filters }, '`in` entries partly overlap; the remote broker may send their messages twice')
  }

  #sendNext(nowMs: number): void {
    const topic = this.#todo[0]
    if (topic === undefined) return
    const qos = this.#wanted.get(topic)
    this.#sentMs = nowMs
    if (this.#replacement !== undefined) return this.#sendReplacement(this.#replacement)
    if (qos === undefined) return this.#link.send({ cmd: 'unsubscribe', messageId: packetId, unsubscriptions: [topic] })
    if (!this.#refused.has(topic)) this.#active.add(topic)
    // No Local is an error for a shared subscription [MQTT-3.8.3-4].
    this.#subscribe(packetId, topic, qos, !topic.startsWith('$share/'))
  }

  #subscribe(messageId: number, topic: string, qos: QoS, nl: boolean, id?: number): void {
    this.events.subscribing(topic)
    // Mosquitto 2.0.11 would send the retained messages to a shared subscription too.
    const rh = topic.startsWith('$share/') ? 2 : 0
    this.#link.send({ cmd: 'subscribe', messageId, subscriptions: [{ topic, qos, nl, rap: true, rh }], ...withId(id) })
  }
}

/** Whether a message can come once for each of two filters. That of a shared subscription may go to another member. */
function overlap(one: string, other: string): boolean {
  if (one.startsWith('$share/') || other.startsWith('$share/')) return false
  return one.startsWith('$') === other.startsWith('$') && mayOverlap(one, other)
}

function withId(subscriptionIdentifier: number | undefined): { properties?: { subscriptionIdentifier: number } } {
  return subscriptionIdentifier === undefined ? {} : { properties: { subscriptionIdentifier } }
}
