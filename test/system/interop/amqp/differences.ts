// The intended differences from RabbitMQ that the random operations avoid. docs/reference/amqp.md and src/protocols/README.md list them.
import type { FieldsOf } from '../../../../src/protocols/amqp/wire/method.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { encodeContentProperties } from '../../../../src/base/message/amqp/content-properties.ts'
import type { FieldValue } from '../../../../src/base/message/amqp/field-table.ts'
import { tableOf } from './operations.ts'
import { type Operation, operation, type Received, Session } from './session.ts'

/** `arrival` waits for the first delivery. */
type Step = Operation | 'arrival'

export interface Difference {
  readonly name: string
  readonly operations: readonly Step[]
  /** What each broker sends besides plain answers, and then the number of ready messages in the queue `seen`. */
  readonly godwit: string
  readonly rabbitmq: string
}

const channel = 'a/1'
const queues = ['seen', 'other']
const exchanges = ['first', 'second']

const queue = (given: Record<string, FieldValue> = {}, name = 'seen'): Operation =>
  operation(channel, methods.queueDeclare, { queue: name, durable: true, arguments: tableOf(given) })
const exchange = (name: string, given: Record<string, FieldValue> = {}): Operation =>
  operation(channel, methods.exchangeDeclare, { exchange: name, type: 'fanout', arguments: tableOf(given) })
const bind = (source: string, routingKey = '', name = 'seen'): Operation =>
  operation(channel, methods.queueBind, { queue: name, exchange: source, routingKey })
const qos = (prefetchCount: number, global = false): Operation =>
  operation(channel, methods.basicQos, { prefetchCount, global })
const consume = (fields: Partial<FieldsOf<typeof methods.basicConsume>> = {}): Operation =>
  operation(channel, methods.basicConsume, { queue: 'seen', ...fields })
const publish = (body: string, target = '', routingKey = 'seen', priority = 0): Operation => ({
  ...operation(channel, methods.basicPublish, { exchange: target, routingKey }),
  content: { properties: encodeContentProperties({ deliveryMode: 2, priority }), body },
})
const get = operation(channel, methods.basicGet, { queue: 'seen' })
const transactions = operation(channel, methods.txSelect, {})
const commit = operation(channel, methods.txCommit, {})

const row = (name: string, operations: readonly Step[], godwit: string, rabbitmq: string): Difference => ({
  name,
  operations,
  godwit,
  rabbitmq,
})

export const differences: readonly Difference[] = [
  row(
    'x-max-length-bytes counts more than the bodies',
    [queue({ 'x-max-length-bytes': 40 }), ...Array.from({ length: 5 }, () => publish('a'))],
    '2 ready',
    '5 ready',
  ),
  row(
    'a length limit drops the lowest priority',
    [queue({ 'x-max-length': 1, 'x-max-priority': 2 }), publish('low'), publish('high', '', 'seen', 2), get],
    'high, 0 ready',
    'low, 0 ready',
  ),
  row(
    'a waiting consumer gets a requeued message before a length limit drops it',
    [
      queue({ 'x-max-length': 0 }),
      consume(),
      publish('a'),
      'arrival',
      operation(channel, methods.basicReject, { deliveryTag: 1, requeue: true }),
    ],
    'a, a, 0 ready',
    'a, 0 ready',
  ),
  row(
    'a closing channel returns its messages before their auto-delete queue ends',
    [
      queue(),
      operation(channel, methods.queueDeclare, {
        queue: 'other',
        autoDelete: true,
        arguments: tableOf({ 'x-max-length': 0, 'x-dead-letter-exchange': 'amq.fanout' }),
      }),
      bind('amq.fanout'),
      consume({ queue: 'other' }),
      publish('a', '', 'other'),
      'arrival',
      operation(channel, methods.channelClose, { replyCode: 200 }),
    ],
    'a, 1 ready',
    'a, 0 ready',
  ),
  row(
    'a transaction is routed at its commit',
    [queue(), transactions, publish('a', 'amq.fanout'), bind('amq.fanout'), commit],
    '1 ready',
    '0 ready',
  ),
  row(
    'an exchange that a binding leads to does not use its alternate exchange',
    [
      queue(),
      bind('amq.fanout'),
      exchange('first'),
      exchange('second', { 'alternate-exchange': 'amq.fanout' }),
      operation(channel, methods.exchangeBind, { source: 'first', destination: 'second' }),
      publish('a', 'first'),
    ],
    '0 ready',
    '1 ready',
  ),
  row(
    'a wildcard of amq.topic does not match a key that begins with $',
    [queue(), bind('amq.topic', '#'), publish('a', 'amq.topic', '$a')],
    '0 ready',
    '1 ready',
  ),
  row(
    'amq.topic treats the empty key as the key ~',
    [queue(), bind('amq.topic', '~'), publish('a', 'amq.topic', '')],
    '1 ready',
    '0 ready',
  ),
  row(
    '* of amq.topic matches the empty key',
    [queue(), bind('amq.topic', '*'), publish('a', 'amq.topic', '')],
    '1 ready',
    '0 ready',
  ),
  row(
    'another connection cannot unbind an exclusive queue',
    [
      operation(channel, methods.queueDeclare, { queue: 'seen', exclusive: true }),
      operation('b/1', methods.queueUnbind, { queue: 'seen', exchange: 'amq.direct' }),
    ],
    '405, 0 ready',
    '0 ready',
  ),
  row(
    'a new prefetch reaches existing consumers',
    [queue(), publish('a'), publish('b'), qos(1), consume(), qos(2)],
    'a, b, 0 ready',
    'a, 1 ready',
  ),
  row(
    'existing consumers share a new prefetch',
    [
      queue(),
      queue({}, 'other'),
      qos(2),
      consume(),
      consume({ queue: 'other' }),
      qos(1),
      publish('a', '', 'other'),
      'arrival',
      publish('b'),
    ],
    'a, 1 ready',
    'a, b, 0 ready',
  ),
  row(
    'a prefetch for consumers leaves that of the channel in force',
    [queue(), publish('a'), publish('b'), qos(1, true), qos(2), consume()],
    'a, 1 ready',
    'a, b, 0 ready',
  ),
  row(
    'an earlier basic.get does not count in the prefetch of the channel',
    [queue(), publish('a'), publish('b'), get, qos(1, true), consume()],
    'a, b, 0 ready',
    'a, 1 ready',
  ),
  row(
    'a queue with a single active consumer accepts an exclusive one',
    [queue({ 'x-single-active-consumer': true }), consume({ exclusive: true })],
    '0 ready',
    '403, 0 ready',
  ),
  row('a classic queue accepts x-delivery-limit', [queue({ 'x-delivery-limit': 1 })], '0 ready', '406, no queue'),
  row(
    'channel.flow can pause deliveries',
    [queue(), operation(channel, methods.channelFlow, { active: false })],
    '0 ready',
    '540, 0 ready',
  ),
]

/** Runs the operations, and asks until the outcome is the expected one in two rounds. @returns the last outcome */
export async function outcomeOf(
  port: number,
  operations: readonly Step[],
  expected: string,
  mostRounds: number,
): Promise<string> {
  const session = new Session(port)
  const count = operation('a/count', methods.queueDeclare, { queue: 'seen', passive: true })
  const events = (): string[] => session.received.flatMap(eventsOf)
  for (const step of operations)
    if (step !== 'arrival') await session.run(step)
    else for (let round = 0; round < mostRounds && events().length === 0; round++) await session.ask(count)
  let outcome = ''
  for (let round = 0, matches = 0; round < mostRounds && matches < 2; round++) {
    const { messageCount } = (await session.ask(count)).fields
    outcome = [...events(), typeof messageCount === 'number' ? `${messageCount} ready` : 'no queue'].join(', ')
    matches = outcome === expected ? matches + 1 : 0
  }
  await session.end(queues, exchanges)
  return outcome
}

function eventsOf({ fields: { body, replyCode } }: Received): string[] {
  return typeof body === 'string' || typeof replyCode === 'number' ? [String(body ?? replyCode)] : []
}
