import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import type { FieldTable, FieldValue } from '../../../../src/base/message/amqp/field-table.ts'
import { type Call, call } from './connection.ts'

/** A way from a publisher to queues. */
export interface Route {
  readonly name: string
  readonly exchange: string
  readonly routingKey: string
  /** Those from which a consumer must get the message. */
  readonly queues: readonly string[]
  /** The header `x-delay` of its messages. */
  readonly delayMs?: number
}

/** Its consumer rejects each message. */
export const rejectingQueue = 'work'
export const consumedQueues = [
  'jobs@host',
  'all',
  'created',
  'matched',
  'devices',
  rejectingQueue,
  'rejected',
  'due',
  'late',
  'scheduled',
]

export const fixedRoutes: readonly Route[] = [
  { name: 'the default exchange', exchange: '', routingKey: 'jobs@host', queues: ['jobs@host'] },
  { name: 'two bindings', exchange: 'events', routingKey: 'order.7.created', queues: ['all', 'created'] },
  { name: 'one binding', exchange: 'events', routingKey: 'order.7.paid', queues: ['all'] },
  { name: 'two exchanges', exchange: 'front', routingKey: '', queues: ['matched'] },
  { name: 'amq.topic', exchange: 'amq.topic', routingKey: 'amqp.7.alarm', queues: ['devices'] },
  { name: 'a rejection', exchange: '', routingKey: rejectingQueue, queues: [rejectingQueue, 'rejected'] },
  { name: 'an expiry', exchange: '', routingKey: 'wait', queues: ['due'] },
  { name: 'a short delay', exchange: 'later', routingKey: 'job', queues: ['scheduled'], delayMs: 350 },
  { name: 'a long delay', exchange: 'later', routingKey: 'linked', queues: ['matched'], delayMs: 5000 },
  { name: 'a delayed dead letter', exchange: '', routingKey: 'retry', queues: ['scheduled'], delayMs: 1500 },
]

const table = (fields: Readonly<Record<string, FieldValue>>): FieldTable => new Map(Object.entries(fields))

export const headers = table({ kind: 'job', attempt: 1, eta: null })

const queueArguments: Readonly<Record<string, FieldTable>> = {
  all: table({ 'x-queue-type': 'quorum' }),
  created: table({ 'x-max-priority': 5 }),
  [rejectingQueue]: table({ 'x-dead-letter-exchange': 'failed' }),
  retry: table({ 'x-message-ttl': 100, 'x-dead-letter-exchange': 'later', 'x-dead-letter-routing-key': 'job' }),
  wait: table({ 'x-message-ttl': 300, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'due' }),
}

function bind(queue: string, exchange: string, routingKey: string, tests = table({})): Call {
  return call(methods.queueBind, { queue, exchange, routingKey, arguments: tests })
}

/** What an application declares at its start. */
export const declarations: readonly Call[] = [
  ...Object.entries({ events: 'topic', front: 'fanout', sorted: 'headers', failed: 'direct', keys: 'direct' }).map(
    ([exchange, type]) => call(methods.exchangeDeclare, { exchange, type, durable: true }),
  ),
  call(methods.exchangeDeclare, {
    exchange: 'later',
    type: 'x-delayed-message',
    durable: true,
    arguments: table({ 'x-delayed-type': 'direct' }),
  }),
  ...[...consumedQueues, 'wait', 'retry'].map((queue) =>
    call(methods.queueDeclare, { queue, durable: true, arguments: queueArguments[queue] ?? table({}) }),
  ),
  call(methods.exchangeBind, { source: 'front', destination: 'sorted' }),
  call(methods.exchangeBind, { source: 'later', destination: 'sorted', routingKey: 'linked' }),
  bind('scheduled', 'later', 'job'),
  bind('all', 'events', '#'),
  bind('created', 'events', '#.created'),
  bind('matched', 'sorted', '', table({ 'x-match': 'all', kind: 'job' })),
  bind('devices', 'amq.topic', 'amqp.*.alarm'),
  bind('rejected', 'failed', rejectingQueue),
]

/** A binding that is made under load, and the route that exists from its answer on. */
export function lateBinding(routingKey: string): [Call, Route] {
  return [bind('late', 'keys', routingKey), { name: 'a new binding', exchange: 'keys', routingKey, queues: ['late'] }]
}

/** A queue that is declared under load. */
export function lateQueue(queue: string): [Call, Route] {
  return [
    call(methods.queueDeclare, { queue, durable: true }),
    { name: 'a new queue', exchange: '', routingKey: queue, queues: [queue] },
  ]
}

/** A queue that ends with its connection, and must not hold up the messages of the others. */
export const temporaryQueue: readonly Call[] = [
  call(methods.queueDeclare, { exclusive: true }),
  bind('', 'events', '#'),
  call(methods.basicConsume, { noAck: true }),
]
