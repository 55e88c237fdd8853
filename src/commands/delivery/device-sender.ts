import type { BrokerServices } from '../../broker-services.ts'
import type { Client } from '../../connections/mqtt-client.ts'
import { checkClient } from '../../connections/peer.ts'
import type { Message } from '../../message/message.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { Borrower } from '../../sessions/lent-ids.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import type { Session } from '../../sessions/session.ts'
import type { Timed } from '../../sessions/wheel.ts'
import type { Command, OpenRecipients, Progress, Recipient } from '../command.ts'
import type { RecipientReason } from '../states.ts'
import { answeredId, answerTopicOf, deliveryOf, filledIn, messageOf } from './command-message.ts'
import type { CommandHistory } from './history.ts'

/** A device makes its subscriptions and reports its state in this time after CONNACK. */
const startMs = 5000
/** Rare changes, such as the end of an earlier command or a merge of sessions, are noticed within this time. */
const reviewMs = 5000
/** A device answers the commands that it has got within this time in their order. */
const togetherMs = 5000

export interface SenderParts extends Pick<BrokerServices, 'clock' | 'wheel' | 'topics' | 'ledger' | 'packetTrace'> {
  readonly commands: OpenRecipients
}

/** What a sender needs from `CommandDelivery`. */
export interface SenderOwner {
  openFor(client: Client): readonly Recipient[]
  historyOf(command: Command): CommandHistory
  /** Runs the sender of the client in a later slice. */
  review(client: Client): void
  /** The sender has nothing left to do. */
  remove(client: Client): void
}

/** A copy that awaits PUBACK. Times are monotonic. */
interface InFlight {
  readonly recipient: Recipient
  readonly history: CommandHistory
  readonly sentMs: number
  /** The last retained message on the answer topic, which the device may have published before it got the command. */
  state?: { readonly payload: Uint8Array; readonly atMs: number }
}

/** Sends the open commands of a device over one of its connections, and takes its acknowledgements and answers. */
export class DeviceSender implements Borrower, Timed {
  dueMs = Infinity
  tick = -1
  readonly #client: Client
  readonly #session: Session
  readonly #outbox: Outbox
  readonly #parts: SenderParts
  readonly #owner: SenderOwner
  /** Monotonic. */
  readonly #startEndMs: number
  readonly #inFlight = new Map<number, InFlight>()
  /** The ids of the open commands that this connection has got. */
  #sent = new Set<string>()
  #answerTopics: readonly string[] = []
  #rateOf: CommandHistory | undefined = undefined
  #isBusy = false

  /** @param connectedMs the Unix time of CONNACK */
  constructor(client: Client, connectedMs: number, parts: SenderParts, owner: SenderOwner) {
    this.#client = client
    this.#session = client.session!
    this.#outbox = this.#session.openOutbox()
    this.#outbox.lendTo(this)
    this.#parts = parts
    this.#owner = owner
    this.#startEndMs = parts.clock.now() + Math.min(0, connectedMs - parts.clock.wall()) + startMs
  }

  holds(packetId: number): boolean {
    return this.#inFlight.has(packetId)
  }

  /** The window or the socket may have space again. */
  wake(): void {
    if (this.#isBusy) this.run()
  }

  due(): void {
    this.#owner.review(this.#client)
  }

  /** Sends what can be sent, and records why the rest waits. */
  run(): void {
    // SUBACK causes the next run.
    if (this.#client.state === 'connected' && !this.#session.awaitsSuback) checkClient(this.#client, () => this.#run())
  }

  /** Notes the topics on which the device may answer. */
  expectAnswers(open: readonly Recipient[]): void {
    const topics = this.#withCancelled(open).flatMap(({ command }) => answerTopicOf(command, this.#client) ?? [])
    this.#answerTopics = [...new Set(topics)]
  }

  /** Call it after the outbox has handled a PUBACK. */
  acknowledged(packetId: number, reason: number): void {
    const copy = this.#inFlight.get(packetId)
    if (copy === undefined) return
    const { commands, clock } = this.#parts
    const { recipient, history, sentMs, state } = copy
    this.#inFlight.delete(packetId)
    history.acknowledged(recipient.index)
    this.#owner.review(this.#client)
    if (reason >= 0x80) return commands.advance(recipient, 'refused', 'refused-by-device')
    commands.advance(recipient, 'acknowledged')
    // An answer comes just before PUBACK, whereas a message that has crossed the command comes just after that was sent.
    if (state && state.atMs - sentMs >= clock.now() - state.atMs) commands.answered(recipient, state.payload)
  }

  /** Takes a message of the device as an answer, if it is one. */
  published(message: Message): void {
    if (this.#answerTopics.length === 0 || !this.#answerTopics.includes(message.topic.shown)) return
    const { commands, clock } = this.#parts
    const id = answeredId(message)
    const asking = this.#withCancelled(this.#owner.openFor(this.#client))
      .filter(({ command }) => answerTopicOf(command, this.#client) === message.topic.shown)
      .map((recipient) => ({ recipient, progress: commands.progressOf(recipient) }))
    // Correlation data proves the delivery, also if this node has not heard of it yet.
    const candidates =
      id === undefined ? lastSent(asking) : asking.filter(({ recipient }) => recipient.command.id === id)
    for (const { recipient, progress } of candidates) {
      const payload = Uint8Array.from(message.payload())
      if (id === undefined && !isDelivered(progress)) {
        const copy = [...this.#inFlight.values()].find((one) => one.recipient.command.id === recipient.command.id)
        // The copy of an earlier connection may never have arrived.
        if (copy === undefined) continue
        if (message.retain && copy.sentMs < this.#startEndMs) return void (copy.state = { payload, atMs: clock.now() })
      }
      commands.answered(recipient, payload)
      return this.#owner.review(this.#client)
    }
  }

  /** Gives the packet ids back, so that nothing stays in the session. */
  end(): void {
    this.#parts.wheel.cancel(this)
    this.#rateOf?.waiters.delete(this)
    for (const packetId of this.#inFlight.keys()) this.#outbox.puback(packetId, 0)
    this.#outbox.endLending(this)
    const { commands } = this.#parts
    // A device that sleeps is nearly always offline, which would hide a wrong topic or a missing permission.
    for (const recipient of this.#owner.openFor(this.#client))
      if (!isUnreachable(commands.progressOf(recipient).reason)) commands.advance(recipient, 'waiting')
  }

  #run(): void {
    const { commands, clock, wheel } = this.#parts
    const open = this.#owner.openFor(this.#client)
    if (open.length === 0 && this.#inFlight.size === 0) return this.#owner.remove(this.#client)
    this.expectAnswers(open)
    this.#isBusy = false
    wheel.schedule(this, open.length === 0 ? Infinity : clock.now() + reviewMs)
    if (this.#sent.size > open.length) {
      const ids = new Set(open.map(({ command }) => command.id))
      this.#sent = new Set([...this.#sent].filter((id) => ids.has(id)))
    }
    /** The earlier commands that lack a subscription or permission. */
    const unreachable: Recipient[] = []
    /** A rate or a pause can hold a command back for hours, in which the device must still get commands on other topics. */
    const heldTopics: string[] = []
    let isBlocked = false
    for (const recipient of open) {
      if (this.#sent.has(recipient.command.id) || isDelivered(commands.progressOf(recipient))) continue
      const topic = filledIn(recipient.command.topic, this.#client) ?? ''
      if (isBlocked || heldTopics.includes(topic)) {
        commands.advance(recipient, 'waiting', 'earlier-command')
        continue
      }
      const reason = this.#offer(recipient, unreachable)
      if (reason === undefined) continue
      commands.advance(recipient, 'waiting', reason)
      if (isUnreachable(reason)) unreachable.push(recipient)
      else if (reason === 'rate' || this.#pausesLong(recipient)) heldTopics.push(topic)
      else isBlocked = true
    }
  }

  /** A device that has lost a connection or two still gets all its commands in order. */
  #pausesLong({ command, index }: Recipient): boolean {
    return this.#owner.historyOf(command).pauseMs(index) > startMs
  }

  /** Sends or refuses a command. @returns why it must wait instead */
  #offer(recipient: Recipient, unreachable: readonly Recipient[]): RecipientReason | undefined {
    const { commands, clock } = this.#parts
    const { sender } = this.#client
    const session = this.#session
    const message = messageOf(recipient.command, this.#client, this.#parts)
    if (message === undefined) return void commands.advance(recipient, 'refused', 'bad-name')
    if (session.rights?.receives(message.topic) === false) return 'not-permitted'
    const delivery = deliveryOf(message, session)
    if (delivery === undefined) return 'not-subscribed'
    const history = this.#owner.historyOf(recipient.command)
    history.heldBackOn.delete(recipient.index)
    if (this.#awaitsSubscriptions(unreachable)) return 'earlier-command'
    if (sender.maximumPacketBytes !== Infinity && !sender.fits(message, delivery.qos, delivery.subscriptionIds))
      return void commands.advance(recipient, 'refused', 'too-large')
    const isRepeat = commands.progressOf(recipient).state === 'sent'
    const waitMs = isRepeat ? history.pauseMs(recipient.index) : commands.dueMs(recipient) - clock.wall()
    if (waitMs > 0) {
      this.#runAt(clock.now() + waitMs)
      return isRepeat ? 'no-acknowledgement' : 'rate'
    }
    this.#isBusy = sender.congested || (delivery.qos > 0 && !session.canLend(this.#outbox))
    if (this.#isBusy) return 'busy'
    if (!isRepeat && !history.admits(this)) {
      if (this.#rateOf !== history) this.#rateOf?.waiters.delete(this)
      this.#rateOf = history
      return 'rate'
    }
    if (delivery.qos > 0) history.sent(recipient.index, isRepeat)
    return void this.#send(recipient, history, message, delivery)
  }

  /**
   * Whether a command waits because the device may still subscribe to earlier ones. Each of those gets this time on one connection
   * only, or a mistyped topic would block a device whose connections are all short.
   */
  #awaitsSubscriptions(unreachable: readonly Recipient[]): boolean {
    if (this.#parts.clock.now() >= this.#startEndMs) return false
    const { connectNumber } = this.#client
    let waits = false
    for (const { command, index } of unreachable) {
      const { heldBackOn } = this.#owner.historyOf(command)
      if (!heldBackOn.has(index)) heldBackOn.set(index, connectNumber)
      waits ||= heldBackOn.get(index) === connectNumber
    }
    if (waits) this.#runAt(this.#startEndMs)
    return waits
  }

  #send(recipient: Recipient, history: CommandHistory, message: Message, delivery: Delivery<Session>): void {
    const { commands, clock, ledger, packetTrace } = this.#parts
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
      const packetId = session.sendLent(this.#outbox, message, 1, delivery)
      this.#inFlight.set(packetId, { recipient, history, sentMs: clock.now() })
    }
    endTrace?.()
    this.#sent.add(recipient.command.id)
    commands.advance(recipient, 'sent', qos === 0 ? 'qos-0' : undefined)
  }

  /** Adds the commands that were cancelled on their way, because their answer can arrive before their PUBACK. */
  #withCancelled(open: readonly Recipient[]): readonly Recipient[] {
    const cancelled = [...this.#inFlight.values()]
      .map(({ recipient }) => recipient)
      .filter((recipient) => this.#parts.commands.progressOf(recipient).state === 'cancelled')
    return [...open, ...cancelled].sort((one, other) => (one.command.id < other.command.id ? -1 : 1))
  }

  #runAt(atMs: number): void {
    this.#parts.wheel.schedule(this, Math.min(this.dueMs, atMs))
  }
}

/** An earlier command that the device has ignored would otherwise shift all later answers by one. */
function lastSent<T extends { readonly progress: Progress }>(all: readonly T[]): T[] {
  const sent = all.filter(({ progress }) => progress.state !== 'waiting')
  const lastMs = sent.reduce((ms, { progress }) => Math.max(ms, progress.atMs), 0)
  return sent.filter(({ progress }) => progress.atMs >= lastMs - togetherMs)
}

function isUnreachable(reason: RecipientReason | undefined): boolean {
  return reason === 'not-subscribed' || reason === 'not-permitted'
}

/** For an open recipient: the command is not sent again, and only its answer is missing. */
function isDelivered({ state, reason }: Progress): boolean {
  return state === 'acknowledged' || reason === 'qos-0'
}
