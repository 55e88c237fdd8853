import { mqttExchange } from '../../../base/message/amqp/names.ts'
import { copyBytes } from '../../../base/message/bytes.ts'
import type { Refusal } from '../../../base/message/reason.ts'
import type { MessageProblem } from '../../../sessions/ledger.ts'
import type { AmqpChannel } from '../channel.ts'
import { maxKeptPropertiesBytes, type PublishRoute } from '../incoming-message.ts'
import { MessageTemplate } from '../model/messages.ts'
import type { QueueModel } from '../model/model.ts'
import { PublishTarget } from '../model/targets.ts'
import { AmqpError, invalid } from '../wire/errors.ts'
import { methods } from '../wire/methods.ts'
import { ChannelConfirms } from './channel-confirms.ts'
import type { ReceiptTaker } from '../model/confirms.ts'
import { Transaction } from '../model/transaction.ts'

const noRoute = { replyCode: 312, replyText: 'NO_ROUTE' }

/**
 * The messages that a client publishes on one channel.
 *
 *   publish ─▶ checked ─┬─ in a transaction: kept until the commit ─┬─▶ PublishPort ─▶ return ─▶ receipt ─▶ confirm or commit-ok
 *                       └─ blocked: kept until there is space ──────┘
 */
export class ChannelPublisher implements ReceiptTaker {
  readonly #channel: AmqpChannel
  readonly #context: QueueModel
  readonly #target: PublishTarget
  #confirms: ChannelConfirms | undefined = undefined
  #transaction: Transaction | undefined = undefined
  /** Messages whose receipts have not come yet. */
  #outstanding = 0
  /** `PublishPort.publish` is running. A confirm must wait for the return of its message. */
  #isPublishing = false
  /** Of the latest message. */
  #wasPersistent = false
  // The properties of the last message, which the next one usually shares.
  #properties: Uint8Array | undefined = undefined
  #template: MessageTemplate | undefined = undefined

  constructor(channel: AmqpChannel, context: QueueModel) {
    this.#channel = channel
    this.#context = context
    this.#target = new PublishTarget(channel.client, context)
  }

  /** The body is `source[start, end)`. @throws AmqpError */
  publish(route: PublishRoute, properties: Uint8Array, source: Uint8Array, start: number, end: number): void {
    if (route.immediate) throw new AmqpError('notImplemented', 'immediate=true')
    const template = this.#templateOf(properties)
    if (template.routing.keys.length > 0) this.#checkKeys(route, template, end - start)
    if (this.#transaction !== undefined) return this.#addToTransaction(route, template, copyBytes(source, start, end))
    if (this.#context.blocked.isActive && this.#waitsForSpace(route, template, source, start, end)) return
    this.#send(route, template, source, start, end)
  }

  /** @throws AmqpError */
  selectConfirms(): void {
    if (this.#transaction !== undefined) throw invalid('cannot switch from tx to confirm mode')
    this.#confirms ??= new ChannelConfirms(this.#channel, this.#context.broker.parts.clock, this.#outstanding)
  }

  /** @throws AmqpError */
  selectTransactions(): void {
    if (this.#confirms !== undefined) throw invalid('cannot switch from confirm to tx mode')
    if (this.#transaction !== undefined) return
    this.#transaction = new Transaction(this.#channel.client, this.#context, this.#outstanding)
    this.#channel.consumers.deliveries.beginTransaction()
  }

  /** @throws AmqpError unless the channel has selected transactions */
  get transaction(): Transaction {
    if (this.#transaction === undefined) throw invalid('channel is not transactional')
    return this.#transaction
  }

  receipt(why: string | undefined): void {
    this.#outstanding--
    if (!this.#channel.isOpen) return
    this.#confirms?.add(why === undefined, this.#outstanding === 0 && !this.#isPublishing)
    this.#transaction?.receipt(why)
  }

  refused({ message, facts }: Refusal, problem: MessageProblem): void {
    const why = `a message for ${this.#target.topic.shown} was rejected: ${message}`
    const text = facts?.remedy === undefined ? why : `${why}; ${String(facts.remedy)}`
    const hasAnswer = this.#confirms !== undefined || this.#transaction !== undefined
    if (problem === 'not-authorized') this.#fail(new AmqpError('accessRefused', text))
    // Without confirms, only the end of the channel can tell the client that a persistent message is not stored.
    else if (!hasAnswer && this.#wasPersistent) this.#fail(invalid(text))
  }

  /** The channel is about to send its last frame. */
  closed(): void {
    this.#confirms?.flush()
    this.#transaction?.closed()
  }

  #templateOf(properties: Uint8Array): MessageTemplate {
    // The queue for direct replies changes with its consumer.
    if (properties === this.#properties && !this.#template!.asksDirectReply) return this.#template!
    const { client, consumers } = this.#channel
    const template = new MessageTemplate(properties, client, this.#context.broker.parts.limits, consumers.replyQueue)
    if (template.routing.showsBlindCopy) throw invalid('the BCC header must be a list of routing keys')
    if (properties.length > maxKeptPropertiesBytes) return template
    this.#properties = properties
    return (this.#template = template)
  }

  /** @throws AmqpError */
  #checkKeys(
    { exchange, routingKey }: PublishRoute,
    { routing: { keys }, bytes }: MessageTemplate,
    bodyBytes: number,
  ): void {
    if (exchange === mqttExchange && [routingKey, ...keys].some((key) => key.startsWith('$')))
      throw invalid('with CC or BCC, a routing key for amq.topic cannot begin with "$"')
    // All copies are in memory until they are written together.
    const { maxBytes } = this.#context.broker.parts.turn.input
    if (keys.length * (bodyBytes + bytes) > maxBytes)
      throw invalid(`the copies for CC and BCC must not exceed ${maxBytes} bytes in total: publish with fewer keys`)
  }

  #addToTransaction(route: PublishRoute, template: MessageTemplate, body: Uint8Array): void {
    const send = (): void => this.#guarded(route, template, body)
    this.#target.select(route)
    // A denial at the commit would come after the earlier messages of the transaction.
    if (!this.#target.isPermitted(template.routing.keys)) send()
    else this.transaction.add(body.length + template.bytes, send)
  }

  /** Received bytes never change, so the body needs no copy. */
  #waitsForSpace(
    route: PublishRoute,
    template: MessageTemplate,
    source: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const body = source.subarray(start, end)
    return this.#context.blocked.hold(this.#channel.client, () => this.#guarded(route, template, body))
  }

  /** `#send` for a message that was kept. Its exchange may be gone. */
  #guarded(route: PublishRoute, template: MessageTemplate, body: Uint8Array): void {
    try {
      if (this.#channel.isOpen) this.#send(route, template, body, 0, body.length)
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error
      this.#fail(error)
    }
  }

  #send(route: PublishRoute, template: MessageTemplate, source: Uint8Array, start: number, end: number): void {
    const { client } = this.#channel
    const { publishing, parts } = this.#context.broker
    const target = this.#target
    target.select(route)
    const qos = this.#needsQos1(route, template) ? 1 : 0
    const given = template.message(client, target.topic, qos, source, start, end, parts.now())
    const { keys } = template.routing
    target.addKeys(given, keys)
    const sent = target.keptForSessions(given)
    // The port denies a message that the client may not publish, before an alternate exchange or a return reveals anything.
    const isExamined = (route.mandatory || target.lacksQueue || target.hasAlternate) && target.isPermitted(keys)
    const delayed = target.delayed(sent, template.delayMs)
    const routable = delayed ?? (isExamined ? target.routable(sent) : sent)
    const full = delayed ? undefined : routable && target.skipFullQueues(routable)
    const message = sent.qos === qos ? (routable ?? sent) : target.withinCapacity(routable ?? sent)
    const id = client.confirms.publishing(this, message.qos === 1, full)
    this.#outstanding += message.qos
    this.#wasPersistent = template.isPersistent
    this.#isPublishing = true
    if (routable === undefined && target.lacksQueue) publishing.discard(client, message, id)
    else publishing.publish(client, message, id)
    this.#isPublishing = false
    // The other queues have got the message, so the port has not refused it.
    if (full?.noSpace && full.isRouted && this.#channel.isOpen) this.refused(full.noSpace, 'quota-exceeded')
    if (routable === undefined && route.mandatory)
      this.#channel.sendContent(methods.basicReturn, { ...route, ...noRoute }, sent.origin.amqp!.properties!, sent)
  }

  /**
   * With QoS 0, a queue whose node is away does not keep a message from the other queues of its exchange. A message for one queue has
   * no such need, and with QoS 1 it waits for that queue.
   */
  #needsQos1({ exchange, mandatory }: PublishRoute, { isPersistent }: MessageTemplate): boolean {
    return (
      isPersistent || mandatory || exchange === '' || this.#confirms !== undefined || this.#transaction !== undefined
    )
  }

  #fail(error: AmqpError): void {
    this.#channel.fail(error, methods.basicPublish)
  }
}
