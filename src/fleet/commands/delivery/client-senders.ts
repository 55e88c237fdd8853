import type { Message } from '../../../base/message/message.ts'
import type { OutputRecord } from '../../../payloads/expressions/record.ts'
import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import { RemoteAckCounter } from '../../../coordination/port/cluster-port.ts'
import { isCopyOf, isMarkedCopy } from '../../../routing/bridge-id.ts'
import type { Borrower } from '../../../sessions/lent-ids.ts'
import type { Outbox } from '../../../sessions/outbox.ts'
import type { Command, Recipient } from '../command.ts'
import { recordOf } from '../conditions.ts'
import { commandLimits } from '../states.ts'
import { type Correlation, correlationOf, reservedAnswerTopic } from './command-message.ts'
import type { CommandDelivery, DeliveryParts } from './delivery.ts'
import type { AwaitedAnswers, DeviceSender } from './device-sender.ts'
import { FilterShapes } from './filter-shapes.ts'
import type { Answer } from './questions.ts'

/**
 * The senders of one connection: its own, and one for each device with open commands whose gateway it is. It passes each PUBACK
 * and each answer to the right one, in a time that does not depend on their number. Each sender keeps its own entries up to date.
 */
export class ClientSenders implements Borrower {
  /** By the id of the device behind the gateway; undefined for the client itself. */
  readonly senders = new Map<string | undefined, DeviceSender>()
  /** Devices that get their sender when the connection has space, which saves memory. */
  readonly deferred = new Set<string>()
  /** Devices that have no sender while they cannot get their commands, with the ids of those. */
  readonly idle = new Map<string, readonly string[]>()
  readonly byPacketId = new Map<number, DeviceSender>()
  /** The senders that wait for space in the window or the socket, the oldest first. */
  readonly busy = new Set<DeviceSender>()
  /** Without `reservedAnswerTopic`, where the correlation data names the sender. */
  readonly awaited = new FilterShapes<AwaitedAnswers>()
  readonly outbox: Outbox
  /** The subscriptions or rules have changed since the senders were last told. */
  needsReview = false
  readonly #parts: DeliveryParts
  readonly #owner: CommandDelivery

  constructor(
    readonly client: MqttClient,
    /** The Unix time of CONNACK. */
    readonly connectedMs: number,
    parts: DeliveryParts,
    owner: CommandDelivery,
  ) {
    this.#parts = parts
    this.#owner = owner
    this.outbox = client.session!.openOutbox()
    this.outbox.lendTo(this)
  }

  get isEmpty(): boolean {
    return this.senders.size + this.deferred.size + this.idle.size === 0
  }

  get isBridge(): boolean {
    return this.#parts.devices.bridges.recognize(this.client)
  }

  holds(packetId: number): boolean {
    return this.byPacketId.has(packetId)
  }

  /** The window or the socket may have space again. One sender uses it at once, and the others in later slices. */
  wake(): void {
    if (this.busy.size === 0) return
    const [first] = this.busy
    first!.proceed()
  }

  /** Takes a message of the client as an answer, if it is one. */
  published(message: Message): void {
    const topic = message.topic.shown
    const isReserved = topic === reservedAnswerTopic
    let matching = this.awaited.find(topic)
    if (matching.length === 0 && !isReserved) return
    if (message.retain && isMarkedCopy(message) && this.isBridge) return
    const correlation = correlationOf(message)
    if (isReserved) matching = this.senders.get(correlation?.deviceId)?.awaitedOn(topic) ?? []
    matching = matching.filter(
      ({ sender }) => sender.deviceId === undefined || !this.#parts.devices.isStale(this.client, message),
    )
    const record = recordOf(message, this.#parts.formats, this.#parts.clock.wall())
    if (message.payloadLength > commandLimits.testedBytes)
      for (const { example, questions } of matching) if (example.answerIf ?? example.failsIf) questions.rejected()
    matching = matching.filter(({ example }) => this.#owner.conditionsOf(example).holds('answerIf', record))
    const answered = correlation
      ? this.#answerById(matching, record, correlation)
      : this.#answerByOrder(matching, record)
    for (const awaited of matching) awaited.sender.resume(awaited)
    if (answered && message.qos > 0) this.#holdAcknowledgement(answered, message)
  }

  /** The broker has rejected a message of the client. */
  rejected(topic: string): void {
    const own = topic === reservedAnswerTopic ? this.senders.get(undefined)?.awaitedOn(topic) : undefined
    for (const { questions } of own ?? this.awaited.find(topic)) questions.rejected()
  }

  end(): void {
    for (const sender of this.senders.values()) sender.end()
    this.outbox.endLending(this)
  }

  /**
   * A device does not repeat an acknowledged answer, so the outcome must be durable first. The gate keeps the order of a client's
   * acknowledgements, so an empty entry holds back the one that follows, and other messages pay nothing for it.
   */
  #holdAcknowledgement(recipient: Recipient, { qos }: Message): void {
    const { gate, commands } = this.#parts
    const wait = new RemoteAckCounter()
    wait.hold()
    gate.sendWhenConfirmed(this.client, 0, wait, () => {})
    // Once the packet id of a QoS 2 message is stored, a repeat is dropped as a duplicate.
    commands.storeAnswer(recipient, qos === 2, (lsn) => wait.including(lsn).release())
  }

  /** @returns the recipient whose final answer the message is */
  #answerById(
    matching: readonly AwaitedAnswers[],
    record: OutputRecord,
    { commandId, deviceId }: Correlation,
  ): Recipient | undefined {
    let answered: Recipient | undefined
    for (const { sender, questions } of matching) {
      const recipient = sender.deviceId === deviceId ? questions.withId(commandId) : undefined
      if (recipient === undefined) continue
      const answer = this.#answerTo(sender, recipient.command, record, false)
      if (answer.isReport) this.#owner.reports.add(recipient, answer)
      else {
        questions.answerById(recipient, answer)
        answered = recipient
      }
      this.#owner.correlating.add(this.client)
    }
    return answered
  }

  /**
   * A command whose `answerIf` holds comes before those without one. Of several, the latest gets the answer as ambiguous.
   * @returns the recipient whose final answer the message is
   */
  #answerByOrder(matching: readonly AwaitedAnswers[], record: OutputRecord): Recipient | undefined {
    const claims: { readonly sender: DeviceSender; readonly taker: Recipient }[] = []
    const mayBeCopy = this.#mayBeCopy(record.message)
    for (const { sender, questions } of matching) {
      const taker = questions.takerOf((recipient) => sender.isInFlight(recipient), mayBeCopy)
      if (taker) claims.push({ sender, taker })
      else questions.dropAnswer()
    }
    claims.sort((one, other) => (one.taker.command.id < other.taker.command.id ? 1 : -1))
    const selective = claims.filter(({ taker }) => taker.command.answerIf !== undefined)
    const [latest, ...rivals] = selective.length > 0 ? selective : claims
    if (latest === undefined) return undefined
    const answer = this.#answerTo(latest.sender, latest.taker.command, record, rivals.length > 0)
    latest.sender.answer(latest.taker, { ...answer, mayBeCopy })
    for (const { taker } of rivals) this.#parts.commands.mark(taker, 'isContested')
    return answer.isReport ? undefined : latest.taker
  }

  /** Mosquitto sends its retained messages again after it has connected, without a mark, and can do so more than once. */
  #mayBeCopy(message: Message): boolean {
    const retained = message.retain && this.isBridge ? this.#parts.retained.peek(message.topic.name) : undefined
    return retained !== undefined && isCopyOf(retained, message)
  }

  #answerTo(sender: DeviceSender, command: Command, record: OutputRecord, isDoubtful: boolean): Answer {
    const meaning = this.#owner.conditionsOf(command).meaningOf(record)
    const reason = meaning === 'failure' ? 'error-answer' : sender.doubtOf(command)
    return { payload: Uint8Array.from(record.message.payload()), reason, isReport: meaning === 'progress', isDoubtful }
  }
}
