import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { delayMsOf } from '../../base/message/amqp/delay.ts'
import { type Death, recordDeath } from '../../base/message/amqp/deaths.ts'
import { decodeName, encodeName, mqttExchange, routeOf, topicOfRoute } from '../../base/message/amqp/names.ts'
import { Message } from '../../base/message/message.ts'
import { amqpFactsOf, noOrigin, withAmqp } from '../../base/message/origin.ts'
import { MqttError, orRefusal, type Refusal } from '../../base/message/reason.ts'
import type { MessageLoss } from '../../sessions/losses.ts'
import { addressOfTopic, prefixOfAddress, shownAddress } from '../address.ts'
import type { DeadLetterExchange } from '../definition.ts'
import type { DestinationContext } from '../destination.ts'

/** A message that no consumer may get is not passed on, because that could give it to a client without the permission. */
const reasons: Partial<Record<MessageLoss, Death['reason']>> = {
  'refused-by-client': 'rejected',
  expired: 'expired',
  'queue-full': 'maxlen',
  'too-many-attempts': 'delivery_limit',
}
const unroutable = { message: 'no queue accepts the message' }
const hiddenTopic = {
  message: 'a user who has declared or bound the queue is not known to be allowed to receive the topic',
}
const inCycle = { message: 'the message would loop' }
const notReady = { message: 'this node does not know the queues of the other nodes yet', isTemporary: true }

/**
 * Publishes a message that a queue gives up. Not while the record of a message is being written.
 * @returns why it was not published, or has reached nobody; undefined: a queue or subscriber has it
 */
export function publishToExchange(
  { topics, clock, queues, deadLetters, dotted }: DestinationContext,
  address: string,
  { exchange, routingKey }: DeadLetterExchange,
  message: Message,
  loss: MessageLoss,
): Pick<Refusal, 'message' | 'isTemporary'> | undefined {
  const reason = reasons[loss]
  if (reason === undefined) return { message: 'it gets no message that the consumers could not get' }
  const { exchanges } = deadLetters
  if (!exchanges.isReady()) return notReady
  if (!dotted.mayPassOn(address, message.topic)) return hiddenTopic
  const shown = shownAddress(address)
  const queue = decodeName(shown.slice(shown.indexOf('/') + 1))
  const death = { queue, reason, unixSeconds: Math.floor(clock.wall() / 1000) }
  const { properties, cycle } = recordDeath(message, death, clock.now())
  const skipped = cycle.map((one) => `$queue/${encodeName(one)}${address.slice(shown.length)}`)
  const { routingKeys } = amqpFactsOf(routingKey === undefined ? message.origin : noOrigin)
  const origin = withAmqp({ ...noOrigin, partitioned: skipped }, { properties, routingKeys, hasDeaths: true })
  const key = routingKey ?? routeOf(message).routingKey
  const prefix = prefixOfAddress(address)
  // Routing may read from the store, which overwrites the payload.
  const { source, payloadStart, payloadEnd } = message.keep()

  const delayMs = delayMsOf(decodeContentProperties(properties).headers)
  const chain = new Set([exchange])
  for (const next of chain) {
    const name = topicOfRoute(next, key)
    if (next === mqttExchange && name.startsWith('$'))
      return { message: 'a routing key for amq.topic cannot begin with "$"' }
    const topic = orRefusal(() => topics.named(prefix + name))
    if (topic instanceof MqttError) return topic
    if (routingKeys.length <= 1 && skipped.includes(addressOfTopic(topic.name) ?? '')) return inCycle
    // With QoS 0, a full queue would drop the letter without a refusal.
    const letter = new Message(topic, 1, false, source, payloadStart, payloadEnd, message.properties)
    letter.origin = next === exchange ? origin : withAmqp(origin, { firstExchange: exchange })
    const respelled = exchange === mqttExchange ? dotted.keysForQueue(address, topic) : []
    if (respelled.length > 0)
      letter.origin = withAmqp(origin, { routingKeys: [...new Set([key, ...routingKeys, ...respelled])] })
    const delayed = delayMs !== 0 && next === exchange ? exchanges.delayed(letter, delayMs) : undefined
    if (typeof delayed === 'string') return { message: delayed }
    if (delayed !== undefined) {
      const result = exchanges.publish(delayed)
      return result instanceof MqttError ? result : undefined
    }
    if (next === '' || exchanges.isRoutable(letter)) {
      const { ledger } = queues
      const copiesBefore = ledger.copies + ledger.copiesElsewhere
      const refusal = exchanges.publish(letter)
      // A queue that nobody reads can stay at its limit, and would stop the letters for all other queues.
      if (refusal instanceof MqttError) return exchanges.isAtLimit(letter) ? { message: refusal.message } : refusal
      if (ledger.copies + ledger.copiesElsewhere > copiesBefore) return undefined
      return skipped.length > 0 ? inCycle : unroutable
    }
    chain.add(exchanges.alternateOf(prefix, next) ?? next)
  }
  return unroutable
}
