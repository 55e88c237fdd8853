import { invalidDelay } from '../../base/message/amqp/delay.ts'
import { mqttExchange, routeOf, routeOfTopic } from '../../base/message/amqp/names.ts'
import type { Message } from '../../base/message/message.ts'
import { amqpFactsOf, type Origin, withAmqp } from '../../base/message/origin.ts'
import { MqttError, orRefusal } from '../../base/message/reason.ts'
import { topicOfAddress } from '../address.ts'
import type { DestinationParts } from '../context.ts'
import type { Destinations } from '../destinations.ts'
import { Fullness } from '../full-queues.ts'
import { skipFullQueues } from './full-recipients.ts'
import { copyOf } from './further-copies.ts'
import { isRoutable } from './routable.ts'

type RouteParts = Pick<
  DestinationParts,
  'fullQueues' | 'tree' | 'cluster' | 'partitionRoutes' | 'furtherCopies' | 'topics'
>

const partlyDelayed =
  "with the header 'x-delay' it would reach some recipients at once, and others through a delayed exchange: publish to that exchange itself"

/**
 * The way of a message through an exchange of the type `x-delayed-message`. It waits as a delayed message with the topic to which it
 * was published, so all bindings and alternate exchanges apply when it is due.
 */
export class DelayedRoutes {
  readonly #parts: RouteParts
  readonly #broker: { readonly destinations: Destinations }

  constructor(parts: RouteParts, broker: { readonly destinations: Destinations }) {
    this.#parts = parts
    this.#broker = broker
  }

  /**
   * @param delayMs its result of `delayMsOf`, which is not 0
   * @returns the message to publish in its place, or why it is refused; undefined: it meets no delayed exchange
   */
  delayed(sent: Message, delayMs: number): Message | string | undefined {
    for (const message of this.#withAlternates(sent)) {
      const recipients = this.#delayedRecipients(message)
      if (recipients === 'none' && this.#isRoutable(message)) return undefined
      if (recipients === 'none') continue
      if (Number.isNaN(delayMs)) return invalidDelay
      if (recipients === 'some') return partlyDelayed
      const copy = this.#copy(
        sent,
        `$delayed/0/${sent.topic.shown}`,
        withAmqp(sent.origin, { isOfDelayedExchange: true }),
      )
      return copy ?? 'its routing key has too many words for a delay'
    }
    return undefined
  }

  /** A message that is due, or its copy for the first alternate exchange that routes it. */
  routed(due: Message): Message {
    for (const message of this.#withAlternates(due)) if (this.#isRoutable(message)) return message
    return due
  }

  /**
   * Call it before a message that is due is published. A queue that nobody reads can stay at its own limit, so the other queues do
   * not wait for it, and its copy becomes a dead letter. All queues wait for one that lacks space.
   */
  passFullQueues(message: Message): void {
    const { fullQueues, furtherCopies } = this.#parts
    message.origin = withAmqp(message.origin, { isOfDelayedExchange: true })
    if (!fullQueues.any) return
    const further = furtherCopies.of(message).flatMap(({ addresses }) => addresses)
    const lacksSpace = [...furtherCopies.addressesByTopic(message), ...further].some(
      (address) => fullQueues.fullnessOf(topicOfAddress(address)) === Fullness.space,
    )
    // `Capacity` refuses no message of `amq.topic`, so the queue would drop it.
    if (!lacksSpace || routeOfTopic(message.topic.shown).exchange === mqttExchange)
      skipFullQueues(this.#parts, this.#broker.destinations, message)
  }

  #delayedRecipients(message: Message): 'all' | 'some' | 'none' {
    const { bindings, directory } = this.#broker.destinations
    const { topic, origin } = message
    let meetsDelay = false
    let meetsMqtt = false
    const isDelayed = (name: string): boolean => {
      const delays = bindings.exchanges.find(topic.tenantPrefix, name)?.isDelayed === true
      meetsDelay ||= delays
      meetsMqtt ||= name === mqttExchange
      return delays
    }
    const first = routeOfTopic(topic.shown).exchange
    if (isDelayed(first)) return 'all'
    const ofKeys = this.#parts.furtherCopies
      .topicsOf(topic, amqpFactsOf(origin).routingKeys)
      .map((one) => copyOf(message, one, origin))
    const atOnce = [message, ...ofKeys].flatMap((one) =>
      bindings.index.addressesBefore(one, (address) => directory.has(address), isDelayed),
    )
    if (!meetsDelay) return 'none'
    // The MQTT subscribers of `amq.topic` have no bindings.
    return atOnce.length === 0 && !meetsMqtt ? 'all' : 'some'
  }

  *#withAlternates(sent: Message): Generator<Message> {
    const { exchanges } = this.#broker.destinations.bindings
    yield sent
    const { tenantPrefix } = sent.topic
    const { exchange: firstExchange, routingKey } = routeOf(sent)
    const chain = new Set([firstExchange])
    for (const name of chain) {
      const next = exchanges.find(tenantPrefix, name)?.alternate
      if (next === undefined || chain.has(next)) return
      chain.add(next)
      const shown = this.#parts.furtherCopies.topicName(tenantPrefix, next, routingKey).slice(tenantPrefix.length)
      if (next === mqttExchange && shown.startsWith('$')) return
      const copy = this.#copy(sent, shown, withAmqp(sent.origin, { firstExchange }))
      if (copy !== undefined) yield copy
    }
  }

  #isRoutable(message: Message): boolean {
    return isRoutable(this.#parts, this.#broker.destinations, message)
  }

  /** Undefined: the topic is too long. */
  #copy(message: Message, shown: string, origin: Origin): Message | undefined {
    const topic = orRefusal(() => this.#parts.topics.named(message.topic.tenantPrefix + shown))
    return topic instanceof MqttError ? undefined : copyOf(message, topic, origin)
  }
}
