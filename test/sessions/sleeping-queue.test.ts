import { expect, test } from 'vitest'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 1000 }

/** A node that has started with two messages for an offline client. */
function setUp(options: TestClusterOptions = {}, filter = 't', qos: 1 | 2 = 1) {
  const cluster = new TestCluster(['a'], options)
  const broker = () => cluster.machine('a').broker
  const session = () => broker().sessions.get('meter')!
  const publish = (...texts: string[]) => cluster.publish(cluster.client('a', 'app'), 't', texts, qos)
  const restart = () => {
    cluster.run(500)
    cluster.crash('a')
    cluster.restart('a')
    cluster.run(3000)
  }
  const totals = () => {
    const { queued, queueQuotas, ledger } = broker().sessions
    return [queued.bytes, queueQuotas.memory.used, queueQuotas.disk.used, queueQuotas.size.owners, ledger.pending]
  }
  const meter = cluster.client('a', 'meter', persistent)
  cluster.subscribe(meter, filter, qos)
  meter.disconnect()
  cluster.run(100)
  publish('1', '2')
  const before = totals()
  restart()
  return { cluster, broker, session, publish, restart, totals, before }
}

test.each([
  ['the log', {}],
  ['the index', { keeps: { checkpointBytes: 1 } }],
])('a queue from %s counts the same asleep and awake, and is delivered', (_, options) => {
  const { cluster, broker, session, publish, restart, totals, before } = setUp(options)
  const counts = () => [session().pending, session().waiting, session().sentTo, session().queueContents!.bytes]
  restart()
  const asleep = counts()
  expect([session().isQueueAsleep, totals()]).toEqual([true, before])
  expect(session().outbox).toBeDefined()
  broker().checkInvariants()
  expect([session().isQueueAsleep, totals(), counts()]).toEqual([false, before, asleep])
  restart()
  publish('3')
  restart()
  const meter = cluster.client('a', 'meter', persistent)
  cluster.run(500)
  expect(meter.texts).toEqual(['1', '2', '3'])
})

test.each<[string, string, 1 | 2]>([
  ['QoS 2', 't', 2],
  ['messages of a shared subscription', '$share/g/t', 1],
])('a queue with %s does not sleep', (_, filter, qos) => {
  const { session } = setUp({}, filter, qos)
  expect([session().isQueueAsleep, session().pending]).toEqual([false, 2])
})

test.each([
  [2, true],
  [3, false],
])('with limits.queueMessages %d, a restored queue is full: %s', (queueMessages, isFull) => {
  expect(setUp({ limits: { queueMessages } }).session().isQueueFull(1, true)).toBe(isFull)
})

test('the end of a session frees the shares of its sleeping queue', () => {
  const { broker, session, totals } = setUp()
  broker().sessions.end(session())
  const { deadLetters } = broker().parts
  const letters = [...deadLetters.numbers()]
  expect(letters).toHaveLength(2)
  for (const letter of letters) deadLetters.remove(letter)
  expect(totals()).toEqual([0, 0, 0, 0, 0])
})

/** A node on which the same client has left, without a restart. */
function withOfflineClient(options: TestClusterOptions = {}, acks = true) {
  const cluster = new TestCluster(['a'], options)
  const { broker } = cluster.machine('a')
  const app = cluster.client('a', 'app')
  const meter = cluster.client('a', 'meter', { ...persistent, acks })
  cluster.subscribe(meter, 'd/meter/#', 1)
  cluster.publish(app, 'd/meter/set', ['live'])
  cluster.run(100)
  meter.disconnect()
  cluster.run(300)
  const publish = (texts: string[], qos: 1 | 2 = 1) => {
    cluster.publish(app, 'd/meter/set', texts, qos)
    broker.checkInvariants()
  }
  const returned = () => {
    const client = cluster.client('a', 'meter', persistent)
    cluster.run(1000)
    return client
  }
  return { cluster, broker, app, session: broker.sessions.get('meter')!, publish, returned }
}

const numbered = (count: number) => Array.from({ length: count }, (_, at) => String(at))

test.each([
  [0, true],
  [1, true],
  [32, true],
  [33, false],
])('with %d messages for a client that has left, its queue sleeps: %s', (count, sleeps) => {
  const { cluster, broker, session, publish, returned } = withOfflineClient()
  publish(numbered(count))
  cluster.run(300)
  expect([session.isQueueAsleep, session.pending]).toEqual([sleeps, count])
  expect(returned().received.map(({ text, dup }) => [text, dup])).toEqual(numbered(count).map((text) => [text, false]))
  const { queued, queueQuotas, ledger } = broker.sessions
  expect([queued.bytes, queueQuotas.memory.used, queueQuotas.disk.used, ledger.pending]).toEqual([0, 0, 0, 0])
})

test('a message is appended without an outbox, and survives a crash', () => {
  const { cluster, session, publish, returned } = withOfflineClient()
  const { queue } = session
  publish(['1', '2', '3'])
  expect(session.queue).toBe(queue)
  cluster.crash('a')
  cluster.restart('a')
  cluster.run(3000)
  expect(returned().texts).toEqual(['1', '2', '3'])
})

test('a queue that was read sleeps again with the same totals, unless its reader keeps it', () => {
  const { cluster, broker, session, publish } = withOfflineClient()
  publish(['1', '2'])
  const { queued, queueQuotas } = broker.sessions
  const state = () => [session.isQueueAsleep, session.sentTo, queued.bytes, queueQuotas.memory.used]
  const before = state()
  expect(session.outbox?.waiting).toBe(2)
  cluster.run(300)
  expect(state()).toEqual(before)
  const outbox = session.outbox!
  outbox.staysAwake = true
  cluster.run(300)
  expect(session.queue).toBe(outbox)
})

test('a message that was in flight keeps the queue awake, and is repeated with DUP', () => {
  const { session, publish, returned } = withOfflineClient({}, false)
  publish(['next'])
  expect(session.isQueueAsleep).toBe(false)
  expect(returned().received.map(({ text, dup }) => `${text} ${dup}`)).toEqual(['live true', 'next false'])
})

test('the limit of a queue applies while it sleeps', () => {
  const { broker, publish, returned } = withOfflineClient({
    limits: { queueMessages: 3 },
    keeping: { overflow: 'drop-newest' },
  })
  publish(numbered(5))
  expect(returned().texts).toEqual(numbered(3))
  expect(broker.ledger.undelivered).toBe(2)
})

test('a message expires in a sleeping queue, and counts once for its topic', () => {
  const { cluster, broker, app, session, publish, returned } = withOfflineClient()
  app.publish('d/meter/set', 'brief', 1, { expiry: 5 })
  publish(['lasting'])
  const account = broker.ledger.topics.of(broker.parts.topics.named('d/meter/set'))
  expect([session.isQueueAsleep, session.pending, account.copies]).toEqual([true, 2, 3])
  cluster.run(10_000)
  expect([session.isQueueAsleep, session.pending, account.copies]).toEqual([true, 1, 3])
  expect(returned().texts).toEqual(['lasting'])
})

test('sessions that share a template keep their own subscriptions through changes and restarts', () => {
  const cluster = new TestCluster(['a'], { keeps: { checkpointBytes: 1 } })
  const ids = ['m1', 'm2', 'm3', 'm4']
  for (const id of ids) {
    const client = cluster.client('a', id, persistent)
    for (const leaf of ['set', 'ota/#']) cluster.subscribe(client, `d/${id}/${leaf}`, 1)
    client.disconnect()
  }
  cluster.run(500)
  const changed = cluster.client('a', 'm3', persistent)
  changed.unsubscribe('d/m3/set')
  cluster.subscribe(changed, 'all', 1)
  changed.disconnect()
  cluster.run(500)
  const filters = () => ids.map((id) => [...cluster.machine('a').broker.sessions.get(id)!.subscriptions.keys()].join())
  const expected = ['d/m1/set,d/m1/ota/#', 'd/m2/set,d/m2/ota/#', 'd/m3/ota/#,all', 'd/m4/set,d/m4/ota/#']
  expect(filters()).toEqual(expected)
  cluster.crash('a')
  cluster.restart('a')
  cluster.run(3000)
  expect(filters()).toEqual(expected)
})
