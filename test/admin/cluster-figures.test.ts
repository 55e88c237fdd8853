import { expect, test } from 'vitest'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import { clusterRoutes } from '../../src/admin/routes/cluster.ts'
import type { ClusterStatus } from '../../src/admin/api/cluster.ts'
import { shownState, shownSuccessor } from '../../src/admin/api/node-state.ts'
import { LiveSampler } from '../../src/admin/dashboard/live-sample.ts'
import { evictionLines, watchLosses } from '../../src/cli/commands/cluster/eviction-losses.ts'
import { rankedNodes } from '../../src/base/util/hash.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import type { TestCluster } from '../cluster/support/test-cluster.ts'
import { DestinationCluster, persistent, queue, stream } from '../destinations/destination-cluster.ts'
import { Deployment } from '../sim/replica/deployment.ts'

// The counts and states of the `cluster` commands, compared with what the simulated nodes have.

function controlOf(cluster: TestCluster, node: string) {
  const { cluster: member, broker } = cluster.machine(node)
  return clusterControl({ cluster: member, clusterId: 'city', sessions: broker.sessions, left() {} })
}

function statusOf(cluster: TestCluster, node: string): ClusterStatus {
  const { partitions } = cluster.machine(node).broker.destinations
  const routes = clusterRoutes(controlOf(cluster, node), undefined, () => partitions.plannedMoves())
  return routes.find(({ path }) => path === '/v1/cluster')!.handle({} as never) as ClusterStatus
}

function lose(cluster: TestCluster, node: string): void {
  cluster.run(1500)
  cluster.crash(node)
  cluster.machine(node).replaceDisk()
  cluster.run(4000)
}

const subscribers: Record<string, (cluster: DestinationCluster) => unknown> = {
  queue: (cluster) => cluster.configure(queue, { node: 'b' }, 1500),
  stream: (cluster) => cluster.configure(stream, { node: 'b' }, 1500),
  session: (cluster) => cluster.persistentSubscriber('b', 'same', 't/#').disconnect(),
  'other filter': (cluster) => cluster.persistentSubscriber('b', 'other', 't/+').disconnect(),
  'other topic': (cluster) => cluster.persistentSubscriber('b', 'apart', 'u').disconnect(),
  'clean session': (cluster) => cluster.consume('b', 't/#'),
  'queue of a client': (cluster) => {
    const addresses = Array.from({ length: 20 }, (_, at) => `$queue/own${at}`)
    const address = addresses.find((one) => rankedNodes(['a', 'b'], one)[0] === 'b')!
    cluster.consume('b', `${address}/t/#`).disconnect()
    expect(cluster.hostsOf(address)).toEqual(['b'])
  },
  group: (cluster) => cluster.persistentSubscriber('b', 'member', '$share/g/t/#').disconnect(),
  'second group': (cluster) => cluster.persistentSubscriber('b', 'second', '$share/h/t/#').disconnect(),
}

test.each([
  [['session', 'other filter'], '', 3],
  [['queue', 'stream'], '', 0],
  [['queue', 'other topic', 'clean session'], 'restart', 0],
  [['queue', 'session'], '', 3],
  [['stream', 'session'], 'restart', 3],
  [['queue', 'stream', 'other filter'], '', 3],
  [['queue', 'queue of a client'], '', 0],
  [['queue', 'group'], '', 3],
  [['queue', 'group'], 'new member', 0],
  [['session', 'group'], 'new member', 3],
  [['group', 'second group'], 'new member', 3],
])('an eviction of a node with %j, after "%s", keeps %i of 3 messages for subscribers', (kinds, event, orphans) => {
  const cluster = new DestinationCluster('ab')
  for (const kind of kinds) subscribers[kind]!(cluster)
  lose(cluster, 'b')
  expect(cluster.send('a', ['1', '2', '3'])).toEqual([0, 0, 0])
  if (event === 'restart') cluster.powerCycle('a')
  if (event === 'new member') cluster.consume('a', '$share/g/t/#', persistent)
  cluster.until(() => statusOf(cluster, 'a').nodes[1]!.state === 'dead')
  const { forwarding } = cluster.node('a')
  // The alarm `dropped` counts these calls.
  let alarmed = 0
  forwarding.ledger.onLoss = () => alarmed++
  const { messages } = controlOf(cluster, 'a').evict('b')
  expect([messages, statusOf(cluster, 'a').evicted, alarmed]).toEqual([0, 0, 0])
  expect(statusOf(cluster, 'a').keptAtEvictions).toBe(orphans)
  const kept = kinds.filter((kind) => /^(queue|stream)/.test(kind))
  expect(cluster.machine('a').broker.parts.absentDestinations.pending).toBe(3 * kept.length)
  cluster.audit()
})

test('evict reports what all nodes keep, and what the lost node has stored', async () => {
  const cluster = new DestinationCluster('abc')
  subscribers.session!(cluster)
  cluster.send('a', ['stored'])
  lose(cluster, 'b')
  cluster.send('c', ['1', '2'])
  cluster.send('a', ['3'])
  cluster.run(1500)
  const call = (_route: unknown, { node }: { node: string }) => Promise.resolve(statusOf(cluster, node))
  const lossesElsewhere = await watchLosses({ call } as never, statusOf(cluster, 'a').nodes, 'b')
  const route = clusterRoutes(controlOf(cluster, 'a')).find(({ path }) => path === '/v1/cluster/evict')!
  const answer = route.handle({ body: { node: 'b' } } as never) as Parameters<typeof evictionLines>[0]
  const losses = lossesElsewhere()
  cluster.run(2000)
  expect(evictionLines(answer, 'a', await losses).slice(0, 4)).toEqual([
    'b was evicted; 3 messages kept for its subscribers (1 on a, 2 on c), and 0 messages dropped from its forwarding queues',
    expect.stringContaining('within 48 hours'),
    expect.stringContaining('become dead letters'),
    'given up with its data directory: 1 persistent session, 1 message queued for sessions',
  ])
})

/** Node b has a session with two messages, and its share of a stream with six partitions. */
function deployed(): Deployment {
  const destinations = new Map([[stream, { ...streamDefaults, filter: 's/#', partitions: 6 }]])
  const site = new Deployment(['a', 'b', 'c'], { destinations })
  for (const machine of site.machines.values()) machine.start()
  site.run(12_000)
  site.persistentSubscriber('b', 'device', 't/#').disconnect()
  const publisher = site.client('a', 'publisher')
  site.publish(publisher, 't/a', ['1', '2'])
  for (let key = 0; key < 40; key++) site.publish(publisher, `s/${key}`, ['1'])
  publisher.disconnect()
  site.run(1500)
  return site
}

const stateOfB = (site: Deployment): string => shownState(statusOf(site, 'a').nodes.find(({ node }) => node === 'b')!)

function takeOver(site: Deployment): void {
  site.destroy('b')
  const seen = new Set<string>()
  site.until(() => seen.add(stateOfB(site)).has('taken-over'), 20_000)
  site.run(10_000)
  expect(seen).not.toContain('draining')
}

function expectFigures(site: Deployment, state: string | undefined, lacking: number): void {
  const running = [...site.machines.values()].filter(({ isUp }) => isUp)
  for (const { name, broker } of running) {
    const status = statusOf(site, name)
    const { standIn } = site.database.rows.get('b')!
    const others = status.nodes
      .slice(1)
      .map((node) => [node.node, shownState(node), node.standInOn, node.queueMessages])
    const b = state === undefined ? [] : [['b', state, state === 'taken-over' ? standIn : undefined, 0]]
    const all = [['a', 'alive', undefined, 0], ...b, ['c', 'alive', undefined, 0]]
    expect(others).toEqual(all.filter(([node]) => node !== name))
    expect(status).toMatchObject({ state: 'serving', clients: 0, sessions: broker.sessions.size, evicted: 0 })
    expect(status.unbalanced).toEqual(lacking === 0 ? undefined : [{ node: 'b', partitions: lacking }])
    // Each node knows what the others store.
    for (const other of running)
      expect(controlOf(site, name).inventory!(other.name)).toEqual(controlOf(site, other.name).inventory!())
  }
  const items = running.flatMap(({ name }) => controlOf(site, name).inventory!())
  const total = (of: string): number => items.reduce((sum, { kind, count = 0 }) => sum + (kind === of ? count : 0), 0)
  expect([total('sessions'), total('session-messages'), total('stream')]).toEqual([1, 2, 40])
}

type Step = readonly [event: string, happen: (site: Deployment) => unknown, stateOfB: string, lacking: number]

const steps: readonly Step[] = [
  ['the start', () => {}, 'alive', 0],
  ['a restart', (site) => (site.crash('b'), site.boot('b')), 'alive', 0],
  [
    'a restore from the replica',
    (site) => (site.crash('b'), site.machine('b').replaceDisk(), site.boot('b')),
    'alive',
    0,
  ],
  ['a takeover', takeOver, 'taken-over', 0],
  [
    'a refused eviction',
    (site) => expect(() => controlOf(site, 'a').evict('b')).toThrow('has taken it over'),
    'taken-over',
    0,
  ],
  ['the end of the stand-in', (site) => site.until(() => stateOfB(site) === 'left', 60_000), 'left', 0],
  ['the start of a replacement', (site) => site.boot('b'), 'alive', 2],
  [
    'a rebalance',
    (site) => site.machines.forEach(({ broker }) => broker.destinations.partitions.rebalance()),
    'alive',
    0,
  ],
]

test('the figures of each node are true through the failure and the replacement of one', () => {
  const site = deployed()
  for (const [event, happen, state, lacking] of steps) {
    happen(site)
    site.run(4000)
    expect(() => expectFigures(site, state, lacking), `after ${event}`).not.toThrow()
  }
})

test('the dashboard gets the successor of each node', () => {
  const site = deployed()
  const unused = { measured: {}, outputs: { hosted: new Map() }, alarms: { read: () => [] } }
  const cells = [...site.machines.values()].map(({ name, broker }) => {
    const sampler = new LiveSampler({ ...unused, broker, control: controlOf(site, name) } as never)
    const { successor } = sampler.read()
    sampler.stop()
    return `${name}: ${shownSuccessor(successor)}`
  })
  expect(cells).toEqual(['a: b (ready)', 'b: c (ready)', 'c: a (ready)'])
})

test('a node that is killed during its drain is dead, and does not drain', () => {
  const cluster = new DestinationCluster('ab')
  cluster.drain('b')
  cluster.run(1000)
  const shown = () => statusOf(cluster, 'a').nodes.map((node) => [shownState(node), node.draining])[1]
  expect(shown()).toEqual(['draining', true])
  lose(cluster, 'b')
  expect(shown()).toEqual(['dead', false])
})

test('after a restart, routes counts the stored entries of a node that is down', () => {
  const entries = [['session'], ['session', 'other topic']].map((kinds) => {
    const cluster = new DestinationCluster('ab')
    for (const kind of kinds) subscribers[kind]!(cluster)
    lose(cluster, 'b')
    cluster.powerCycle('a')
    return controlOf(cluster, 'a').routes()[1]!.entries
  })
  // A further session has a claim and a filter.
  expect(entries[1]! - entries[0]!).toBe(2)
})

test('after a restore from a backup, the other nodes know the counts of the backup', () => {
  const cluster = new DestinationCluster('ab')
  subscribers.session!(cluster)
  cluster.send('a', ['1'])
  const restore = cluster.machine('b').backUp()
  cluster.run(3000)
  subscribers['other filter']!(cluster)
  cluster.client('b', 'lamp', { will: { topic: 'gone', payload: '' } })
  cluster.send('a', ['2'])
  cluster.run(1500)
  restore()
  cluster.restart('b')
  cluster.run(5000)
  const texts = controlOf(cluster, 'a').inventory!('b').map(({ text }) => text)
  expect(texts).toEqual(['1 persistent session', '1 message queued for sessions'])
})
