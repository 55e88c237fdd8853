// Finds the topic for a message that a client publishes to an exchange.
import type { Client } from '../../../clients/connections/client.ts'
import { addressOfTopic } from '../../../destinations/address.ts'
import { type FullRecipient, skipFullQueues } from '../../../destinations/bindings/full-recipients.ts'
import { mqttExchange, type Route, topicOfRoute } from '../../../base/message/amqp/names.ts'
import type { Message } from '../../../base/message/message.ts'
import { withAmqp } from '../../../base/message/origin.ts'
import type { Topic } from '../../../base/message/topic.ts'
import { copyOf } from '../../../destinations/bindings/further-copies.ts'
import { InternalSubscriber } from '../../../sessions/local-subscriber.ts'
import { AmqpError, invalid } from '../wire/errors.ts'
import type { Exchange } from './exchanges.ts'
import type { QueueModel } from './model.ts'

type Publisher = Client & { readonly virtualHost: string }

/** Where the messages of one publisher go. It remembers the last route, which usually repeats. */
export class PublishTarget {
  /** Set by `select`, with the prefix of the tenant. */
  topic!: Topic
  /** Set by `select`: the route names the default exchange and no queue. */
  lacksQueue = false
  readonly #client: Publisher
  readonly #context: QueueModel
  #route: Route | undefined = undefined
  #version = 0
  /** Undefined: the default exchange. */
  #exchange: Exchange | undefined = undefined
  /** `topic` without the prefix. */
  #name = ''
  /** Of the queue that `topic` names. Undefined: it was not needed yet. */
  #address: string | undefined = undefined

  constructor(client: Publisher, context: QueueModel) {
    this.#client = client
    this.#context = context
  }

  get hasAlternate(): boolean {
    return this.#exchange?.alternate !== undefined
  }

  get isMqttExchange(): boolean {
    return this.#exchange?.name === mqttExchange
  }

  /** @throws AmqpError 403 or 404 */
  select(route: Route): void {
    const { exchanges, queues } = this.#context
    if (route.exchange === '') {
      if (route === this.#route && this.#hasQueueHere()) return
      const name = queues.topicOf(this.#client, route.routingKey)
      this.lacksQueue = name === undefined
      this.#use(route, undefined, name ?? topicOfRoute('', route.routingKey))
    } else if (route !== this.#route || exchanges.version !== this.#version) {
      const exchange = exchanges.find(this.#client, route.exchange)
      if (exchange === undefined || exchange.isInternal) throw this.#refusal(route, exchange)
      this.lacksQueue = false
      this.#version = exchanges.version
      this.#use(route, exchange, topicOfRoute(route.exchange, route.routingKey))
    }
  }

  /** Whether the rules allow the selected route, and each key of CC and BCC in its exchange. */
  isPermitted(furtherKeys: readonly string[]): boolean {
    if (!this.#client.session!.mayPublish(this.topic)) return false
    if (furtherKeys.length === 0) return true
    const keys = [this.#route!.routingKey, ...furtherKeys]
    for (const topic of this.#context.broker.parts.furtherCopies.topicsOf(this.topic, keys))
      if (!this.#client.session!.mayPublish(topic)) return false
    return true
  }

  /** Adds the keys of CC and BCC, and those of the topics with a dotted level that the publisher may reach with any key. */
  addKeys(sent: Message, furtherKeys: readonly string[]): void {
    if (furtherKeys.length === 0 && !this.isMqttExchange) return
    const { parts, destinations } = this.#context.broker
    const keys = [this.#route!.routingKey, ...furtherKeys]
    if (this.isMqttExchange)
      for (const topic of [this.topic, ...parts.furtherCopies.topicsOf(this.topic, keys)])
        keys.push(...destinations.bindings.dotted.keysFor(topic, this.#client.session!.rights))
    if (keys.length > 1) sent.origin = withAmqp(sent.origin, { routingKeys: keys })
  }

  /** A transient message waits for a persistent MQTT session, as in RabbitMQ. That takes QoS 1. */
  keptForSessions(sent: Message): Message {
    if (sent.qos !== 0) return sent
    const { furtherCopies } = this.#context.broker.parts
    // Behind another exchange, the message may be delayed, so its recipients are not known yet.
    const mayWait = this.isMqttExchange
      ? this.#hasSession(sent.topic) || furtherCopies.of(sent).some(({ message }) => this.#hasSession(message.topic))
      : furtherCopies.mayReachMqtt(sent)
    return mayWait ? copyOf(sent, sent.topic, sent.origin, 1) : sent
  }

  /** For a result of `keptForSessions`. Its publisher expects no answer, so a recipient without space must not stop the others. */
  withinCapacity(message: Message): Message {
    const { parts, publishing } = this.#context.broker
    const { session, durability: ofListener } = this.#client
    const durability = publishing.router.durabilityOf(message.topic, ofListener)
    const copies = [message, ...parts.furtherCopies.of(message).map((copy) => copy.message)]
    const isRefused =
      publishing.capacity.refusal(message, session, durability, false) !== undefined ||
      copies.some((one) => parts.cluster.forwarding.refusal(one, durability, parts.tree.match(one.topic)) !== undefined)
    return isRefused ? copyOf(message, message.topic, message.origin, 0) : message
  }

  /**
   * @param sent has `topic`
   * @returns `sent`, or its copy for the first alternate exchange that routes it; undefined: nobody would get it
   */
  routable(sent: Message): Message | undefined {
    const { exchanges } = this.#context
    let exchange = this.#exchange
    if (exchange === undefined) return this.lacksQueue ? this.#byFurtherKeys(sent) : sent
    if (exchanges.isRoutable(sent)) return sent
    const { routingKey } = this.#route!
    const visited = [exchange.name]
    while (exchange?.alternate !== undefined && !visited.includes(exchange.alternate)) {
      const name: string = exchange.alternate
      visited.push(name)
      if (name === '') {
        const topic = this.#context.queues.topicOf(this.#client, routingKey)
        const named = this.#redirected(sent, topic ?? topicOfRoute('', routingKey))
        return topic === undefined ? this.#byFurtherKeys(named) : named
      }
      // Such a key would name a queue or a topic of the broker, for which nobody's permission was checked.
      if (name === mqttExchange && routingKey.startsWith('$')) return undefined
      exchange = exchanges.find(this.#client, name)
      const copy = exchange && this.#redirected(sent, topicOfRoute(name, routingKey))
      if (copy && exchanges.isRoutable(copy)) return copy
    }
    return undefined
  }

  /**
   * @param sent has `topic`
   * @returns the message to publish in its place; undefined: no exchange delays it
   * @throws AmqpError 406
   */
  delayed(sent: Message, delayMs: number): Message | undefined {
    if (delayMs === 0 || !this.#client.session!.mayPublish(sent.topic)) return undefined
    const result = this.#context.broker.parts.delayedRoutes.delayed(sent, delayMs)
    if (typeof result !== 'string') return result
    throw invalid(`a message for ${sent.topic.shown} was rejected: ${result}`)
  }

  /** Call it before a message is published, and give the result to `Confirms.publishing`. */
  skipFullQueues(message: Message): FullRecipient | undefined {
    const { parts, destinations, publishing } = this.#context.broker
    if (!parts.fullQueues.any) return undefined
    // The repetition of a message with an id would count as a duplicate, and never reach the queue that was full.
    return skipFullQueues(parts, destinations, message, !publishing.isDeduplicated(this.#client, message))
  }

  /** Whether a persistent session may have subscribed. Other nodes announce their queues alike. */
  #hasSession(topic: Topic): boolean {
    const { tree, cluster } = this.#context.broker.parts
    const { deliveries, groups } = tree.match(topic)
    if (groups.length > 0 || cluster.forwarding.hasGroups(topic)) return true
    if (cluster.forwarding.subscriptions.hasPersistent(topic)) return true
    return deliveries.some(({ subscriber }) => subscriber.persistent && !(subscriber instanceof InternalSubscriber))
  }

  /** For a message whose own key names no queue. */
  #byFurtherKeys(message: Message): Message | undefined {
    return this.#context.broker.parts.furtherCopies.of(message).length > 0 ? message : undefined
  }

  #hasQueueHere(): boolean {
    if (this.lacksQueue) return false
    return this.#context.broker.destinations.hosted.has((this.#address ??= addressOfTopic(this.topic.name) ?? ''))
  }

  #use(route: Route, exchange: Exchange | undefined, name: string): void {
    if (name !== this.#name) {
      this.topic = this.#topicNamed(name)
      this.#address = undefined
    }
    this.#name = name
    this.#route = route
    this.#exchange = exchange
  }

  #topicNamed(name: string): Topic {
    return this.#context.broker.parts.topics.named((this.#client.topicPrefix?.text ?? '') + name)
  }

  #redirected(sent: Message, name: string): Message {
    return copyOf(sent, this.#topicNamed(name), withAmqp(sent.origin, { firstExchange: this.#route!.exchange }))
  }

  /** A client that may not publish there does not learn whether the exchange exists. */
  #refusal({ exchange: name, routingKey }: Route, exchange: Exchange | undefined): AmqpError {
    const named = `exchange '${name}' in vhost '${this.#client.virtualHost}'`
    const topic = this.#topicNamed(topicOfRoute(name, routingKey))
    if (!this.#client.session!.mayPublish(topic))
      return new AmqpError('accessRefused', `no ACL rule allows publishing to ${topic.shown}`)
    if (exchange === undefined) return new AmqpError('notFound', `no ${named}`)
    return new AmqpError('accessRefused', `cannot publish to internal ${named}`)
  }
}
