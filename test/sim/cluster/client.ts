import mqttPacket from 'mqtt-packet'
import type { Store } from '../../../src/store/port.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import { idOf } from '../publication.ts'
import { type Received, Wire, type WireEvents } from '../wire.ts'
import type { Delivery, SubscriptionHistory, SessionHistory, Publication, PublicationOptions } from './history.ts'
import type { ClusterSimulation } from './simulation.ts'

export interface SimulatedClientOptions {
  readonly id: string
  readonly version: 4 | 5
  /** 0: the session ends with the connection; `persistentSeconds`: it outlives the simulation. */
  readonly expirySeconds: number
}

export const persistentSeconds = 100_000

export interface ConnectOptions {
  readonly clean: boolean
  readonly will?: PublicationOptions & { readonly delaySeconds: number }
}

interface Flight {
  readonly packetId: number
  readonly publication: Publication
  released: boolean
}

interface Request {
  readonly cmd: 'suback' | 'unsuback'
  readonly subscriptions: readonly SubscriptionHistory[]
  readonly sentMs: number
  readonly reachedNodes: ReachedNodes
}

/** The nodes that can learn of a change at a node, with the number of link failures so far. */
type ReachedNodes = ReadonlyMap<NodeId, number>

/** An earlier connection. Session expiry and will delay count from its end. */
interface EarlierConnection {
  readonly wire: Wire
  /** A will with a delay that was not discarded. */
  readonly will: Publication | undefined
  readonly willDelayMs: number
}

const windowMessages = 20
/** After this time all nodes know of a new session. */
const claimSpreadMs = 200
/** The tolerance for anything that happens after a timeout. */
const toleranceMs = 2500

/**
 * A client that follows the MQTT standard and connects to different nodes. Its callers decide which packets it sends.
 */
export class SimulatedClient implements WireEvents {
  session: SessionHistory
  wire: Wire | undefined
  /** The current node, or the last one that it tried. */
  node: NodeId = ''
  /** The number of refused connections. */
  refusals = 0
  /** The cluster knows the session. */
  #known = false
  /** The session must not be continued by a later one [MQTT-3.1.2-6]. */
  #passes = false
  #attempts = 0
  /** What brokers have written to each connection, and how many of those came before the last clean start. */
  readonly #written: Buffer[][] = []
  #beforeCleanStart = 0
  #wantsClean = false
  #leaving = false
  /** Of the node to which it has sent DISCONNECT, and the ends of the logs that record the removal of its wills. */
  #leftStore: Store | undefined
  readonly #withdrawals: { readonly will: Publication; readonly store: Store; readonly lsn: number }[] = []
  /** A CONNECT with a clean start is pending. */
  #cleans = false
  /** A CONNECT was abandoned: it may create a session later than the next one does at another node. */
  #mayHaveBegun = false
  #will: Publication | undefined
  #willDelayMs = 0
  #earlier: EarlierConnection | undefined
  #enteredMs = 0
  #enteredSeq = 0
  /** When it was last accepted. */
  #acceptedMs = -Infinity
  #reachedNodes: ReachedNodes = new Map()
  readonly #outbound = new Map<number, Flight>()
  readonly #unreleased = new Map<number, Publication | undefined>()
  readonly #requests = new Map<number, Request>()
  #lastId = 0
  #lastRequest = 100

  constructor(
    readonly options: SimulatedClientOptions,
    readonly simulation: ClusterSimulation,
  ) {
    this.session = simulation.history.newSession(this, this.isLasting)
  }

  get isLasting(): boolean {
    return this.options.expirySeconds === persistentSeconds
  }

  get online(): boolean {
    return this.wire?.accepted === true && !this.wire.isIgnored
  }

  get settled(): boolean {
    return this.online && this.#outbound.size === 0 && this.#requests.size === 0
  }

  /** Whether it waits for CONNACK. */
  get isEntering(): boolean {
    return this.wire !== undefined && !this.wire.isIgnored && !this.wire.accepted
  }

  // ── actions ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Connects to a running node. @param abandons abandons the current connection without closing it */
  connect(node: NodeId, { clean, will }: ConnectOptions, abandons = false): void {
    const { simulation, options } = this
    const { id, version, expirySeconds } = options
    if (this.wire?.accepted) this.#rememberConnection(this.wire)
    this.abandon(abandons)
    this.#wantsClean ||= clean || expirySeconds === 0
    this.#leaving = false
    this.#attempts++
    this.node = node
    this.#enteredMs = simulation.time.now()
    this.#enteredSeq = simulation.time.seq
    const wire = (this.wire = new Wire(version, this))
    simulation.dial(wire, id, node)
    if (clean) this.#beforeCleanStart = this.#written.length
    this.#written.push((wire.link.written = []))
    this.#requests.clear()
    if (this.#wantsClean || this.#passes) this.#begin()
    this.#passes = false
    this.#cleans ||= this.#wantsClean
    this.#will = will && simulation.history.publication(this, will, true)
    this.#willDelayMs = version === 5 ? (will?.delaySeconds ?? 0) * 1000 : 0
    if (this.#will) this.#addressed(this.#will)
    this.#reachedNodes = this.#reachableNodes()
    wire.send({
      cmd: 'connect',
      clientId: id,
      protocolId: 'MQTT',
      protocolVersion: version,
      clean: this.#wantsClean,
      keepalive: 0,
      ...(version === 5 && { properties: { sessionExpiryInterval: expirySeconds } }),
      ...(will && {
        will: {
          topic: will.topic,
          qos: will.qos,
          retain: will.retain,
          payload: this.#will!.payload,
          ...(version === 5 && { properties: { willDelayInterval: will.delaySeconds } }),
        },
      }),
    })
  }

  publish(wanted: PublicationOptions): void {
    const { wire } = this
    if (!this.online || (wanted.qos > 0 && this.#outbound.size >= windowMessages)) return
    const publication = this.simulation.history.publication(this, wanted)
    if (wanted.qos === 0) return this.#send(wire!, publication, 0, false)
    do this.#lastId = (this.#lastId % 40) + 1
    while (this.#outbound.has(this.#lastId))
    this.#outbound.set(this.#lastId, { packetId: this.#lastId, publication, released: false })
    this.#send(wire!, publication, this.#lastId, false)
  }

  subscribe(name: string, qos: 0 | 1 | 2, bringsRetained: boolean): void {
    if (!this.online) return
    const { session, node, simulation } = this
    this.#leaves(name)
    const [, group, filter] = /^\$share\/([^/]+)\/(.+)$/.exec(name) ?? []
    const subscription: SubscriptionHistory = {
      session,
      name,
      filter: filter ?? name,
      group,
      qos,
      home: node,
      informed: new Set<NodeId>(),
      maybeFrom: simulation.time.seq,
      certainFrom: Infinity,
      certainTo: Infinity,
      overFrom: Infinity,
      asksRetained: bringsRetained || this.options.version < 5,
      wire: this.wire,
    }
    session.subscriptions.push(subscription)
    // The client has come back to a session that its clean start has not reached yet.
    if (simulation.sessions.isCleaned(this.options.id, node)) this.#leaves(name)
    simulation.print(`${this.options.id} asks for ${name}, QoS ${qos}`)
    const messageId = this.#request('suback', [subscription])
    const v5 = this.options.version === 5
    this.wire!.send({
      cmd: 'subscribe',
      messageId,
      subscriptions: [{ topic: name, qos, ...(v5 && { nl: false, rap: true, rh: bringsRetained ? 0 : 2 }) }],
    })
  }

  unsubscribe(name: string): void {
    if (!this.online) return
    this.simulation.print(`${this.options.id} wants ${name} no more`)
    this.#leaves(name)
    const subscriptions = this.session.subscriptions.filter((subscription) => subscription.name === name)
    this.wire!.send({
      cmd: 'unsubscribe',
      messageId: this.#request('unsuback', subscriptions),
      unsubscriptions: [name],
    })
  }

  disconnect(endsSession = false): void {
    const { wire } = this
    if (!wire || wire.isIgnored) return
    this.#leaving = true
    this.#leftStore = this.simulation.machine(this.node).store
    const ends = endsSession && this.options.version === 5
    wire.send({ cmd: 'disconnect', ...(ends && { reasonCode: 0, properties: { sessionExpiryInterval: 0 } }) })
    wire.isIgnored = true
    wire.link.finish()
    this.#down()
    if (ends) this.#over()
  }

  /** Abandons the current connection: it breaks, disappears without a notice, or stays open without a client. */
  abandon(abandons = false): void {
    const { wire, simulation } = this
    if (!wire || wire.isClosed) return
    if (!wire.isIgnored) this.#leaving = false
    if (!wire.accepted) this.#mayHaveMoved()
    const wasOpen = !wire.isIgnored
    wire.isIgnored = true
    if (abandons) simulation.time.after(simulation.random.between(0, 3000), () => wire.link.cut(false, true), true)
    else if (this.#cleans || !wire.accepted || simulation.random.chance(0.6))
      wire.link.cut(simulation.random.chance(0.5), simulation.random.chance(0.5))
    else wire.link.vanish()
    if (wasOpen) this.#down()
  }

  /** A CONNECT was abandoned: the session may now be at that node, and only nodes with a link to it know this. */
  #mayHaveMoved(): void {
    this.#mayHaveBegun = true
    this.session.homes.add(this.node)
    const informed = this.#stillReachable(this.#reachedNodes)
    for (const subscription of this.session.subscriptions)
      subscription.informed = new Set([...subscription.informed].filter((node) => informed.has(node)))
  }

  /** These subscriptions may have ended, by a clean start or with a disk. */
  losesSubscriptions(isLost: (subscription: SubscriptionHistory) => boolean): void {
    for (const subscription of this.session.subscriptions.filter(isLost))
      subscription.certainTo = Math.min(subscription.certainTo, this.simulation.time.seq)
  }

  /** A broker has sent the message to this client with QoS 2, and the client has then ended that session. */
  hasDiscarded({ payload }: Publication): boolean {
    let wasSent = false
    for (const chunks of this.#written.slice(0, this.#beforeCleanStart)) {
      const parser = mqttPacket.parser({ protocolVersion: this.options.version })
      parser.on('packet', (packet) => {
        wasSent ||= packet.cmd === 'publish' && packet.qos === 2 && payload.equals(packet.payload as Buffer)
      })
      parser.parse(Buffer.concat(chunks))
    }
    return wasSent
  }

  /** The session was lost with its disk. */
  sessionLost(): void {
    const { session } = this
    this.#begin()
    this.session.before = session
    this.session.sinceSeq = session.sinceSeq
    this.#known = false
    this.#mayHaveBegun = true
  }

  /** A node has evicted the owner of the session and deleted its subscriptions. */
  forgets(node: NodeId, home: NodeId): void {
    for (const subscription of this.session.subscriptions)
      if (subscription.home === home) subscription.informed.delete(node)
  }

  /** The client's node has crashed. */
  crashed(node: NodeId): void {
    // Kind 4: DISCONNECT has no acknowledgement, so a crash before its record is durable equals one before its arrival.
    for (const { will, store, lsn } of this.#withdrawals)
      if (store === this.simulation.machine(node).store && store.durable < lsn) will.isWithdrawn = false
    if (this.node !== node || !this.wire || this.wire.isIgnored) return
    this.wire.isIgnored = true
    this.#down()
  }

  // ── received packets ───────────────────────────────────────────────────────────────────────────────────────────

  packet(wire: Wire, packet: Received): void {
    switch (packet.cmd) {
      case 'connack':
        return this.#answered(wire, packet)
      case 'publish':
        return this.#delivery(wire, packet)
      case 'pubrel': {
        this.#unreleased.delete(packet.messageId)
        return wire.send({ cmd: 'pubcomp', messageId: packet.messageId })
      }
      case 'puback':
      case 'pubrec':
        return this.#acked(wire, packet)
      case 'pubcomp': {
        if (this.#outbound.get(packet.messageId)?.released !== true) return this.fail('unknown ack', 'PUBCOMP')
        return void this.#outbound.delete(packet.messageId)
      }
      case 'suback':
      case 'unsuback':
        return this.#subscribed(packet)
      case 'disconnect': {
        if (packet.reasonCode === 0x8e || packet.reasonCode === 0x9d) return
        return this.fail('sent away', `DISCONNECT 0x${packet.reasonCode?.toString(16)} to ${this.options.id}`)
      }
      default:
        return this.fail('unexpected', packet.cmd)
    }
  }

  closed(wire: Wire): void {
    if (this.#leaving && wire === this.wire && wire.link.isRead && this.#will) this.#withdraw(this.#will)
    const wasOpen = !wire.isIgnored
    wire.isIgnored = true
    if (wire === this.wire && wasOpen) this.#down()
  }

  #withdraw(will: Publication): void {
    const store = this.#leftStore!
    const { isUp, store: current } = this.simulation.machine(this.node)
    will.isWithdrawn = (isUp && store === current) || store.durable >= store.next
    this.#withdrawals.push({ will, store, lsn: store.next })
  }

  fail(rule: string, what: string): never {
    return this.simulation.fail(rule, `${what} (${this.options.id} at ${this.node})`)
  }

  #answered(wire: Wire, packet: Received): void {
    const code = this.options.version === 5 ? packet.reasonCode : packet.returnCode
    if (code !== 0) {
      // An MQTT 3 client gets no code for a temporary refusal.
      const expected = code === 0x88 || code === 0x8e || code === 0x9d
      if (!expected) return this.fail('CONNACK', `code ${code}`)
      this.refusals++
      wire.isIgnored = true
      return wire.link.cut(true, true)
    }
    wire.accepted = wire.link.established = true
    const present = packet.sessionPresent === true
    this.#owned()
    this.simulation.print(
      `${this.options.id} is at ${this.node}${present ? ', with its session' : ''} (life ${this.session.number})`,
    )
    if (this.#wantsClean && present) this.fail('MQTT-3.2.2-2', 'a session is present after a clean start')
    if (!this.#wantsClean && !present) this.#missed()
    if (present && !this.#known && this.#attempts === 1 && !this.#mayHaveBegun)
      this.fail('MQTT-3.2.2-2', 'a session is present for a new client')
    this.session.homes.add(this.node)
    const informed = this.#stillReachable(this.#reachedNodes)
    // A node that was down or has just started may have an earlier session, which a clean start did not end.
    const isAlone = informed.size < this.simulation.nodes.length
    const nowMs = this.simulation.time.now()
    if (this.#wantsClean && (isAlone || nowMs - this.#acceptedMs < claimSpreadMs)) this.#mayHaveBegun = true
    this.#acceptedMs = nowMs
    if (this.#earlier && this.#attempts === 1) this.#inTime(this.#earlier, present)
    this.#earlier = undefined
    this.#passes = this.#isBrief
    this.#known = !this.#passes
    this.#cleans = false
    this.#wantsClean = false
    this.#attempts = 0
    for (const subscription of this.session.subscriptions) {
      // It may be in another session of the client.
      if (subscription.home === this.node || !this.simulation.has(this.node, subscription)) continue
      subscription.home = this.node
      subscription.informed = informed
    }
    if (!present) return
    for (const { packetId, publication, released } of this.#outbound.values()) {
      if (!released) this.#send(wire, publication, packetId, true)
      else {
        wire.expectAck('pubcomp', packetId)
        wire.send({ cmd: 'pubrel', messageId: packetId })
      }
    }
  }

  #rememberConnection(wire: Wire): void {
    const isDelayed = this.#willDelayMs > 0 && !this.#leaving
    const will = isDelayed ? this.#will : undefined
    this.#earlier = { wire, will, willDelayMs: this.#willDelayMs }
  }

  /** A session ends at its expiry, and a delayed will is published in time or not at all [MQTT-3.1.3-9]. */
  #inTime({ wire, will, willDelayMs }: EarlierConnection, present: boolean): void {
    const { simulation, options, session } = this
    // A node that was stopped, cut off or restarted may have noticed the end of the connection late.
    const nowMs = simulation.time.now()
    const { brokenSeq, brokenMs, overMs } = wire.link
    if (simulation.wasPaused(brokenMs, nowMs) || simulation.crashSeq >= brokenSeq || this.#mayHaveBegun) return
    const awayMs = this.#enteredMs - overMs
    const { expirySeconds, version } = options
    if (present && version === 5 && awayMs > expirySeconds * 1000 + toleranceMs)
      this.fail('session expired', `it was there ${Math.round(awayMs)} ms after its connection`)
    if (will === undefined) return
    if (present && nowMs - overMs < willDelayMs - 10) will.isWithdrawn = true
    else if (awayMs > willDelayMs + toleranceMs && session.persistent) will.isDue = true
  }

  /** Each epoch of a session has one owner. */
  #owned(): void {
    const { node, simulation, options } = this
    const epoch = simulation.machine(node).broker.sessions.get(options.id)?.epoch
    const other = epoch === undefined ? undefined : simulation.history.accepted(options.id, epoch, node)
    if (other !== undefined) this.fail('two owners', `${other} had let it in with epoch ${epoch} before`)
  }

  /** The client expected a session, but got a new one. */
  #missed(): void {
    const { session, simulation } = this
    if (!this.#known) return
    const sure =
      session.persistent &&
      !simulation.sessions.hadTwo(this.options.id, session.sinceSeq, this.#enteredSeq) &&
      session.subscriptions.some(({ informed, certainTo }) => certainTo === Infinity && informed.has(this.node))
    if (sure && !simulation.mayBeginAfresh) this.fail('session lost', `life ${session.number}`)
    // The client forgets its packet ids, but the cluster keeps the subscriptions and messages.
    const { subscriptions, homes, sinceSeq } = session
    this.session = Object.assign(simulation.history.newSession(this, session.persistent), { homes, sinceSeq })
    this.session.subscriptions.push(...subscriptions)
    this.session.before = session.before
    session.alive = false
    this.#outbound.clear()
    this.#unreleased.clear()
  }

  #delivery(wire: Wire, packet: Received): void {
    const { simulation, session } = this
    const { messageId, qos, topic, payload } = packet
    const publication = payload.length === 0 ? undefined : simulation.history.find(idOf(payload))
    if (payload.length > 0 && (!publication?.payload.equals(payload) || publication.topic !== topic))
      this.fail('payload', `${payload.length} bytes on ${topic} that nobody sent`)
    const repeated = qos === 2 && this.#unreleased.has(messageId)
    if (repeated && this.#unreleased.get(messageId) !== publication)
      this.fail('packet id in use', `${messageId}, ${publication?.id}`)
    const { retain, dup } = packet
    const delivery: Delivery = {
      publication,
      topic,
      qos,
      retain,
      dup,
      repeated,
      seq: simulation.time.seq,
      ms: simulation.time.now(),
    }
    session.deliveries.push(delivery)
    simulation.print(`${this.options.id} gets ${publication?.id} on ${topic}, QoS ${qos}${dup ? ', again' : ''}`)
    if (qos === 1) wire.send({ cmd: 'puback', messageId })
    if (qos === 2) {
      this.#unreleased.set(messageId, publication)
      wire.send({ cmd: 'pubrec', messageId })
    }
  }

  #acked(wire: Wire, packet: Received): void {
    const { messageId } = packet
    const flight = this.#outbound.get(messageId)
    if (!flight || flight.released || flight.publication.qos !== (packet.cmd === 'puback' ? 1 : 2))
      return this.fail('unknown ack', `${packet.cmd} ${messageId}`)
    const { publication } = flight
    if (publication.ackedSeq === Infinity) publication.ackedSeq = this.simulation.time.seq
    this.simulation.print(`${this.options.id} has the word for ${publication.id}: ${packet.reasonCode ?? 0}`)
    const isRefused = (packet.reasonCode ?? 0) >= 0x80
    if (isRefused) publication.refused = true
    if (packet.cmd === 'puback' || isRefused) return void this.#outbound.delete(messageId)
    flight.released = true
    wire.expectAck('pubcomp', messageId)
    wire.send({ cmd: 'pubrel', messageId })
  }

  #subscribed(packet: Received): void {
    const request = this.#requests.get(packet.messageId)
    if (request?.cmd !== packet.cmd) return this.fail('unknown ack', packet.cmd)
    this.#requests.delete(packet.messageId)
    const { time, barrierMs } = this.simulation
    const inTime = time.now() - request.sentMs < barrierMs
    this.simulation.print(`${this.options.id} has ${packet.cmd}${inTime ? '' : ', late'}`)
    for (const subscription of request.subscriptions) {
      if (packet.cmd === 'unsuback') {
        subscription.overFrom = Math.min(subscription.overFrom, time.seq)
        continue
      }
      subscription.certainFrom = time.seq
      subscription.informed = inTime ? this.#stillReachable(request.reachedNodes) : new Set([this.node])
    }
  }

  // ── expected state ─────────────────────────────────────────────────────────────────────────────────────────────

  #reachableNodes(): ReachedNodes {
    const { simulation, node } = this
    const heard = [...simulation.live(node)].filter((other) => !simulation.cluster.apart(node, other))
    return new Map(heard.map((other) => [other, simulation.cluster.flaps(node, other)]))
  }

  #stillReachable(before: ReachedNodes): Set<NodeId> {
    const now = this.#reachableNodes()
    const all = [...before].filter(([other, flaps]) => now.get(other) === flaps)
    return new Set([this.node, ...all.map(([other]) => other)])
  }

  #send(wire: Wire, publication: Publication, packetId: number, dup: boolean): void {
    const { topic, qos, retain, payload, expirySeconds } = publication
    this.#addressed(publication)
    publication.packetId = packetId
    if (retain) publication.replaces = this.simulation.retainedAt(this.node, topic)
    publication.lastMs = this.simulation.time.now()
    if (packetId > 0) wire.expectAck(qos === 1 ? 'puback' : 'pubrec', packetId)
    wire.send({
      cmd: 'publish',
      topic,
      qos,
      retain,
      dup,
      payload,
      ...(packetId > 0 && { messageId: packetId }),
      ...(expirySeconds !== undefined && { properties: { messageExpiryInterval: expirySeconds } }),
    })
  }

  /** Records who must receive a message that is about to be sent to this node. */
  #addressed(publication: Publication): void {
    const must = this.simulation.mustReach(publication, this.node)
    this.simulation.print(
      `${this.options.id} sends ${publication.id} (QoS ${publication.qos}, ${publication.topic}) to ${this.node}; for ${must.map(({ session, name }) => `${session.client.options.id} ${name}`).join()}`,
    )
    publication.must =
      publication.sends === 0 ? must : publication.must.filter((subscription) => must.includes(subscription))
    publication.sends++
    publication.nodes.add(this.node)
  }

  #leaves(name: string): void {
    for (const subscription of this.session.subscriptions)
      if (subscription.name === name && subscription.certainTo === Infinity)
        subscription.certainTo = this.simulation.time.seq
  }

  #request(cmd: 'suback' | 'unsuback', subscriptions: readonly SubscriptionHistory[]): number {
    do this.#lastRequest = this.#lastRequest === 160 ? 101 : this.#lastRequest + 1
    while (this.#requests.has(this.#lastRequest))
    const reachedNodes = this.#reachableNodes()
    this.#requests.set(this.#lastRequest, { cmd, subscriptions, sentMs: this.simulation.time.now(), reachedNodes })
    this.wire!.expectAck(cmd, this.#lastRequest)
    return this.#lastRequest
  }

  #begin(): void {
    this.#over()
    this.session = this.simulation.history.newSession(this, this.isLasting && !this.#isBrief)
  }

  /** The session ends with the connection; a clean session of MQTT 3.1.1 always does. */
  get #isBrief(): boolean {
    const { expirySeconds, version } = this.options
    return expirySeconds === 0 || (version === 4 && this.#wantsClean)
  }

  #over(): void {
    this.session.alive = false
    this.losesSubscriptions(() => true)
    this.#outbound.clear()
    this.#unreleased.clear()
  }

  #down(): void {
    const { wire } = this
    // Without DISCONNECT the will is published [MQTT-3.1.2-8].
    if (this.#will && wire?.accepted && !this.#leaving && this.#willDelayMs === 0) this.#will.isDue = true
  }
}
