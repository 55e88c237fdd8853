import { expect, test } from 'vitest'
import { sharedNameAlarms } from '../../../../src/admin/alarms/devices.ts'
import { Message } from '../../../../src/base/message/message.ts'
import { Census } from '../../../../src/fleet/devices/census.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { BridgeSource } from '../../../../src/fleet/devices/gateways/reporter.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { dayMs, Site } from '../kit.ts'

/** Reports for `door`, each as `CLIENT PLACE`. Clients that begin with `m` are bridges of Mosquitto, and with `$` own bridges. */
function start() {
  const site = new Site(undefined, { topics: [new DeviceTopic('+/%d')] })
  const { devices, parts } = site.broker
  const census = new Census(parts.clock)
  devices.observe(census)
  const senders = new Map<string, (topic: string) => unknown>()
  const connect = (id: string): ((topic: string) => unknown) => {
    const bridge = new BridgeSource(id, undefined)
    if (id.startsWith('$'))
      return (topic) => devices.imported(bridge, new Message(parts.topics.named(topic), 0, false, Buffer.from('x')))
    const client = site.client(id, { bridgeMode: id.startsWith('m') } as object, 4)
    return (topic) => client.publish(topic, 'x')
  }
  const report = (reports: readonly string[], rounds: number, gapMs = 0): void => {
    for (let round = 0; round < rounds; round++) {
      for (const [id, place] of reports.map((one) => one.split(' '))) {
        senders.getOrInsertComputed(id!, connect)(`${place}/door`)
        site.advance(gapMs)
      }
      site.advance(20_000)
    }
  }
  return { site, report, alarms: () => sharedNameAlarms(census.lostSources).map(({ text }) => text) }
}

const twins = [
  ['two gateways', 'a north', 'b south'],
  ['two own bridges', '$a north', '$b south'],
  ['two own bridges with one topic', '$a z', '$b z'],
  ['two bridges of Mosquitto with one topic', 'm1 z', 'm2 z'],
  ['a bridge and a gateway', 'm1 north', 'b south'],
] as const

for (const gapMs of [0, 7000])
  for (const [name, ...reports] of twins)
    test.each([0, 1])(`${name}, ${gapMs} ms apart: the silence of sensor %i raises an alarm until it returns`, (at) => {
      const { site, report, alarms } = start()
      report(reports, 6, gapMs)
      expect(alarms()).toEqual([])
      report([reports[1 - at]!], 6)
      expect(alarms()).toEqual([expect.stringContaining(`door through client ${reports[at]!.split(' ')[0]}`)])
      expect(site.device('door')).toMatchObject({ state: 'active', attributes: new Map() })
      report(reports, 3, gapMs)
      expect(alarms()).toEqual([])
    })

test.for<[string, before: string[], rounds: number, after: string[]]>([
  ['a device that moves on', ['a north', 'b south'], 1, ['c west']],
  ['instances that share a device', ['a z', 'b z'], 4, ['b z']],
  ['several topics of one device', ['a tele', 'a stat'], 4, ['a tele']],
  ['several topics of a device with random ids', ['a tele', 'b stat', 'c tele', 'd stat'], 1, ['e tele']],
  ['several topics at each of two sites', ['a north', 'b south', 'a stat'], 4, ['a north', 'b south']],
  ['a tool beside a bridge', ['m1 z', 'tool z'], 4, ['m1 z']],
  ['a gateway that returns with another id', ['a north', 'b south'], 4, ['c north', 'b south']],
  ['the silence of both, which the state shows', ['a north', 'b south'], 4, []],
])('no alarm for %s', ([, before, rounds, after]) => {
  const { report, alarms } = start()
  report(before, rounds, 5000)
  report(after, 8)
  expect(alarms()).toEqual([])
})

test('the alarm for a retired sensor ends after a day', () => {
  const { site, report, alarms } = start()
  report(['a north', 'b south'], 4)
  report(['b south'], 6)
  expect(alarms()).toHaveLength(1)
  site.skip(dayMs)
  report(['b south'], 4)
  expect(alarms()).toEqual([])
})

test('the alarm says that too many sites cannot be watched', () => {
  const { report, alarms } = start()
  report(
    Array.from({ length: 30 }, (_, at) => `a${at} site${at}`),
    4,
  )
  expect(alarms()).toEqual([expect.stringContaining('cannot tell')])
})

test('sites on different nodes are watched, also after the node of the silent one has crashed', () => {
  const settings = { ...defaultDeviceSettings, topics: [new DeviceTopic('+/%d', undefined, 60_000)] }
  const cluster = new TestCluster(['a', 'b'], {
    joinsAll: true,
    withBroker: ({ devices }) => devices.configure(settings),
  })
  cluster.run(3000)
  const { devices, parts } = cluster.machine('b').broker
  const census = new Census(parts.clock)
  devices.observe(census)
  const sites = { north: cluster.client('a', 'north'), south: cluster.client('b', 'south') }
  const report = (...places: (keyof typeof sites)[]): unknown => {
    for (let round = 0; round < 10; round++) {
      for (const place of places) sites[place].publish(`${place}/door`, 'x', 0)
      cluster.run(20_000)
    }
    return census.lostSources
  }
  expect(report('north', 'south')).toEqual([])
  cluster.crash('a')
  cluster.restart('a')
  expect(report('south')).toMatchObject([{ id: 'door', client: 'north', place: 'north' }])
})
