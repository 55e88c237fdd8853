import type { ReceiptTaker } from '../amqp/model/confirms.ts'
import { MessageTemplate } from '../amqp/model/messages.ts'
import type { QueueModel } from '../amqp/model/model.ts'
import { PublishTarget } from '../amqp/model/targets.ts'
import { AmqpError, invalid } from '../amqp/wire/errors.ts'
import { copyBytes } from '../../base/message/bytes.ts'
import type { Message } from '../../base/message/message.ts'
import type { Refusal } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import { withTopic } from '../../broker/publish/delayed/delayed.ts'
import { LinkedQueue } from '../../base/util/linked-queue.ts'
import type { StompConnection } from './connection.ts'
import { type Destination, parseDestination, temporaryPrefix } from './destinations.ts'
import { checkDestination, checkHeaders, checkRoutingType } from './extensions.ts'
import type { StompFrame } from './frames.ts'
import { delaySecondsOf, haveSameProperties, propertiesOfHeaders } from './properties.ts'
import { compareQueue, ensureQueue } from './queue-headers.ts'
import type { Receipt } from './receipts.ts'

type Body = Pick<StompFrame, 'bodyStart' | 'bodyEnd'> & { readonly source: Uint8Array }

/** What the headers of SEND say about its message. */
interface Content {
  readonly template: MessageTemplate
  /** See `delaySecondsOf`. */
  readonly delaySeconds: number
}

/** A connection compares its headers with so many existing queues. */
const maxCompared = 100
/** Larger properties are not kept for the next message. */
const maxKeptBytes = 2048

/**
 * The messages that a client sends.
 *
 *   SEND ─▶ its queues exist ─┬─ in a transaction: kept until COMMIT ─┬─▶ PublishPort ─▶ receipt ─▶ RECEIPT or ERROR
 *                             └─ blocked: kept until there is space ──┘
 */
export class Sender implements ReceiptTaker {
  readonly #client: StompConnection
  readonly #model: QueueModel
  readonly #target: PublishTarget
  /** Of the messages with QoS 1 outside of transactions. */
  readonly #unconfirmed = new LinkedQueue<Receipt>()
  /** For a message that has QoS 1 only in order to wait for MQTT sessions. Its frame is settled at once. */
  readonly #unanswered: ReceiptTaker = { receipt() {}, refused: (refusal) => this.refused(refusal) }
  /** The queues that were compared with the headers of a SEND. */
  readonly #compared = new Set<string>()
  /** Of the latest message. Undefined: it has QoS 0. */
  #latest: Receipt | undefined = undefined
  // The next message usually has the same destination and properties.
  #destination: { readonly text: string | undefined; readonly parsed: Destination } | undefined = undefined
  #kept: { readonly headers: StompFrame['headers']; readonly content: Content } | undefined = undefined

  constructor(client: StompConnection, model: QueueModel) {
    this.#client = client
    this.#model = model
    this.#target = new PublishTarget(client, model)
  }

  /** @throws MqttError */
  send(frame: StompFrame, receipt: Receipt): void {
    const text = frame.headers.get('destination')
    const known = this.#destination?.text === text ? this.#destination?.parsed : undefined
    const to = known ?? parseDestination(text)
    if (known === undefined) {
      checkDestination(text!, to, this.#client.warn)
      this.#destination = { text, parsed: to }
    }
    checkRoutingType('destination-type', frame.headers, to)
    if (this.#kept && !haveSameProperties(frame.headers, this.#kept.headers)) this.#kept = undefined
    if (this.#kept === undefined) checkHeaders('SEND', frame.headers, this.#client.warn)
    if (to.kind === 'temporary')
      return this.#client.subscriptions.replyQueue(to.routingKey, (routingKey) =>
        this.#sendTo({ ...to, routingKey }, frame, receipt),
      )
    this.#target.select(to)
    if (known === undefined && to.kind === 'queue' && !this.#target.lacksQueue) this.#compare(to.routingKey, frame)
    if (to.kind !== 'queue' || !this.#target.lacksQueue) return this.#sendTo(to, frame, receipt)
    this.#client.ask<unknown>(
      (answer) => ensureQueue(this.#model.queues, this.#client, to.routingKey, frame.headers, answer),
      () => this.#sendTo(to, frame, receipt),
    )
  }

  receipt(why: string | undefined, isAtOwnLimit: boolean): void {
    const receipt = this.#unconfirmed.oldest!
    this.#unconfirmed.shift()
    const isReported = why !== undefined && (!isAtOwnLimit || receipt.id !== undefined)
    this.#client.settle(receipt, isReported ? invalid(`a message was rejected: ${why}`) : undefined)
  }

  refused({ message, facts }: Refusal): void {
    const why = `a message for ${this.#target.topic.shown} was rejected: ${message}`
    this.#client.refuse(invalid(facts?.remedy === undefined ? why : `${why}; ${String(facts.remedy)}`), this.#latest)
  }

  #compare(name: string, { headers }: StompFrame): void {
    const compared = this.#compared
    if (compared.has(name) || compared.size >= maxCompared) return
    if (compareQueue(this.#model.queues, this.#client, name, headers)) compared.add(name)
  }

  #sendTo(to: Destination, frame: StompFrame, receipt: Receipt): void {
    if (this.#kept) return this.#accept(to, this.#kept.content, frame, receipt)
    const replyTo = frame.headers.get('reply-to')
    if (!replyTo?.startsWith(temporaryPrefix)) return this.#accept(to, this.#contentOf(frame), frame, receipt)
    this.#client.subscriptions.replyQueue(parseDestination(replyTo).routingKey, (queue) =>
      this.#accept(to, this.#contentOf(frame, queue), frame, receipt),
    )
  }

  #contentOf({ headers }: StompFrame, replyQueue?: string): Content {
    const { clock, limits } = this.#model.broker.parts
    const template = new MessageTemplate(propertiesOfHeaders(headers, replyQueue, clock.wall()), this.#client, limits)
    const isReusable = replyQueue === undefined && !headers.has('expires') && template.bytes <= maxKeptBytes
    const content = { template, delaySeconds: delaySecondsOf(headers, clock.wall()) }
    this.#kept = isReusable ? { headers, content } : undefined
    return content
  }

  #accept(to: Destination, content: Content, frame: StompFrame, receipt: Receipt): void {
    const { blocked } = this.#model
    if (frame.headers.has('transaction')) return this.#defer(to, content, frame, receipt)
    if (blocked.isActive && blocked.hold(this.#client, () => this.#sendNow(to, content, frame, receipt))) return
    this.#sendNow(to, content, frame, receipt)
  }

  #defer(to: Destination, content: Content, frame: StompFrame, receipt: Receipt): void {
    const open = this.#client.transactions.named(frame)
    this.#select(to)
    // A denial at the commit would come after the earlier messages of the transaction.
    if (!this.#client.session!.mayPublish(this.#target.topic)) return this.#sendNow(to, content, frame, receipt)
    const source = copyBytes(frame.source, frame.bodyStart, frame.bodyEnd)
    open.messages.add(source.length + content.template.bytes, () => {
      this.#select(to)
      this.#publish(content, { source, bodyStart: 0, bodyEnd: source.length }, 1, open.taker)
    })
    this.#client.settle(receipt)
  }

  #sendNow(to: Destination, content: Content, body: Body, receipt: Receipt): void {
    this.#select(to)
    // With QoS 0, a queue whose node is away does not keep a message from the other subscribers of its topic.
    const qos = content.template.isPersistent || receipt.id !== undefined || to.exchange === '' ? 1 : 0
    this.#latest = qos === 1 ? receipt : undefined
    if (qos === 1) this.#unconfirmed.add(receipt)
    this.#publish(content, body, qos, this)
    if (qos === 0) this.#client.settle(receipt)
  }

  /** A reply to a client that has left is no error. A client that may not publish does not learn whether the queue exists. */
  #select(to: Destination): void {
    const target = this.#target
    target.select(to)
    if (target.lacksQueue && to.kind !== 'reply' && this.#client.session!.mayPublish(target.topic))
      throw new AmqpError('notFound', `no queue '${to.routingKey}'`)
  }

  #publish(content: Content, { source, bodyStart, bodyEnd }: Body, qos: QoS, taker: ReceiptTaker): void {
    const { publishing, parts } = this.#model.broker
    const client = this.#client
    const target = this.#target
    const given = content.template.message(client, target.topic, qos, source, bodyStart, bodyEnd, parts.now())
    target.addKeys(given, [])
    const sent = target.keptForSessions(given)
    const isExamined = (target.lacksQueue || target.hasAlternate) && client.session!.mayPublish(sent.topic)
    const delayed = content.delaySeconds === 0 ? target.delayed(sent, content.template.delayMs) : undefined
    const routable = delayed ?? (isExamined ? target.routable(sent) : sent)
    // An ERROR ends the connection, so a full subscriber of `/topic/` drops the message, as it drops those of MQTT clients.
    const isChecked = routable !== undefined && !delayed && content.delaySeconds === 0 && !target.isMqttExchange
    const full = isChecked ? target.skipFullQueues(routable) : undefined
    const isRaised = sent.qos !== qos
    const message = isRaised ? target.withinCapacity(routable ?? sent) : (routable ?? sent)
    const id = this.#client.confirms.publishing(isRaised ? this.#unanswered : taker, message.qos === 1, full)
    if (routable === undefined && target.lacksQueue) publishing.discard(client, message, id)
    else publishing.publish(client, this.#delayed(message, content.delaySeconds), id)
  }

  #delayed(message: Message, seconds: number): Message {
    if (seconds === 0) return message
    const { topics, now } = this.#model.broker.parts
    const { tenantPrefix, shown } = message.topic
    // A delayed message stores its lifetime in seconds, and 0 stands for no limit.
    const expiresAtMs = Math.max(message.expiresAtMs, now() + 1000)
    return withTopic(message, topics.named(`${tenantPrefix}$delayed/${seconds}/${shown}`), expiresAtMs)
  }
}
