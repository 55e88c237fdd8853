import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import type { Definition } from '../../src/destinations/definition.ts'
import { failureTexts } from '../../src/destinations/dispatch/failure.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { DestinationCluster, earliest, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'
import { deadLettersOf, type JobResult, SequentialWorker } from './worker.ts'

const group = `$share/g/${stream}`
const strict = { node: 'a', maxDeliveries: 1, ackSeconds: 2 }

function deny(cluster: DestinationCluster, node: string, topic: string) {
  const who = { everybody: true } as const
  const topics = ['#', '$queue/#', '$stream/#']
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'shared', 'receive'], topics },
    { effect: 'deny', who, actions: ['receive'], topics: [topic] },
  ])
  cluster.machine(node).broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}

describe.each([
  [queue, 'a'],
  [queue, 'b'],
  [group, 'b'],
])('%s with a consumer on node %s', (filter, node) => {
  const address = filter === queue ? queue : stream
  const start = (settings: Partial<Definition> = {}) =>
    new DestinationCluster('ab').configure(address, { ...strict, ...settings })
  const worker = (cluster: DestinationCluster, job: (text: string) => JobResult, version: 4 | 5 = 4) => {
    const started = new SequentialWorker(cluster, 'worker', [filter], job).connect(node, { version })
    cluster.run(500)
    return started
  }

  test('after a crash with several messages, each is repeated alone', () => {
    const cluster = start({ prefetch: 10 })
    const { done, begun } = worker(cluster, (text) => (text === '3' ? 'crash' : 30))
    cluster.send('a', numbers(0, 20))
    cluster.run(2000)
    expect(done).toEqual(numbers(0, 20).toSpliced(3, 1))
    expect(begun).toHaveLength(21)
    expect(deadLettersOf(cluster, 'a')).toEqual(['3 too-many-attempts 1'])
  })

  test('the time behind other messages does not count', () => {
    const cluster = start({ prefetch: 10 })
    const { begun } = worker(cluster, () => 1500)
    cluster.send('a', numbers(0, 5))
    cluster.run(8000)
    expect([begun, deadLettersOf(cluster, 'a')]).toEqual([numbers(0, 5), []])
  })

  test('a consumer that has missed a deadline gets nothing until it answers, and nothing twice', () => {
    const cluster = start({ prefetch: 3 })
    const { client, done } = worker(cluster, (text) => (text === '0' ? 5000 : 50))
    cluster.send('a', numbers(0, 6))
    cluster.run(4000)
    expect(client.texts).toEqual(numbers(0, 3))
    cluster.run(2000)
    expect([done, deadLettersOf(cluster, 'a')]).toEqual([numbers(0, 6), ['0 too-many-attempts 1']])
  })

  test.each([
    ['$queue/$extend', 3000],
    ['$queue/$extend/6', 7000],
  ])('%s moves the deadline', (topic, ms) => {
    const cluster = start()
    const { client } = worker(cluster, () => 'hang')
    cluster.send('a', ['long'])
    cluster.run(700)
    client.publish(topic, '')
    cluster.run(ms - 1300)
    expect([client.acked.length, deadLettersOf(cluster, 'a')]).toEqual([1, []])
    cluster.run(600)
    expect(deadLettersOf(cluster, 'a')).toHaveLength(1)
  })

  const ends: Record<string, (cluster: DestinationCluster, client: TestClient) => void> = {
    DISCONNECT: (_, client) => client.disconnect(),
    'a takeover': (cluster) => cluster.client('a', 'worker'),
    'a stop of its node': (cluster) => {
      cluster.machine(node).broker.drain()
      cluster.powerCycle(node)
    },
    'a crash of its node': (cluster) => cluster.powerCycle(node),
  }
  test.each(Object.keys(ends))('%s counts against no message', (end) => {
    const cluster = start({ ackSeconds: 60 })
    const { client } = worker(cluster, () => 'hang')
    cluster.send('a', ['m'])
    ends[end]!(cluster, client)
    expect([client.texts, cluster.consume('a', filter).texts]).toEqual([['m'], ['m']])
  })

  test('a dead letter has the worker and the error of the last attempt, also after a restart and a drain', () => {
    const cluster = start({ maxDeliveries: 2, retrySeconds: 0 })
    const cases: [fail: (client: TestClient, job: IPublishPacket) => void, detail: string][] = [
      [(client, job) => client.answer(job, 0x83, 'image\nis corrupt'), 'image is corrupt'],
      [(client, job) => client.answer(job, 0x80, `x${'😀'.repeat(16_000)}`), `x${'😀'.repeat(499)}`],
      [(client, job) => client.answer(job, 0x99), 'the worker has refused the job with 0x99'],
      [() => cluster.run(2500), failureTexts.overdue],
      [(client) => client.drop(), failureTexts.disconnected],
    ]
    for (const [at, [fail]] of cases.entries()) {
      const client = cluster.client(node, `worker-${at}`, { acks: false })
      const jobs: IPublishPacket[] = []
      client.onPacket = (packet) => void (packet.cmd === 'publish' && jobs.push(packet))
      // A queue grants QoS 2, so a refusal is also sent in PUBREC.
      cluster.subscribe(client, filter, at === 0 ? 2 : 1)
      cluster.run(500)
      cluster.publish(cluster.client('a', 'publisher'), 't/a', ['m'], 2)
      cluster.until(() => jobs.length === 1)
      client.answer(jobs[0]!, 0x80, 'an earlier error')
      cluster.until(() => jobs.length === 2)
      fail(client, jobs[1]!)
      cluster.run(300)
      if (client.state !== 'closed') client.disconnect()
    }
    const lettersOn = (name: string) => {
      const { deadLetters } = cluster.machine(name).broker.parts
      return [...deadLetters.numbers()].map((id) => deadLetters.letter(id))
    }
    const expected = cases.map(([, detail], at) => ({ worker: `worker-${at}`, detail, count: 2 }))
    cluster.powerCycle('a')
    expect(lettersOn('a')).toMatchObject(expected)
    const result = cluster.drain('a')
    cluster.until(() => result() !== undefined)
    expect(lettersOn('b')).toMatchObject(expected)
  })

  test('failure counts survive a restart, and are deleted with their message', () => {
    const cluster = start({ maxDeliveries: 3, retrySeconds: 0 })
    for (const round of [1, 2, 3]) {
      const client = cluster.consume(node, filter, { acks: false })
      if (round === 1) cluster.send('a', ['m'])
      expect(client.texts).toEqual(['m'])
      client.drop()
      cluster.powerCycle('a')
    }
    expect(deadLettersOf(cluster, 'a')).toEqual(['m too-many-attempts 3'])
    expect(cluster.destination(address).context.tables.failures.size).toBe(0)
  })

  test.each(filter === queue ? (['least-in-flight', 'single-active'] as const) : [undefined])(
    'a denied message lets later ones pass, and its dead letter has this reason; strategy: %s',
    (strategy) => {
      const cluster = start({ key: 'level:1', maxDeliveries: 2, ...(strategy && { strategy }) })
      deny(cluster, node, 't/secret')
      cluster.send('a', ['secret'], undefined, 't/secret')
      cluster.send('a', numbers(0, 3))
      expect(cluster.consume(node, filter, earliest).texts).toEqual(numbers(0, 3))
      cluster.run(1500)
      expect(deadLettersOf(cluster, 'a')).toEqual(['secret not-allowed 2'])
    },
  )

  test('a denied message goes to a consumer that may get it', () => {
    const cluster = start()
    deny(cluster, node, 't/#')
    cluster.consume(node, filter)
    const allowed = cluster.consume(node === 'a' ? 'b' : 'a', filter)
    for (const text of numbers(0, 6)) cluster.send('a', [text], undefined, `t/${text}`)
    expect(allowed.texts).toEqual(numbers(0, 6))
  })
})

test.each([
  ['a', 'hang'],
  ['b', 'hang'],
  ['b', 'crash'],
] as const)('on node %s, a message behind one of another queue does not pay for a %s', (node, result) => {
  const cluster = new DestinationCluster('ab').configure(queue, { ...strict, filter: undefined })
  cluster.configure(stream, { ...strict, filter: undefined })
  const client = cluster.consume(node, queue, { acks: false })
  cluster.subscribe(client, group, 1)
  cluster.send('a', ['bad'], undefined, queue)
  cluster.send('a', ['good'], undefined, stream)
  if (result === 'crash') client.drop()
  cluster.run(3000)
  expect([client.texts, deadLettersOf(cluster, 'a')]).toEqual([['bad', 'good'], ['bad too-many-attempts 1']])
  expect(cluster.consume('a', group).texts).toEqual(['good'])
})

test('a consumer that runs jobs concurrently keeps the others when one misses its deadline', () => {
  const cluster = new DestinationCluster('a').configure(queue, { ...strict, prefetch: 3 })
  const { held, client } = new SequentialWorker(cluster, 'worker', [queue], () => 'hang').connect('a')
  cluster.send('a', numbers(0, 3))
  client.answer(held[1]!)
  cluster.run(2000)
  expect([cluster.consume('a', queue).texts, deadLettersOf(cluster, 'a')]).toEqual([[], ['0 too-many-attempts 1']])
})

test('a power cut repeats no message that was acknowledged more than 200 ms before it', () => {
  const cluster = new DestinationCluster('a').configure(queue)
  // A power cut keeps some unsynced writes by chance.
  for (const text of numbers(0, 8)) {
    cluster.send('a', [text])
    expect(cluster.consume('a', queue).texts).toEqual([text])
    cluster.run(200)
    cluster.powerCycle('a')
  }
})
