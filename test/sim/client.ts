import { type ClientOptions, connectPacket, type ConnectOptions } from './connect-packet.ts'
import type { SimulationRandom } from './random.ts'
import { OutboundMessages } from './outbound-messages.ts'
import type { SessionHistory, History, PublishOptions } from './history.ts'
import type { Link } from './link.ts'
import type { Publication } from './publication.ts'
import { InboundMessages } from './inbound-messages.ts'
import type { StoreRecords } from './records.ts'
import { type SubscribeOptions, SubscribeRequests } from './subscribe-requests.ts'
import type { SimulatedClock } from './clock.ts'
import { type Received, Wire, type WireEvents } from './wire.ts'

/** The parts of the simulation that a client uses. */
export interface ClientParts {
  readonly time: SimulatedClock
  readonly random: SimulationRandom
  readonly history: History
  readonly records: StoreRecords
  /** Opens a connection to the broker and assigns it to `wire`. */
  readonly dial: (wire: Wire, clientId: string) => void
  /** Whether the broker is running. */
  readonly isUp: () => boolean
  /** Whether the broker is disconnecting all clients. */
  readonly isDraining: () => boolean
  /** Whether the broker has rejected a message while it had as many retained ones as its limit allows. */
  readonly hasReachedRetainedLimit: () => boolean
  /** Reports a violated rule and ends the simulation. */
  readonly fail: (rule: string, what: string) => never
}

/** The longest delay after its expiry within which a session must end: two timer ticks plus clock delays. */
const expirySlackMs = 3000

/** A client that follows the MQTT standard. Its callers decide which packets it sends. */
export class Client implements WireEvents {
  readonly options: ClientOptions
  readonly outbound: OutboundMessages
  readonly receiver: InboundMessages
  readonly subscriber: SubscribeRequests
  session: SessionHistory
  wire: Wire | undefined = undefined
  /** Another client has taken over its client id, so it does not reconnect. */
  takenOver = false
  /** The will of the current connection. */
  will: Publication | undefined = undefined
  /** Called when the connection has closed. */
  onClosed: () => void = () => {}
  /** The number of unacknowledged QoS 1 and 2 messages that the broker accepts. */
  window = 0
  readonly #parts: ClientParts
  #wantsClean = false
  #leaving = false
  #delaysWill = false
  /** The last DISCONNECT ended the session; `#hasEnded`: the broker has read it. */
  #endsSession = false
  #hasEnded = false
  /** The position in the store records when CONNECT was sent. */
  #since = 0
  /** CONNECTs since the last CONNACK. */
  #attempts = 0
  /** The client has received a CONNACK, so a session exists. */
  #known = false
  /** The earliest time at which the broker may have counted the session as offline; Infinity while connected. */
  #offlineMs = Infinity
  /** Earlier connections. */
  readonly #links: Link[] = []
  #stopPings: (() => void) | undefined = undefined

  constructor(options: ClientOptions, parts: ClientParts) {
    this.options = options
    this.#parts = parts
    this.outbound = new OutboundMessages(parts, options.id, options.version)
    this.receiver = new InboundMessages(parts, options)
    this.subscriber = new SubscribeRequests(parts, options.id, options.version)
    this.session = parts.history.newSession(this, options.expirySeconds > 0)
  }

  get online(): boolean {
    return this.wire?.accepted === true && !this.wire.isIgnored && !this.wire.link.isFinished
  }

  /** No request or message is pending. */
  get settled(): boolean {
    return this.outbound.size === 0 && this.subscriber.size === 0 && !this.receiver.busy
  }

  connect({ clean, will, beforeConnack }: ConnectOptions): void {
    const { id, version, expirySeconds } = this.options
    this.vanish()
    // A clean session of MQTT 3.x ends with its connection, so a persistent one never starts clean.
    this.#wantsClean ||= expirySeconds === 0 || (clean && version === 5)
    if (!this.#parts.isUp()) return void this.#parts.time.after(10, () => this.onClosed())
    this.#leaving = false
    if (this.wire) this.#links.push(this.wire.link)
    this.#attempts++
    const wire = (this.wire = new Wire(version, this))
    // CONNACK gives the broker's receive maximum; until then a low limit applies.
    this.window = 2
    this.#parts.dial(wire, id)
    this.receiver.restart()
    this.subscriber.restart()
    if (this.#wantsClean || (!this.session.persistent && this.options.expirySeconds > 0)) this.#newEpoch()
    this.will = will && this.#parts.history.publication(this, will)
    this.#delaysWill = version === 5 && will !== undefined && will.delaySeconds > 0
    this.#since = this.#parts.records.mark
    wire.send(connectPacket(this.options, this.#wantsClean, will, this.will?.payload))
    if (this.#wantsClean) beforeConnack?.()
  }

  /** Publishes a message unless the receive maximum is reached. */
  publish(message: PublishOptions): void {
    if (!this.wire || (message.qos > 0 && this.outbound.size >= this.window)) return
    this.outbound.publish(this.wire, this.#parts.history.publication(this, message))
  }

  subscribe(requested: readonly SubscribeOptions[], subscriptionId: number): void {
    if (this.wire && this.subscriber.size < 10)
      this.subscriber.subscribe(this.wire, this.session, requested, subscriptionId)
  }

  unsubscribe(names: readonly string[]): void {
    if (this.wire && this.subscriber.size < 10) this.subscriber.unsubscribe(this.wire, this.session, names)
  }

  /** Sends DISCONNECT. It discards the will unless `withWill`, and keeps the session unless `endsSession` (MQTT 5). */
  disconnect({ withWill = false, endsSession = false } = {}): void {
    const wire = this.wire
    if (!wire || wire.isIgnored) return
    const v5 = this.options.version === 5
    // In MQTT 3.x, DISCONNECT always discards the will.
    this.#leaving = !withWill || !v5
    this.#endsSession = endsSession && v5
    wire.link.break()
    wire.send({
      cmd: 'disconnect',
      ...(v5 && { reasonCode: withWill ? 4 : 0, ...(endsSession && { properties: { sessionExpiryInterval: 0 } }) }),
    })
    wire.isIgnored = true
    wire.link.finish()
    this.#down()
  }

  /** Another client takes over the client id, which ends this session. */
  markTakenOver(): void {
    this.takenOver = true
    this.session.alive = false
    for (const subscription of this.session.subscriptions)
      subscription.certainTo = Math.min(subscription.certainTo, this.#parts.time.seq)
  }

  /** Closes the sending half of the connection without DISCONNECT, and continues to receive. */
  halfClose(): void {
    this.wire?.link.finish()
    this.#down()
  }

  /**
   * The broker has crashed and may have lost whatever was not durable, including a DISCONNECT.
   * @param lost keys of the lost records, as in `StoreRecords`
   * @param sinceMs the earliest time from which the restarted broker may count the client as offline
   */
  brokerCrashed(lost: ReadonlySet<string>, sinceMs: number): void {
    const { id } = this.options
    this.#offlineMs = Math.min(this.#offlineMs, sinceMs)
    this.#beginAbsence()
    if (!lost.has(`session ${id}`) && !lost.has(`ended ${id}`)) return
    this.#hasEnded = false
    for (const publication of this.#parts.history.publications)
      if (publication.by === this) publication.isWithdrawn = false
  }

  /** Abandons the connection without closing it, so the broker is not notified. */
  vanish(): void {
    const wire = this.wire
    if (!wire || wire.isClosed) return
    if (!wire.isIgnored) this.#leaving = false
    wire.isIgnored = true
    wire.link.vanish()
    this.#down()
  }

  // ── received packets ───────────────────────────────────────────────────────────────────────────────────────────

  packet(wire: Wire, packet: Received): void {
    switch (packet.cmd) {
      case 'connack':
        return this.#accepted(wire, packet)
      case 'publish':
        return this.receiver.publish(wire, packet, this.session)
      case 'pubrel':
        return this.receiver.pubrel(wire, packet)
      case 'puback':
        return this.outbound.puback(wire, packet)
      case 'pubrec':
        return this.outbound.pubrec(wire, packet)
      case 'pubcomp':
        return this.outbound.pubcomp(wire, packet, this.session.persistent)
      case 'suback':
      case 'unsuback':
        return this.subscriber.answered(wire, this.session, packet)
      case 'pingresp':
        return
      case 'disconnect':
        if (this.takenOver && packet.reasonCode === 0x8e) return
        if (this.#parts.isDraining() && packet.reasonCode === 0x8b) return
        return this.fail('sent away', `DISCONNECT 0x${packet.reasonCode?.toString(16)} to ${this.options.id}`)
      default:
        return this.fail('unexpected', `${packet.cmd} to ${this.options.id}`)
    }
  }

  closed(wire: Wire): void {
    const { wasCut, isFinished, isRead } = wire.link
    if (wire === this.wire && !wasCut && !this.takenOver) {
      if (this.#leaving && isRead && this.will) this.will.isWithdrawn = true
      if (this.#endsSession && isRead) this.#hasEnded = true
      if (!isFinished && !this.#parts.isDraining())
        this.fail('closed', `the broker closed the connection of ${this.options.id}`)
    }
    wire.isIgnored = true
    if (wire !== this.wire) return
    this.#down()
    this.onClosed()
  }

  fail(rule: string, what: string): never {
    return this.#parts.fail(rule, what)
  }

  #accepted(wire: Wire, packet: Received): void {
    const { fail, records, time } = this.#parts
    const { id, version, expirySeconds } = this.options
    if (wire.accepted) fail('MQTT-3.2.0-2', `a second CONNACK to ${id}`)
    const code = version === 5 ? packet.reasonCode : packet.returnCode
    if (code !== 0) fail('CONNACK', `${code} to ${id}`)
    wire.accepted = wire.link.established = true
    if (this.session.persistent) {
      const lsn = records.changeLsn(`session ${id}`, this.#since)
      if (lsn === undefined || lsn >= wire.stamp.durable) fail('ack before durable', `CONNACK to ${id}`)
    }
    // CONNACK of MQTT 3.1 has no session present flag.
    const mayBeOver = this.#endsSession || time.now() - this.#offlineMs >= expirySeconds * 1000
    const present = version === 3 ? this.#known && !this.#wantsClean && !mayBeOver : packet.sessionPresent === true
    // The session may have expired, and a CONNECT without an answer may have started another one. Start clean to be
    // certain.
    const mayBeNew = (this.#attempts > 1 || this.#hasAbandonedLink) && mayBeOver
    if (present && this.#known && mayBeNew) {
      this.#wantsClean = true
      return this.connect({ clean: true })
    }
    this.#checkPresent(present, wire.stamp.ms)
    if (!present) {
      if (!this.#wantsClean) this.#newEpoch()
      for (const session of this.#parts.history.sessions)
        if (session.client.options.id === id && session !== this.session && session.endSeq === Infinity)
          session.endSeq = time.seq
    }
    this.#wantsClean = expirySeconds === 0
    this.#known = this.session.persistent || expirySeconds === 0
    this.#attempts = 0
    this.#endsSession = this.#hasEnded = false
    wire.aliasMaximum = (packet.properties?.topicAliasMaximum as number | undefined) ?? 0
    this.#offlineMs = Infinity
    const absence = this.session.absences.at(-1)
    if (absence?.toSeq === Infinity) Object.assign(absence, { toSeq: time.seq, toMs: time.now() })
    this.window = Math.min(20, (packet.properties?.receiveMaximum as number | undefined) ?? 20)
    if (present) this.outbound.resume(wire)
    this.#stopPings = this.#pings(wire)
  }

  /** Whether an earlier CONNECT, delayed by a hook, was still pending when the last connection ended. */
  get #hasAbandonedLink(): boolean {
    const lastMs = this.#links.at(-1)?.overMs ?? Infinity
    return this.#links.slice(0, -1).some(({ overMs }) => overMs > lastMs)
  }

  /** Checks the session present flag [MQTT-3.2.2-2, -3]. */
  #checkPresent(present: boolean, saidMs: number): void {
    const { fail, time } = this.#parts
    const { id, expirySeconds } = this.options
    if (this.#wantsClean) {
      if (present) fail('MQTT-3.2.2-2', `a session present for ${id}, which wanted a clean start`)
      return
    }
    if (!this.#known) {
      if (present && this.#attempts === 1) fail('MQTT-3.2.2-2', `a session present for ${id}, which is new`)
      return
    }
    if (present && this.#hasEnded) fail('session kept', `${id} had asked for its end`)
    if (this.#endsSession) return
    const nowMs = time.now()
    if (!present && nowMs - this.#offlineMs < expirySeconds * 1000)
      fail('session lost', `${id} was offline for ${nowMs - this.#offlineMs} ms of ${expirySeconds} s`)
    const surelyMs = saidMs - (this.#links.at(-1)?.overMs ?? Infinity)
    if (present && surelyMs > expirySeconds * 1000 + expirySlackMs)
      fail('session kept', `${id} was offline for ${surelyMs} ms of ${expirySeconds} s`)
  }

  /** Starts a new session and discards the in-flight messages. */
  #newEpoch(): void {
    this.session.alive = false
    const { version, expirySeconds } = this.options
    // A clean session of 3.x ends with its connection.
    this.session = this.#parts.history.newSession(this, expirySeconds > 0 && (version === 5 || !this.#wantsClean))
    this.outbound.drop()
    this.receiver.drop()
  }

  #beginAbsence(): void {
    const { absences } = this.session
    const { time } = this.#parts
    if (absences.at(-1)?.toSeq !== Infinity)
      absences.push({ fromSeq: time.seq, fromMs: time.now(), toSeq: Infinity, toMs: Infinity })
  }

  #down(): void {
    this.#beginAbsence()
    this.#stopPings?.()
    // Without DISCONNECT, the broker publishes the will when it detects the closed connection [MQTT-3.1.2-8].
    if (this.will && this.wire?.accepted && !this.#leaving && !this.#delaysWill) this.will.isDue = true
    this.#offlineMs = Math.min(this.#offlineMs, this.wire?.link.brokenMs ?? Infinity)
  }

  #pings(wire: Wire): () => void {
    const { keepAliveSeconds } = this.options
    if (keepAliveSeconds === 0) return () => {}
    return this.#parts.time.every(keepAliveSeconds * 500, () => wire.send({ cmd: 'pingreq' }))
  }
}
