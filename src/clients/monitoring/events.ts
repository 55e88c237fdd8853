import type { Clock } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { MessageProblem } from '../../sessions/ledger.ts'
import type { Client } from '../connections/client.ts'
import type { Observer } from './observer.ts'
import type { EventType } from './event-types.ts'
import { cutText } from '../../base/message/own-text.ts'

/** Something rare that has happened to a client or a message. Texts of clients are cut to `maxText` characters. */
export interface BrokerEvent {
  /** Grows with each event, also across restarts. */
  readonly number: number
  /** Unix time in milliseconds. */
  readonly wallMs: number
  readonly type: EventType
  /** Empty: no client is known. */
  readonly client: string
  /** Undefined: the client has none, or it is not known to exist. */
  readonly user?: string | undefined
  readonly tenant?: string | undefined
  /** Address and port of the client. */
  readonly remote?: string | undefined
  /** `taken-over`: the address that has the client id now, or `node NAME` if the client is connected there. */
  readonly by?: string | undefined
  /** `refused`: what the client has sent. */
  readonly packet?: 'CONNECT' | 'SUBSCRIBE' | 'PUBLISH' | undefined
  /** Topic, or filter of SUBSCRIBE. */
  readonly topic?: string | undefined
  readonly reason?: string | undefined
  /** For refusals, disconnects by the broker and sessions that end for lack of an expiry: the cause as a sentence, with the value at fault. */
  readonly detail?: string | undefined
  /** For the same events, and some warnings: the configuration key or the command that changes the outcome. */
  readonly remedy?: string | undefined
  /** How often it happened: the repetitions of an event within a second are one more event. */
  readonly count: number
}

/** What the log and the events say about a refusal or a disconnect by the broker. */
export interface RefusalReport extends Pick<BrokerEvent, 'client' | 'user' | 'tenant' | 'remote' | 'packet' | 'topic'> {
  readonly detail: string
  readonly remedy: string
}

export interface EventQuery {
  /** Only later events; undefined: the latest ones. */
  readonly after?: number | undefined
  readonly type?: EventType | undefined
  readonly client?: string | undefined
  readonly limit: number
}

export interface EventPage {
  /** Oldest first. */
  readonly events: readonly BrokerEvent[]
  /** `after` for the next page. */
  readonly next: number
  /** Events after the requested position have been overwritten. */
  readonly missed: boolean
}

type EventFields = Omit<BrokerEvent, 'number' | 'wallMs' | 'count'>

/** Size of each ring. Connections and messages have separate ones, so that neither kind overwrites the other. */
const ringEvents = 4096
/** Longer texts of clients are cut, so that the memory is bounded. */
export const maxText = 500
const windowMs = 1000
/** In one window: different events of messages for one client, and for all. What is above is only counted. */
const maxPerClient = 8
const maxPerWindow = 200

class EventRing {
  readonly #events: BrokerEvent[] = []
  #oldest = 0
  /** Number of the last event that was overwritten. */
  forgotten = 0

  add(event: BrokerEvent): void {
    if (this.#events.length < ringEvents) return void this.#events.push(event)
    this.forgotten = this.#events[this.#oldest]!.number
    this.#events[this.#oldest] = event
    this.#oldest = (this.#oldest + 1) % ringEvents
  }

  /** Latest first. */
  *latest(): Generator<BrokerEvent> {
    const { length } = this.#events
    for (let at = length - 1; at >= 0; at--) yield this.#events[(this.#oldest + at) % length]!
  }
}

/** A refusal or loss in the current window, and how often it was repeated. */
interface Repeated {
  /** Topic or address. */
  readonly subject: string | undefined
  readonly fields: EventFields
  more: number
}

/**
 * The latest events of a broker, in bounded memory, and the events for the host program (`Observer`).
 *
 * A client can cause a loss with each message. So the first one is recorded at once, and its repetitions are one event
 * at the end of the second:
 *
 *   lost lost lost lost │ lost …        ─▶ dropped ×1, dropped ×3 │ dropped ×1 …
 */
export class EventLog {
  readonly #clock: Pick<Clock, 'now' | 'wall' | 'endOfTurn'>
  readonly #observer: Observer
  readonly #connections = new EventRing()
  readonly #messages = new EventRing()
  /** By session key. */
  readonly #window = new Map<string, Repeated[]>()
  #windowEvents = 0
  #windowEndMs = 0
  /** The numbers of events in this window that were not recorded one by one. */
  readonly #others = new Map<EventType, number>()
  #last: number

  constructor(clock: Pick<Clock, 'now' | 'wall' | 'endOfTurn'>, observer: Observer) {
    this.#clock = clock
    this.#observer = observer
    // Higher than all numbers before a restart, because there are fewer than a thousand events in a millisecond.
    this.#last = Math.floor(clock.wall()) * 1000
  }

  connected(client: Client): void {
    const { clientId: id, username, remote, topicPrefix } = client
    const tenant = topicPrefix?.tenant
    this.#add({ type: 'connected', client: id, tenant, remote })
    if (!client.listener.isProgram) this.#observer.connected?.({ id, username, tenant, remote })
  }

  /** @param report undefined: the client or the network has ended the connection */
  disconnected(
    { clientId: id, remote, topicPrefix, listener }: Client,
    reason: string,
    report?: Pick<RefusalReport, 'detail' | 'remedy'>,
  ): void {
    this.#add({ type: 'disconnected', client: id, tenant: topicPrefix?.tenant, remote, reason, ...report })
    if (!listener.isProgram) this.#observer.disconnected?.({ id, reason })
  }

  /** @param by address or node that has the client id now */
  takenOver(before: Client, by: string): void {
    const { clientId: client, topicPrefix, remote } = before
    this.#add({ type: 'taken-over', client, tenant: topicPrefix?.tenant, remote, by })
  }

  /** A connection, a subscription or a message is refused. */
  refused(report: RefusalReport, reason: string, type: 'refused' | 'dropped' | 'dead-letter' = 'refused'): void {
    const key = report.tenant === undefined ? report.client : `${report.tenant}\0${report.client}`
    const subject = report.packet === 'CONNECT' ? report.remote : report.topic
    if (!this.#isRepeated(type, key, reason, subject)) this.#addFirst(key, subject, { type, ...report, reason })
  }

  /** A subscription is accepted, but does not do what its client probably expects. @param key session key */
  subscriptionWarning(key: string, topic: string, reason: string, remedy?: string): void {
    if (this.#isRepeated('warning', key, reason, topic)) return
    const common = { client: clientIdOf(key), tenant: tenantOf(key), topic, reason, remedy }
    this.#addFirst(key, topic, { type: 'warning', packet: 'SUBSCRIBE', ...common })
  }

  /** A client does not handle its messages correctly. @param key session key */
  deliveryWarning(key: string, reason: string, remedy: string): void {
    if (this.#isRepeated('warning', key, reason, undefined)) return
    this.#addFirst(key, undefined, { type: 'warning', client: clientIdOf(key), tenant: tenantOf(key), reason, remedy })
  }

  /** A message was refused, or did not reach a subscriber. @param key session key or client id @param isKept as a dead letter */
  lost(problem: MessageProblem, key: string, message: Message | undefined, isKept = false): void {
    if (this.#observer.lost) this.#notifyLost(problem, key, message, isKept)
    const type = isKept ? 'dead-letter' : 'dropped'
    const topic = message?.topic.name
    if (refusals.has(problem) || this.#isRepeated(type, key, problem, topic)) return
    const common = { client: clientIdOf(key), tenant: tenantOf(key), topic: message?.topic.shown }
    this.#addFirst(key, topic, { type, ...common, reason: problem })
  }

  /** At the end of the turn: the observer may publish, which must not happen in the middle of a delivery. */
  #notifyLost(problem: MessageProblem, key: string, message: Message | undefined, isKept: boolean): void {
    this.#clock.endOfTurn(() => this.#observer.lost?.(problem, clientIdOf(key), message?.topic.name ?? '', isKept))
  }

  /** @param limit its key in the configuration, or what has no space */
  limitReached(limit: string, client = '', topic?: string): void {
    this.#add({ type: 'limit', client, topic, reason: limit })
  }

  /** An abandoned session gives way. @param key session key @param limit what has no space */
  sessionRemoved(key: string, user: string | undefined, limit: string, detail: string, remedy: string): void {
    if (this.#isRepeated('session-removed', key, limit, undefined)) return
    const common = { client: clientIdOf(key), tenant: tenantOf(key), user, reason: limit, detail, remedy }
    this.#addFirst(key, undefined, { type: 'session-removed', ...common })
  }

  /** Records the repetitions of the last second. */
  tick(): void {
    if (this.#windowEvents === 0 || this.#clock.now() < this.#windowEndMs) return
    this.#windowEvents = 0
    for (const repeated of this.#window.values())
      for (const { fields, more } of repeated) if (more > 0) this.#add(fields, more)
    this.#window.clear()
    for (const [type, count] of this.#others) this.#add({ type, client: '', reason: 'various' }, count)
    this.#others.clear()
  }

  read({ after, type, client, limit }: EventQuery): EventPage {
    const found: BrokerEvent[] = []
    for (const ring of [this.#connections, this.#messages]) {
      let fromRing = 0
      for (const event of ring.latest()) {
        if (after === undefined ? fromRing >= limit : event.number <= after) break
        if ((type !== undefined && event.type !== type) || (client !== undefined && event.client !== client)) continue
        fromRing++
        found.push(event)
      }
    }
    found.sort((a, b) => a.number - b.number)
    const events = after === undefined ? found.slice(-limit) : found.slice(0, limit)
    const isComplete = events.length === found.length || after === undefined
    const forgotten = Math.max(this.#connections.forgotten, this.#messages.forgotten)
    return {
      events,
      next: isComplete ? this.#last : events.at(-1)!.number,
      missed: after !== undefined && after < forgotten,
    }
  }

  /** Counts a problem if it is already in this window, or if there are too many. @param subject topic or address */
  #isRepeated(type: EventType, key: string, problem: string, subject: string | undefined): boolean {
    if (this.#windowEvents < maxPerWindow) {
      const known = this.#window.get(key)
      if (known === undefined) return false
      for (const one of known)
        if (one.fields.reason === problem && one.subject === subject && one.fields.type === type) {
          one.more++
          return true
        }
      if (known.length < maxPerClient) return false
    }
    this.#others.set(type, (this.#others.get(type) ?? 0) + 1)
    return true
  }

  #addFirst(key: string, subject: string | undefined, fields: EventFields): void {
    if (this.#windowEvents++ === 0) this.#windowEndMs = this.#clock.now() + windowMs
    this.#window.getOrInsert(key, []).push({ subject, fields, more: 0 })
    this.#add(fields)
  }

  #add(fields: EventFields, count = 1): void {
    const { type, packet, client, topic, reason } = fields
    const ofMessage =
      packet === undefined ? type === 'dropped' || type === 'dead-letter' || type === 'limit' : packet !== 'CONNECT'
    const ring = ofMessage ? this.#messages : this.#connections
    // With a spread, V8 would build each event field by field, which takes longer than opening a session.
    ring.add({
      number: ++this.#last,
      wallMs: Math.floor(this.#clock.wall()),
      type,
      client: cutText(client, maxText),
      user: fields.user,
      tenant: fields.tenant,
      remote: fields.remote,
      by: fields.by,
      packet,
      topic: topic && cutText(topic, maxText),
      reason: reason && cutText(reason, 2 * maxText),
      detail: fields.detail,
      remedy: fields.remedy,
      count,
    } satisfies Record<keyof BrokerEvent, unknown>)
  }
}

/** `Refusals` reports these problems, with their causes. */
const refusals: ReadonlySet<MessageProblem> = new Set([
  'not-authorized',
  'quota-exceeded',
  'over-rate',
  'invalid-topic',
  'transaction-failed',
  'withdrawn',
])
