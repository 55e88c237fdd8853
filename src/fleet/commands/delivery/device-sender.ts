import type { Client } from '../../../peers/connections/mqtt-client.ts'
import { checkClient } from '../../../peers/connections/peer.ts'
import type { Message } from '../../../base/message/message.ts'
import type { Delivery } from '../../../routing/delivery.ts'
import type { Session } from '../../../sessions/session.ts'
import type { Timed } from '../../../sessions/wheel.ts'
import type { PendingCommand } from '../../devices/problems.ts'
import type { Command, DeviceKeys, Recipient } from '../command.ts'
import { isDelivered } from '../outcomes.ts'
import { timeOfId } from '../rows.ts'
import type { RecipientReason } from '../states.ts'
import { Backlog, isUnreachable } from './backlog.ts'
import type { ClientSenders } from './client-senders.ts'
import { type CommandTopics, deliveryOf, messageOf, reservedAnswerTopic, topicsOf } from './command-message.ts'
import type { CommandDelivery, DeliveryParts } from './delivery.ts'
import type { CommandHistory } from './history.ts'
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
  readonly #client: Client
  readonly #session: Session
  readonly #connection: ClientSenders
  readonly #parts: DeliveryParts
  readonly #owner: CommandDelivery
  /** Monotonic. */
  readonly #startEndMs: number
  readonly #inFlight = new Map<number, InFlight>()
  #backlog: Backlog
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
    this.#backlog = new Backlog(parts.commands)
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
    this.#backlog = new Backlog(commands)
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
    return this.#known.has(command.id)
  }

  /** Takes a new command, if it is for this connection. */
  add(recipient: Recipient): void {
    const keys = this.#owner.keysOf(this.#client, this.deviceId)
    if (!isSame(keys, this.keys) || this.#addedUntilLoad-- === 0) this.load(keys)
    else if (!this.#known.has(recipient.command.id) && this.#parts.commands.isOpenFor(recipient, keys))
      this.#take(recipient)
  }

  /** Whether the next message of the session must wait for an older command on its topic. If not, it is sent now. */
  holdsBack({ topic: { shown: topic }, origin: { commandMs } }: Message): boolean {
    const { clock, commands } = this.#parts
    const held = this.#held ?? { topic, commandMs, untilMs: clock.now() + holdMs }
    this.#owner.runSoon(this)
    if (this.#comesBefore(held)) {
      this.#held = held
      this.#backlog.resumeLine(this.#backlog.lineOn(held.topic)!)
    }
    if (this.#held === undefined && this.#session.persistent)
      for (const { recipient, history } of this.#inFlight.values()) {
        if (this.#topicsOf(recipient).topic !== topic) continue
        commands.mark(recipient, 'isOvertaken')
        history.passedInPause.delete(recipient.index)
      }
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
    if (this.#known.has(id)) return void this.#twins.push(recipient)
    this.#known.add(id)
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

  /** Sends or refuses a command, unless it has ended or has arrived meanwhile. @returns why it must wait instead */
  #offer(recipient: Recipient): RecipientReason | undefined {
    const { commands, clock, retained } = this.#parts
    const { outbox } = this.#connection
    const progress = commands.progressOf(recipient)
    if (progress.state !== 'waiting') this.#questionsOf(recipient)?.asked(recipient)
    if (isDelivered(progress) || !commands.isOpenFor(recipient, this.keys)) return undefined
    const { sender } = this.#client
    const session = this.#session
    const { deviceId } = this
    const message = messageOf(recipient.command, { ...this.#topicsOf(recipient), deviceId }, this.#client, this.#parts)
    if (message === undefined) return void commands.advance(recipient, 'refused', 'bad-name')
    if (session.rights?.receives(message.topic) === false) return 'not-permitted'
    const delivery = deliveryOf(message, session, deviceId !== undefined)
    if (delivery === undefined) return 'not-subscribed'
    const topic = message.topic.name
    const held = this.#held && timeOfId(recipient.command.id) <= this.#held.commandMs ? this.#held : undefined
    const history = this.#owner.historyOf(recipient.command)
    const isOvertaken = progress.isOvertaken && !history.passedInPause.has(recipient.index)
    const isOutdated = isOvertaken || this.#owner.newer.isRetainedAfter(recipient.command, topic)
    // The command would undo a newer message, unless one follows it. The queue may have such a message further on.
    if (isOutdated && held?.topic !== message.topic.shown) return outbox.hasUnsent ? 'busy' : this.#supersede(recipient)
    history.heldBackOn.delete(recipient.index)
    if (this.#awaitsSubscriptions(recipient)) return 'earlier-command'
    if (sender.maximumPacketBytes !== Infinity && !sender.fits(message, delivery.qos, delivery.subscriptionIds))
      return void commands.advance(recipient, 'refused', 'too-large')
    const isRepeat = progress.state === 'sent'
    // The pauses are for a device that reconnects. A connection from before the command neither causes one nor waits for one.
    const isParallel = isRepeat && deviceId === undefined && this.#connection.connectedMs < recipient.command.createdMs
    const waitMs = isRepeat ? history.pauseMs(recipient.index) : 0
    if (waitMs > 0 && !isParallel) {
      if (isOvertaken && this.#pausesLong(recipient)) history.passedInPause.add(recipient.index)
      this.#runAt(clock.now() + waitMs)
      return 'no-acknowledgement'
    }
    const mayWait = held === undefined || clock.now() < held.untilMs
    if (!isRepeat && mayWait && this.#awaitsAnswer(recipient)) return 'earlier-question'
    // An older retained message must come first, but those of a new subscription wait for the queue.
    const followsRetained =
      held === undefined && retained.serialOf(topic) !== undefined && session.awaitsRetained(topic)
    this.#isBusy =
      sender.congested || followsRetained || (delivery.qos > 0 && !session.canLend(outbox, held !== undefined))
    if (this.#isBusy) return 'busy'
    if (!isRepeat && !this.#owner.turns.admits(recipient, this.#client, deviceId)) return 'rate'
    if (delivery.qos > 0 && !isParallel) history.sent(recipient.index, isRepeat)
    this.#questionsOf(recipient)?.asked(recipient, isRepeat)
    return void this.#send(recipient, history, message, delivery)
  }

  #supersede(recipient: Recipient): undefined {
    const { commands } = this.#parts
    if (commands.progressOf(recipient).state === 'sent') commands.mark(recipient, 'isOvertaken')
    commands.advance(recipient, 'refused', 'superseded')
    // Later retained messages are not marked as newer than this command. If a crash opened the command again, it would follow them.
    commands.writeSoon()
  }

  /** Whether a command waits, so that its answer cannot be confused with that to an earlier one. */
  #awaitsAnswer(recipient: Recipient): boolean {
    if (recipient.command.answerTopic === undefined || this.#owner.correlating.has(this.#client)) return false
    const { clock } = this.#parts
    const waitMs = this.#questionsOf(recipient)!.waitsUntilMs(recipient) - clock.wall()
    if (waitMs > 0) this.#runAt(clock.now() + waitMs)
    return waitMs > 0
  }

  /**
   * Whether a command waits because the device may still subscribe to earlier ones. Each of those gets this time on one connection
   * only, or a mistyped topic would block a device whose connections are all short.
   */
  #awaitsSubscriptions(later: Recipient): boolean {
    if (this.#parts.clock.now() >= this.#startEndMs) return false
    const { connectNumber } = this.#client
    let waits = false
    for (const { command, index } of this.#unreachable) {
      if (command.id > later.command.id) continue
      const { heldBackOn } = this.#owner.historyOf(command)
      if (!heldBackOn.has(index)) heldBackOn.set(index, connectNumber)
      waits ||= heldBackOn.get(index) === connectNumber
    }
    if (waits) this.#runAt(this.#startEndMs)
    return waits
  }

  #send(recipient: Recipient, history: CommandHistory, message: Message, delivery: Delivery<Session>): void {
    const { commands, ledger, packetTrace } = this.#parts
    const session = this.#session
    const qos = delivery.qos === 0 ? 0 : 1
    const endTrace = packetTrace.active ? packetTrace.beginCopy(session, message, qos, 'command') : undefined
    session.copies++
    ledger.copies++
    ledger.topics.of(message.topic).copies++
    if (qos === 0) {
      this.#client.sender.send(message, 0, false, false, 0, delivery.subscriptionIds)
      ledger.delivered++
    } else {
      const packetId = session.sendLent(this.#connection.outbox, message, 1, delivery)
      this.#inFlight.set(packetId, { recipient, history })
      this.#connection.byPacketId.set(packetId, this)
    }
    endTrace?.()
    this.#sent.add(recipient.command.id)
    // A PUBACK that is overdue stays so, or each restart of a broken device would let a roll-out continue.
    const { reason } = commands.progressOf(recipient)
    commands.advance(recipient, 'sent', qos === 0 ? 'qos-0' : reason === 'no-acknowledgement' ? reason : undefined)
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
