import { expect, test } from 'vitest'
import { TlsFailure } from '../../../src/base/message/tls-failure.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { dayMs, listOf, peerCertificate, statesOf } from './kit.ts'

/** Devices are silent after a minute. */
function start(nodes: string[], options: TestClusterOptions = {}) {
  const withBroker: TestClusterOptions['withBroker'] = ({ devices }) => {
    devices.configure({ ...defaultDeviceSettings, silentAfterMs: 60_000 })
  }
  const cluster = new TestCluster(nodes, { logIns: true, joinsAll: true, withBroker, ...options })
  cluster.run(3000)
  const connect = (node: string, id: string) => cluster.client(node, id, { username: id })
  const watch = (node: string, username = 'watcher') => {
    const watcher = cluster.client(node, 'watcher', { username, clean: false, expirySeconds: 10_000 })
    cluster.subscribe(watcher, '$events/#')
    return () => watcher.received.map(({ topic }) => topic).filter((topic) => !topic.includes('watcher'))
  }
  const lampOn = (node: string) => listOf(cluster.machine(node).broker).find(({ id }) => id === 'lamp')
  return { cluster, connect, watch, lampOn, states: (node: string) => statesOf(cluster.machine(node).broker) }
}

test.each([[['a']], [['a', 'b']]])('the time in which all of %j were down does not count', (nodes) => {
  const { cluster, connect, lampOn } = start(nodes)
  connect(nodes.at(-1)!, 'lamp').publish('t', 'x', 1)
  cluster.run(15_000)
  const { lastMessageMs } = lampOn('a')!
  for (const _ of [1, 2]) {
    for (const node of nodes) cluster.crash(node, 'power')
    cluster.run(3_600_000)
    for (const node of nodes) cluster.restart(node)
    cluster.run(10_000)
    expect(lampOn('a')).toMatchObject({ state: 'active', isConnected: false, lastMessageMs })
  }
  expect(lampOn('a')!.lastDisconnect!.reason).toMatch(/was lost or has restarted/)
  cluster.run(60_000)
  expect(lampOn('a')!.state).toBe('silent')
})

test('all nodes show the same, also after a device has moved and its node is lost, whose downtime counts', () => {
  const { cluster, connect, lampOn } = start(['a', 'b', 'c'], { skewMs: 3000 })
  for (const node of ['a', 'c', 'b', 'c']) connect(node, 'lamp').publish('t', 'x', 0)
  cluster.run(8000)
  expect(lampOn('c')).toMatchObject({ node: 'c', isConnected: true, state: 'active' })
  expect([lampOn('a'), lampOn('b')]).toEqual([lampOn('c'), lampOn('c')])
  cluster.crash('c')
  cluster.run(60_000)
  expect(lampOn('a')).toMatchObject({ isConnected: false, state: 'silent' })
  cluster.restart('c')
  cluster.run(5000)
  expect([lampOn('b'), lampOn('c')]).toEqual([lampOn('a'), lampOn('a')])
})

test('all nodes know the certificate of a sleeping device, also after a restart', async () => {
  const { cluster, lampOn } = start(['a', 'b'])
  const { broker } = cluster.machine('b')
  const nowMs = broker.parts.clock.wall()
  const certificate = await peerCertificate(nowMs, nowMs + 200 * dayMs)
  const accept = broker.accept.bind(broker)
  broker.accept = (stream) => accept({ ...stream, certificate })
  cluster.client('b', 'lamp', { username: 'lamp' })
  cluster.run(15_000)
  for (const node of ['a', 'b']) cluster.crash(node, 'power')
  cluster.restart('a')
  cluster.run(10_000)
  const certificateExpiresMs = Date.parse(certificate.valid_to)
  const expiryNotice = { fromMs: certificateExpiresMs - 21 * dayMs }
  expect(lampOn('a')).toMatchObject({ isConnected: false, certificateExpiresMs, expiryNotice })
})

test('the cluster publishes one event for each change, and a restart repeats none', () => {
  const { cluster, connect, watch } = start(['a', 'b', 'c'])
  const events = watch('c')
  const lamp = connect('b', 'lamp')
  lamp.publish('t', 'x', 0)
  cluster.run(80_000)
  cluster.crash('a')
  cluster.run(20_000)
  lamp.publish('t', 'x', 0)
  cluster.run(15_000)
  cluster.restart('a')
  cluster.run(20_000)
  expect(events()).toEqual(['$events/silent/lamp', '$events/active/lamp'])
})

test('a node that is drained leaves the events to the next one', () => {
  const { cluster, connect, watch } = start(['a', 'b'])
  const events = watch('b')
  connect('b', 'lamp').publish('t', 'x', 0)
  cluster.machine('a').process.enter(() => cluster.node('a').drain(100, () => {}))
  cluster.run(80_000)
  expect(events()).toEqual(['$events/silent/lamp'])
})

test('only its tenant gets the event of a device', () => {
  const { cluster, connect, watch } = start(['a'])
  const events = [watch('a', 'w@north'), watch('a', 'w@south'), watch('a')]
  connect('a', 'lamp@north').publish('t', 'x', 0)
  cluster.run(75_000)
  expect(events.map((of) => of())).toEqual([['$events/silent/lamp@north'], [], []])
})

test('a removal and attributes reach a node that was cut off', () => {
  const { cluster, connect, states, lampOn } = start(['a', 'b'])
  const nameOf = (id: string) => ({ id, user: id, tenant: undefined })
  for (const id of ['lamp', 'old']) connect('a', id).disconnect()
  cluster.run(3000)
  cluster.partition(['a'], ['b'])
  cluster.run(15_000)
  cluster.machine('a').broker.devices.remove(nameOf('old'))
  for (const node of ['a', 'b'])
    cluster.machine(node).broker.devices.setAttributes(nameOf('lamp'), new Map([[node, '1']]))
  cluster.heal()
  cluster.run(20_000)
  expect([states('a'), states('b')]).toEqual([{ lamp: 'active' }, { lamp: 'active' }])
  for (const node of ['a', 'b']) expect([...lampOn(node)!.attributes.keys()]).toEqual(['a', 'b'])
})

test('a row causes no sync of its own, unless its confirmation is awaited', () => {
  const { cluster } = start(['a'])
  const { broker, store, process } = cluster.machine('a')
  const write = (value: string) => broker.devices.setUserAttributes('ann', undefined, new Map([['site', value]]))
  const synced = Array.from({ length: 10 }, (_, at) => {
    process.enter(() => write(String(at)))
    const { next } = store
    cluster.run(300)
    return store.durable >= next
  })
  expect(synced.filter(Boolean).length).toBeLessThanOrEqual(1)
  let isConfirmed = false
  process.enter(() => (write('last'), broker.devices.whenConfirmed(() => (isConfirmed = true))))
  cluster.run(300)
  expect(isConfirmed).toBe(true)
})

test('constant changes on both nodes cause no constant comparison of all rows', () => {
  let bytes = 0
  const { cluster } = start(['a', 'b'], { stores: 'memory', crosses: (_from, _to, sent) => (bytes += sent.length) })
  const write = (node: string, user: string, value: number): void =>
    void cluster.machine(node).broker.devices.setUserAttributes(user, undefined, new Map([['n', String(value)]]))
  for (let user = 0; user < 2000; user++) write('a', `u${user}`, 0)
  cluster.run(2000)
  bytes = 0
  for (let step = 0; step < 1000; step++) {
    for (const node of ['a', 'b']) write(node, node, step)
    cluster.run(5)
  }
  // The changes take 150 kB, and the sums of all buckets 18 kB each time.
  expect(bytes).toBeLessThan(250_000)
})

test('a step of the wall clock makes no device silent', () => {
  const { cluster, connect, states } = start(['a'])
  connect('a', 'lamp').publish('t', 'x', 0)
  cluster.run(10_000)
  cluster.machine('a').stepClock(86_400_000)
  cluster.run(10_000)
  expect(states('a')).toEqual({ lamp: 'active+' })
  cluster.run(45_000)
  expect(states('a')).toEqual({ lamp: 'silent+' })
})

test('alerts on different nodes are one problem, which ends on a third', () => {
  const nodes = ['a', 'b', 'c']
  const { cluster, connect, lampOn } = start(nodes, { skewMs: 3000 })
  const wake = (node: string, error?: Error) => {
    connect(node, 'lamp')
    for (const client of cluster.machine(node).broker.devices.connections.clients.keys()) client.closed(error)
    cluster.run(15_000)
    return new Set(nodes.map((name) => lampOn(name)!.state))
  }
  expect(wake('a', new TlsFailure('alert'))).toEqual(new Set(['active']))
  expect(wake('b', new TlsFailure('alert'))).toEqual(new Set(['refused']))
  expect(wake('c')).toEqual(new Set(['active']))
})
