import { expect, test } from 'vitest'
import {
  defaultSharedSettings,
  type SharedSettings,
  type SharedStrategy,
} from '../../../src/routing/shared-strategy.ts'
import type { TestClient } from '../support/client.ts'
import { configOf } from '../support/node.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const filter = '$share/ingest/readings/#'
const nodes = ['a', 'b', 'c']
const devices = Array.from({ length: 60 }, (_, n) => `meter-${n}`)
const persistent = { clean: false, expirySeconds: 10_000 }
const settingsOf = (strategy: SharedStrategy): SharedSettings => ({
  strategy: 'balanced',
  groups: new Map([['ingest', strategy]]),
})

function start(
  strategyOf: (node: string) => SharedStrategy = () => 'hash-client',
  options: TestClusterOptions = {},
  seed?: number,
): TestCluster {
  return new TestCluster(
    nodes,
    {
      ...options,
      joinsAll: true,
      configOf: (node) => ({ ...configOf(options, 'fsync'), sharedSubscriptions: settingsOf(strategyOf(node)) }),
    },
    seed,
  )
}

function cleanWorker(cluster: TestCluster, node: string, id: string): TestClient {
  const worker = cluster.client(node, id)
  cluster.subscribe(worker, filter, 1)
  return worker
}

/** Three workers on a, one on b, and none on c. */
function startWorkers(cluster: TestCluster): TestClient[] {
  return ['a', 'a', 'a', 'b'].map((node, n) => cluster.persistentSubscriber(node, `worker-${n}`, filter, 1))
}

/** Each device publishes `DEVICE TURN`. Only the part that the strategy hashes is the same in each turn. */
function publish(cluster: TestCluster, node: string, turn: number, strategy: SharedStrategy = 'hash-client'): void {
  for (const device of devices) {
    const [id, topic] = strategy === 'hash-client' ? [device, turn] : [`gateway-${turn}`, device]
    const client = cluster.client(node, id)
    cluster.publish(client, `readings/${topic}`, [`${device} ${turn}`])
    client.disconnect()
  }
  cluster.run(300)
}

const devicesOf = (texts: readonly string[], turn: number): string[] =>
  texts
    .filter((text) => text.endsWith(` ${turn}`))
    .map((text) => text.split(' ')[0]!)
    .sort()

/** Each device has one worker, which has received all its turns once and in order. */
function expectSticky(received: readonly (readonly string[])[], turns: readonly number[], of = devices): void {
  for (const device of of) {
    const lists = received.map((texts) => texts.filter((text) => text.startsWith(`${device} `)))
    expect(lists.filter((list) => list.length > 0)).toEqual([turns.map((turn) => `${device} ${turn}`)])
  }
}

const textsOf = (workers: readonly TestClient[]): string[][] => workers.map(({ texts }) => texts)

test.each(['hash-client', 'hash-topic'] as const)('%s selects the same worker on every node', (strategy) => {
  const cluster = start(() => strategy)
  const workers = startWorkers(cluster)
  nodes.forEach((node, turn) => publish(cluster, node, turn, strategy))
  expectSticky(textsOf(workers), [0, 1, 2])
  for (const { texts } of workers)
    expect(devicesOf(texts, 0).length).toSatisfy((count: number) => count > 6 && count < 25)
  cluster.audit()
})

test('a worker keeps its devices while it is offline, and when it returns on another node', () => {
  const cluster = start()
  const workers = startWorkers(cluster)
  publish(cluster, 'c', 0)
  workers[0]!.disconnect()
  publish(cluster, 'a', 1)
  publish(cluster, 'b', 2)
  cluster.run(70_000)
  const returned = cluster.client('c', 'worker-0', persistent)
  publish(cluster, 'a', 3)
  expectSticky([[...workers[0]!.texts, ...returned.texts], ...textsOf(workers.slice(1))], [0, 1, 2, 3])
  cluster.audit()
})

test('messages wait for a persistent worker on a crashed node, also when their own node restarts', () => {
  const cluster = start()
  const workers = startWorkers(cluster)
  publish(cluster, 'c', 0)
  cluster.run(2000)
  cluster.crash('b', 'power')
  publish(cluster, 'c', 1)
  cluster.crash('c', 'power')
  cluster.restart('c')
  cluster.run(10_000)
  publish(cluster, 'c', 2)
  cluster.restart('b')
  cluster.run(10_000)
  const returned = cluster.client('b', 'worker-3', persistent)
  publish(cluster, 'a', 3)
  expectSticky([...textsOf(workers.slice(0, 3)), [...workers[3]!.texts, ...returned.texts]], [0, 1, 2, 3])
  cluster.audit()
})

test('only the devices of a clean worker move when its node crashes', () => {
  const cluster = start()
  const workers = nodes.map((node) => cleanWorker(cluster, node, `worker-${node}`))
  publish(cluster, 'a', 0)
  cluster.crash('b')
  publish(cluster, 'a', 1)
  // These messages move when a has given up on the link.
  cluster.run(10_000)
  publish(cluster, 'c', 2)
  expectSticky(
    textsOf(workers).map((texts) => texts.filter((text) => !text.endsWith(' 0'))),
    [1, 2],
  )
  for (const { texts } of [workers[0]!, workers[2]!])
    expect(devicesOf(texts, 1)).toEqual(expect.arrayContaining(devicesOf(texts, 0)))
})

test.each([0, 3])('the queued messages of worker %i go to the new owners when its session ends', (at) => {
  const cluster = start()
  const workers = startWorkers(cluster)
  workers[at]!.disconnect()
  publish(cluster, 'a', 0)
  publish(cluster, 'c', 1)
  const node = at === 0 ? 'a' : 'b'
  if (node === 'b') {
    cluster.crash(node)
    cluster.restart(node)
    cluster.run(10_000)
  }
  cluster.client(node, `worker-${at}`).disconnect()
  cluster.run(3000)
  publish(cluster, 'b', 2)
  expectSticky(textsOf(workers), [0, 1, 2])
  cluster.audit()
})

test.each([0, 3])('no message is lost when the queue of offline worker %i is full', (at) => {
  const cluster = start(undefined, { limits: { queueMessages: 5 } })
  const workers = startWorkers(cluster)
  workers[at]!.disconnect()
  nodes.forEach((node, turn) => publish(cluster, node, turn))
  const returned = cluster.client('c', `worker-${at}`, persistent)
  cluster.run(3000)
  expect(returned.texts).toHaveLength(5)
  for (const turn of [0, 1, 2])
    expect(devicesOf(textsOf([...workers, returned]).flat(), turn)).toEqual(devices.toSorted())
  cluster.audit()
})

test.each([0, 3])('all nodes select the same substitute for worker %i if it may not receive the topic', (at) => {
  const cluster = start()
  const workers = startWorkers(cluster)
  cluster.machine(at === 0 ? 'a' : 'b').broker.sessions.get(`worker-${at}`)!.mayReceive = () => false
  nodes.forEach((node, turn) => publish(cluster, node, turn))
  expect(workers[at]!.texts).toEqual([])
  expectSticky(textsOf(workers), [0, 1, 2])
})

test('a node that announces no members counts as one, and a reload announces and withdraws them', () => {
  const cluster = start((node) => (node === 'b' ? 'balanced' : 'hash-client'))
  const workers = startWorkers(cluster)
  publish(cluster, 'a', 0)
  publish(cluster, 'c', 1)
  expectSticky(textsOf(workers), [0, 1])
  expect(workers[3]!.texts).not.toEqual([])

  const { broker, process } = cluster.machine('b')
  const reload = (sharedSubscriptions: SharedSettings): void => {
    process.enter(() => broker.reload({ limits: broker.parts.limits, sharedSubscriptions }))
    cluster.run(1000)
  }
  const { hash } = cluster.node('b').gossip.own
  reload(settingsOf('hash-client'))
  expect(cluster.node('b').gossip.own.hash).not.toBe(hash)
  for (const { received } of workers) received.length = 0
  nodes.forEach((node, turn) => publish(cluster, node, turn))
  expectSticky(textsOf(workers), [0, 1, 2])

  reload(defaultSharedSettings)
  workers[3]!.received.length = 0
  publish(cluster, 'b', 3)
  expect(workers[3]!.texts).toHaveLength(devices.length)
})

test('wills and delayed messages go to the worker of their client', () => {
  const cluster = start()
  const workers = startWorkers(cluster)
  for (const device of devices) {
    const client = cluster.client('c', device, { will: { topic: 'readings/gone', payload: `${device} 2` } })
    cluster.publish(client, 'readings/now', [`${device} 0`])
    cluster.publish(client, '$delayed/1/readings/later', [`${device} 1`])
    cluster.run(2500)
    client.drop()
  }
  cluster.run(1000)
  expectSticky(textsOf(workers), [0, 1, 2])
})

test.each([1, 2, 3])(
  'a worker that moves between nodes keeps its devices, and no message is lost (seed %i)',
  (seed) => {
    const networkConditions = { latencyMs: [1, 8], syncMs: [1, 5], spikeProbability: 0.01 } as const
    const config = { ...configOf({}, 'fsync'), sharedSubscriptions: settingsOf('hash-client') }
    const cluster = new TestCluster(nodes, { joinsAll: true, networkConditions, configOf: () => config }, seed)
    const workers = startWorkers(cluster)
    const publishers = devices.map((device, n) => cluster.client(nodes[n % 3]!, device))
    const turns = Array.from({ length: 30 }, (_, turn) => turn)
    const moved: TestClient[] = []
    for (const turn of turns) {
      if (turn === 5) moved.push(cluster.dial(nodes[1 + (seed % 2)]!, 'worker-0', persistent))
      publishers.forEach((client, n) => client.publish('readings/x', `${devices[n]} ${turn}`, 1))
      cluster.run(10)
    }
    cluster.audit()
    const texts = textsOf([...workers, ...moved]).flat()
    expectSticky(
      textsOf(workers.slice(1)),
      turns,
      devices.filter((device) => !moved[0]!.texts.includes(`${device} 29`)),
    )
    expect(new Set(texts).size).toBe(devices.length * turns.length)
  },
)

test('each tenant has its own members', () => {
  const cluster = start(undefined, { logIns: true })
  const tenants = ['north', 'south'].map((tenant) => {
    const username = `ann@${tenant}`
    const workers = ['a', 'a', 'b'].map((node, n) => cluster.client(node, `worker-${n}`, { username }))
    for (const worker of workers) cluster.subscribe(worker, filter, 1)
    return { username, workers }
  })
  for (const { username } of tenants)
    for (const [turn, node] of nodes.entries())
      for (const device of devices) {
        const client = cluster.client(node, device, { username })
        cluster.publish(client, `readings/${turn}`, [`${device} ${turn}`])
        client.disconnect()
      }
  cluster.run(300)
  for (const { workers } of tenants) expectSticky(textsOf(workers), [0, 1, 2])
})

test.each([1, 2, 3, 4, 5, 6])('a worker that keeps changing its node gets each device in order: seed %i', (seed) => {
  const networkConditions = { latencyMs: [0.2, 8], syncMs: [0.2, 5], spikeProbability: 0 } as const
  const cluster = start(undefined, { networkConditions }, seed)
  const qos = seed % 3 === 0 ? 2 : 1
  // Each node has another member, which must not get the moving worker's devices.
  const others = seed % 2 === 0 ? nodes.map((node) => cluster.persistentSubscriber(node, `other-${node}`, filter)) : []
  const connections = [cluster.persistentSubscriber('a', 'mover', filter)]
  const senders = devices.slice(0, 18)
  const publishers = senders.map((device, at) => cluster.client(nodes[at % 3]!, device))
  let turns = 0
  const publishTurn = (): void => {
    publishers.forEach((client, at) => client.publish('readings/x', `${senders[at]} ${turns}`, qos))
    turns++
    cluster.run(5)
  }
  for (const node of ['b', 'c', 'a', 'c', 'b']) {
    cluster.run(300)
    connections.at(-1)!.disconnect()
    connections.push(cluster.dial(node, 'mover', persistent))
    while (connections.at(-1)!.state !== 'connected' && turns < 1000) publishTurn()
    publishTurn()
  }
  cluster.run(2000)
  const moved = textsOf(connections).flat()
  expect(moved).not.toEqual([])
  expectSticky(
    [moved, ...textsOf(others)],
    Array.from({ length: turns }, (_, turn) => turn),
    senders,
  )
  cluster.audit()
})
