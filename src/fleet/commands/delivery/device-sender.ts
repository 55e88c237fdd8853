import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import { checkClient } from '../../../clients/connections/client.ts'
import type { Message } from '../../../base/message/message.ts'
import type { Delivery } from '../../../routing/delivery.ts'
import type { Session } from '../../../sessions/session.ts'
import type { Timed } from '../../../sessions/wheel.ts'
import { deviceKey } from '../../devices/keys.ts'
import type { PendingCommand } from '../../devices/problems.ts'
import type { Command, DeviceKeys, Progress, Recipient } from '../command.ts'
import { versionOf } from '../drafts.ts'
import { isDelivered } from '../outcomes.ts'
import { timeOfId } from '../rows.ts'
import type { RecipientReason } from '../states.ts'
import { CommandBacklog, isUnreachable } from './command-backlog.ts'
import type { ClientSenders } from './client-senders.ts'
import {
  type CommandTopics,
  deliveryOf,
  messageOf,
  reservedAnswerTopic,
  sendCopy,
  topicsOf,
} from './command-message.ts'
import type { CommandDelivery, DeliveryParts } from './delivery.ts'
import type { CommandHistory } from './history.ts'
import { decide, type Offer } from './offer.ts'
import { type Answer, Questions } from './questions.ts'

/** A device makes its subscriptions in this time after CONNACK. */
const startMs = 5000
/** A message waits at most this long for a command that itself waits for an answer, or for the decision on its turn. */
const holdMs = 5000
/** Rare changes, such as the end of an earlier command or a merge of sessions, are noticed within this time. */
const reviewMs = { own: 5000, behindGateway: 30_000 } as const
/** Loading the commands again drops those that have ended. It is due when as many were added as were loaded, and at least these. */
const leastAdded = 16

/** The questions of a device that take the same messages as answers. */
export interface AwaitedAnswers {
  readonly sender: DeviceSender
  readonly key: string
  readonly filter: string
  /** One of the commands, for the `answerIf` that all have. */
  readonly example: Command
  readonly questions: Questions
}

/** A command as this connection would get it. The parts are missing from the first one that cannot be made. */
interface Copy {
  readonly history?: CommandHistory
  readonly message?: Message
  readonly delivery?: Delivery<Session>
}

/** A copy that awaits PUBACK. */
interface InFlight {
  readonly recipient: Recipient
  readonly history: CommandHistory
  /** The last message that `mayBeOlder`. It must not end the command before PUBACK, because the device may still need a repeat. */
  unproven?: Answer | undefined
}

/** The message at which the queue of the session has stopped. */
interface HeldMessage {
  readonly topic: string
  readonly commandMs: number
  /** Monotonic. */
  readonly untilMs: number
}

/** Sends the open commands of a device over one of its connections or that of its gateway, and takes its acknowledgements and answers. */
export class DeviceSender implements Timed {
  dueMs = Infinity
  tick = -1
  keys: DeviceKeys = {}
  readonly #client: MqttClient
  readonly #session: Session
  readonly #connection: ClientSenders
  readonly #parts: DeliveryParts
  readonly #owner: CommandDelivery
  /** Monotonic. */
  readonly #startEndMs: number
  readonly #inFlight = new Map<number, InFlight>()
  #backlog: CommandBacklog
  readonly #awaited = new Map<string, AwaitedAnswers>()
  /** The ids of the commands that are in the backlog or have left it, and of those that this connection has got. */
  #known = new Set<string>()
  #sent = new Set<string>()
  /** Further recipients of those commands. One copy cannot stand for two devices, so they wait for another connection. */
  #twins: Recipient[] = []
  /** The first commands of the topics that lack a subscription or permission. */
  readonly #unreachable = new Set<Recipient>()
  #addedUntilLoad = 0
  /** Subscriptions, rules or the time may have changed, so the next run also looks at the commands that are held. */
  #needsReview = true
  #held: HeldMessage | undefined = undefined
  #isBusy = false
  #hasEnded = false
  #hasAcknowledged = false

  /** @param deviceId of a device behind a gateway; undefined: the commands are for the client itself */
  constructor(
    connection: ClientSenders,
    readonly deviceId: string | undefined,
    parts: DeliveryParts,
    owner: CommandDelivery,
  ) {
    const { client, connectedMs } = (this.#connection = connection)
    this.#client = client
    this.#session = client.session!
    this.#parts = parts
    this.#owner = owner
    this.#backlog = new CommandBacklog(parts.commands)
    this.#startEndMs = parts.clock.now() + Math.min(0, connectedMs - parts.clock.wall()) + startMs
  }

  /** The oldest command that waits only for the device to read or acknowledge, unless the device is working through a backlog. */
  get pending(): PendingCommand | undefined {
    if (this.#hasAcknowledged) return undefined
    const { commands } = this.#parts
    for (const recipient of commands.openFor(this.keys)) {
      const { id } = recipient.command
      const { state, reason, atMs } = commands.progressOf(recipient)
      if (state === 'sent' && reason !== 'qos-0') return { id, sinceMs: atMs }
      if (reason === 'offline' || reason === 'busy') return { id, sinceMs: recipient.command.createdMs }
    }
    return undefined
  }

  due(): void {
    this.#needsReview = true
    this.#owner.runSoon(this)
  }

  /** Sends what can be sent, and records why the rest waits. */
  proceed(): void {
    // SUBACK causes the next run.
    if (!this.#hasEnded && this.#client.state === 'connected' && !this.#session.awaitsSuback)
      checkClient(this.#client, () => this.#proceed())
  }

  /** Begins again with all commands of the connection. */
  load(keys: DeviceKeys, open = this.#parts.commands.openFor(keys)): void {
    const { commands } = this.#parts
    const late = commands.lateFor(keys)
    const ids = new Set([...late, ...open].map(({ command }) => command.id))
    this.keys = keys
    this.#backlog = new CommandBacklog(commands)
    this.#known = new Set()
    this.#sent = new Set([...this.#sent].filter((id) => ids.has(id)))
    this.#twins = []
    this.#unreachable.clear()
    this.#addedUntilLoad = Math.max(leastAdded, open.length)
    for (const { questions } of this.#awaited.values()) questions.keep((id) => ids.has(id))
    for (const recipient of late) this.#questionsOf(recipient)?.asked(recipient)
    for (const recipient of open) this.#take(recipient)
  }

  knows({ command }: Recipient): boolean {
    return this.#known.has(versionOf(command))
  }

  /** Takes a new command, if it is for this connection. */
  add(recipient: Recipient): void {
    const keys = this.#owner.keysOf(this.#client, this.deviceId)
    const isResumed = recipient.command.control !== undefined && !this.knows(recipient)
    if (!isSame(keys, this.keys) || isResumed || this.#addedUntilLoad-- === 0) this.load(keys)
    else if (!this.#known.has(versionOf(recipient.command)) && this.#parts.commands.isOpenFor(recipient, keys))
      this.#take(recipient)
  }

  /** Whether the next message of the session must wait for an older command on its topic. If not, it is sent now. */
  holdsBack({ topic: { shown: topic }, origin: { command } }: Message): boolean {
    const { clock, commands } = this.#parts
    const held = this.#held ?? { topic, commandMs: command?.latestMs ?? 0, untilMs: clock.now() + holdMs }
    this.#owner.runSoon(this)
    if (this.#comesBefore(held)) {
      this.#held = held
      this.#backlog.resumeLine(this.#backlog.lineOn(held.topic)!)
    }
    if (this.#held === undefined && this.#session.persistent)
      for (const { recipient } of this.#inFlight.values())
        if (this.#topicsOf(recipient).topic === topic) commands.mark(recipient, 'isOvertaken')
    return this.#held !== undefined
  }

  /** Call it after the outbox has handled a PUBACK. */
  acknowledged(packetId: number, reason: number): void {
    const copy = this.#inFlight.get(packetId)
    if (copy === undefined) return
    const { commands } = this.#parts
    const { recipient, history, unproven } = copy
    this.#inFlight.delete(packetId)
    this.#connection.byPacketId.delete(packetId)
    history.acknowledged(recipient.index)
    this.#hasAcknowledged = true
    if (recipient.command.createdMs < this.#connection.connectedMs)
      this.#parts.devices.connections.recovered(this.#client)
    this.#owner.runSoon(this)
    if (reason >= 0x80) {
      commands.advance(recipient, 'refused', 'refused-by-device')
      return this.#resumeAfter(recipient)
    }
    if (unproven) this.#questionsOf(recipient)!.answer(recipient, unproven)
    // A bridge also acknowledges a message for which its broker has no subscriber.
    const isGateway = this.deviceId !== undefined || this.#connection.isBridge
    const { isOvertaken } = commands.progressOf(recipient)
    commands.advance(recipient, 'acknowledged', isGateway ? 'gateway-acknowledged' : this.doubtOf(recipient.command))
    // If a crash kept only the PUBACK of the newer message, the command would count as superseded.
    if (isOvertaken) commands.writeSoon()
    if (unproven) this.#resumeAfter(recipient)
  }

  /** Why an acknowledgement or answer on this connection does not prove a success. */
  doubtOf({ isSelection }: Command): 'nameless-client' | undefined {
    if (!isSelection || this.deviceId !== undefined) return undefined
    return this.#parts.devices.connections.of(this.#client)?.isNameless ? 'nameless-client' : undefined
  }

  isInFlight(recipient: Recipient): boolean {
    return this.#copyOf(recipient) !== undefined
  }

  awaitedOn(filter: string): AwaitedAnswers[] {
    return [...this.#awaited.values()].filter((awaited) => awaited.filter === filter)
  }

  /** Takes an answer without correlation data. */
  answer(taker: Recipient, answer: Answer): void {
    const [questions, copy] = [this.#questionsOf(taker)!, this.#copyOf(taker)]
    if (answer.isReport) {
      // An old report must not count as the delivery, or the command would not be repeated.
      if (isDelivered(this.#parts.commands.progressOf(taker)) || !questions.mayBeOlder(taker, answer))
        this.#owner.reports.add(taker, answer)
      return
    }
    if (copy) copy.unproven = questions.mayBeOlder(taker, answer) ? answer : undefined
    if (copy?.unproven === undefined) questions.answer(taker, answer)
  }

  /** Gives the next of these questions its turn. */
  resume({ key }: AwaitedAnswers): void {
    this.#backlog.resumeQuestion(key)
    this.#owner.runSoon(this)
  }

  /** Gives the packet ids back, so that nothing stays in the session. */
  end(): void {
    this.#hasEnded = true
    this.#parts.wheel.cancel(this)
    for (const packetId of this.#inFlight.keys()) this.#connection.outbox.puback(packetId, 0)
  }

  #take(recipient: Recipient): void {
    const { id } = recipient.command
    if (this.#known.has(versionOf(recipient.command))) return void this.#twins.push(recipient)
    this.#known.add(versionOf(recipient.command))
    const progress = this.#parts.commands.progressOf(recipient)
    if (progress.state === 'waiting' && this.#sent.has(id)) return void this.#twins.push(recipient)
    if (progress.state === 'waiting') this.#questionsOf(recipient)?.add(recipient)
    else this.#questionsOf(recipient)?.asked(recipient)
    if (!this.#sent.has(id) && !isDelivered(progress))
      this.#backlog.add(this.#topicsOf(recipient).topic ?? '', recipient)
  }

  #topicsOf(recipient: Recipient): CommandTopics {
    const { command } = recipient
    const needsName = command.topic.includes('%d') || command.answerTopic?.includes('%d')
    return topicsOf(
      command,
      this.#client,
      this.deviceId ?? (needsName ? this.#parts.commands.nameOf(recipient)?.id : undefined),
    )
  }

  /** Undefined: the command expects no answer. */
  #awaitedOf(recipient: Recipient): AwaitedAnswers | undefined {
    const { command } = recipient
    const filter = command.expectsAnswer ? this.#topicsOf(recipient).answerFilter : undefined
    if (filter === undefined) return undefined
    const key = command.answerIf === undefined ? filter : `${filter}\0${command.answerIf}`
    const known = this.#awaited.get(key)
    if (known) return known
    const questions = new Questions(this.#parts.commands, this.#parts.clock, this.#connection)
    const awaited = { sender: this, key, filter, example: command, questions }
    this.#awaited.set(key, awaited)
    if (filter !== reservedAnswerTopic) this.#connection.awaited.add(filter, awaited)
    return awaited
  }

  #questionsOf(recipient: Recipient): Questions | undefined {
    return this.#awaitedOf(recipient)?.questions
  }

  #forgetIfDone(awaited: AwaitedAnswers): boolean {
    if (!awaited.questions.isDone()) return false
    this.#forget(awaited)
    return true
  }

  #forget(awaited: AwaitedAnswers): void {
    this.#awaited.delete(awaited.key)
    if (awaited.filter !== reservedAnswerTopic) this.#connection.awaited.delete(awaited.filter, awaited)
  }

  #copyOf({ command }: Recipient): InFlight | undefined {
    for (const copy of this.#inFlight.values()) if (copy.recipient.command.id === command.id) return copy
    return undefined
  }

  /** Gives the next question on the answer topic of a command its turn. */
  #resumeAfter(recipient: Recipient): void {
    const awaited = this.#awaitedOf(recipient)
    if (awaited) this.#backlog.resumeQuestion(awaited.key)
  }

  #proceed(): void {
    // Nothing tells this sender when its device reports through another gateway.
    if (this.deviceId !== undefined)
      this.#needsReview ||= !isSame(this.#owner.keysOf(this.#client, this.deviceId), this.keys)
    if (this.#needsReview) this.#review()
    const backlog = this.#backlog
    this.#isBusy = false
    for (let recipient = backlog.first; recipient !== undefined; recipient = backlog.first) {
      this.#unreachable.delete(recipient)
      const reason = this.#offer(recipient)
      if (reason === undefined) {
        backlog.shift()
        this.#resumeAfter(recipient)
      } else if (reason === 'earlier-question') backlog.hold(reason, this.#awaitedOf(recipient)!.key)
      // A rate or a pause can hold a command back for hours, in which the device must still get commands on other topics.
      else if (
        isUnreachable(reason) ||
        reason === 'rate' ||
        this.#pausesLong(recipient) ||
        (reason === 'busy' && !this.#isBusy)
      ) {
        backlog.hold(reason)
        if (isUnreachable(reason)) this.#unreachable.add(recipient)
      } else {
        backlog.block(reason)
        break
      }
    }
    backlog.explain()
    const resumesQueue = this.#held !== undefined && !this.#comesBefore(this.#held)
    if (resumesQueue) this.#held = undefined
    if (this.#held && this.#parts.clock.now() < this.#held.untilMs) this.#runAt(this.#held.untilMs)
    if (this.#isBusy) this.#connection.busy.add(this)
    else if (this.#connection.busy.delete(this)) this.#owner.continueSoon(this.#client)
    if (this.#isDone()) this.#owner.release(this.#client, this)
    else if (this.deviceId !== undefined && this.#held === undefined) this.#releaseIfIdle()
    if (!resumesQueue) return
    this.#session.pump()
    this.#owner.continueSoon(this.#client)
  }

  /** Whether a command that is older than the message can be sent soon. */
  #comesBefore({ topic, commandMs, untilMs }: HeldMessage): boolean {
    const line = this.#backlog.lineOn(topic)
    if (line === undefined || timeOfId(line.first.command.id) > commandMs) return false
    if (line.reason === 'rate') return this.#owner.turns.isDeciding(line.first) && this.#parts.clock.now() < untilMs
    return !this.#backlog.isHeld(line) || line.reason === 'busy' || line.reason === 'earlier-question'
  }

  #releaseIfIdle(): void {
    // Loading many commands again would cost more than their sender does.
    if (this.#inFlight.size > 0 || this.#known.size > leastAdded || this.#backlog.needsSender) return
    const awaited = [...this.#awaited.values()]
    if (awaited.some(({ questions }) => questions.mayGetSecondAnswer)) return
    for (const one of awaited) this.#forget(one)
    this.#owner.release(this.#client, this, this.#backlog.isEmpty ? undefined : [...this.#known])
  }

  #review(): void {
    const { clock, wheel } = this.#parts
    const keys = this.#owner.keysOf(this.#client, this.deviceId)
    this.#needsReview = false
    wheel.schedule(this, clock.now() + (this.deviceId === undefined ? reviewMs.own : reviewMs.behindGateway))
    if (!isSame(keys, this.keys)) this.load(keys)
    this.#unreachable.clear()
    this.#backlog.resume()
    for (const awaited of this.#awaited.values()) this.#forgetIfDone(awaited)
    this.#twins = this.#twins.filter((recipient) => this.#parts.commands.isOpenFor(recipient, keys))
  }

  #isDone(): boolean {
    if (!this.#backlog.isEmpty || this.#inFlight.size > 0 || this.#twins.length > 0) return false
    for (const awaited of this.#awaited.values()) if (!this.#forgetIfDone(awaited)) return false
    return true
  }

  /** A device that has lost a connection or two still gets all its commands in order. */
  #pausesLong({ command, index }: Recipient): boolean {
    return this.#owner.historyOf(command).pauseMs(index) > startMs
  }

  /** Carries out the verdict on a command. @returns why it must wait; undefined: it leaves the backlog */
  #offer(recipient: Recipient): RecipientReason | undefined {
    const { commands, clock } = this.#parts
    const progress = commands.progressOf(recipient)
    if (progress.state !== 'waiting') this.#questionsOf(recipient)?.asked(recipient)
    const copy = this.#prepare(recipient, progress)
    const offer = this.#factsOf(recipient, progress, copy)
    const verdict = decide(offer)
    if (copy.delivery && offer.isPermitted && verdict !== 'behind-queue' && verdict !== 'superseded')
      copy.history!.heldBackOn.delete(recipient.index)
    switch (verdict) {
      case 'skip':
        return undefined
      case 'beyond-limit':
      case 'bad-name':
      case 'too-large':
        return void commands.advance(recipient, 'refused', verdict)
      case 'superseded':
        return this.#supersede(recipient)
      case 'behind-queue':
        return 'busy'
      case 'send':
        // The newer message passes a paused command too, which must not end the command for this device.
        if (recipient.command.control?.isPaused) commands.clearOvertaken(recipient)
        return this.#sendIfAdmitted(recipient, offer, copy as Required<Copy>)
      case 'not-permitted':
      case 'not-subscribed':
        break
      case 'earlier-command':
        for (const { command, index } of this.#awaitedSubscriptions(recipient))
          this.#owner.historyOf(command).heldBackOn.set(index, this.#client.connectNumber)
        this.#runAt(this.#startEndMs)
        break
      case 'no-acknowledgement':
        if (this.#pausesLong(recipient)) commands.clearOvertaken(recipient)
        this.#runAt(clock.now() + offer.repeatMs)
        break
      case 'earlier-question':
        this.#runAt(clock.now() + offer.answerMs)
        break
      case 'busy':
        this.#isBusy = true
    }
    return verdict
  }

  #prepare(recipient: Recipient, progress: Progress): Copy {
    if (isDelivered(progress) || !this.#parts.commands.isOpenFor(recipient, this.keys)) return {}
    const { deviceId } = this
    const history = this.#owner.historyOf(recipient.command)
    const message = messageOf(recipient.command, { ...this.#topicsOf(recipient), deviceId }, this.#client, this.#parts)
    if (message === undefined) return { history }
    const delivery = deliveryOf(message, this.#session, deviceId !== undefined)
    return delivery ? { history, message, delivery } : { history, message }
  }

  #factsOf(recipient: Recipient, progress: Progress, { history, message, delivery }: Copy): Offer {
    const { command, index } = recipient
    const { sender } = this.#client
    const [session, nowMs, topic] = [this.#session, this.#parts.clock.now(), message?.topic]
    const held = this.#held && timeOfId(command.id) <= this.#held.commandMs ? this.#held : undefined
    const isRepeat = progress.state === 'sent'
    const { isOvertaken } = progress
    return {
      isDue: history !== undefined,
      isBeyondLimit: history !== undefined && this.#isBeyondLimit(recipient),
      hasValidTopics: topic !== undefined,
      isPermitted:
        topic !== undefined &&
        session.rights?.receives(topic) !== false &&
        (delivery !== undefined || !this.#owner.wasDenied(this.#client, topic.shown)),
      isSubscribed: delivery !== undefined,
      isOutdated: isOvertaken || (topic !== undefined && this.#owner.newer.isRetainedAfter(command, topic.name)),
      hasQueue: this.#connection.outbox.hasUnsent,
      held: held && { isOnSameTopic: held.topic === topic?.shown, isOverdue: nowMs >= held.untilMs },
      subscribeMs: delivery && this.#awaitedSubscriptions(recipient).length > 0 ? this.#startEndMs - nowMs : 0,
      fitsPacket:
        !delivery ||
        sender.maximumPacketBytes === Infinity ||
        sender.fits(message!, delivery.qos, delivery.subscriptionIds),
      isRepeat,
      repeatMs: history && !this.#isParallel(recipient) ? history.pauseMs(index) : 0,
      answerMs: delivery && !isRepeat ? this.#answerMs(recipient) : 0,
      awaitsRetained:
        topic !== undefined &&
        this.#parts.retained.serialOf(topic.name) !== undefined &&
        session.awaitsRetained(topic.name),
      isCongested: sender.congested,
    }
  }

  #isBeyondLimit(recipient: Recipient): boolean {
    const { commands, devices } = this.#parts
    const { owner } = recipient.command
    if (owner === undefined) return false
    const find = (key: string | undefined) => (key === undefined ? undefined : devices.live.find(key, this.#client))
    // A recipient that had never connected may have another ID now.
    const device = find(deviceKey(commands.nameOf(recipient)!)) ?? find(devices.connections.deviceKeyOf(this.#client))
    return device === undefined || !commands.isWithinLimit(owner, device)
  }

  /** The backoff is for a device that reconnects. A connection from before the command neither causes one nor waits for one. */
  #isParallel({ command }: Recipient): boolean {
    return this.deviceId === undefined && this.#connection.connectedMs < command.createdMs
  }

  #sendIfAdmitted(recipient: Recipient, { isRepeat, held }: Offer, copy: Required<Copy>): RecipientReason | undefined {
    const needsAck = copy.delivery.qos > 0
    this.#isBusy = needsAck && !this.#session.canLend(this.#connection.outbox, held !== undefined)
    if (this.#isBusy) return 'busy'
    const needsTurn = !isRepeat || recipient.command.control?.isPaused === true
    if (needsTurn && !this.#owner.turns.admits(recipient, this.#client, this.deviceId)) return 'rate'
    if (needsAck && !(isRepeat && this.#isParallel(recipient))) copy.history.sent(recipient.index, isRepeat)
    this.#questionsOf(recipient)?.asked(recipient, isRepeat)
    return void this.#send(recipient, copy)
  }

  #supersede(recipient: Recipient): undefined {
    const { commands } = this.#parts
    if (commands.progressOf(recipient).state === 'sent') commands.mark(recipient, 'isOvertaken')
    commands.advance(recipient, 'refused', 'superseded')
  }

  /** How long a command waits, so that its answer cannot be confused with that to an earlier one. */
  #answerMs(recipient: Recipient): number {
    if (recipient.command.answerTopic === undefined || this.#owner.correlating.has(this.#client)) return 0
    return this.#questionsOf(recipient)!.waitsUntilMs(recipient) - this.#parts.clock.wall()
  }

  /**
   * The earlier commands to which the device may still subscribe. Each gets this time on one connection only, or a mistyped topic
   * would block a device whose connections are all short.
   */
  #awaitedSubscriptions(later: Recipient): Recipient[] {
    if (this.#parts.clock.now() >= this.#startEndMs) return []
    const { connectNumber } = this.#client
    return [...this.#unreachable].filter(
      ({ command, index }) =>
        command.id <= later.command.id &&
        (this.#owner.historyOf(command).heldBackOn.get(index) ?? connectNumber) === connectNumber,
    )
  }

  #send(recipient: Recipient, { history, message, delivery }: Required<Copy>): void {
    const { commands } = this.#parts
    const packetId = sendCopy(this.#parts, this.#client, this.#connection.outbox, message, delivery)
    if (packetId !== undefined) {
      this.#inFlight.set(packetId, { recipient, history })
      this.#connection.byPacketId.set(packetId, this)
    }
    this.#sent.add(recipient.command.id)
    // A PUBACK that is overdue stays so, or each restart of a broken device would let a roll-out continue.
    const { reason } = commands.progressOf(recipient)
    commands.advance(
      recipient,
      'sent',
      delivery.qos === 0 ? 'qos-0' : reason === 'no-acknowledgement' ? reason : undefined,
    )
  }

  #runAt(atMs: number): void {
    this.#parts.wheel.schedule(this, Math.min(this.dueMs, atMs))
  }
}

function isSame(one: DeviceKeys, other: DeviceKeys): boolean {
  return (
    one.key === other.key &&
    one.userKey === other.userKey &&
    one.anyClientKey === other.anyClientKey &&
    one.topicKey === other.topicKey
  )
}
