import { expect, test, vi } from 'vitest'
import { finish } from '../../../src/base/util/steps.ts'
import { largestClients } from '../../../src/admin/alarms/largest-clients.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../src/destinations/stream/stream.ts'
import { anonymous, ownerOf, Quotas } from '../../../src/base/quotas/quotas.ts'
import { ReservedQuota } from '../../../src/base/quotas/reserved-quota.ts'
import { Topology } from '../../protocols/amqp/support/bindings.ts'
import { startAmqp } from '../../protocols/amqp/support/client.ts'
import { DestinationBroker } from '../../destinations/kit.ts'

test.for([true, false])('a fleet with numbered ids gets the whole total (clean sessions: %s)', (clean) => {
  const broker = DestinationBroker.stream({}, { limits: { sessionBytes: 50 * 1010 } })
  const { sessions } = broker.broker.parts
  const idOf = (count: number) => `sensor-${100 + count}`
  let count = 0
  while (sessions.refuseSession(idOf(count), undefined, undefined, clean) === undefined)
    sessions.open(idOf(count++), true, clean ? 0 : 60)
  expect(sessions.sessionQuota.limit - sessions.sessionQuota.used).toBeLessThan(1010)
})

test.for([undefined, 'north'])(
  'the margin and the reserve of a user cost the others nothing (tenant: %s)',
  (tenant) => {
    const [ann, bob] = [ownerOf(tenant, 'ann'), ownerOf(tenant, 'bob')]
    const quota = new ReservedQuota(new Quotas({ sharePercent: 90 }, () => true), 'total', () => 10_000)
    const fill = (owner: string, usesReserve: boolean, refuse: () => string | undefined): number => {
      let count = 0
      for (; refuse() === undefined; count++) quota.take(owner, usesReserve, 1)
      return count
    }
    const roomOf = (owner: string): number => {
      const count = fill(owner, false, () => quota.refuse(owner, false, 1))
      for (let at = 0; at < count; at++) quota.release(owner, false, 1)
      return count
    }
    const stored = fill(ann, false, () => quota.refuse(ann, false, 1))
    const before = [roomOf(bob), roomOf(ownerOf(undefined, 'eve'))]
    const inReserve = fill(ann, true, () => quota.refuse(ann, true, 1))
    expect(quota.refuseGrowth(ann, false, 1, 100)).toBeDefined()
    const inMargin = fill(ann, false, () => quota.refuseGrowth(ann, false, 1, 0))
    expect([stored, inReserve, inMargin]).toEqual(tenant ? [8100, 2025, 800] : [9000, 2250, 890])
    expect([roomOf(bob), roomOf(ownerOf(undefined, 'eve'))]).toEqual(before)
    for (let at = 0; at < inReserve; at++) quota.release(ann, true, 1)
    for (let at = 0; at < stored + inMargin; at++) quota.release(ann, false, 1)
    expect([quota.total.used, quota.total.excess, quota.total.owners]).toEqual([0, 0, 0])
  },
)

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

function bindTemporary(amqp: Topology): void {
  const queue = temporary(amqp)
  for (let at = 0; at < 20; at++) amqp.bind(queue, 'amq.topic', `key.${at}`)
}

type Step = (amqp: Topology, name: string, id: string, setup: ReturnType<typeof start>) => unknown

test.for<[string, Step, named: string]>([
  ['durable queues', (amqp, _, id) => amqp.queue(id), 'the queues "leak-*"'],
  ['exclusive queues', temporary, 'client "leak"'],
  ['bindings', (amqp, name, id) => amqp.queue(name).bind(name, 'amq.topic', id), 'queue "leak"'],
  ['bindings of exclusive queues', bindTemporary, 'client "leak"'],
  ['exchanges', (amqp, _, id) => amqp.exchange(id), 'the exchanges "leak-*"'],
  [
    'consumer groups',
    (_, _name, id, { stream }) => stream.placeGroup(id, 'latest', anonymous),
    'the consumer groups "leak-*"',
  ],
])('after a leak of %s, a queue that exists and a new connection work', ([, step, named]) => {
  const setup = start()
  setup.open('shop').queue('orders')
  const culprit = setup.open('leak')
  expect(() => {
    for (let at = 0; at < 5000; at++) step(culprit, 'leak', `leak-${at}`, setup)
  }).toThrow(/has used up its fair-share quota|is reached|limits.clientQueues/)
  const other = setup.open('other')
  const reply = temporary(other)
  other.queue('orders').bind('orders', 'amq.topic', 'a').bind(reply, 'amq.topic', 'b')
  expect(['orders', reply].map((queue) => other.publish('', queue, 'x'))).toEqual(['ack', 'ack'])
  expect(setup.server.broker.sessions.quotas.all.map(largestClients).map(finish).join()).toContain(named)
})

test('the queues of offline sessions leave a reserve for the messages of a temporary queue', () => {
  const { server, open } = start()
  const amqp = open('app')
  server.broker.sessions.queueQuotas.size.take(anonymous, 300_000)
  const queue = temporary(amqp)
  const answers = Array.from({ length: 60 }, () => amqp.publish('', queue, 'x'.repeat(1000)))
  server.broker.sessions.queueQuotas.size.release(anonymous, 300_000)
  expect([answers[29], answers[59]]).toEqual(['ack', 'nack'])
})

test('a connection that leaks queues leaves room for others with its name, and frees its shares', () => {
  const { server, open } = start()
  const [culprit, other] = [open('app'), open('app')]
  expect(() => Array.from({ length: 40 }, () => temporary(culprit))).toThrow(
    /this client has used up its fair-share quota/,
  )
  other.bind(temporary(other), 'amq.topic', 'a').publish('amq.topic', 'a')
  for (const { channel } of [culprit, other]) channel.client.close()
  server.advance(1000)
  const left: string[] = []
  for (const { key, holders } of server.broker.sessions.quotas.all) Array.from(holders.visit(() => left.push(key)))
  expect(left).toEqual([])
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
  // Each message that a queue has not taken gets a nack.
  const taken = [forgotten, server.broker.destinations.hosted.get('$queue/pod-2')!].map(
    ({ destination }) => destination.messages,
  )
  expect([amqp.channel.acks.length, reader.deliveries.length]).toEqual([Math.min(...taken), 8000])
  expect(forgotten.shares.usedUp).toMatch(/memory.limitBytes for backlogs/)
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
  ['delayed messages', 'limits.delayedMessages', '$delayed/600/t'],
  ['transactions', 'limits.transactions', '$tx/ID/t'],
] as const)('leaked %s of one id leave room for another client', ([, key, topic]) => {
  const { server } = startAmqp({ limits: { delayedMessages: 20, transactionsPerUser: 20 } })
  const quota = server.broker.sessions.quotas.all.find((one) => one.key === key)!
  for (let at = 0; at < 30; at++) server.client('cron-0').publish(topic.replace('ID', `${at}`))
  expect([quota.used, quota.refused]).toEqual([18, 12])
  expect(finish(largestClients(quota))).toContain('"cron-0"')
  server.client('cron-1').publish(topic)
  expect(quota.used).toBe(19)
})

test('idle connections of other protocols than MQTT count as sessions', () => {
  const { server, connect } = startAmqp({ limits: { sessionBytes: 20_000 } })
  const open = (name: string) => connect({ clientProperties: { connection_name: name } })
  expect(() => Array.from({ length: 21 }, () => open('leak'))).toThrow(/limits.sessionBytes is reached/)
  expect(finish(largestClients(server.broker.sessions.sessionQuota))).toBe(
    'client "leak" accounts for 100% of the usage',
  )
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
