import { expect, test } from 'vitest'
import { DeviceAdmin } from '../../../src/admin/devices/device-admin.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { selectDevices } from '../../../src/admin/commands/selection.ts'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { listOf, statesOf } from './kit.ts'

const silentAfterMs = 800_000
/** An eighth of `silentAfter`. */
const lagMs = 100_000
const ids = ['behind', 'connected', 'waking']
const settings = { ...defaultDeviceSettings, silentAfterMs, topics: [new DeviceTopic('site/%d')] }

/** Three devices have reported on `b` for a minute, and `b` holds back their last reports. `a` is the leader. */
function start(nodes = ['a', 'b'], silentAfterMsOnA = silentAfterMs) {
  const cluster = new TestCluster(nodes, {
    logIns: true,
    joinsAll: true,
    withBroker: ({ devices }, { name }) =>
      devices.configure({ ...settings, ...(name === 'a' && { silentAfterMs: silentAfterMsOnA }) }),
  })
  cluster.run(3000)
  const wall = () => cluster.machine('a').process.wall()
  const connect = (id: string, node = 'b') => cluster.client(node, id, { username: id })
  const watcher = connect('watcher', 'a')
  cluster.subscribe(watcher, '$events/silent/#')
  const [connected, gateway] = [connect('connected'), connect('gateway')]
  const wake = (node = 'b') => {
    const client = connect('waking', node)
    client.publish('t', 'x', 0)
    cluster.run(100)
    client.disconnect()
  }
  /** @returns the time before the reports */
  const report = () => {
    const atMs = wall() - 2
    connected.publish('t', 'x', 0)
    gateway.publish('site/behind', 'x', 0)
    wake()
    cluster.run(10_000)
    return atMs
  }
  for (const _ of [1, 2, 3]) report()
  const ours = <Item extends { id: string }>(items: readonly Item[]) => items.filter(({ id }) => ids.includes(id))
  /** Without asking another node. */
  const rows = (node = 'a') => ours(listOf(cluster.machine(node).broker))
  const partsOf = (node: string) => {
    const { broker, store, process: clock } = cluster.machine(node)
    return {
      devices: broker.devices,
      commands: broker.commands,
      store,
      clock,
      scans: new DeviceScans(broker.devices, clock),
    }
  }
  const admin = new DeviceAdmin(partsOf('a'), partsOf('a').scans)
  const answer = async <Result>(request: Promise<Result>): Promise<Result> => {
    let isDone = false
    const result = request.finally(() => (isDone = true))
    while (!isDone) await new Promise((resolve) => setImmediate(resolve, cluster.run(20)))
    return result
  }
  const list = (query: object = {}) =>
    answer(admin.list({ sort: 'id', descending: false, limit: 10, cursor: undefined, ...query }))
  const show = (id: string) => answer(admin.show({ id }))
  // All rows are written at the same moment.
  cluster.machine('a').broker.devices.fetchTimes(ids, () => {})
  cluster.run(46_000)
  const lastMs = report()
  cluster.run(25_000)
  const runUntil = (wallMs: number) => {
    // The broker would close an idle connection.
    watcher.publish('t', 'x', 0)
    cluster.run(wallMs - wall())
    expect(watcher.state).toBe('connected')
  }
  const events = () => watcher.received.filter(({ topic }) => ids.includes(topic.split('/')[2]!))
  return { cluster, lastMs, wall, wake, report, rows, ours, list, show, answer, admin, partsOf, runUntil, events }
}

const isExact = (time: string | number | null | undefined, atMs: number) => Math.abs(+new Date(time!) - atMs) < 200

test('another node has the times after the lag, and reports the silence on time', () => {
  const { lastMs, rows, runUntil, events } = start()
  expect(rows().map(({ lastMessageMs }) => lastMessageMs! < lastMs)).toEqual([true, true, true])
  runUntil(lastMs + lagMs)
  expect(rows().map(({ lastMessageMs }) => isExact(lastMessageMs, lastMs))).toEqual([true, true, true])
  runUntil(lastMs + silentAfterMs - 1000)
  expect([rows().map(({ state }) => state), events()]).toEqual([['active', 'active', 'active'], []])
  runUntil(lastMs + silentAfterMs + 20_000)
  expect(events()).toHaveLength(3)
})

test('the page of a device and the page of a list have the times of the other node', async () => {
  const { lastMs, show, list, ours } = start()
  const waking = await show('waking')
  for (const time of [waking.lastMessage, waking.lastConnect, waking.lastDisconnect!.at])
    expect(isExact(time, lastMs)).toBe(true)
  expect(ours((await list()).items).map((one) => [isExact(one.lastMessage, lastMs), one.unknownUntil])).toEqual(
    ids.map(() => [true, undefined]),
  )
})

test.each([
  [{ reportedSeconds: 60 }, ids],
  [{ silentSeconds: 60 }, []],
])('the filter %j of a list, of a summary and of a command uses the times of the other node', async (filter, found) => {
  let site = start()
  expect(site.ours((await site.list(filter)).items).map(({ id }) => id)).toEqual(found)
  site = start()
  expect((await site.answer(site.admin.summary({ ...filter, id: '*n*' }))).total).toBe(found.length)
  site = start()
  const selected: { id: string }[] = []
  await site.answer(selectDevices(site.partsOf('a'), filter, (device) => selected.push(device)))
  expect(site.ours(selected)).toHaveLength(found.length)
})

test('a device that wakes on several nodes shows its last connection and its last three disconnects', async () => {
  const { cluster, wake, wall, show, partsOf } = start(['a', 'b', 'c'])
  for (const nodes of ['abc', 'cba', 'acb']) {
    const times = [...nodes].map((node) => (cluster.run(3000), wake(node), wall()))
    cluster.run(3000)
    expect((await show('waking')).node).toBe(nodes.at(-1))
    const disconnects = partsOf('a').devices.disconnectsOf({ clientId: 'waking', username: 'waking' })
    expect(disconnects.map(({ atMs }, at) => isExact(atMs, times[2 - at]!))).toEqual([true, true, true])
  }
})

test('a wake is written if it lasts, or ends in another way', () => {
  const { cluster, rows } = start()
  const client = cluster.client('b', 'waking', { username: 'waking' })
  cluster.run(8000)
  expect(rows()[2]!.isConnected).toBe(true)
  client.disconnect()
  cluster.run(3000)
  const { isConnected, lastDisconnect } = rows()[2]!
  cluster.client('b', 'waking', { username: 'waking' }).drop()
  cluster.run(3000)
  expect([isConnected, rows()[2]!.lastDisconnect!.reason === lastDisconnect!.reason]).toEqual([false, false])
})

test('a node that stops writes the times first', () => {
  const { cluster, lastMs, rows } = start()
  const { process, broker } = cluster.machine('b')
  process.enter(() => broker.devices.stop())
  cluster.run(100)
  expect(rows().map(({ lastMessageMs }) => isExact(lastMessageMs, lastMs))).toEqual([true, true, true])
})

test.each([
  ['crashes', (cluster: TestCluster) => cluster.crash('b', 'power')],
  ['is killed and returns at once', (cluster: TestCluster) => (cluster.crash('b', 'kill', true), cluster.restart('b'))],
  ['is cut off', (cluster: TestCluster) => cluster.partition(['a'], ['b'])],
])(
  'if the node of a device %s, no time claims to be exact, and the silence is late by the lag at most',
  async (_, fail) => {
    const { cluster, lastMs, rows, show, list, ours, runUntil, events } = start()
    fail(cluster)
    // At first the node still counts as reachable.
    for (const waitMs of [0, 15_000]) {
      cluster.run(waitMs)
      for (const id of ids) expect(Date.parse((await show(id)).unknownUntil!)).toBeGreaterThan(lastMs)
    }
    const silent = await list({ silentSeconds: 60 })
    expect([ours(silent.items), silent.incomplete]).toEqual([[], [expect.stringContaining('a later message')]])
    runUntil(lastMs + silentAfterMs - 1000)
    expect(rows().filter(({ state }) => state !== 'active')).toEqual([])
    expect(events()).toEqual([])
    runUntil(lastMs + silentAfterMs + lagMs)
    expect(
      events().map(({ text }) => Date.parse((JSON.parse(text) as { unknownUntil: string }).unknownUntil) > lastMs),
    ).toEqual(ids.map(() => true))
  },
)

test('a crash of all nodes makes no device silent early', () => {
  const { cluster, lastMs, wall, rows, runUntil } = start()
  for (const node of ['a', 'b']) cluster.crash(node, 'power')
  const downMs = wall()
  cluster.run(3_600_000)
  const dueMs = lastMs + silentAfterMs + wall() - downMs
  for (const node of ['a', 'b']) cluster.restart(node)
  runUntil(dueMs - 1000)
  expect(rows().map(({ state }) => state)).toEqual(['active', 'active', 'active'])
  runUntil(dueMs + lagMs)
  expect(rows().map(({ state }) => state)).toEqual(['silent', 'silent', 'silent'])
})

test('a shorter silentAfter on one node makes no device silent that has reported within it', () => {
  const { cluster, report, events } = start()
  for (const node of ['a', 'b']) {
    cluster.machine(node).broker.devices.configure({ ...settings, silentAfterMs: 60_000 })
    expect(statesOf(cluster.machine(node).broker)).toMatchObject({ connected: 'active+', waking: 'active' })
    for (let left = 12; left > 0; left--) report()
  }
  expect(events()).toEqual([])
  cluster.run(70_000)
  expect(events()).toHaveLength(3)
})

test('nothing is held back beside a node that announces no lag', () => {
  const { lastMs, rows, cluster } = start(['a', 'b'], 360_000)
  cluster.run(20_000)
  expect(rows().map(({ lastMessageMs }) => isExact(lastMessageMs, lastMs))).toEqual([true, true, true])
})

test('times that are held back do not bring back a removed device', () => {
  const { cluster, rows, partsOf } = start()
  partsOf('a').devices.remove({ id: 'waking', user: 'waking', tenant: undefined })
  cluster.run(lagMs)
  expect([rows(), rows('b')].map((list) => list.map(({ id }) => id))).toEqual([ids.slice(0, 2), ids.slice(0, 2)])
})

test('the times of a large fleet arrive before the answer, also over a slow link', () => {
  const cluster = new TestCluster(['a', 'b'], {
    stores: 'memory',
    bytesPerMs: 5000,
    withBroker: ({ devices }) => devices.configure(settings),
  })
  const gateway = cluster.client('b', 'gateway')
  const { broker, process } = cluster.machine('a')
  // These rows fill more frames than a node sends without a confirmation.
  const report = (waitMs: number) => {
    for (let number = 0; number < 9000; number++) gateway.publish(`site/${String(number).padEnd(250, '-')}`, 'x', 0)
    cluster.run(waitMs)
  }
  report(0)
  report(10_000)
  const fromMs = process.wall() - 1
  report(60_000)
  const known = () =>
    listOf(broker).filter(({ naming, lastMessageMs }) => naming === 'topic' && lastMessageMs! >= fromMs)
  expect(known()).toHaveLength(0)
  let silent: readonly string[] | undefined
  broker.devices.fetchTimes('all', (nodes) => (silent = nodes))
  cluster.until(() => silent !== undefined)
  expect([silent, known().length]).toEqual([[], 9000])
})
