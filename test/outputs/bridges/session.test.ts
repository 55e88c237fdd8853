import assert from 'node:assert/strict'
import { describe, expect, test } from 'vitest'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { Bridge } from '../../../src/outputs/bridges/bridge.ts'
import type { BridgeSettings } from '../../../src/outputs/bridges/settings.ts'
import type { LoadedOutput } from '../../../src/outputs/definition.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import type { Process } from '../../sim/process.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { searchSeeds } from '../../support/search.ts'
import { numbers } from './kit.ts'
import { bridgeSettings as settings, rule, SimulatedRemote } from './simulated-remote.ts'
import { everyNth } from '../../support/selection.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

/** The bridge begins on node b. Its clients are on node a, which never fails. */
function setUp(seed = 1, hasReplica = false, changes: Partial<BridgeSettings> = {}) {
  const outputs = new Map<string, Outputs>()
  let node = 'b'
  const definition = (): LoadedOutput => ({
    ...bufferDefinition('cloud', { filters: ['out/#'], node }),
    kind: 'bridge',
    to: '',
    when: undefined,
    batch: 500,
    fingerprint: JSON.stringify(changes),
    createSink: (context) =>
      new Bridge({ ...settings, ...changes }, context, (...dial) =>
        remote.dialFrom(context.host.clock as Process)(...dial),
      ),
  })
  const withBroker = (broker: FleetBroker, { name }: Machine): void => {
    outputs.set(name, assemblyOf(broker).outputs)
    outputs.get(name)!.configure([definition()])
  }
  const names = ['a', 'b', 'c']
  const networkConditions = { latencyMs: [1, 4], syncMs: [1, 6], spikeProbability: 0.02 } as const
  const options = { withBroker, joinsAll: true, networkConditions }
  const cluster = hasReplica ? new Deployment(names, options, seed) : new TestCluster([], options, seed)
  const remote = new SimulatedRemote(cluster)
  if (cluster instanceof Deployment) cluster.begin()
  else
    for (const name of names)
      cluster.add(
        name,
        names.filter((other) => other !== name),
      )
  const session = () => [...remote.sessions.values()][0]!
  cluster.until(() => session()?.filters.size > 0)
  const subscriber = cluster.persistentSubscriber('a', 'app', 'in/#')
  const publisher = cluster.client('a', 'sensor')
  const runner = () =>
    names.find((name) => cluster.machine(name).isUp && outputs.get(name)!.instances.get('cloud')?.isRunning)
  const reload = (next: string, more: Partial<BridgeSettings> = {}): void => {
    node = next
    changes = { ...changes, ...more }
    for (const name of names) cluster.machine(name).process.enter(() => outputs.get(name)!.configure([definition()]))
  }
  return { cluster, remote, session, subscriber, publisher, runner, reload }
}

type Site = ReturnType<typeof setUp>

const keepsBuffer: Record<string, (site: Site) => void> = {
  'a reload': ({ reload }) => reload('b', { keepAliveSeconds: 50 }),
  'a power failure': ({ cluster }) => (cluster.crash('b', 'power'), cluster.restart('b')),
  'a move': ({ reload }) => reload('c'),
  'a drain': ({ cluster }) => cluster.machine('b').process.enter(() => cluster.node('b').drain(1000, () => {})),
  'a failover': ({ cluster }) => (cluster as Deployment).destroy('b'),
}
const losesBuffer: Record<string, (site: Site) => void> = {
  'a wipe': ({ cluster }) => (cluster.crash('b'), cluster.machine('b').replaceDisk(), cluster.restart('b')),
  'an eviction': ({ cluster, reload }) => {
    cluster.crash('b', 'kill', true)
    cluster.until(() => cluster.node('a').membership.state('b') === 'dead')
    cluster.node('a').evict('b')
    reload('c')
  },
}

describe.each(Object.entries({ ...keepsBuffer, ...losesBuffer }))('after %s', (fault, cause) => {
  const turn = Object.keys({ ...keepsBuffer, ...losesBuffer }).indexOf(fault)
  const interrupt = (site: Site): void => {
    const { connection } = site.session()
    site.cluster.run(300)
    site.remote.losesFrom = undefined
    cause(site)
    site.cluster.until(() => site.session().connection !== connection, 60_000)
  }

  test.each(everyNth(['pubrec', 'pubcomp'] as const, 2, turn))(
    'incoming messages arrive once if their %s was lost',
    (lost) => {
      const site = setUp(1, fault === 'a failover')
      const { remote, cluster, subscriber, session } = site
      remote.losesFrom = lost
      for (const text of numbers(10)) remote.publish(text)
      interrupt(site)
      cluster.until(() => session().sent.size === 0)
      remote.publish('0')
      cluster.run(3000)
      expect([subscriber.texts, remote.sessions.size]).toEqual([[...numbers(10), '0'], 1])
    },
  )

  test.each(everyNth(['publish', 'pubrel'] as const, 2, turn))(
    'an outgoing message is not doubled if its %s was lost',
    (lost) => {
      const site = setUp(1, fault === 'a failover')
      const { remote, cluster, publisher } = site
      remote.losesFrom = lost
      cluster.publish(publisher, 'out/a', ['first'], 2)
      interrupt(site)
      cluster.publish(publisher, 'out/a', ['second'], 2)
      cluster.run(3000)
      const isDestroyed = fault in losesBuffer && lost === 'publish'
      expect(remote.delivered).toEqual(isDestroyed ? ['second'] : ['first', 'second'])
    },
  )
})

test.each(Object.entries(losesBuffer))('after %s, a removed filter is known and ended', (_, cause) => {
  const site = setUp()
  site.cluster.run(300)
  cause(site)
  site.reload('c', { in: [rule('other/#')] })
  site.cluster.until(() => !site.session().filters.has('in/#'), 60_000)
  expect([...site.session().filters]).toEqual(['other/#'])
})

test('the client id stays when the disks of all nodes are lost', () => {
  const { cluster, remote, session } = setUp()
  const { connection } = session()
  for (const machine of cluster.machines.values()) {
    cluster.crash(machine.name)
    machine.replaceDisk()
  }
  for (const name of cluster.machines.keys()) cluster.restart(name)
  cluster.until(() => session().connection !== connection)
  expect(remote.sessions.size).toBe(1)
})

test('a data directory that is started without its cluster leaves the session to the cluster', () => {
  const { cluster, remote, session, reload } = setUp()
  cluster.run(300)
  const { connection } = session()
  cluster.crash('c')
  cluster.machine('c').startAlone()
  cluster.until(() => remote.sessions.size === 2)
  expect(session().connection).toBe(connection)
  cluster.crash('c')
  cluster.restart('c')
  reload('c')
  cluster.until(() => session().connection !== connection, 60_000)
  expect(remote.sessions.size).toBe(2)
})

test('a packet id that the remote session holds for an unknown message is freed before it is used', () => {
  const { cluster, remote, session, publisher, reload } = setUp()
  session().held.set(1, 'left over')
  reload('b', { keepAliveSeconds: 50 })
  cluster.run(500)
  remote.losesFrom = 'pubrel'
  cluster.publish(publisher, 'out/a', ['new'], 2)
  cluster.run(500)
  remote.losesFrom = undefined
  remote.disconnect()
  cluster.run(3000)
  expect(remote.delivered).toEqual(['left over', 'new'])
})

searchSeeds('QoS 2 passes a bridge once through crashes, moves and failovers', [1, 100], (seed) => {
  const hasReplica = seed % 2 === 1
  const site = setUp(seed, hasReplica, { protocol: seed % 4 < 2 ? '5' : '3.1.1' })
  const { cluster, remote, publisher, subscriber, runner, reload } = site
  const { random } = cluster
  const texts: string[] = []
  for (let round = 0; round < 8; round++) {
    cluster.until(() => runner() !== undefined, 120_000)
    cluster.run(random.below(500))
    for (let left = random.below(30); left >= 0; left--) {
      const text = String(texts.length)
      texts.push(text)
      remote.publish(text)
      publisher.publish('out/a', text, 2)
      cluster.run(random.below(4))
    }
    const node = runner() ?? 'a'
    const fault = random.pick(['link', 'move', 'crash', 'both'])
    if (fault === 'link' || fault === 'both') remote.disconnect()
    if (fault === 'move' || fault === 'both') reload(node === 'b' ? 'c' : 'b')
    if (fault !== 'crash' || node === 'a') continue
    cluster.crash(node, random.pick(['kill', 'power'] as const))
    if (hasReplica) cluster.until(() => runner() !== undefined, 120_000)
    cluster.restart(node)
    cluster.until(() => cluster.machine(node).ready, 120_000)
  }
  cluster.until(() => Math.min(remote.delivered.length, subscriber.texts.length) >= texts.length, 120_000)
  cluster.run(3000)
  const sorted = (list: readonly string[]) => list.toSorted((a, b) => +a - +b)
  assert.deepEqual([sorted(remote.delivered), sorted(subscriber.texts), remote.sessions.size], [texts, texts, 1])
})

test.each([0, 1] as const)('a late retained message with QoS %i does not replace a newer one there', (qos) => {
  const { cluster, remote, publisher } = setUp()
  cluster.run(1000)
  cluster.partition(['c'], ['a', 'b'])
  const cutOff = cluster.client('c', 'cut-off')
  for (const topic of ['out/1', 'out/2']) cutOff.publish(topic, 'older', qos, { retain: true })
  cluster.run(8000)
  publisher.publish('out/1', 'newer', 1, { retain: true })
  cluster.run(500)
  cluster.heal()
  cluster.until(() => remote.retained.size === 2)
  expect(Object.fromEntries(remote.retained)).toEqual({ 'out/1': 'newer', 'out/2': 'older' })
})
