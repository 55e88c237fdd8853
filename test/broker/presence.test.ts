import { describe, expect, test } from 'vitest'
import { loadConfig } from '../../src/node/config/config.ts'
import { defaultLimits } from '../../src/clients/limits/limits.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { powerCut, rejoin, seeds, send } from './publish/producer.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { RawClient } from '../support/raw.ts'

interface PresenceEvent {
  readonly event: string
  readonly client: string
  readonly reason?: string
  readonly repeated?: true
  readonly node?: string
  readonly sequence: number
}

function take(client: InProcessClient): (PresenceEvent & { topic: string; qos: number })[] {
  return client
    .takePackets()
    .filter((packet) => packet.cmd === 'publish')
    .map(({ topic, qos, payload }) => ({ topic, qos, ...(JSON.parse(String(payload)) as PresenceEvent) }))
}

const summary = ({ event, reason, repeated }: PresenceEvent): string => reason ?? (repeated ? 'repeated' : event)

function setUp(presence = true) {
  const server = new InProcessBroker({ presence, limits: { clientIdBytes: 65_535 } })
  return { server, watcher: server.client('watcher').subscribe('$events/#', 1) }
}

describe('on one node', () => {
  test('events have QoS 1 and describe the connection', () => {
    const { server, watcher } = setUp()
    server.client('lamp', { username: 'ann' }).send({ cmd: 'disconnect' })
    const shared = { qos: 1, client: 'lamp', user: 'ann', address: '192.0.2.1:1', time: '1970-01-01T00:00:00.000Z' }
    expect(take(watcher)).toEqual([
      { ...shared, topic: '$events/connected/lamp', event: 'connected', sequence: 2 },
      { ...shared, topic: '$events/disconnected/lamp', event: 'disconnected', reason: 'disconnect', sequence: 3 },
    ])
  })

  test.each<[string[], (client: InProcessClient, server: InProcessBroker) => unknown]>([
    [['connection-lost'], (client) => client.close()],
    [['disconnect'], (client) => client.send({ cmd: 'disconnect', reasonCode: 4 })],
    [['keep-alive'], (_, server) => server.advance(2000)],
    [['closed-by-broker'], (client) => client.publish('a/#')],
    [['taken-over', 'connected'], (_, server) => server.client('lamp')],
  ])('%j', (expected, end) => {
    const { server, watcher } = setUp()
    end(server.client('lamp', { keepalive: 1 }), server)
    server.runTurns()
    expect(take(watcher).map(summary)).toEqual(['connected', ...expected])
  })

  test('each client id has a valid topic of its own', () => {
    const { server, watcher } = setUp()
    const ids = ['a/b+#', 'a%2Fb%2B%23', 'ü $', '/'.repeat(30_000), '/'.repeat(30_001)]
    for (const id of ids) server.client(id)
    const events = take(watcher)
    const levels = events.map(({ topic }) => topic.slice('$events/connected/'.length))
    const hashed = expect.stringMatching(/^%%[\w-]{22}$/) as string
    expect(levels).toEqual(['a%2Fb%2B%23', 'a%252Fb%252B%2523', 'ü $', hashed, hashed])
    expect([new Set(levels).size, events.map(({ client }) => client)]).toEqual([5, ids])
  })

  test('clients cannot publish events', () => {
    const { server, watcher } = setUp()
    for (const topic of ['$events/connected/a', '$delayed/1/$events/connected/a', '$tx/1/$events/connected/a'])
      expect(send(watcher, topic)).toBe(0x87)
    const will = { topic: '$events/disconnected/a', payload: Buffer.from('') }
    expect(() => server.client('a', { will })).toThrow('"reasonCode":135')
  })

  test('it is off by default, and a reload turns it on and off', () => {
    const { server, watcher } = setUp(false)
    const lamp = server.client('lamp')
    expect([send(lamp, '$events/a', '{}'), take(watcher).map(({ topic }) => topic)]).toEqual([0, ['$events/a']])
    server.broker.reload({ limits: defaultLimits, presence: true })
    server.advance(1500)
    expect(take(watcher).map((it) => `${it.client} ${summary(it)}`)).toEqual(['watcher repeated', 'lamp repeated'])
    server.broker.reload({ limits: defaultLimits })
    lamp.close()
    expect([take(watcher), send(watcher, '$events/a')]).toEqual([[], 0])
  })
})

test('an output gets events', async () => {
  const states = { filter: '$events/#', to: 'topic', topic: "'state/' + levels[2]", payload: 'payload.event' }
  const file = JSON.stringify({ presence: true, outputs: { states } })
  const { presence, outputs, destinations } = loadConfig({ flags: { config: 'a.yaml' }, env: {}, readFile: () => file })
  const broker = await startBroker({ data: temporaryFolder(), config: { presence, outputs, destinations } })
  const watcher = await RawClient.connect(broker, 5)
  await watcher.subscribe('state/lamp', 0)
  await (await RawClient.connect(broker, 5, { clientId: 'lamp' })).disconnect()
  for (const event of ['connected', 'disconnected'])
    expect(String((await watcher.expect('publish')).payload)).toBe(event)
})

function eventsOf({ texts }: TestClient, id = 'lamp'): PresenceEvent[] {
  return texts.map((text) => JSON.parse(text) as PresenceEvent).filter(({ client }) => client === id)
}

/** Also checks that the sequence numbers rise. */
function historyOf(watcher: TestClient, id = 'lamp'): string[] {
  const events = eventsOf(watcher, id)
  const numbers = events.map(({ sequence }) => sequence)
  expect(numbers).toEqual([...new Set(numbers)].sort((a, b) => a - b))
  return events.map(summary)
}

function watched(options: TestClusterOptions = {}, seed?: number) {
  const cluster = new TestCluster(['a', 'b', 'c'], { presence: true, skewMs: 30_000, joinsAll: true, ...options }, seed)
  return { cluster, watcher: cluster.persistentSubscriber('c', 'watcher', '$events/#') }
}

test('after a crash, a stored subscription and a stream get `disconnected` for each client that was online', () => {
  const cluster = new TestCluster(['a'], { presence: true })
  cluster.persistentSubscriber('a', 'watcher', '$events/#').disconnect()
  cluster.persistentSubscriber('a', 'reader', '$stream/log/$events/#', 1).disconnect()
  for (const id of ['lamp', 'quick', 'gone']) cluster.client('a', id)
  cluster.client('a', 'gone').disconnect()
  cluster.run(500)
  cluster.crash('a', 'power')
  cluster.restart('a')
  cluster.client('a', 'quick')
  cluster.run(500)
  powerCut(cluster, 'a')
  for (const id of ['watcher', 'reader']) {
    const watcher = cluster.client('a', id, { clean: false, expirySeconds: 10_000 })
    cluster.run(2000)
    expect(['lamp', 'quick', 'gone'].map((client) => historyOf(watcher, client))).toEqual([
      ['connected', 'broker-crashed'],
      ['connected', 'broker-crashed', 'connected', 'broker-crashed'],
      ['connected', 'taken-over', 'connected', 'disconnect'],
    ])
  }
})

describe('in a cluster', () => {
  test.each(seeds)('the events of a client that moves are in order, seed %i', { tags: ['full'] }, (seed) => {
    const networkConditions = { latencyMs: [1, 8], syncMs: [1, 5], spikeProbability: 0.1 } as const
    const { cluster, watcher } = watched({ networkConditions }, seed)
    const second = cluster.persistentSubscriber('a', 'second', '$events/#')
    const expected: string[] = []
    for (let round = 0; round < 30; round++) {
      const node = 'abc'[cluster.random.below(3)]!
      const lamp = cluster.client(node, 'lamp', { clean: cluster.random.chance(0.5), expirySeconds: round % 2 })
      const leaves = round === 29 || cluster.random.chance(0.5)
      // Until the other nodes know its session, a second connection would be a simultaneous one.
      cluster.run(leaves ? 0 : 1000)
      if (leaves) lamp.disconnect()
      expected.push('connected', leaves ? 'disconnect' : 'taken-over')
    }
    cluster.run(3000)
    expect([historyOf(watcher), historyOf(second)]).toEqual([expected, expected])
  })

  test.each(['ab', 'ba'])(
    'after simultaneous connections to %s, the last event names the node that keeps the client',
    (nodes) => {
      const { cluster, watcher } = watched()
      const lamps = nodes.split('').map((node) => cluster.dial(node, 'lamp'))
      cluster.run(5000)
      const node = nodes[lamps.findIndex(({ state }) => state === 'connected')]
      expect(eventsOf(watcher).at(-1)).toMatchObject({ event: 'connected', node })
    },
  )

  test('one node reports the clients of a dead node, except those that have moved', () => {
    const { cluster, watcher } = watched()
    for (const id of ['lamp', 'mover']) cluster.client('a', id)
    cluster.run(500)
    cluster.crash('a')
    cluster.run(1000)
    cluster.client('b', 'mover')
    cluster.run(30_000)
    expect(historyOf(watcher)).toEqual(['connected', 'node-lost'])
    expect(historyOf(watcher, 'mover')).toEqual(['connected', 'connected'])
    cluster.restart('a')
    rejoin(cluster)
    cluster.run(3000)
    expect(historyOf(watcher, 'mover').filter((it) => it !== 'repeated')).toEqual(['connected', 'connected'])
  })

  test.each(['node-lost', 'broker-crashed'])(
    'the clients of a node that returns at once get one event: %s',
    (reason) => {
      const { cluster, watcher } = watched()
      for (const id of ['lamp', 'mover']) cluster.client('a', id)
      cluster.run(500)
      cluster.crash('a')
      if (reason === 'node-lost') cluster.machine('a').replaceDisk()
      cluster.restart('a')
      cluster.run(2000)
      cluster.client('b', 'mover')
      cluster.run(20_000)
      expect(historyOf(watcher)).toEqual(['connected', reason])
      expect(eventsOf(watcher, 'mover').at(-1)).toMatchObject({ event: 'connected' })
    },
  )

  test('after a partition, the last event of each client is true on both sides', () => {
    const { cluster, watcher } = watched()
    const second = cluster.persistentSubscriber('a', 'second', '$events/#')
    const [mover, leaver] = ['mover', 'leaver', 'lamp'].map((id) => cluster.client('a', id))
    cluster.run(500)
    cluster.partition(['a'], ['b', 'c'])
    cluster.run(40_000)
    expect(historyOf(watcher)).toEqual(['connected', 'node-lost'])
    cluster.client('b', 'mover')
    mover!.drop()
    leaver!.drop()
    cluster.heal()
    rejoin(cluster)
    cluster.run(5000)
    for (const client of [watcher, second])
      for (const [id, event] of [
        ['lamp', 'connected'],
        ['mover', 'connected'],
        ['leaver', 'disconnected'],
      ]) {
        const events = eventsOf(client, id)
        expect([events.at(-1)!.event, events.sort((a, b) => b.sequence - a.sequence)[0]!.event]).toEqual([event, event])
      }
  })

  test('clients that connect together share the exchange with other nodes', () => {
    let writes = 0
    const cluster = new TestCluster(['a', 'b', 'c'], { presence: true, crosses: () => void writes++ })
    writes = 0
    const clients = Array.from({ length: 500 }, (_, at) => cluster.dial('a', `lamp-${at}`))
    cluster.until(() => clients.at(-1)!.state === 'connected', 100)
    expect(writes).toBeLessThan(100)
  })

  test('a node that does not answer delays CONNACK for a limited time', () => {
    const { cluster, watcher } = watched()
    cluster.crash('a', 'kill', true)
    const lamp = cluster.dial('b', 'lamp')
    cluster.until(() => lamp.state === 'connected' && eventsOf(watcher).length === 1, 1500)
  })

  test('a tenant sees only its own clients', () => {
    const cluster = new TestCluster(['a', 'b'], { presence: true, logIns: true })
    const users = ['ann@north', 'ann@south', 'ann']
    const watchers = users.map((username) => cluster.client('a', 'watcher', { username }))
    for (const watcher of watchers) cluster.subscribe(watcher, '$events/#')
    for (const username of users) cluster.client('b', `of-${username}`, { username })
    cluster.run(100)
    expect(watchers.map(({ received }) => received.map(({ topic }) => topic))).toEqual(
      users.map((user) => [`$events/connected/of-${user}`]),
    )
  })
})
