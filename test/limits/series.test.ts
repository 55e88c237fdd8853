import { expect, test, vi } from 'vitest'
import { largestClients } from '../../src/admin/alarms/largest-clients.ts'
import { methods } from '../../src/amqp/wire/methods.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { anonymous, Quotas } from '../../src/store/quotas.ts'
import { namedSeries } from '../../src/store/series.ts'
import { Topology } from '../amqp/support/bindings.ts'
import { startAmqp } from '../amqp/support/client.ts'
import { DestinationBroker } from '../destinations/kit.ts'

test.for([
  ['orders', 'orders'],
  ['reply-4711', 'reply-*'],
  ['app.reply.xk3j9', 'app.reply.*'],
  ['reply-fa3c01d2-77aa', 'reply-*'],
  ['acme.v1.reply.7f3a', 'acme.v1.reply.*'],
  ['acme.v1.invoices', 'acme.v1.invoices'],
  ['workerfa3c', 'worker*'],
  ['fa3c01d2-77aa.reply.celery.pidbox', '*.reply.*'],
  ['amq.gen-ab_cDEfgh-IjkLmnOPqrst', 'amq.gen-*'],
  ['reply-x-Y7StGXR8_Z5jdHi6B', 'reply-*'],
  ['OrderCreatedEventsQueue', 'OrderCreatedEventsQueue'],
])('the name %s is in the series %s', ([name, pattern]) => {
  expect(namedSeries('queues', name!)).toBe(`the queues "${pattern}"`)
})

test.for(['fa3c01d2-77aa', '3c01.reply', 'V1StGXR8_Z5jdHi6B-myT'])('the name %s has no fixed part', (name) => {
  expect(namedSeries('queues', name)).toBe('the queues that are named by an id')
})

test('leaked MQTT connections leave room for other clients, and free their share when they end', () => {
  const broker = DestinationBroker.stream({}, { limits: { sessionBytes: 50_000 } })
  const { sessions } = broker.broker.parts
  const refusalOf = (id: string) => sessions.refuseSession(id, undefined, undefined, true)
  for (let count = 0; refusalOf(`mqttjs_${count}`) === undefined; count++) broker.client(`mqttjs_${count}`)
  expect(refusalOf('mqttjs_abc0')).toContain('the clients "mqttjs_*"')
  expect(refusalOf('pump-1')).toBeUndefined()
  for (const { connection } of sessions.values()) connection?.destroy()
  expect(sessions.sessionQuota.series.largest().amount).toBe(0)
})

test('a small queue goes on in a series that is full', () => {
  const share = new Quotas({ sharePercent: 100 }).create('total', () => 100_000).take(anonymous, 95_000, 'the pods')
  expect([0, 49, 50].map((own) => share.isFullIn('the pods', own))).toEqual([false, false, true])
})

test('a series that has filled a quota counts as the cause when room is made', () => {
  const quota = new Quotas({ sharePercent: 100 }).create('total', () => 100)
  const asked: number[] = []
  quota.makeRoom = (_, own) => asked.push(own) < 0
  quota.take(anonymous, 90, 'the leak')
  expect(quota.refuse(anonymous, 1, 0, 'the leak')).toBe('the share of the leak in total is used up')
  expect(asked).toEqual([90])
  quota.release(anonymous, 90, 'the leak')
  expect(quota.series.largest().amount).toBe(0)
})

function start() {
  const { server, connect } = startAmqp({
    limits: { clientQueues: 40, sessionBytes: 400_000, queueBytesTotal: 200_000 },
  })
  const open = (name: string): Topology =>
    new Topology(connect({ clientProperties: { connection_name: name } }).channel())
  const stream = server.broker.destinations.declare('$stream/s', streamDefaults, 'api').destination as MessageStream
  return { server, open, stream }
}

function temporary({ channel }: Topology): string {
  return channel.call(methods.queueDeclare, { exclusive: true }).queue
}

type Step = (amqp: Topology, name: string, id: string, setup: ReturnType<typeof start>) => unknown

test.for<[string, Step, named: string]>([
  ['durable queues', (amqp, _, id) => amqp.queue(id), 'the queues "leak-*"'],
  ['exclusive queues', temporary, 'the clients "leak" at'],
  ['bindings', (amqp, name, id) => amqp.queue(name).bind(name, 'amq.topic', id), 'the queues "leak"'],
  ['exchanges', (amqp, _, id) => amqp.exchange(id), 'the exchanges "leak-*"'],
  ['connections with a channel', (_, name, _id, { open }) => open(name), 'the clients "leak" at'],
  ['numbered connections', (_, _name, id, { open }) => temporary(open(id)), 'the clients "leak-*" at'],
  ['connections with a queue', (_, name, _id, { open }) => temporary(open(name)), 'the clients "leak" at'],
  [
    'consumer groups',
    (_, _name, id, { stream }) => stream.placeGroup(id, 'latest', anonymous),
    'the consumer groups "leak-*"',
  ],
])('a leak of %s leaves room for another program', ([, step, named]) => {
  const setup = start()
  const culprit = setup.open('leak')
  expect(() => {
    for (let at = 0; at < 1000; at++) step(culprit, 'leak', `leak-${at}`, setup)
  }).toThrow(/the share of/)
  expect(() => step(setup.open('other'), 'other', 'other-1000', setup)).not.toThrow()
  expect(setup.server.broker.sessions.quotas.all.map(largestClients).join()).toContain(named)
})

test('a connection that leaks queues leaves room for others with its name, and frees its series', () => {
  const { server, open } = start()
  const [culprit, other] = [open('app'), open('app')]
  expect(() => Array.from({ length: 40 }, () => temporary(culprit))).toThrow(/the share of this client/)
  other.bind(temporary(other), 'amq.topic', 'a').publish('amq.topic', 'a')
  for (const { channel } of [culprit, other]) channel.client.close()
  server.advance(1000)
  expect(server.broker.sessions.quotas.all.filter(({ series }) => series.largest().amount > 0)).toEqual([])
})

test('unread temporary queues leave memory for the messages of other clients', () => {
  const { open } = start()
  const [culprit, other] = [open('leak'), open('other')]
  for (let at = 0; at < 5; at++) {
    const queue = temporary(culprit)
    while (culprit.publish('', queue, 'x'.repeat(1000)) === 'ack');
  }
  const queue = temporary(other)
  expect([1, 2, 3].map(() => other.publish('', queue, 'x'.repeat(1000)))).toEqual(['ack', 'ack', 'ack'])
})

test('the backlogs of forgotten queues stop growing, while a queue that is read goes on', { tags: ['slow'] }, () => {
  const { server, connect } = startAmqp()
  vi.spyOn(server.broker.parts.memory, 'tableBytes', 'get').mockReturnValue(20_000)
  const amqp = new Topology(connect().channel())
  for (const queue of ['pod-1', 'pod-2', 'pod-3']) amqp.queue(queue).bind(queue, 'amq.topic', 't')
  const reader = connect().channel()
  reader.call(methods.basicConsume, { queue: 'pod-3', noAck: true })
  for (let round = 0; round < 40; round++) {
    for (let count = 0; count < 200; count++) amqp.channel.publish('amq.topic', 't', 'm')
    amqp.channel.waitForConfirms()
    server.advance(100)
  }
  const forgotten = server.broker.destinations.hosted.get('$queue/pod-1')!
  expect([amqp.channel.nacks, reader.deliveries.length]).toEqual([[], 8000])
  expect(forgotten.usedUpShare).toMatch(/memory.limitBytes for backlogs/)
  expect(forgotten.destination.messages).toBeLessThan(6000)
  amqp.channel.call(methods.queueDelete, { queue: 'pod-2' })
  server.advance(100)
  expect(forgotten.isFull).toBe(false)
})

test('a forgotten durable queue leaves space for the other queues of its user', () => {
  const amqp = start().open('app').queue('forgotten').queue('orders')
  while (amqp.publish('', 'forgotten', 'x'.repeat(1000)) === 'ack');
  expect([1, 2, 3].map(() => amqp.publish('', 'orders', 'x'.repeat(1000)))).toEqual(['ack', 'ack', 'ack'])
})

test('a loop of delayed messages leaves room for those of another client', () => {
  const { server } = startAmqp({ limits: { delayedMessages: 20 } })
  const loop = server.client('loop')
  for (let count = 0; count < 30; count++) loop.publish('$delayed/600/t')
  expect(server.broker.parts.delayed.size).toBe(18)
  server.client('other').publish('$delayed/600/t')
  expect(server.broker.parts.delayed.size).toBe(19)
})

test.for([
  ['delayed messages from one id', 'limits.delayedMessages', '$delayed/600/t', false],
  ['delayed messages from new ids', 'limits.delayedMessages', '$delayed/600/t', true],
  ['transactions from one id', 'limits.transactions', '$tx/ID/t', false],
  ['transactions from new ids', 'limits.transactions', '$tx/ID/t', true],
] as const)('leaked %s leave room for another client', ([, key, topic, changesId]) => {
  const { server } = startAmqp({ limits: { delayedMessages: 20, transactionsPerUser: 20 } })
  const quota = server.broker.sessions.quotas.all.find((one) => one.key === key)!
  for (let at = 0; at < 30; at++) server.client(`cron-${changesId ? at : 0}`).publish(topic.replace('ID', `${at}`))
  const { used, refused } = quota
  expect([used, refused]).toEqual(changesId ? [18, 12] : [17, 13])
  expect(largestClients(quota)).toContain(changesId ? '"cron-*"' : '"cron-0"')
  server.client(changesId ? 'shop' : 'cron-1').publish(topic)
  expect(quota.used).toBe(used + 1)
})

test('idle connections of other protocols than MQTT have a share', () => {
  const { server, connect } = startAmqp({ limits: { sessionBytes: 20_000 } })
  const open = (name: string) => connect({ clientProperties: { connection_name: name } })
  expect(() => Array.from({ length: 20 }, () => open('leak'))).toThrow(/the share of the clients "leak"/)
  open('other').close()
  expect(server.broker.sessions.sessionQuota.used).toBe(18_000)
})

test('queues that have moved here raise the limit by up to half, until they are deleted', () => {
  const { server, open } = start()
  const { hosted, clientLimits } = server.broker.destinations
  const amqp = open('app')
  const queues = Array.from({ length: 50 }, (_, at) => `moved-${at}`)
  for (const queue of queues) {
    amqp.queue(queue)
    hosted.get(`$queue/${queue}`)!.update({ lastMove: queue })
  }
  expect(clientLimits.quota.limit).toBe(60)
  for (const queue of queues) amqp.channel.call(methods.queueDelete, { queue })
  expect(clientLimits.quota.limit).toBe(40)
})
