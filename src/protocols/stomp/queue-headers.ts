// The queues that the headers of a frame describe.
import { argumentsOfTexts, type QueueDeclaration } from '../amqp/model/queue-arguments.ts'
import type { FoundQueue, Queues } from '../amqp/model/queues.ts'
import { AmqpError, type Answer, invalid } from '../amqp/wire/errors.ts'
import type { StompConnection } from './connection.ts'
import type { Headers } from './frames.ts'

/** The headers that name a durable subscription, in Artemis's order. The last spelling is that of ActiveMQ's manual. */
const subscriptionNames = [
  'durable-subscription-name',
  'durable-subscriber-name',
  'activemq.subscriptionName',
  'activemq.subcriptionName',
]
export type QueueDefaults = typeof durableQueue
const durableQueue = { isDurable: true, isAutoDelete: false }

/** Finds a queue with any arguments, or declares it. The caller must still check the permission to publish or to subscribe. */
export function ensureQueue(
  queues: Queues,
  client: StompConnection,
  name: string,
  headers: Headers,
  answer: Answer<FoundQueue>,
  defaults = durableQueue,
): void {
  const found = queues.find(client, name)
  if (!(found instanceof AmqpError)) {
    compareQueue(queues, client, name, headers, defaults)
    return answer(found)
  }
  queues.declare(client, declarationOf(name, headers, defaults), (result) => {
    // Another client may have declared it meanwhile, with other arguments.
    const queue = queues.find(client, name)
    answer(result instanceof AmqpError && (queue instanceof AmqpError || result.replyCode !== 406) ? result : queue)
  })
}

/**
 * Warns if the headers describe another queue than the existing one. The frame does not wait for that.
 * @returns false: the headers describe no queue
 */
export function compareQueue(
  queues: Queues,
  client: StompConnection,
  name: string,
  headers: Headers,
  defaults = durableQueue,
): boolean {
  const declaration = declarationOf(name, headers, defaults)
  if (declaration.arguments.size === 0 && !declaration.isExclusive && !flagOf(headers, 'auto-delete')) return false
  queues.declare(client, declaration, (result) => {
    if (result instanceof AmqpError && (result.replyCode === 405 || result.replyCode === 406))
      client.warn('a header that differs from the existing queue', result.message)
  })
  return true
}

function declarationOf(name: string, headers: Headers, defaults: QueueDefaults): QueueDeclaration {
  return {
    name,
    isDurable: flagOf(headers, 'durable') ?? defaults.isDurable,
    isAutoDelete: flagOf(headers, 'auto-delete') ?? defaults.isAutoDelete,
    isExclusive: flagOf(headers, 'exclusive') ?? false,
    arguments: argumentsOfTexts(headers),
  }
}

/** The name that a client of ActiveMQ gives its durable subscription. */
export function subscriptionNameOf(headers: Headers): string | undefined {
  return subscriptionNames.map((header) => headers.get(header)).find((name) => name !== undefined)
}

/** Python's clients send `True`. */
export function flagOf(headers: Headers, name: string): boolean | undefined {
  const text = headers.get(name)
  return text === undefined ? undefined : text.toLowerCase() === 'true'
}

/** `durable`, or its earlier name in RabbitMQ. */
export function asksDurable(headers: Headers): boolean {
  return flagOf(headers, 'durable') ?? flagOf(headers, 'persistent') ?? false
}

/**
 * The name of the queue for a subscription to a topic or an exchange. Undefined: it ends with the subscription, and needs none.
 * RabbitMQ knows a durable subscription by its id and destination, and ActiveMQ by its name and the `client-id`.
 * @throws AmqpError
 */
export function subscriptionQueueOf(
  { username = '', sentClientId }: StompConnection,
  headers: Headers,
): string | undefined {
  const given = headers.get('x-queue-name')
  if (given) return given
  const name = subscriptionNameOf(headers)
  if (name !== undefined) return durableName(username, name, ['client', needed(sentClientId, "'client-id' in CONNECT")])
  if (!asksDurable(headers)) return undefined
  const destination = needed(headers.get('destination'), "'destination'")
  return durableName(username, needed(headers.get('id'), "'id'"), ['destination', destination])
}

function needed(value: string | undefined, header: string): string {
  if (value) return value
  throw invalid(`a durable subscription needs the header ${header}`)
}

/** The user's name is complete, and what follows it has no further dots, so two users never get the same name. */
function durableName(user: string, name: string, scope: readonly string[]): string {
  // FNV-1a with 64 bits. Stored queues have these names, so it must not change.
  let hash = 0xcbf29ce484222325n
  for (const byte of Buffer.from(JSON.stringify([name, ...scope])))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  return `stomp.${user}.${name.slice(0, 40).replace(/[^\w-]/g, '_')}-${hash.toString(16)}`
}
