import { expect, test, vi } from 'vitest'
import { desiredAlarms } from '../../../src/admin/alarms/desired.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { meterOptions, Meters } from './kit.ts'

const nodes = ['a', 'b', 'c']

function split(meters: Meters, one: string, others: readonly string[]): void {
  meters.cluster.partition([one], others)
  for (const other of others) meters.cluster.breakLinks(one, other)
  meters.cluster.run(15_000)
}

test('the pause of a device holds on all nodes, and none repeats a value that it has reported', async () => {
  const meters = Meters.with({}, {}, nodes)
  await meters.want(300)
  expect(nodes.map((node) => meters.wake('deaf', 900, { node, obeys: false }))).toEqual([[300], [], []])
  expect(nodes.map((node, at) => meters.wake('m1', at === 0 ? 900 : 300, { node }))).toEqual([[300], [], []])
})

test('the smaller side of a split sends nothing, and the values of both sides merge', async () => {
  const meters = Meters.with({}, {}, nodes)
  await meters.want(60)
  split(meters, 'a', ['b', 'c'])
  const { warnings } = await meters.ask((admin) => admin.set({ to: { id: 'm2' }, values: { interval: 10 } }))
  expect(warnings.at(-1)).toContain('a majority of the cluster has not confirmed it')
  await meters.want(120, { all: true }, { node: 'a' })
  await meters.want(300, { all: true }, { node: 'b' })
  expect([meters.wake('m1', 900, { node: 'c' }), meters.wake('m1', 300, { node: 'a' })]).toEqual([[300], []])
  expect(meters.states('a')).toEqual({ m1: 'pending no-majority' })

  const waiting = meters.connect('m2')
  meters.report(waiting, { interval: 900 })
  meters.cluster.heal()
  meters.cluster.until(() => waiting.texts.length > 0)
  expect([waiting.texts, meters.wake('m3', 900)]).toEqual([['{"interval":10}'], [300]])
})

test('a node that has missed a change does not send the earlier value while it is alone', async () => {
  const meters = Meters.with({}, {}, nodes)
  meters.cluster.run(5000)
  await meters.want(60)
  meters.cluster.crash('c')
  await meters.want(300)
  expect(meters.wake('m1', 900)).toEqual([300])
  for (const node of ['a', 'b']) meters.cluster.crash(node)
  meters.restart('c')
  expect(meters.wake('m1', 300, { node: 'c' })).toEqual([])
  meters.restart('b')
  meters.cluster.run(3000)
  expect([meters.wake('m1', 300, { node: 'c' }), meters.wake('m2', 900, { node: 'c' })]).toEqual([[], [300]])
})

test.each([
  ['a', 'b'],
  ['b', 'a'],
])('of two nodes, %s goes on when %s is lost', async (node, lost) => {
  const meters = Meters.with({}, {}, ['a', 'b'])
  meters.cluster.run(2000)
  meters.cluster.crash(lost)
  meters.cluster.run(15_000)
  await meters.want(300, { all: true }, { node })
  expect(meters.wake('m1', 900, { node })).toEqual([300])
})

test('a value that only the replica of a lost node has survives the failover', async () => {
  const site = new Deployment(nodes, meterOptions())
  const meters = new Meters(site)
  for (const machine of site.machines.values()) machine.start()
  site.until(() => site.ready.length === 3)
  site.run(4000)
  site.partition(['a'], ['b', 'c'])
  await meters.want(300)
  site.destroy('a')
  for (const other of ['b', 'c']) site.breakLinks('a', other)
  site.heal()
  const { values } = site.machine('b').broker.desired
  expect(values.isEmpty).toBe(true)
  site.until(() => !values.isEmpty)
  site.run(2000)
  expect(meters.wake('m1', 900, { node: 'b' })).toEqual([300])
})

test('after a restore, nothing is sent until an operator resumes', async () => {
  const meters = new Meters()
  const machine = meters.cluster.machine('a')
  const alarms = () => desiredAlarms(machine.broker.desired.values).map(({ alarm }) => alarm)
  await meters.want(60)
  const restore = machine.backUp()
  meters.cluster.until(() => machine.ready)
  await meters.want(300)
  expect(meters.wake('m1', 900)).toEqual([300])
  restore()
  meters.restart('a')
  meters.cluster.run(2000)
  meters.restart('a', 'power')
  const client = meters.connect('m1')
  meters.report(client, { interval: 300 })
  expect([client.texts, alarms(), meters.states()]).toEqual([[], ['desired-paused'], { m1: 'pending paused' }])

  await meters.want(120)
  await meters.ask((admin) => admin.resume())
  meters.cluster.run(100)
  expect([client.texts, alarms()]).toEqual([['{"interval":120}'], []])
})

test('no value is accepted while a node runs the previous release', async () => {
  const meters = Meters.with({}, {}, ['a', 'b'])
  const { parts, desired } = meters.cluster.machine('a').broker
  vi.spyOn(parts.releases, 'olderNodes').mockReturnValue(['b'])
  await expect(meters.want(300)).rejects.toThrow('node b is not known to support desired values')
  expect(desired.values.rows.size).toBe(0)
})
