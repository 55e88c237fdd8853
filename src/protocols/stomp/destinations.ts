// The destinations of RabbitMQ and ActiveMQ as routes of AMQP.
import { mqttExchange, type Route } from '../../base/message/amqp/names.ts'
import { AmqpError } from '../amqp/wire/errors.ts'

/** The routing key of a queue is its name. */
export interface Destination extends Route {
  /**
   *   queue       declared at first use
   *   existing    a queue that must exist
   *   reply       the queue of a `reply-to` header, whose client may have left
   *   temporary   a queue of this connection, under the name that its client has chosen
   *   exchange    also a topic
   */
  readonly kind: 'queue' | 'existing' | 'reply' | 'temporary' | 'exchange'
}

export const temporaryPrefix = '/temp-queue/'
const replyPrefix = '/reply-queue/'

const prefixes = [
  ['/queue/', 'queue'],
  ['/topic/', 'topic'],
  ['/exchange/', 'exchange'],
  ['/amq/queue/', 'existing'],
  [temporaryPrefix, 'temporary'],
  [replyPrefix, 'reply'],
] as const

/** AMQP clients could not get a longer name or routing key. */
const maxNameBytes = 255

/** @param text the header `destination` @throws AmqpError */
export function parseDestination(text: string | undefined): Destination {
  if (text === undefined) throw new AmqpError('preconditionFailed', "the header 'destination' is missing")
  // As in RabbitMQ. A name with a slash is more likely a mistyped prefix.
  if (text !== '' && !text.includes('/')) return { kind: 'queue', exchange: '', routingKey: nameOf(text, text) }
  const found = prefixes.find(([prefix]) => text.startsWith(prefix))
  if (found === undefined) throw invalid(text, `it must begin with one of ${prefixes.map(([one]) => one).join(', ')}`)
  const [prefix, kind] = found
  const rest = text.slice(prefix.length)
  if (rest === '') throw invalid(text, `a name must follow ${prefix}`)
  if (kind === 'topic') return { kind: 'exchange', exchange: mqttExchange, routingKey: nameOf(rest, text) }
  if (kind !== 'exchange') return { kind, exchange: '', routingKey: nameOf(rest, text) }
  const [exchange, ...key] = rest.split('/')
  if (exchange === '') throw invalid(text, `a name must follow ${prefix}`)
  return { kind, exchange: nameOf(exchange!, text), routingKey: nameOf(key.join('/'), text) }
}

/** The header `destination` of a message that was published to this route. */
export function destinationOfRoute({ exchange, routingKey }: Route): string {
  if (exchange === '') return `/queue/${routingKey}`
  if (exchange === mqttExchange) return `/topic/${routingKey}`
  return `/exchange/${exchange.replaceAll('/', '%2F')}${routingKey && '/'}${routingKey}`
}

/** A destination for the property `reply_to`, in which an AMQP client names a queue. */
export function replyDestinationOf(replyTo: string): string {
  return prefixes.some(([prefix]) => replyTo.startsWith(prefix)) ? replyTo : replyPrefix + replyTo
}

/** RabbitMQ's clients write a slash in a name as `%2F`. */
function nameOf(part: string, text: string): string {
  const name = part.replaceAll('%2F', '/')
  if (Buffer.byteLength(name) > maxNameBytes) throw invalid(text, `a name or key must not exceed ${maxNameBytes} bytes`)
  return name
}

function invalid(text: string, why: string): AmqpError {
  return new AmqpError('preconditionFailed', `invalid destination '${text.slice(0, maxNameBytes)}': ${why}`)
}
