import { mqttExchange, routeOfTopic } from '../../base/message/amqp/names.ts'
import type { Message } from '../../base/message/message.ts'
import type { Refusal } from '../../base/message/reason.ts'
import { noCapacity, remedies } from '../../base/message/remedies.ts'
import { addressOfTopic, shownAddress, topicOfAddress } from '../address.ts'
import type { DestinationParts } from '../context.ts'
import type { Destinations } from '../destinations.ts'
import { Fullness } from '../full-queues.ts'
import { isRoutable } from './routable.ts'

/** A full queue does not take a message. Its publisher gets a nack if it has asked for an answer. */
export interface FullRecipient {
  readonly why: string
  /** A queue lacks space. No application has chosen that limit, so a publisher that has asked for no answer is told too. */
  readonly noSpace: Refusal | undefined
  /** The message goes to the other recipients, or to a dead-letter exchange. False: `Capacity` refuses it. */
  readonly isRouted: boolean
}

/**
 * Lets a message pass the full queues among its recipients, as RabbitMQ does. The node of the publisher decides, and names these queues
 * in the message, so its answer is right even if a queue on another node has space again when the message arrives.
 * @param mayRoute false: all recipients or none must get the message
 * @returns undefined: no queue is full, or the only recipient lacks space and has no limit that a client or an operator has chosen
 */
export function skipFullQueues(
  parts: Pick<DestinationParts, 'fullQueues' | 'tree' | 'cluster' | 'partitionRoutes' | 'furtherCopies'>,
  destinations: Destinations,
  message: Message,
  mayRoute = true,
): FullRecipient | undefined {
  const { fullQueues } = parts
  if (!fullQueues.any || message.qos === 0) return undefined
  const { topic, origin } = message
  const own = fullQueues.fullnessOf(topic.name)
  const further = parts.furtherCopies.of(message).flatMap(({ addresses }) => addresses)
  if (own === Fullness.space && further.length === 0) return undefined
  const address = own === Fullness.none ? undefined : addressOfTopic(topic.name)
  const full = address === undefined ? [] : [address]
  let makesLetters = own === Fullness.deadLetters
  for (const bound of [...destinations.bindings.index.addressesFor(message), ...further]) {
    const fullness = fullQueues.fullnessOf(topicOfAddress(bound))
    if (fullness !== Fullness.none && bound !== address && !origin.partitioned.includes(bound)) full.push(bound)
    makesLetters ||= fullness === Fullness.deadLetters
  }
  if (full.length === 0) return undefined
  // A message that nobody gets is counted as refused, not as dropped. `Capacity` refuses none of `amq.topic`.
  const isForDevices = routeOfTopic(topic.shown).exchange === mqttExchange
  const isRouted = mayRoute && (makesLetters || isForDevices || isRoutable(parts, destinations, message, full))
  // Later checks for full queues skip those in `partitioned`.
  if (isRouted) message.origin = { ...origin, refusedBy: full, partitioned: [...origin.partitioned, ...full] }
  const short = full.find((one) => fullQueues.fullnessOf(topicOfAddress(one)) === Fullness.space)
  const why = `${shownAddress(short ?? full[0]!)} is full`
  return { why, noSpace: short === undefined ? undefined : noCapacity(why, remedies.destinationSpace), isRouted }
}
