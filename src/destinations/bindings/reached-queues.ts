import { encodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { emptyTable, encodeTable, type FieldTable } from '../../base/message/amqp/field-table.ts'
import type { Route } from '../../base/message/amqp/names.ts'
import { blindCopyHeader, copyHeader, keysIn } from '../../base/message/amqp/routing-keys.ts'
import { Message } from '../../base/message/message.ts'
import { noOrigin, withAmqp } from '../../base/message/origin.ts'
import type { DestinationParts } from '../context.ts'
import type { Destinations } from '../destinations.ts'
import { HostedDestination } from '../hosted-destination.ts'
import { isRoutable } from './routable.ts'

interface RouteQuestion extends Route {
  /** The prefix of the tenant's topics. */
  readonly prefix: string
  readonly headers?: FieldTable | undefined
}

interface ReachedQueues {
  /** Of queues and streams, sorted. */
  readonly addresses: string[]
  /** The given exchange, or the alternate exchange that routes the message. */
  readonly exchange: string
}

/** Where the bindings of the cluster would take a message now. Nothing is published. @throws MqttError if the key is too long */
export function queuesReached(
  parts: DestinationParts,
  destinations: Destinations,
  { prefix, exchange: first, routingKey, headers = emptyTable }: RouteQuestion,
): ReachedQueues {
  const { furtherCopies, topics } = parts
  const amqpProperties = encodeContentProperties({ headers: encodeTable(headers) })
  const routingKeys = [routingKey, ...keysIn(headers.get(copyHeader)), ...keysIn(headers.get(blindCopyHeader))]
  const chain = new Set([first])
  for (const exchange of chain) {
    const message = new Message(
      topics.named(furtherCopies.topicName(prefix, exchange, routingKey)),
      1,
      false,
      Buffer.alloc(0),
    )
    message.origin = withAmqp(noOrigin, { properties: amqpProperties, routingKeys })
    if (isRoutable(parts, destinations, message)) {
      const further = furtherCopies.of(message).flatMap(({ addresses }) => addresses)
      const all = new Set([...furtherCopies.addressesByTopic(message), ...further, ...filteringHere(parts, message)])
      return { exchange, addresses: [...all].sort() }
    }
    chain.add(destinations.bindings.exchanges.find(prefix, exchange)?.alternate ?? exchange)
  }
  return { exchange: first, addresses: [] }
}

/** The queues and streams of this node that take the message by a filter of their own. */
function* filteringHere({ tree }: DestinationParts, { topic }: Message): Generator<string> {
  for (const { subscriber } of tree.match(topic).deliveries) {
    if (!(subscriber instanceof HostedDestination) || subscriber.state.definition.kind === 'buffer') continue
    if (subscriber.bindings.isOwn(topic)) yield subscriber.destination.address
  }
}
