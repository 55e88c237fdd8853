import { expect, test } from 'vitest'
import type { Device } from '../../../src/fleet/devices/device.ts'
import { listOf } from '../devices/kit.ts'
import { intervalsOf, Meters } from './kit.ts'

test.each(['kill', 'power'] as const)('a sleeper gets only the newest value, also after a crash (%s)', async (how) => {
  const meters = new Meters()
  for (const id of ['m1', 'm2']) meters.wake(id, 900)
  for (const interval of [60, 120, 300]) await meters.want(interval, { id: 'm1' })
  meters.restart('a', how)
  expect([meters.wake('m1', 900), meters.wake('m1', 300), meters.wake('m2', 900)]).toEqual([[300], [], []])
  expect(meters.states()).toEqual({ m1: 'in-sync' })
})

test('a persistent session keeps no outdated copy', async () => {
  const meters = new Meters()
  const session = { clean: false, expirySeconds: 1000 }
  const deaf = meters.connect('m1', { ...session, acks: false })
  meters.report(deaf, { interval: 900 })
  await meters.want(60)
  meters.cluster.run(100)
  deaf.drop()
  expect([intervalsOf(deaf), meters.states()]).toEqual([[60], { m1: 'pending no-acknowledgement' }])
  await meters.want(300)
  expect(meters.wake('m1', 900, session)).toEqual([300])
  meters.cluster.audit()
})

test('a value for one device beats a selection, otherwise the newer wins, and future devices get it too', async () => {
  const meters = new Meters()
  for (const id of ['m1', 'm2']) meters.wake(id, 900, { site: 'north' })
  await meters.want(10, { id: 'm1' })
  await meters.want(20, { where: 'site=north' })
  await meters.want(30)
  const latest = await meters.want(40, { where: 'site=south' })
  const sites = { m1: 'north', m2: 'north', m3: 'south' }
  const wakeAll = () => Object.entries(sites).map(([id, site]) => meters.wake(id, 900, { site }))
  expect(wakeAll()).toEqual([[10], [30], [40]])

  await meters.ask((admin) => admin.unset({ to: { id: 'm1' } }))
  await meters.ask((admin) => admin.unset({ to: { all: true } }))
  await meters.ask((admin) => admin.delete(latest))
  expect(wakeAll()).toEqual([[20], [20], []])
})

test('a device in sync gets nothing, also if it is new, and one that is reset gets the value in the same wake-up', async () => {
  const meters = new Meters()
  await meters.want(300)
  expect([meters.wake('m1', 300), meters.wake('m1', 900), meters.wake('m1', 900), meters.wake('m1', 300)]).toEqual([
    [],
    [300],
    [300],
    [],
  ])
  const { desired } = meters.cluster.machine('a').broker
  meters.cluster.run(125_000)
  expect(desired.bytes, 'only the value is left').toBe(desired.values.bytes)
})

test('a device that reports only after it was configured gets the value on its second short connection', async () => {
  const meters = new Meters()
  await meters.want(300)
  const got = [1, 2].map(() => {
    const client = meters.connect('m1')
    meters.cluster.run(200)
    client.disconnect()
    return intervalsOf(client)
  })
  expect(got).toEqual([[], [300]])
})

test('a connected device follows a change of the values, and of its own attributes', async () => {
  const meters = new Meters()
  const client = meters.connect('m1')
  meters.report(client, { interval: 900 })
  await meters.want(60, { where: 'floor=2' })
  await meters.want(30, { where: 'site=north' })
  await meters.want(300, { user: 'm*', where: 'floor=,site=' })
  meters.report(client, {})
  meters.cluster
    .machine('a')
    .broker.devices.setAttributes({ id: 'm1', user: 'm1', tenant: undefined }, new Map([['floor', '2']]))
  meters.cluster.run(50)
  meters.report(client, { site: 'north' })
  expect(intervalsOf(client)).toEqual([300, 60, 30])
})

test('a device that does not comply is retried with a growing pause, is then stuck, and can recover', async () => {
  const meters = new Meters()
  const events = meters.cluster.client('a', 'ops', { username: 'ops' })
  meters.cluster.subscribe(events, '$events/desired/m1', 1)
  const client = meters.connect('m1')
  meters.report(client, { interval: 900 })
  await meters.want(300, { id: 'm1' })
  const startMs = meters.cluster.time.now()
  const seconds: number[] = []
  client.onPacket = ({ cmd }) =>
    void (cmd === 'publish' && seconds.push(Math.round((meters.cluster.time.now() - startMs) / 10_000) * 10))
  meters.cluster.run(100)
  expect(meters.states()).toEqual({ m1: 'pending no-report' })
  for (let second = 0; second < 410; second++) {
    meters.report(client, { interval: 900 + (second % 2) })
    meters.cluster.run(950)
  }
  expect([seconds.slice(-4), client.received.length, meters.states()]).toEqual([
    [10, 40, 130, 400],
    5,
    { m1: 'stuck no-report' },
  ])
  meters.report(client, { interval: 300 })
  expect(events.texts.map((text) => JSON.parse(text) as object)).toMatchObject([
    { event: 'desired', id: 'm1', state: 'pending', desired: { interval: '300' }, reported: { interval: '900' } },
    { state: 'stuck', reason: 'no-report' },
    { state: 'in-sync', reason: null, reported: { interval: '300' } },
  ])
})

test('the pause holds across connections and restarts', async () => {
  const meters = new Meters()
  await meters.want(300)
  const wake = () => meters.wake('m1', 900, { obeys: false })
  expect([wake(), wake()]).toEqual([[300], []])
  meters.restart('a')
  expect(wake()).toEqual([])
  meters.cluster.run(10_000)
  expect([wake(), wake()]).toEqual([[300], []])
})

test.each([
  [0, 3],
  [1, 3],
  [0, 200],
  [1, 200],
] as const)(
  'a sleeper that leaves its connection open gets the value at its next wake-up (QoS %i, %i s)',
  async (qos, seconds) => {
    const meters = new Meters()
    const asleep = meters.cluster.client('a', 'm1', { username: 'm1', acks: false })
    meters.cluster.subscribe(asleep, 'config/m1', qos)
    meters.report(asleep, { interval: 900 })
    meters.cluster.run(2000)
    await meters.want(300)
    meters.cluster.run(seconds * 1000)
    expect([intervalsOf(asleep), meters.states()]).toEqual([[300], { m1: 'pending no-report' }])
    const wake = () => meters.wake('m1', 900, { obeys: false })
    expect([wake(), wake()]).toEqual([[300], []])
  },
)

test('a device that confirms the value and forgets it at once causes no loop', async () => {
  const meters = new Meters()
  await meters.want(300)
  const copies = Array.from({ length: 30 }, () => meters.wake('m1', 900)).flat()
  expect([copies.length, meters.states()]).toEqual([6, { m1: 'stuck reverts' }])
})

test.each([
  [1, 'replaced', 'in-sync'],
  [0, 'replaced', 'pending no-report'],
  [1, 'removed', 'in-sync'],
] as const)(
  'a device that has not reported a mistyped value gets the old one again (QoS %i, %s)',
  async (qos, how, state) => {
    const meters = new Meters()
    const client = meters.cluster.client('a', 'm1', { username: 'm1' })
    meters.cluster.subscribe(client, 'config/m1', qos)
    meters.report(client, { interval: 900 })
    const id = await meters.want(90_000)
    meters.cluster.run(100)
    if (how === 'removed') {
      await meters.ask((admin) => admin.delete(id))
      meters.cluster.run(300_000)
    }
    const { drifted } = await meters.ask((admin) => admin.set({ to: { all: true }, values: { interval: 900 } }))
    meters.cluster.run(100)
    expect([drifted, intervalsOf(client), meters.states()]).toEqual([1, [90_000, 900], { m1: state }])
    meters.report(client, { interval: 900 })
    meters.cluster.run(15_000)
    expect([intervalsOf(client), meters.states()]).toEqual([[90_000, 900], { m1: 'in-sync' }])
  },
)

test('a correction waits for a sleeper, also across a restart', async () => {
  const meters = new Meters()
  await meters.want(90_000)
  meters.wake('m1', 900, { obeys: false })
  await meters.want(900)
  meters.restart('a')
  expect(meters.states()).toEqual({ m1: 'pending offline' })
  expect([meters.wake('m1', 900), meters.states()]).toEqual([[900], { m1: 'in-sync' }])
})

test('a rejection in PUBACK is the reason', async () => {
  const meters = new Meters()
  await meters.want(300)
  const client = meters.connect('m1', { acks: false })
  client.onPacket = (packet) => void (packet.cmd === 'publish' && client.answer(packet, 0x99))
  meters.report(client, { interval: 900 })
  expect(meters.states()).toEqual({ m1: 'pending refused-by-device' })
  meters.cluster.audit()
})

test('a device without the subscription or the permission gets nothing, and is stuck with that reason', async () => {
  const permissions = [
    { effect: 'deny', who: { users: ['m2'] }, actions: ['receive'], topics: ['config/#'] },
    { effect: 'allow', who: { everybody: true }, actions: ['publish', 'subscribe', 'receive'], topics: ['#'] },
  ]
  const meters = Meters.with({}, { permissions })
  const clients = [meters.cluster.client('a', 'm1', { username: 'm1' }), meters.connect('m2')]
  await meters.want(300)
  for (const client of clients) meters.report(client, { interval: 900 })
  expect(meters.states()).toEqual({ m1: 'pending not-subscribed', m2: 'pending not-permitted' })
  meters.cluster.run(131_000)
  expect(meters.states()).toEqual({ m1: 'stuck not-subscribed', m2: 'stuck not-permitted' })
  meters.cluster.subscribe(clients[0]!, 'config/m1', 0)
  meters.cluster.run(50)
  expect(clients.map(intervalsOf)).toEqual([[300], []])
})

test('a value stays within its tenant, and with the user of its device', async () => {
  const meters = new Meters()
  const wake = (username: string) => meters.wake('m1', 900, { username })
  wake('anna@north')
  await meters.want(10, { id: 'm1' })
  await meters.want(20, { tenant: 'south' })
  expect(['anna@north', 'eve@north', 'ben@south', 'carl'].map(wake)).toEqual([[10], [], [20], []])
  await expect(meters.want(30, { id: 'm1' })).rejects.toThrow('4 devices have the ID "m1"')
})

test('a subscriber to the topic of a device gets nothing', async () => {
  const meters = new Meters()
  const other = meters.cluster.client('a', 'other', { username: 'other' })
  meters.cluster.subscribe(other, '#', 1)
  await meters.want(300, { id: 'm1' })
  expect([meters.wake('m1', 900), other.received.filter(({ topic }) => topic.startsWith('config/'))]).toEqual([
    [300],
    [],
  ])
})

test('a device with a new generated client ID in each wake-up is one device', async () => {
  const meters = Meters.with({ desired: { config: { attributes: ['interval'], topic: 'config/%u' } } })
  const wake = (number: number, interval: number): string[] => {
    const client = meters.cluster.client('a', `mqttjs_0000000${number}`, { username: 'm1' })
    meters.cluster.subscribe(client, 'config/m1', 1)
    meters.report(client, { interval }, 'status/m1')
    client.disconnect()
    meters.cluster.run(50)
    return client.texts
  }
  wake(0, 900)
  await meters.want(300, { id: 'm1' })
  expect([wake(1, 900), wake(2, 900), wake(3, 300), meters.states()]).toEqual([
    ['{"interval":300}'],
    [],
    [],
    { m1: 'in-sync' },
  ])
})

test.each([
  [undefined, '{"interval":300}'],
  ["'interval ' + desired.interval", 'interval 300'],
  ["{'i': int(desired.interval), 'm': desired.mode}", '{"i":300,"m":"eco"}'],
  ["{'i': int(desired.interval), 'm': has(desired.mode)}", '{"i":300,"m":false}'],
])('the payload %s gives %s if only the interval has a desired value', async (payload, text) => {
  const meters = Meters.with({ desired: { config: { attributes: ['interval', 'mode'], topic: 'config/%c', payload } } })
  await meters.want(300)
  const client = meters.connect('m1')
  meters.report(client, { interval: 900, mode: 'eco' })
  expect(client.texts).toEqual([text])
})

const withoutPayload = { desired: { config: { attributes: ['mode'], topic: 'config/%d' } } }

test.each([
  [900, '300', '300'],
  [1, '-0.5', '-0.5'],
  [19.5, '21.0', '21'],
  [1, '9007199254740993', '9007199254740993'],
  [false, 'True', 'true'],
  ['1111', '4711', '"4711"'],
  ['1.9', '1.10', '"1.10"'],
  ['eco', 'true', '"true"'],
  [undefined, 'say "ü"', '"say \\"ü\\""'],
])('without an expression, a device that has reported %j gets %s as %s', async (reported, value, json) => {
  const meters = Meters.with(withoutPayload)
  const before = meters.connect('m1')
  meters.report(before, { mode: reported })
  before.disconnect()
  meters.cluster.run(3000)
  await meters.ask((admin) => admin.set({ to: { all: true }, values: { mode: value } }))
  meters.restart('a')
  const client = meters.connect('m1')
  meters.cluster.run(1500)
  client.publish('status/m1', `{"mode":${json}}`, 0)
  meters.cluster.run(50)
  const [{ attributes }] = listOf(meters.cluster.machine('a').broker) as [Device]
  expect([client.texts, meters.states(), [...attributes.keys()]]).toEqual([
    [`{"mode":${json}}`],
    { m1: 'in-sync' },
    ['mode'],
  ])
})

test.each([
  [undefined, '4711', 'unknown-type', []],
  [900, '30o', 'wrong-type', ['Devices that report mode as a number will not get "30o", which is not one.']],
  [true, '1', 'wrong-type', ['Devices that report mode as a boolean will not get "1", which is not one.']],
])(
  'without an expression, a device that has reported %j does not get %s',
  async (reported, value, reason, expected) => {
    const meters = Meters.with(withoutPayload)
    const client = meters.connect('m1')
    meters.report(client, { mode: reported })
    const { warnings } = await meters.ask((admin) => admin.set({ to: { all: true }, values: { mode: value } }))
    meters.cluster.run(1500)
    expect([warnings, client.texts, meters.states()]).toEqual([expected, [], { m1: `pending ${reason}` }])
    meters.report(client, { mode: 'eco' })
    expect(client.texts).toEqual([`{"mode":"${value}"}`])
  },
)

function gatewayOf(meters: Meters, receiveMaximum = 10) {
  const gateway = meters.cluster.client('a', 'gateway', { username: 'site', receiveMaximum })
  meters.cluster.subscribe(gateway, 'config/#', 1)
  return gateway
}

test('a gateway gets the values of its devices within its window, also of those that do not report again', async () => {
  const meters = new Meters()
  const ids = Array.from({ length: 40 }, (_, number) => `t${number}`)
  const first = gatewayOf(meters)
  for (const id of ids) meters.report(first, { interval: id === 't0' ? 300 : 900 }, `site/${id}`)
  first.disconnect()
  await meters.want(300, { id: 't*' })
  meters.cluster.run(100)
  const gateway = gatewayOf(meters, 2)
  meters.cluster.run(1500)
  expect(gateway.received.map(({ topic }) => topic).sort()).toEqual(
    ids
      .slice(1)
      .map((id) => `config/${id}`)
      .sort(),
  )
  for (const id of ids) meters.report(gateway, { interval: 300 }, `site/${id}`)
  expect(new Set(Object.values(meters.states()))).toEqual(new Set(['in-sync']))
  meters.cluster.audit()
})

test.each([
  ['no selection has', 900, 50],
  ['another selection has', 60, 3000],
])('a device behind a gateway is reset to a value that %s', async (_, interval, withinMs) => {
  const meters = new Meters()
  const gateway = gatewayOf(meters)
  await meters.want(60, { where: 'site=south' })
  await meters.want(300, { id: 't*' })
  meters.report(gateway, { interval: 300 }, 'site/t1')
  meters.cluster.run(200_000)
  meters.report(gateway, { interval }, 'site/t1')
  meters.cluster.run(withinMs)
  expect(intervalsOf(gateway)).toEqual([300])
})

test.each([
  [{ interval: 900 }, 3],
  [{ interval: 900 }, 200],
  [{ kwh: 1 }, 3],
  [{ kwh: 1 }, 200],
])('a sleeper behind a gateway gets the value when it reports %j after %i s', async (reading, seconds) => {
  const meters = new Meters()
  const gateway = gatewayOf(meters)
  for (const _ of [1, 2]) meters.report(gateway, { interval: 900 }, 'site/t1')
  meters.cluster.run(2000)
  await meters.want(300, { id: 't1' })
  meters.cluster.run(seconds * 1000)
  expect([intervalsOf(gateway), meters.states()]).toEqual([[300], { t1: 'pending no-report' }])
  for (const _ of [1, 2]) {
    meters.report(gateway, reading, 'site/t1')
    expect(intervalsOf(gateway)).toEqual([300, 300])
  }
})

test('the PUBACK of a gateway does not complete a correction', async () => {
  const meters = new Meters()
  const gateway = gatewayOf(meters)
  meters.report(gateway, { interval: 900 }, 'site/t1')
  for (const interval of [90_000, 900]) {
    await meters.want(interval, { id: 't1' })
    meters.cluster.run(100)
  }
  expect([intervalsOf(gateway), meters.states()]).toEqual([[90_000, 900], { t1: 'pending no-report' }])
  meters.report(gateway, { interval: 900 }, 'site/t1')
  expect(meters.states()).toEqual({ t1: 'in-sync' })
})

test('a topic that does not name the device is not sent to a gateway of several', async () => {
  const meters = Meters.with({ desired: { config: { attributes: ['interval'], topic: 'config/%u' } } })
  const gateway = gatewayOf(meters)
  for (const id of ['t1', 't2']) meters.report(gateway, { interval: 900 }, `site/${id}`)
  await meters.want(300, { id: 't1' })
  meters.cluster.run(100)
  expect([gateway.texts, meters.states()]).toEqual([[], { t1: 'pending unnamed-device' }])
})
