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
