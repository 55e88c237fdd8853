import { expect, test, vi } from 'vitest'
import type { ClientInfo } from '../../../src/clients/connections/hooks.ts'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import { offsetCommit } from '../../../src/protocols/kafka/groups/offsets.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { encodeBatch, fetched, produced, produceRequest } from './support/record-batches.ts'
import { pollTimeoutMs } from '../../support/timeouts.ts'

const batch = (length: number): Buffer => encodeBatch(Array.from({ length }, () => ({ value: '' })))
const rate = { messages: { perSecond: 10, burst: 10 } }

function start() {
  const destinations = new Map([['$stream/s@north', streamDefaults]])
  const cluster = new TestCluster(['a'], { destinations, withBroker: kafkaOf, logIns: true })
  cluster.run(3000)
  const { broker } = cluster.machine('a')
  const connect = (user: string, clientId = 'test'): KafkaTestClient => {
    const client = new KafkaTestClient(kafkaOf(broker), (isDone) => cluster.until(isDone, 2000))
    client.clientId = clientId
    client.call(saslHandshake, { mechanism: 'PLAIN' })
    client.call(saslAuthenticate, { data: Buffer.from(`\0${user}@north\0x`) })
    return client
  }
  const allow = (topic: string): void => {
    const policy = compileRules([{ effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: [topic] }])
    broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  }
  const stored = (): number => broker.destinations.hosted.get('$stream/s@north')!.destination.logs[0]!.end
  return { cluster, broker, connect, allow, stored }
}

test.each(['client', 'user', 'tenant'])(
  'the rate of a %s holds across connections, and stops no other user',
  (level) => {
    const { cluster, broker, connect, stored } = start()
    if (level === 'tenant') broker.tenants.rates = () => rate
    else broker.parts.throttle.reload({ client: {}, user: {}, over: 'slow', [level]: rate }, false, [])
    for (const acks of [-1, -1, 0]) {
      const client = connect('eve')
      client.send(produce, { ...produceRequest(batch(200)), acks })
      client.close()
    }
    const ann = connect('ann')
    for (let count = 0; count < 5; count++) produced(ann, batch(1))
    cluster.run(15_000)
    expect(stored()).toBe(205)
    cluster.run(7000)
    // Only the records with acks=0 were kept, which no client sends again.
    expect([stored(), broker.connections]).toEqual([405, 1])
  },
)

test('requests with many items count in the rate across connections, and small ones do not', () => {
  const { cluster, broker, connect } = start()
  broker.parts.throttle.reload({ client: {}, user: rate, over: 'slow' }, false, [])
  const ask = (client: KafkaTestClient, length: number) =>
    client.send(metadata, { topics: Array.from({ length }, (_, at) => ({ name: `t${at}` })) })
  const clients = Array.from({ length: 4 }, () => connect('eve'))
  const answers = clients.map((client, at) => ask(client, at < 3 ? 5000 : 50))
  const answered = (afterMs: number): boolean[] => {
    cluster.run(afterMs)
    return answers.map(({ response }) => response !== undefined)
  }
  expect(answered(1000)).toEqual([true, false, false, true])
  expect(answered(5000)).toEqual([true, true, false, true])
  expect(answered(5000)).toEqual([true, true, true, true])
})

test('a denied batch counts as one message', () => {
  const { broker, connect, allow } = start()
  broker.tenants.rates = () => rate
  allow('other')
  const eve = connect('eve')
  expect(produced(eve, batch(1000)).errorCode).toBe(ErrorCode.topicAuthorizationFailed)
  expect(eve.connection.allowance!.hasLoan()).toBe(false)
})

test('waiting requests use the share of their user until they end', () => {
  const { cluster, broker, connect } = start()
  broker.parts.memory.setLimit(12_000_000)
  const wait = (user: string, length = 2000): KafkaTestClient => {
    const client = connect(user)
    client.send(fetch, { maxWaitMs: 5000, minBytes: 1, topics: Array.from({ length }, () => ({ name: 's' })) }, 4)
    cluster.run(300)
    return client
  }
  const first = wait('eve')
  expect([first.closed, wait('eve').closed, wait('ann', 100).closed]).toEqual([false, true, false])
  first.close()
  cluster.run(300)
  expect(wait('eve').closed).toBe(false)
  cluster.run(6000)
  expect(wait('eve').closed).toBe(false)
})

test.each([
  [{ everybody: true }, '$stream/%c'],
  [{ clientIds: ['s', 's~'] }, '$stream/s'],
] as const)('a client id gives no permission by a rule for %j on %s', (who, topic) => {
  const { cluster, broker, connect } = start()
  const policy = compileRules([{ effect: 'allow', who, actions: ['publish'], topics: [topic] }])
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  const earlier = connect('eve', 's')
  cluster.client('a', 's', { username: 'ann@north' })
  const clients = [earlier, connect('eve', 's')]
  for (const client of clients) expect(produced(client, batch(1)).errorCode).toBe(ErrorCode.topicAuthorizationFailed)
  earlier.close()
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  expect(earlier.connection.session!.rights!.publishes(broker.parts.topics.named('$stream/s'))).toBe(false)
})

test('a client does not fetch the messages of the device with its id', () => {
  const { cluster, broker, connect } = start()
  broker.destinations.declare('$stream/s@north', { ...streamDefaults, filter: '$tenant/north/p/#' }, 'configuration')
  cluster.run(100)
  const device = cluster.client('a', 'd1', { username: 'ann@north' })
  for (const name of ['d1', 'd1~', 'eve@north']) cluster.publish(device, `p/${name}`, [name])
  const topics = ['$stream/s', 'p/%c', 'p/%u']
  const policy = compileRules([
    { effect: 'allow', who: { everybody: true }, actions: ['subscribe', 'receive'], topics },
  ])
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  expect(fetched(connect('eve', 'd1')).records.map(({ value }) => value)).toEqual(['eve@north'])
})

test('hooks for permissions can tell a client id from that of an MQTT session', () => {
  const { broker, connect } = start()
  const ids: string[] = []
  Object.assign(broker.parts.hooks, {
    authenticate: ({ id }: ClientInfo) => ids.push(id) > 0,
    authorizePublish: ({ id }: ClientInfo) => ids.push(id) > 0,
  })
  produced(connect('eve', 'd1'), batch(1))
  expect(ids).toEqual(['d1', 'd1~'])
})

test("rules and bans for the id of another user's session still restrict a client", () => {
  const { cluster, broker, connect } = start()
  cluster.client('a', 'x', { username: 'ann@north' })
  const policy = compileRules([
    { effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['$stream/s'] },
    { effect: 'deny', who: { clientIds: ['x'] }, actions: ['publish'], topics: ['$stream/s'] },
  ])
  broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  const eve = connect('eve', 'x')
  const { errorCode } = produced(eve, batch(1))
  broker.bans.add({ client: 'x', reason: '', createdMs: 0 })
  cluster.run(300)
  expect([errorCode, eve.closed]).toEqual([ErrorCode.topicAuthorizationFailed, true])
})

test('records count in the traffic of their tenant', () => {
  const { broker, connect } = start()
  const ann = connect('ann')
  produced(ann, batch(3))
  fetched(ann, 1)
  expect(broker.tenants.get('north').traffic).toMatchObject({ messagesIn: 3, messagesOut: 2 })
})

test('commits count in the rate', () => {
  const { broker, connect } = start()
  broker.tenants.rates = () => rate
  const ann = connect('ann')
  for (let count = 0; count < 11; count++) ann.send(offsetCommit, { group: 'g' })
  expect(ann.connection.isHeld).toBe(true)
})

test('records wait while the disk is behind', () => {
  const { cluster, broker, connect, stored } = start()
  let isBehind = true
  Object.defineProperty(broker.parts.store, 'behind', { get: () => isBehind })
  connect('ann').send(produce, produceRequest(batch(3)))
  cluster.run(500)
  expect(stored()).toBe(0)
  isBehind = false
  cluster.run(500)
  expect(stored()).toBe(3)
})

test('a user whose sockets take nothing gets no more records than its share of the memory', () => {
  const { cluster, broker, connect } = start()
  const [ann, stalled, eve] = [connect('ann'), connect('eve'), connect('eve')]
  produced(ann, encodeBatch([{ value: 'x'.repeat(600_000) }]))
  broker.parts.memory.setLimit(8_000_000)
  stalled.unconfirmed = []
  stalled.send(fetch, { topics: [{ name: 's', partitions: [{}] }] }, 4)
  cluster.run(300)
  expect([eve, ann].map((client) => fetched(client).records.length)).toEqual([0, 1])
  stalled.close()
  expect(fetched(eve).records).toHaveLength(1)
  cluster.run(300)
  expect(broker.sessions.messageMemory.bytes).toBe(0)
})

test('idle producers are forgotten early only while their user is short of memory', () => {
  const { broker, connect } = start()
  const { limits, now, sessions } = broker.parts
  const ann = connect('ann')
  for (let producer = 0; producer < 20; producer++)
    produced(ann, encodeBatch([{ value: '' }], { producer, epoch: 0, sequence: 0 }))
  const { used } = sessions.sessionQuota
  const usedAfter = (ms: number): number => {
    broker.destinations.hosted.get('$stream/s@north')!.destination.producers!.expire(now() + ms)
    return sessions.sessionQuota.used
  }
  expect(usedAfter(700_000)).toBe(used)
  limits.sessionBytes = used
  expect(usedAfter(500_000)).toBe(used)
  expect(usedAfter(700_000)).toBeLessThan(used / 2)
})

test('the partitions of a stream have one share of the space', () => {
  const { cluster, broker } = start()
  broker.destinations.declare('$stream/p', { ...streamDefaults, partitions: 3 }, 'api')
  cluster.run(3000)
  const owners = Array.from(broker.destinations.hosted.values(), ({ shareOwner }) => shareOwner)
  expect(owners.filter((owner) => owner === '$stream/p')).toHaveLength(3)
})

test('a fetch with a full partition does not wait for the disk of another one', () => {
  const { broker, connect } = start()
  const { destination } = broker.destinations.declare('$stream/slow@north', streamDefaults, 'api')
  const ann = connect('ann')
  const topics = ['s', 'slow'].map((name) => ({ name, partitions: [{ maxBytes: 100 }] }))
  for (const { name } of topics) expect(produced(ann, batch(50), name).errorCode).toBe(ErrorCode.none)
  destination.logs[0]!.scanner = () => () => undefined
  const answers = ann.call(fetch, { topics }, 12).topics
  expect(answers.map(({ partitions }) => partitions[0]!.records.length > 0)).toEqual([true, false])
})

test.each(['answer', 'close'])('batches that wait for a hook use the share of their user until the %s', async (end) => {
  const { cluster, broker, connect } = start()
  const answers: (() => void)[] = []
  Object.assign(broker.parts.hooks, {
    authorizePublish: () => new Promise<boolean>((answer) => answers.push(() => answer(true))),
  })
  broker.parts.memory.setLimit(8_000_000)
  const clients = ['eve', 'eve', 'eve', 'ann'].map((user) => connect(user))
  for (const [at, client] of clients.entries())
    client.send(produce, produceRequest(encodeBatch([{ value: 'x'.repeat(at < 3 ? 600_000 : 1) }])))
  cluster.run(300)
  expect(answers).toHaveLength(2)
  if (end === 'answer') answers[0]!()
  else clients[0]!.connection.close(0)
  await vi.waitFor(() => {
    cluster.run(100)
    expect(answers).toHaveLength(3)
  }, pollTimeoutMs)
})

test('a fetch waits for its least size while its user has memory for that', () => {
  const { cluster, broker, connect } = start()
  produced(connect('ann'), encodeBatch([{ value: 'x'.repeat(600_000) }]))
  broker.parts.memory.setLimit(8_000_000)
  const request = { maxWaitMs: 3000, minBytes: 700_000, topics: [{ name: 's', partitions: [{}] }] }
  for (let round = 0; round < 2; round++) {
    const calls = [connect('ann'), connect('ann')].map((client) => client.send(fetch, request, 12))
    cluster.run(1000)
    expect(calls.filter(({ response }) => response)).toHaveLength(1)
    cluster.run(3000)
    expect(calls.filter(({ response }) => response)).toHaveLength(2)
  }
})
