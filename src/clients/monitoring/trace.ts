import type { Clock } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import type { ConnectPacket, SubscribePacket, UnsubscribePacket } from '../../mqtt/packets.ts'
import { neverExpires } from '../../mqtt/session-expiry.ts'
import { reasonName } from '../../base/message/reason.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { losses, type MessageProblem } from '../../sessions/ledger.ts'
import type { LossCounts } from '../../sessions/losses.ts'
import { packetIdOf, seqOfPacketId } from '../../sessions/ring.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { Session } from '../../sessions/session.ts'
import { Entry, type Store } from '../../store/port.ts'
import type { MqttClient } from '../connections/mqtt-client.ts'
import { type Client, clientOfPublisher } from '../connections/client.ts'
import type { Publisher } from '../../base/message/publisher.ts'

export const traceKinds = ['client', 'topic', 'ip'] as const

/** What a trace follows. */
export interface TraceTarget {
  readonly kind: (typeof traceKinds)[number]
  /** A client id, a topic filter or an address. */
  readonly value: string
}

/** One packet or decision. Texts of clients are cut. */
export interface TraceStep {
  readonly number: number
  readonly wallMs: number
  /** `sent`, `queued`, `dead-letter` and `dropped` say what happened to the copy for `client`. */
  readonly step:
    | ('CONNECT' | 'SUBSCRIBE' | 'UNSUBSCRIBE' | 'PUBLISH' | 'PUBACK' | 'PUBREC' | 'PUBCOMP')
    | ('accepted' | 'closed' | 'routed' | 'sent' | 'queued' | 'dead-letter' | 'dropped' | 'refused')
  readonly client: string
  readonly remote?: string | undefined
  readonly topic?: string | undefined
  readonly qos?: number | undefined
  readonly detail?: string | undefined
  /** Only if the trace was started for payloads. */
  readonly payload?: string | undefined
}

const maxTraces = 10
/** Steps in the buffer of each trace. */
const maxSteps = 2000
const maxText = 500
/** Messages whose topics are remembered until their acknowledgement. */
const maxSent = 10_000
/** Recipients of one message that are shown one by one. */
const maxRecipients = 100
/** A trace ends when nobody has read it for so long. */
const unreadMs = 30_000

/** The steps that match one target. */
class Trace {
  steps: TraceStep[] = []
  forgotten = 0
  readMs: number

  constructor(
    readonly target: TraceTarget,
    public endMs: number,
    public payloads: boolean,
    nowMs: number,
  ) {
    this.readMs = nowMs
  }

  wants(clientId: string, address: string | undefined, topic: string | undefined): boolean {
    const { kind, value } = this.target
    if (kind === 'topic') return topic !== undefined && topicMatches(value, topic)
    return kind === 'client' ? clientId === value : address === value
  }
}

export interface TraceParts {
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly store: Pick<Store, 'read'>
}

/** What happens to one recipient: compared after the delivery. */
interface TracedRecipient {
  readonly session: Session
  readonly qos: number
  /** `outbox.next` before the delivery; -1: there was no outbox. */
  readonly next: number
  readonly losses: LossCounts | undefined
  readonly deadLetters: number
  readonly copies: number
}

/**
 * Records packets and decisions for operators. `active` is false without a trace, and the path of a message checks
 * nothing else.
 */
export class Tracing {
  active = false
  readonly #parts: TraceParts
  readonly #traces = new Map<string, Trace>()
  #last: number
  /** Topics of messages that were sent during a trace, by client and packet id. */
  readonly #sent = new Map<string, string>()
  /** The message that is being delivered. `beginRoute` records its losses, so `lost` ignores them. */
  #routed: Message | undefined = undefined

  constructor(parts: TraceParts) {
    this.#parts = parts
    this.#last = Math.floor(parts.clock.wall()) * 1000
  }

  /** Starts a trace, or prolongs it. False: there are too many. */
  start(target: TraceTarget, seconds: number, payloads: boolean): boolean {
    const key = keyOf(target)
    const nowMs = this.#parts.clock.now()
    const known = this.#traces.get(key)
    if (known === undefined && this.#traces.size >= maxTraces) return false
    const trace = known ?? new Trace(target, 0, false, nowMs)
    trace.endMs = Math.max(trace.endMs, nowMs + seconds * 1000)
    trace.payloads ||= payloads
    trace.readMs = nowMs
    this.#traces.set(key, trace)
    this.active = true
    return true
  }

  /** Steps after a position. `running`: false when the trace has ended or was never started here. */
  read(target: TraceTarget, after: number) {
    const trace = this.#traces.get(keyOf(target))
    if (trace === undefined) return { steps: [], next: this.#last, missed: false, running: false }
    trace.readMs = this.#parts.clock.now()
    const steps = trace.steps.filter(({ number }) => number > after)
    return { steps, next: this.#last, missed: trace.forgotten > after && after > 0, running: true }
  }

  /** Ends traces whose time is over, or that nobody reads. */
  tick(nowMs: number): void {
    if (!this.active) return
    for (const [key, { endMs, readMs }] of this.#traces)
      if (nowMs >= endMs || nowMs - readMs >= unreadMs) this.#traces.delete(key)
    this.active = this.#traces.size > 0
    if (!this.active) this.#sent.clear()
  }

  // ── packets ────────────────────────────────────────────────────────────────────────────────────────────────────

  connect(client: MqttClient, { clean, keepAliveSeconds, sessionExpirySeconds, will }: ConnectPacket): void {
    const expiry = neverExpires(sessionExpirySeconds) ? 'never' : `${sessionExpirySeconds} s`
    const flags = `clean ${clean}, keep alive ${keepAliveSeconds} s, session expiry ${expiry}`
    const user = client.username === undefined ? '' : `, user ${client.username}`
    this.#add(client, 'CONNECT', {
      detail: `MQTT ${versions[client.version]}, ${flags}${user}${will ? ', with a last will' : ''}`,
    })
  }

  accepted(client: MqttClient, present: boolean): void {
    this.#add(client, 'accepted', { detail: present ? 'the session continues' : 'a new session' })
  }

  closed(client: MqttClient, why: string): void {
    this.#add(client, 'closed', { detail: why })
  }

  subscribe(client: MqttClient, { entries }: SubscribePacket): void {
    const detail = entries.map(({ filter, qos }) => `${filter} (QoS ${qos})`).join(', ')
    this.#add(client, 'SUBSCRIBE', { detail })
  }

  unsubscribe(client: MqttClient, { filters }: UnsubscribePacket): void {
    this.#add(client, 'UNSUBSCRIBE', { detail: filters.join(', ') })
  }

  /** An acknowledgement from a client, before it is handled. */
  acknowledged(client: MqttClient, step: 'PUBACK' | 'PUBREC' | 'PUBCOMP', packetId: number, reason: number): void {
    const topic = client.session && this.#topicOf(client.session, packetId)
    const detail = `packet id ${packetId}${reason === 0 ? '' : `, ${reasonName(reason)}`}`
    this.#add(client, step, { topic, detail })
    if (step !== 'PUBREC') this.#sent.delete(`${packetId} ${client.session?.clientId ?? ''}`)
  }

  /** A message was refused, or did not reach a subscriber after it was queued. */
  lost(problem: MessageProblem, key: string, message: Message | undefined, isKept: boolean): void {
    if (message !== undefined && message === this.#routed) return
    const step = isKept ? 'dead-letter' : (losses as readonly string[]).includes(problem) ? 'dropped' : 'refused'
    this.#record(clientIdOf(key), undefined, { step, topic: message?.topic.shown, detail: problem }, message)
  }

  // ── the path of a message ───────────────────────────────────────────────────────────────────────────────────────

  /**
   * Call it before a message is routed, and call its result afterwards, which records what has happened to each recipient.
   * @param from undefined: the broker itself or another node
   */
  beginRoute(message: Message, from: Publisher | undefined, match: Match<LocalSubscriber>): () => void {
    const { topic, qos, retain, payloadLength, firstNode } = message
    const recipients: TracedRecipient[] = []
    for (const { subscriber, own, qos: granted } of match.deliveries) {
      if (recipients.length >= maxRecipients) break
      if (subscriber instanceof Session && (subscriber !== from || own !== undefined))
        recipients.push(recipientOf(subscriber, Math.min(qos, granted)))
    }
    for (const group of match.groups) {
      const member = group.peekFor(message, message.persistent)
      if (member?.subscriber instanceof Session && recipients.length < maxRecipients)
        recipients.push(recipientOf(member.subscriber, Math.min(qos, member.qos)))
    }
    const common = { topic: topic.shown, qos }
    const involved = recipients.map(({ session }) => session)
    const traces = [...this.#traces.values()].filter(
      (trace) => wants(trace, from, topic.shown) || involved.some((session) => wants(trace, session, topic.shown)),
    )
    const add = (session: Publisher | undefined, fields: Omit<StepFields, 'topic' | 'qos'>): void => {
      for (const trace of traces) this.#append(trace, clientFieldsOf(session), { ...common, ...fields }, message)
    }
    add(from, {
      step: 'PUBLISH',
      detail: `${payloadLength} bytes${retain ? ', retain' : ''}${firstNode === undefined ? '' : `, from node ${firstNode}`}`,
    })
    const outer = this.#routed
    this.#routed = message
    return () => {
      this.#routed = outer
      const count = match.deliveries.length + match.groups.length
      add(from, { step: 'routed', detail: `${count} ${count === 1 ? 'recipient' : 'recipients'} on this node` })
      for (const recipient of recipients) {
        // Another node may serve the shared subscription.
        if (recipient.session.copies === recipient.copies) continue
        add(recipient.session, outcomeOf(recipient))
        if (traces.length > 0 && recipient.qos > 0) this.#remember(recipient.session, topic.shown)
      }
    }
  }

  /** Gives a retained message to a new subscription, and records what happens to it. See `Session.deliver`. */
  deliverRetained(session: Session, message: Message, delivery: Delivery<LocalSubscriber>): boolean {
    if (!this.active) return session.deliverUnfiltered(message, delivery, true)
    const endCopy = this.beginCopy(session, message, Math.min(message.qos, delivery.qos), 'retained')
    const isRecorded = session.deliverUnfiltered(message, delivery, true)
    endCopy()
    return isRecorded
  }

  /** As `beginRoute`, for a message that only one session gets. */
  beginCopy(session: Session, message: Message, qos: number, kind: 'retained' | 'command'): () => void {
    const topic = message.topic.shown
    const recipient = recipientOf(session, qos)
    this.#routed = message
    return () => {
      this.#routed = undefined
      if (session.copies === recipient.copies) return
      const { step, detail } = outcomeOf(recipient)
      const fields = { step, topic, qos, detail: detail ? `${kind}, ${detail}` : kind }
      for (const trace of this.#traces.values()) {
        if (!wants(trace, session, topic)) continue
        this.#append(trace, clientFieldsOf(session), fields, message)
        if (qos > 0 && step !== 'dropped' && step !== 'dead-letter') this.#remember(session, topic)
      }
    }
  }

  /** Sessions that end with their connection do not keep messages that were sent. */
  #remember({ clientId, outbox }: Session, topic: string): void {
    if (outbox === undefined || outbox.next === outbox.head || this.#sent.size >= maxSent) return
    this.#sent.set(`${packetIdOf(outbox.next - 1)} ${clientId}`, cut(topic))
  }

  #topicOf(session: Session, packetId: number): string | undefined {
    const { outbox, number, clientId } = session
    if (outbox === undefined) return undefined
    const sent = this.#sent.get(`${packetId} ${clientId}`)
    if (sent !== undefined) return sent
    const seq = seqOfPacketId(packetId, outbox.head)
    if (seq >= outbox.next) return undefined
    const lsn = outbox.lsnOf(seq)
    const message =
      outbox.messageAt(seq)?.message ?? (lsn === 0 ? undefined : this.#parts.store.read(lsn, number, seq)?.message)
    return message?.topic.shown
  }

  #add(client: MqttClient, step: TraceStep['step'], fields: Omit<StepFields, 'step'>): void {
    this.#record(client.clientId, client, { step, ...fields }, undefined)
  }

  #record(clientId: string, client: MqttClient | undefined, fields: StepFields, message: Message | undefined): void {
    const clientFields = { client: clientId, remote: client?.remote }
    for (const trace of this.#traces.values())
      if (trace.wants(clientId, client && hostOf(client), fields.topic))
        this.#append(trace, clientFields, fields, message)
  }

  #append(
    trace: Trace,
    clientFields: Pick<TraceStep, 'client' | 'remote'>,
    fields: StepFields,
    message: Message | undefined,
  ): void {
    const { steps } = trace
    if (steps.length >= maxSteps) {
      // Half at once: removing one by one would move all others each time.
      trace.forgotten = steps[maxSteps / 2 - 1]!.number
      trace.steps = steps.slice(maxSteps / 2)
    }
    const hasPayload = trace.payloads && message !== undefined && fields.step === 'PUBLISH'
    trace.steps.push({
      number: ++this.#last,
      wallMs: Math.floor(this.#parts.clock.wall()),
      ...fields,
      client: cut(clientFields.client),
      remote: clientFields.remote,
      topic: cut(fields.topic),
      detail: cut(fields.detail),
      ...(hasPayload && { payload: payloadText(message) }),
    })
  }
}

type StepFields = Omit<TraceStep, 'number' | 'wallMs' | 'client' | 'remote' | 'payload'>

const versions = { 3: '3.1', 4: '3.1.1', 5: '5.0' } as const

function keyOf({ kind, value }: TraceTarget): string {
  return `${kind} ${value}`
}

function wants(trace: Trace, session: Publisher | undefined, topic: string): boolean {
  const connection = clientOfPublisher(session)
  return trace.wants(clientIdOf(session?.clientId ?? ''), connection && hostOf(connection), topic)
}

function clientFieldsOf(session: Publisher | undefined): Pick<TraceStep, 'client' | 'remote'> {
  return { client: clientIdOf(session?.clientId ?? ''), remote: clientOfPublisher(session)?.remote }
}

function recipientOf(session: Session, qos: number): TracedRecipient {
  return {
    session,
    qos,
    next: session.outbox?.next ?? -1,
    losses: session.losses && { ...session.losses },
    deadLetters: session.deadLetters,
    copies: session.copies,
  }
}

/** What has changed in the session since `recipientOf`. */
function outcomeOf({
  session,
  qos,
  next,
  losses: before,
  deadLetters,
}: TracedRecipient): Pick<StepFields, 'step' | 'detail'> {
  const { outbox, losses: after } = session
  if (qos > 0 && outbox !== undefined && outbox.next > Math.max(next, next < 0 ? outbox.head : 0)) {
    const isWaiting = (outbox.entryOf(outbox.next - 1) & Entry.stateBits) === Entry.waiting
    const detail = `${outbox.waiting} waiting, ${outbox.unacked} of ${outbox.window} in flight`
    return { step: isWaiting ? 'queued' : 'sent', detail }
  }
  if (session.deadLetters > deadLetters) return { step: 'dead-letter' }
  const loss = after && losses.find((one) => after[one] > (before?.[one] ?? 0))
  return loss === undefined ? { step: 'sent' } : { step: 'dropped', detail: loss }
}

function cut<Text extends string | undefined>(text: Text): Text {
  if (text === undefined || text.length <= maxText) return text
  return `${Buffer.from(text.slice(0, maxText)).toString()}…` as Text
}

/** The address without the port. */
function hostOf({ remote }: Client): string {
  return remote.slice(0, remote.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1')
}

/** As text, if it is UTF-8, otherwise in hexadecimal. */
function payloadText(message: Message): string {
  const bytes = message.payload().subarray(0, maxText)
  const text = Buffer.from(bytes).toString()
  // The last character may be incomplete.
  return text.slice(0, -1).includes('\ufffd') ? Buffer.from(bytes).toString('hex') : text
}
