import { expect, test } from 'vitest'
import type { TestClient } from '../../cluster/support/client.ts'
import { Producer } from '../../broker/publish/producer.ts'
import { bufferDefinition, SimulatedOutputs } from '../outputs.ts'
import { Deployment } from './deployment.ts'

const nodes = ['a', 'b', 'c']
const persistent = { clean: false, expirySeconds: 10_000 }

/** All devices are at the node that has the queue. One is offline, and the others have messages in flight. */
function loaded(seed = 1) {
  const site = new Deployment(nodes, {}, seed).begin()
  const home = [...site.machines.values()].find(({ broker }) => broker.destinations.hosted.size > 0)!
  for (const device of site.devices) device.connect(home)
  site.deliver()
  site.devices[0]!.drop()
  site.load(10)
  const { name } = home
  const standIn = () => site.database.rows.get(name)!.standIn
  return { site, home, name, standIn, others: nodes.filter((node) => node !== name) }
}

function expectService(site: Deployment): void {
  site.deliver()
  const before = site.accepted.length
  site.load(5)
  site.deliver()
  expect(site.accepted.length).toBe(before + 15)
}

test.each(['old', 'empty'])(
  'takes over within 10 s, and the node returns with an %s disk',
  { tags: ['slow'] },
  (disk) => {
    const { site, home, name, others, standIn } = loaded()
    const watcher = site.persistentSubscriber(others[0]!, 'watcher', 'will')
    site.client(name, 'w', { will: { topic: 'will', payload: 'gone' } })
    site.persistentSubscriber(name, 'offline', 't/#').disconnect()
    site.load(3)
    if (disk === 'old') site.crash(name)
    else site.destroy(name)
    site.deliver(10_000)
    expectService(site)
    // The stand-in moves sessions without a client after 10 s.
    site.run(12_000)
    site.boot(name)
    expect([home.broker.sessions.size, home.folder.wasReplaced, standIn()]).toEqual([0, disk === 'old', undefined])
    expectService(site)
    expect(site.client(name, 'offline', { clean: false }).present).toBe(true)
    expect(watcher.texts).toEqual(['gone'])
    site.audit()
  },
)

test('an output continues on another node, and sends each message once', () => {
  const outputs = new SimulatedOutputs([bufferDefinition('out', { filters: ['out/#'] })])
  const site = new Deployment(nodes, { withBroker: outputs.attach }).begin()
  const runners = () => nodes.filter((node) => outputs.reader(site.machine(node), 'out'))
  const [home] = runners() as [string]
  const client = site.client(
    nodes.find((node) => node !== home)!,
    'sensor',
  )
  const texts = Array.from({ length: 60 }, (_, at) => `${at}`)
  site.publish(client, 'out/a', texts.slice(0, 30))
  site.destroy(home)
  site.publish(client, 'out/a', texts.slice(30))
  const table = outputs.table('out')
  site.until(() => table.rows.length >= texts.length)
  site.run(2000)
  expect([table.texts, runners().length]).toEqual([texts, 1])
  expect(new Set(table.rows.map((row) => row.client))).toEqual(new Set(['sensor']))
})

test.each([0, 35_000])('a node that was cut off for %i ms more exits when it reaches the database', (ms) => {
  const { site, home, name, others } = loaded()
  site.database.cut.add(name)
  site.partition([name], others)
  site.load(3)
  home.ready = false
  for (const device of site.devices) device.drop()
  expectService(site)
  site.run(ms)
  site.heal()
  site.run(3000)
  expectService(site)
  site.database.cut.clear()
  site.until(() => !home.isRunning, 2000)
  expect(site.boot(name).broker.sessions.size).toBe(0)
  expectService(site)
  expect(others.map((node) => site.database.rows.get(node)!.epoch)).toEqual([1, 1])
})

test('the last node takes over both when the node with the stand-in fails', () => {
  const { site, name, standIn } = loaded()
  site.destroy(name)
  expectService(site)
  site.run(1000)
  site.load(3)
  site.destroy(standIn()!)
  site.deliver(15_000)
  expectService(site)
})

test('a stand-in moves everything and ends, and the node can return later', () => {
  const { site, name, others } = loaded()
  const watcher = site.persistentSubscriber(others[0]!, 'watcher', 'u/#')
  const producer = new Producer(site, name)
  producer.send('$delayed/50/u/a', 'delayed')
  producer.send('$tx/1/u/a', 'half')
  site.destroy(name)
  expectService(site)
  site.until(() => others.every((node) => site.node(node).membership.state(name) === 'left'), 45_000)
  site.run(1000)
  const ends = others
    .flatMap((node) => site.machine(node).log)
    .filter(({ message }) => /does not stand in/.test(message))
  expect(ends.map(({ fields }) => fields)).toContainEqual({ node: name, why: 'it was stopped' })
  expect(new Producer(site, others[1]!).send('$tx/1/$commit')).toBe(0)
  expectService(site)
  site.boot(name)
  site.run(20_000)
  expect([watcher.texts, site.node(others[0]!).membership.state(name)]).toEqual([['half', 'delayed'], 'alive'])
  expectService(site)
  site.audit()
})

test('a stand-in stays while another node is unreachable', () => {
  const { site, name, others, standIn } = loaded()
  site.destroy(name)
  expectService(site)
  site.run(15_000)
  const third = others.find((node) => node !== standIn())!
  site.partition([third], nodes)
  site.run(40_000)
  expect(site.node(standIn()!).membership.state(name)).toBe('alive')
  site.heal()
  site.until(() => site.node(third).membership.state(name) === 'left')
  expectService(site)
})

test('a node is not taken over while its stand-in reads a large store', () => {
  const { site, name, others } = loaded()
  site.standInReadMs = 20_000
  site.destroy(name)
  site.run(30_000)
  expect(others.map((node) => site.database.rows.get(node)!.epoch)).toEqual([1, 1])
  expectService(site)
})

test('a stand-in copies again what the database has lost', () => {
  const { site, name } = loaded()
  site.destroy(name)
  expectService(site)
  site.run(1000)
  site.devices[2]!.drop()
  const earlier = new Map(site.database.rows)
  site.load(10)
  site.run(200)
  site.database.rows = earlier
  site.run(5000)
  site.boot(name)
  expectService(site)
})

test.each([
  ['the database', true, false],
  ['the links', false, true],
  ['the whole network', true, true],
])('an outage of %s causes no takeover', (_what, cutsDatabase, cutsLinks) => {
  const { site } = loaded()
  if (cutsDatabase) for (const node of nodes) site.database.cut.add(node)
  if (cutsLinks) site.partition(nodes, nodes)
  site.run(20_000)
  // The nodes do not reach the database at the same moment.
  for (const node of nodes) {
    site.database.cut.delete(node)
    site.run(1000)
  }
  site.heal()
  site.run(3000)
  expect([...site.database.rows.values()].map(({ epoch }) => epoch)).toEqual([1, 1, 1])
  expectService(site)
})

test('a node that starts alone gives no empty session to a client that it has never heard of', () => {
  const site = new Deployment(nodes, { temporaryRefusals: 'code' }).begin()
  // A stand-in would hear of the session.
  for (const node of ['a', 'b']) site.machine(node).memory.spareBytes = 0
  site.machine('c').stop()
  site.persistentSubscriber('a', 's', 'u').disconnect()
  site.destroy('a')
  site.destroy('b')
  site.boot('c')
  const early = site.dial('c', 's', persistent)
  site.until(() => early.state !== 'new')
  expect(early.reason).toBe(0x88)
  site.client('c', 'clean')
  site.run(33_000)
  expect([site.client('c', 's', persistent).present, site.client('c', 'new', persistent).present]).toEqual([
    true,
    false,
  ])
})

test.each([
  ['slow', (site: Deployment) => site.partition(['a'], ['b', 'c'])],
  ['interrupted', (site: Deployment) => ['b', 'c'].forEach((node) => site.breakLinks('a', node))],
])('a new session survives a failure just after its CONNACK when the links were %s', (_how, disturb) => {
  const site = new Deployment(nodes, { temporaryRefusals: 'code' }).begin()
  disturb(site)
  const first = site.dial('a', 's', persistent)
  const healMs = site.time.now() + 600
  site.until(() => first.state !== 'new' || site.time.now() > healMs)
  if (first.state === 'new') site.heal()
  site.until(() => first.state !== 'new')
  site.destroy('a')
  let second: TestClient
  do {
    second = site.dial('b', 's', persistent)
    site.until(() => second.state !== 'new')
    site.run(500)
  } while (second.reason === 0x88)
  expect(second.present).toBe(true)
})

test.each([
  ['has failed', (site: Deployment) => site.crash('b'), 3000],
  ['reaches only the third node', (site: Deployment) => site.partition(['a'], ['b']), 5500],
])('a new session begins although a node %s', (_what, disturb, mostMs) => {
  const site = new Deployment(nodes).begin()
  disturb(site)
  const client = site.dial('a', 's', persistent)
  site.until(() => client.state !== 'new', mostMs)
  expect(client.reason).toBe(0)
})

test('the old copy of a session is not used while the node that has received it is down', () => {
  const site = new Deployment(['a', 'b']).begin()
  site.persistentSubscriber('a', 's', 'u').disconnect()
  site.publish(site.client('a', 'p'), 'u', ['once'], 2)
  const first = site.dial('b', 's', persistent)
  site.until(() => site.machine('b').broker.sessions.get('s') !== undefined)
  site.crash('a')
  site.run(500)
  site.crash('b')
  site.boot('a')
  const second = site.dial('a', 's', persistent)
  site.run(1000)
  site.boot('b')
  site.run(2000)
  expect([first.texts, second.present, second.texts]).toEqual([['once'], true, []])
})

test('a node that fails at the end of a handover causes no duplicate after a restart of the new owner', () => {
  const site = new Deployment(nodes).begin()
  const device = site.devices[0]!
  device.connect(site.machine('a'))
  site.run(15_000)
  device.connect(site.machine('b'))
  site.until(() => site.machine('b').broker.sessions.get(device.id) !== undefined)
  site.crash('a')
  site.until(() => device.isConnected)
  site.client('c', 'p').publish('t/p', 'once', 2)
  site.run(1000)
  expect(device.received).toContain('once')
  site.crash('b')
  site.boot('b')
  site.partition(['a'], ['c'])
  site.boot('a')
  site.heal()
  site.run(3000)
  expectService(site)
})

test('a message for another node is not repeated when the end of its stream was not replicated', () => {
  const site = new Deployment(nodes).begin()
  const subscriber = site.persistentSubscriber('b', 's', 'u')
  site.run(500)
  site.partition(['a'], ['b'])
  site.run(8000)
  site.publish(site.client('a', 'p'), 'u', ['once'], 2)
  site.crash('a')
  site.boot('a')
  site.database.cut.add('a')
  site.heal()
  site.until(() => subscriber.received.length > 0)
  site.run(100)
  site.breakLinks('a', 'b')
  site.run(1000)
  site.destroy('a')
  site.database.cut.clear()
  site.boot('a')
  site.run(3000)
  expect(subscriber.texts).toEqual(['once'])
})

test('a node that has run without its replica is not taken over until it has used it again', () => {
  const { site, home, name, standIn } = loaded()
  home.stop()
  home.startUnreplicated()
  expectService(site)
  site.crash(name)
  site.run(40_000)
  expect(standIn()).toBeUndefined()
  site.boot(name)
  expectService(site)
  site.destroy(name)
  expectService(site)
})

test('sessions of a node whose clock is behind expire on time after a takeover', () => {
  const site = new Deployment(nodes)
  site.machine('a').stepClock(-7_200_000)
  site.begin()
  site.client('a', 's', { clean: false, expirySeconds: 30 }).disconnect()
  site.run(1000)
  site.destroy('a')
  const isKept = () => ['b', 'c'].some((node) => site.machine(node).broker.sessions.get('s'))
  site.run(27_000)
  expect(isKept()).toBe(true)
  site.run(4000)
  expect(isKept()).toBe(false)
})

test('a replaced node merges no session into those of nodes that have forgotten its successor', () => {
  const site = new Deployment(nodes).begin()
  for (const device of site.devices) device.connect(site.machine('a'))
  site.deliver()
  site.database.cut.add('a')
  site.partition(['a'], ['b', 'c'])
  site.load(5)
  site.run(10_000)
  for (const node of ['b', 'c']) site.crash(node)
  site.heal()
  for (const node of ['b', 'c']) site.boot(node)
  site.run(5000)
  expect(['b', 'c'].map((node) => site.machine(node).cluster.handover.counts.merged)).toEqual([0, 0])
  site.database.cut.clear()
  site.until(() => !site.machine('a').isRunning)
  site.boot('a')
  expectService(site)
})
