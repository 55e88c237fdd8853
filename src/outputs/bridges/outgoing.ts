import type { Host } from '../../base/host.ts'
import { Reason, reasonName } from '../../base/message/reason.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { SinkContext } from '../definition.ts'
import type { Position } from '../sink.ts'
import type { BridgeBatch, OutgoingMessage } from './batch.ts'
import type { AcceptedLink } from './connector.ts'
import { InFlightMessages } from './in-flight.ts'
import { type BridgeLinkEnd, First } from './link.ts'
import { PacketIdMemory, RemotePacketIds } from './packet-ids.ts'
import { BridgeProbes, type RefusalKind, topicOf } from './probes.ts'
import type { BridgeSettings } from './settings.ts'
import { StrictRemote } from './strict-remote.ts'

/** Reason codes that concern the content of a message. */
const invalidContent = new Set<number>([Reason.topicNameInvalid, Reason.payloadFormatInvalid, Reason.packetTooLarge])
/** Reason codes that concern the state of the remote broker. Others may concern the message or all messages. */
const temporary = new Set<number>([
  Reason.quotaExceeded,
  Reason.messageRateTooHigh,
  Reason.packetIdInUse,
  Reason.serverBusy,
  Reason.serverShuttingDown,
  Reason.sessionTakenOver,
  Reason.keepAliveTimeout,
  Reason.administrativeAction,
])
/** Most batches that wait for an answer. */
export const batchWindow = 32
const pauseMs = 1000
/** A probe ends the back-off of the output, so the wait after a failed one grows up to this many pauses. */
const maxPauses = 30
/** A disconnect counts against a message if it follows within this time. */
const disconnectWithinMs = 5000
/** For so long after an accepted message, a disconnect at another one is no reason for a longer back-off. */
const workingMs = 30_000
/** The upload rate that is assumed at first, and after several timeouts. Buffers on the way hide the real one. */
const bytesPerSecond = { first: 4096, least: 64 }

/** Sends the batches of a bridge in order. `BridgeProbes` tells whether a message that fails is bad. */
export class BridgeOutgoing {
  /** Why messages wait. */
  warning: string | undefined = undefined
  readonly #settings: BridgeSettings
  readonly #host: Host
  readonly #context: SinkContext
  readonly #probes: BridgeProbes
  readonly #strictRemote = new StrictRemote()
  readonly #idMemory = new PacketIdMemory()
  #flight: InFlightMessages | undefined = undefined
  #batches: BridgeBatch[] = []
  /** The next message to send is in this batch, at this index. */
  #batchIndex = 0
  #messageIndex = 0
  /** Begins at 1 and grows with each accepted message, so that the first message of a connection is alone. */
  #window = 1
  /** After a refusal, nothing is sent until all are answered and this time has come. */
  #resumeMs: number | undefined = undefined
  /** The remote godwit has refused a message, so its next 0x97 only asks for a repetition. */
  #followsRefusal = false
  /** The last refusal was not a temporary one. */
  #isDenied = false
  #hasProgress = false
  /** Outcomes in batches that were not answered when the connection ended, by offset. */
  readonly #outcomes = new Map<number, true | string>()
  /** By topic, the offset of the last retained message that has overtaken a refused one, which must not replace it. */
  readonly #overtaking = new Map<string, number>()
  #producer = ''
  /** The run of the last message that was sent, and the producer with it. */
  #run: string | undefined = undefined
  #runProducer: string | undefined = undefined
  /** When a message was last settled, or the first one began to wait. */
  #progressMs = 0
  #sentMs = 0
  #acceptedMs = -Infinity
  #bytesPerSecond = bytesPerSecond.first
  #tokens = 1
  #tokensMs = 0
  #isScheduled = false

  constructor(settings: BridgeSettings, context: SinkContext) {
    this.#settings = settings
    this.#host = context.host
    this.#context = context
    this.#probes = new BridgeProbes(context.host.random)
  }

  get isIdle(): boolean {
    return this.#batches.length === 0
  }

  get flight(): InFlightMessages | undefined {
    return this.#flight
  }

  /** The longest wait for any answer. It comes only after the messages before it are uploaded. */
  get timeoutMs(): number {
    const bytes = this.#flight !== undefined && this.#flight.count > 0 ? this.#flight.largestBytes : 0
    return 1000 * (this.#settings.timeoutSeconds + Math.floor(bytes / this.#bytesPerSecond))
  }

  attach(accepted: AcceptedLink): void {
    // The remote broker may have recovered since the last disconnect.
    if (this.#host.clock.now() - this.#sentMs > disconnectWithinMs) this.#probes.isDue = false
    const packetIds = new RemotePacketIds(accepted, this.#context, this.#settings.urls, this.#idMemory)
    this.#flight = new InFlightMessages(accepted, this.#settings, packetIds, (message, reason) =>
      this.#answered(message, reason),
    )
    this.#window = 1
    this.#probes.connected()
  }

  detach(): void {
    for (const { messages } of this.#batches)
      for (const { offset, outcome } of messages) if (outcome !== undefined) this.#outcomes.set(offset, outcome)
    this.#batches = []
    this.#batchIndex = this.#messageIndex = 0
    this.#flight = this.#resumeMs = this.#probes.sent = undefined
  }

  add(batch: BridgeBatch, { stream, generation }: Position): void {
    const producer = `${this.#settings.name}/${stream}/${generation}`
    if (producer !== this.#producer) for (const known of [this.#outcomes, this.#overtaking]) known.clear()
    this.#producer = producer
    this.#runProducer = undefined
    if (this.#outcomes.size > 0)
      for (const message of batch.messages) {
        const outcome = this.#outcomes.get(message.offset)
        if (outcome !== undefined) this.#settle(message, outcome)
        this.#outcomes.delete(message.offset)
      }
    if (this.#batches.push(batch) === 1) this.#progressMs = this.#host.clock.now()
    this.#schedule()
  }

  /** PUBACK, PUBREC or PUBCOMP. It may also free the packet id of the next message. */
  acknowledged(first: number, packetId: number, reason: number): void {
    this.#flight!.acknowledged(first, packetId, reason)
    // The PUBREL of this message waits behind the later messages.
    if (first === First.pubrec && reason < 0x80) this.#hasProgress = true
    this.#schedule()
  }

  tick(nowMs: number): void {
    const { timeoutMs } = this
    this.#flight?.trim()
    if (this.isIdle) return
    // A new connection would begin the series again, and a long one would never reach an allowed topic.
    const isProbing = this.#probes.isSeries
    if (
      nowMs - (isProbing ? this.#sentMs : this.#progressMs) >
      (!isProbing && this.#lacksProbes() ? pauseMs : timeoutMs)
    )
      this.#flight?.link.fail(this.warning ?? `no acknowledgement within ${timeoutMs / 1000} s`)
    else this.#schedule()
  }

  /** Small batches with refused topics fill the window. A new connection gets fuller ones, with more candidates for a probe. */
  #lacksProbes(): boolean {
    const batches = this.#batches
    if (this.warning === undefined || this.#probes.sent !== undefined || batches.length < batchWindow) return false
    return this.#isDenied && batches.filter(({ isFull, messages }) => !isFull && messages.length < 100).length > 1
  }

  /** The connection has ended. @returns true: the output was told, by the result of a batch */
  ended({ why, isByRemote, reason = Reason.unspecifiedError }: BridgeLinkEnd): boolean {
    const first = this.#unsettled(1)[0]
    const nowMs = this.#host.clock.now()
    const count = this.#flight?.count ?? 0
    if (first === undefined || count === 0) return false
    if (nowMs - this.#progressMs > this.timeoutMs)
      this.#bytesPerSecond = Math.max(bytesPerSecond.least, this.#bytesPerSecond / 4)
    // A quota that ends the connection may be one for a single message.
    const isTemporary = temporary.has(reason) && reason !== Reason.quotaExceeded
    if (!isByRemote || isTemporary || nowMs - this.#sentMs >= disconnectWithinMs) return false
    const inFlight = this.#probes.sent === undefined ? this.#unsettled(count) : [this.#probes.sent]
    if (this.#strictRemote.disconnectedAt(inFlight, this.#flight!.link.version)) {
      why += '; a message has a control character or non-character, which is replaced in the next attempt'
      this.#batches[0]!.done({ type: 'retry', why, isBroken: true, isWorking: true })
      return true
    }
    if (invalidContent.has(reason)) {
      // Otherwise the next connection finds the message, because it begins with one at a time.
      if (count === 1) this.#settle(this.#probes.sent ?? first, why)
      this.#batches[0]!.done({ type: 'retry', why, isBroken: true, isWorking: true })
      return true
    }
    if (first.qos === 2 && this.#flight!.link.version === 4) why += '; if it does not support QoS 2, set `qos: 1`'
    const probe = this.#probes.sent
    const wasProbe = probe !== undefined
    if (wasProbe) this.#probes.disconnectedAtProbe(probe)
    else if (count === 1 && this.#probes.disconnectedAt(first, nowMs))
      this.#settle(first, `the remote broker closes the connection when it receives this message (${why})`)
    const lacksProbe = this.#probes.isDue && this.#unsettled(2).length < 2
    if (lacksProbe) this.#probes.isDue = false
    // A probe follows at once. If the remote broker recovered in between, the probe would overtake the message.
    const isWorking = nowMs - this.#acceptedMs < workingMs
    const pauses = wasProbe && !isWorking ? Math.min(this.#probes.disconnects, maxPauses) : 1
    const afterMs = wasProbe || lacksProbe ? pauses * pauseMs : 0
    this.#batches[0]!.done({ type: 'retry', why, isBroken: true, afterMs, isWorking: isWorking || this.#probes.isDue })
    return true
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#host.clock.endOfTurn(() => {
      this.#isScheduled = false
      this.#send()
      this.#confirm()
    })
  }

  #send(): void {
    const flight = this.#flight
    const nowMs = this.#host.clock.now()
    if (flight === undefined || this.#probes.sent !== undefined || !this.#context.buffer!.mayRun()) return
    if (this.#resumeMs !== undefined) {
      if (flight.count > 0 || nowMs < this.#resumeMs) return
      this.#resumeMs = undefined
      this.#batchIndex = this.#messageIndex = 0
    }
    this.#refill(nowMs)
    if (this.#probes.isDue && this.#sendProbe(flight, nowMs)) return flight.requestConfirmation()
    while (this.#batchIndex < this.#batches.length && flight.count < this.#window && this.#tokens >= 1) {
      const message = this.#batches[this.#batchIndex]!.messages[this.#messageIndex]
      if (message === undefined) {
        this.#batchIndex++
        this.#messageIndex = 0
        continue
      }
      if (message.outcome === undefined) {
        if (!flight.hasCapacityFor(message)) break
        const run = flight.hasOffsets ? this.#context.buffer?.runOf(message.offset) : undefined
        // The remote broker keeps the order after a refusal only within one producer.
        if (run !== this.#run && flight.count > 0) break
        if (run !== this.#run) [this.#run, this.#runProducer] = [run, undefined]
        this.#runProducer ??= run === undefined ? this.#producer : `${this.#producer}/${fingerprint(run)}`
        this.#transmit(flight, message, this.#runProducer, nowMs)
      }
      this.#messageIndex++
    }
    flight.requestConfirmation()
  }

  #transmit(flight: InFlightMessages, message: OutgoingMessage, producer: string | undefined, nowMs: number): void {
    if (message.expiresAtMs <= nowMs) return this.#settle(message, true)
    if (this.#overtaking.size > 0 && message.offset < (this.#overtaking.get(topicOf(message)) ?? 0))
      message.retain = false
    this.#strictRemote.adapt(message)
    if (!flight.send(message, producer, nowMs))
      return this.#settle(message, `the remote broker accepts packets of at most ${flight.maxPacketBytes} bytes`)
    this.#tokens--
    this.#sentMs = nowMs
  }

  /** False: there is no other message. */
  #sendProbe(flight: InFlightMessages, nowMs: number): boolean {
    if (this.isIdle) return true
    const probe = this.#probes.choose(this.#unsettled(Infinity).slice(1))
    if (probe === undefined) return false
    this.#transmit(flight, probe, undefined, nowMs)
    if (probe.outcome === undefined) this.#probes.sent = probe
    return this.#probes.sent !== undefined
  }

  #answered(message: OutgoingMessage, reason: number): void {
    const isProbe = message === this.#probes.sent
    if (isProbe) this.#probes.sent = undefined
    this.#schedule()
    if (reason >= 0x80) return this.#refused(message, reason, isProbe)
    this.#settle(message, true)
    this.#strictRemote.accepted(message, this.#flight!.link.version)
    this.#acceptedMs = this.#host.clock.now()
    const hasOvertaken = isProbe || this.#resumeMs !== undefined
    this.#probes.accepted(message, hasOvertaken)
    if (hasOvertaken && message.retain)
      this.#overtaking.set(topicOf(message), Math.max(message.offset, this.#overtaking.get(topicOf(message)) ?? 0))
    if (this.#resumeMs !== undefined) return
    if (!isProbe) this.#window++
    this.warning = undefined
  }

  #refused(message: OutgoingMessage, reason: number, isProbe: boolean): void {
    const nowMs = this.#host.clock.now()
    const why = `the remote broker rejected the message: ${reasonName(reason)}`
    const kind = kindOf(reason)
    if (this.#probes.refused(message, kind, nowMs)) {
      this.#settle(message, why)
      this.#followsRefusal = this.#flight!.hasOffsets
      return
    }
    if (this.#resumeMs !== undefined) return
    this.#window = 1
    this.#resumeMs = nowMs
    if (this.#followsRefusal && reason === Reason.quotaExceeded) return void (this.#followsRefusal = false)
    this.warning = why
    this.#isDenied = kind === 'denied'
    this.#probes.planAfterRefusal(message, isProbe, this.#isDenied && this.#unsettled(2).length > 1)
    if (!this.#probes.isDue) this.#resumeMs += pauseMs
  }

  #settle(message: OutgoingMessage, outcome: true | string): void {
    message.outcome = outcome
    message.batch.unsettled--
    this.#hasProgress = true
  }

  /** Answers the batches at the start whose messages all have an outcome. */
  #confirm(): void {
    if (this.#hasProgress) this.#progressMs = this.#host.clock.now()
    this.#hasProgress = false
    while (this.#batches[0]?.unsettled === 0) {
      const batch = this.#batches.shift()!
      if (this.#batchIndex > 0) this.#batchIndex--
      else this.#messageIndex = 0
      const rejected: { offset: number; why: string }[] = []
      for (const { offset, outcome } of batch.messages)
        if (typeof outcome === 'string') rejected.push({ offset, why: outcome })
      for (const [topic, offset] of this.#overtaking)
        if (offset <= (batch.messages.at(-1)?.offset ?? -1)) this.#overtaking.delete(topic)
      if (this.isIdle) {
        this.#bytesPerSecond = bytesPerSecond.first
        this.warning = undefined
        this.#probes.forgetRefusals()
      }
      batch.done({ type: 'confirmed', rejected })
    }
  }

  #unsettled(maxCount: number): OutgoingMessage[] {
    const found: OutgoingMessage[] = []
    for (const { messages } of this.#batches)
      for (const message of messages) if (message.outcome === undefined && found.push(message) >= maxCount) return found
    return found
  }

  #refill(nowMs: number): void {
    const rate = this.#settings.messagesPerSecond
    const added = ((nowMs - this.#tokensMs) * (rate ?? 0)) / 1000
    // The burst is what two ticks add, so that a late tick does not lower the rate.
    this.#tokens = rate === undefined ? Infinity : Math.min(this.#tokens + added, 1 + rate / 10)
    this.#tokensMs = nowMs
    // Waiting for the rate is no failure of the remote broker.
    if (this.#tokens < 1 && this.#flight?.count === 0) this.#progressMs = nowMs
  }
}

function kindOf(reason: number): RefusalKind {
  return invalidContent.has(reason) ? 'invalid' : temporary.has(reason) ? 'temporary' : 'denied'
}
