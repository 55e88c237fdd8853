import { describe, expect, test } from 'vitest'
import { deviceAlarms, gatewayAlarms, namelessAlarms } from '../../../../src/admin/alarms/devices.ts'
import { parseFilter } from '../../../../src/base/message/topic.ts'
import { Census } from '../../../../src/fleet/devices/census.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import {
  defaultDeviceSettings,
  type DeviceSettings,
  type PayloadAttribute,
} from '../../../../src/fleet/devices/settings.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { dayMs, listOf, Site } from '../kit.ts'

const topics = [new DeviceTopic('z/%d'), new DeviceTopic('app/+/%d/up', 'lora', 600_000)]
const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => prefix + at)

function start(settings: Partial<DeviceSettings> = {}) {
  const site = new Site({ ann: { groups: ['gateways'] }, bob: {} }, { topics, ...settings })
  const { devices, parts } = site.broker
  const census = new Census(parts.clock)
  devices.observe(census)
  const causes = () => [
    ...deviceAlarms(census.outages),
    ...gatewayAlarms(census.lostGateways),
    ...namelessAlarms(census.overdue),
  ]
  return {
    site,
    devices,
    connect: (id: string, user = 'ann') => site.logIn(id, user).subscribe('z/+/set'),
    sensors: () => listOf(site.broker).filter(({ naming }) => naming === 'topic'),
    gatewayOf: (id: string) => devices.reports.gatewayOf(site.device(id)!)?.clientId,
    alarms: () => causes().map(({ text }) => text),
    report: (client: InProcessClient, names: readonly string[], seconds = 3): InProcessClient => {
      for (let second = 0; second < seconds; second++) {
        for (const name of names) client.publish(`z/${name}`, 'x')
        site.advance(1000)
      }
      return client
    },
  }
}

describe('a device by topic', () => {
  test('has its own state and events, and the group and time of its entry', () => {
    const { site, connect, report } = start()
    const watcher = site.logIn('watcher', 'bob').subscribe('$events/#')
    const events = () =>
      watcher
        .takePackets()
        .flatMap((one) => (one.cmd === 'publish' ? [JSON.parse(String(one.payload)) as unknown] : []))
    const gateway = connect('mqttjs_0a1b2c3d').publish('z/door', 'x').publish('app/7/meter/up', 'x')
    report(gateway, ['lamp', 'bridge/state', ''], 80)
    expect(site.states).toEqual({
      ann: 'active+',
      door: 'silent+',
      lamp: 'active+',
      meter: 'active+',
      watcher: 'active+',
    })
    expect(site.device('meter')).toMatchObject({ groups: ['lora'], client: 'mqttjs_0a1b2c3d' })
    expect(site.device('meter')!.topics).toEqual(['app/7/meter/up', 'z/meter'])
    report(gateway, ['door'], 15)
    expect(events()).toMatchObject([
      { event: 'silent', id: 'door', gateway: 'mqttjs_0a1b2c3d' },
      { event: 'active', id: 'door' },
    ])
  })

  test('gets the attributes in its reports, which its gateway does not', () => {
    const valueOf: PayloadAttribute['valueOf'] = (message) => Buffer.from(message.payload()).toString()
    const { site, connect, devices } = start({
      attributes: [{ name: 'battery', filter: parseFilter('z/+').filter, valueOf }],
    })
    const gateway = connect('hub').publish('z/door', '90')
    devices.setAttributes(site.device('door')!, new Map([['floor', '2']]))
    gateway.publish('z/door', '80')
    expect(['door', 'hub'].map((id) => Object.fromEntries(site.device(id)!.attributes))).toEqual([
      { battery: '80', floor: '2' },
      {},
    ])
  })

  test('is not made by a will, a deletion or a name that is too long', () => {
    const { site, sensors } = start()
    const watcher = site.logIn('watcher', 'bob').subscribe('z/will')
    const gateway = site.logIn('hub', 'ann', { will: { topic: 'z/will', payload: Buffer.from('offline') } })
    gateway
      .publish('z/deleted', '', { retain: true })
      .publish(`z/${'x'.repeat(257)}`, 'x')
      .publish('z/button', '')
      .close()
    site.advance(1000)
    expect(watcher.takePackets()).toContainEqual(expect.objectContaining({ topic: 'z/will' }))
    expect(sensors().map(({ id }) => id)).toEqual(['button'])
  })

  test('can have a name of several levels, which its events escape', () => {
    const except = ['set', 'get', 'availability', 'action', 'bridge/#']
    const { site, connect, report, sensors } = start({ topics: [new DeviceTopic('z/%d+', 'z', undefined, except)] })
    const watcher = site.logIn('watcher', 'bob').subscribe('$events/silent/#')
    const names = ['garden/bridge', 'hall', 'hall/motion']
    const below = ['set', 'set/state', 'left/set', 'get', 'get/state', 'availability', 'action']
    report(connect('hub'), [...names, ...below.map((one) => `hall/motion/${one}`), 'bridge/state', 'bridge/request/a'])
    expect(
      sensors()
        .map(({ id, topics }) => [id, topics])
        .sort(),
    ).toEqual(names.map((id) => [id, [`z/${id}`]]).sort())
    site.advance(90_000)
    expect(watcher.takePackets()).toContainEqual(expect.objectContaining({ topic: '$events/silent/hall%2Fmotion' }))
  })

  test('is the client itself if it has that id', () => {
    const { site, connect } = start()
    connect('meter').publish('app/7/meter/up', 'x').close()
    site.advance(90_000)
    expect(listOf(site.broker).filter(({ id }) => id === 'meter')).toMatchObject([
      { naming: 'id', state: 'active', groups: ['gateways', 'lora'] },
    ])
  })

  test('is listed while an entry matches its topic', () => {
    const { connect, report, devices, sensors } = start()
    report(connect('hub'), ['lamp'])
    devices.configure(defaultDeviceSettings)
    expect(sensors()).toEqual([])
    devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('+/%d', 'new')] })
    expect(sensors()).toMatchObject([{ id: 'lamp', groups: ['new'] }])
  })

  test('stays with its user until it is removed', () => {
    const { site, connect, report, devices, sensors, gatewayOf } = start()
    report(connect('hub'), ['lamp']).close()
    const other = report(connect('other', 'bob'), ['lamp'], 70)
    expect([sensors(), gatewayOf('lamp')]).toMatchObject([[{ user: 'ann', state: 'silent' }], undefined])
    expect(site.device('lamp')!.lastRefusal!.reason).toContain('the user bob has published under its name')
    devices.remove(site.device('lamp')!)
    other.publish('z/lamp', 'x')
    expect([sensors(), gatewayOf('lamp')]).toMatchObject([[{ user: 'bob', state: 'active' }], 'other'])
  })

  test('of another user with other levels before the name is another device', () => {
    const { connect, sensors, devices } = start()
    connect('north').publish('app/1/meter/up', 'x')
    connect('south', 'bob').publish('app/2/meter/up', 'x')
    expect(
      sensors()
        .map((one) => `${one.user} ${devices.reports.gatewayOf(one)?.clientId}`)
        .sort(),
    ).toEqual(['ann north', 'bob south'])
  })
})

describe('a gateway', () => {
  test('that dies shows at once, and raises one alarm until it returns with any id', () => {
    const { site, connect, report, sensors, alarms, gatewayOf } = start()
    connect('plug')
    const names = numbered('s', 10)
    report(connect('mqttjs_00000001'), names, 60).close()
    expect(sensors().map(({ state, gateway }) => [state, gateway!.isConnected])).toEqual(
      names.map(() => ['active', false]),
    )
    site.advance(120_000)
    expect(alarms()).toEqual([
      expect.stringContaining('client mqttjs_00000001 is the gateway for 10 silent devices, and is not connected'),
    ])
    report(connect('mqttjs_00000002'), names.slice(1), 60)
    expect([alarms(), sensors().length, site.states.s0, gatewayOf('s0')]).toEqual([
      [],
      10,
      'silent+',
      'mqttjs_00000002',
    ])
  })

  test('that is connected leaves the alarm to the group', () => {
    const { connect, report, alarms } = start()
    report(report(connect('hub'), numbered('s', 5)), ['s0'], 90)
    expect(alarms()).toEqual([expect.stringContaining('4 of 5 devices without a group have gone silent')])
  })

  test('passes all its devices on when its half-open connection ends', () => {
    const { connect, report, gatewayOf } = start()
    const old = report(connect('old'), ['lamp', 'door'])
    report(connect('new'), ['door'])
    expect(['lamp', 'door'].map(gatewayOf)).toEqual(['old', 'new'])
    old.close()
    expect(['lamp', 'door'].map(gatewayOf)).toEqual(['new', 'new'])
  })

  test('that has run beside another one gets only the devices that it reports for', () => {
    const { connect, report, gatewayOf } = start()
    const south = report(connect('south'), ['pump'])
    report(connect('north'), ['lamp', 'tag']).close()
    report(south, ['tag'])
    expect(['lamp', 'tag'].map(gatewayOf)).toEqual([undefined, 'south'])
  })

  test.each(['#', 'z/+/set', 'z/lamp/set'])('keeps the devices for which a tool with %s publishes once', (filter) => {
    const { site, connect, report, gatewayOf } = start()
    report(connect('hub'), ['lamp', 'door'], 1)
    const tool = site.logIn('tool', 'ann').subscribe(filter)
    for (const name of ['typo', 'lamp', 'door']) {
      tool.publish(`z/${name}`, 'x')
      expect(['lamp', 'door'].map(gatewayOf)).toEqual(['hub', 'hub'])
    }
    site.advance(120_000)
    expect(['lamp', 'door'].map(gatewayOf)).toEqual(['hub', 'hub'])
  })

  test.each([0, 5000, 600_000])(
    'loses a device to a second report after %i ms, and gets it back at once',
    (pauseMs) => {
      const { site, connect, report, gatewayOf } = start()
      const hub = report(connect('hub'), ['lamp', 'door'])
      const other = connect('other').publish('z/lamp', 'x')
      site.advance(pauseMs)
      other.publish('z/lamp', 'x')
      expect(['lamp', 'door'].map(gatewayOf)).toEqual(['other', 'hub'])
      hub.publish('z/lamp', 'x')
      expect(gatewayOf('lamp')).toBe('hub')
    },
  )

  test('that is the half-open connection of the device itself is replaced by the first report', () => {
    const { site, report, gatewayOf } = start()
    for (const id of numbered('random', 3)) {
      report(site.logIn(id, 'ann').subscribe('z/meter/set'), ['meter'], 1)
      expect(gatewayOf('meter')).toBe(id)
    }
  })

  test('keeps a device for which a client without subscriptions publishes', () => {
    const { site, connect, report, gatewayOf } = start()
    report(connect('hub'), ['lamp'])
    report(site.logIn('test', 'ann'), ['lamp']).close()
    expect([site.device('lamp')!.client, gatewayOf('lamp')]).toEqual(['test', 'hub'])
  })
})

test('a fleet with one user and random ids has one entry for each device, and one alarm', () => {
  const { site, connect, devices, alarms } = start({ groups: new Map([['gateways', { isListed: false }]]) })
  const bytes = numbered('id', 8).map((id) => {
    for (const name of numbered('s', 5))
      connect(id + name)
        .publish(`z/${name}`, 'x')
        .close()
    site.advance(5000)
    return devices.bytes
  })
  expect(Object.keys(site.states)).toEqual(['bob', ...numbered('s', 5)])
  // The packed size of a row varies a little. A further gateway would take over 900 bytes.
  expect(Math.abs(bytes[7]! - bytes[4]!)).toBeLessThan(100)
  site.advance(90_000)
  expect(alarms()).toEqual([expect.stringContaining('5 of 5 devices')])
})

test.each([1, 2])('the reports through %i gateways are written by period, and not by message', (count) => {
  const { site, connect, report } = start({ groups: new Map([['gateways', { isListed: false }]]) })
  const gateways = numbered('hub', count).map((id) => report(connect(id), ['lamp']))
  const before = site.written.rows
  for (let tick = 0; tick < 600; tick++) {
    gateways[tick % count]!.publish('z/lamp', 'x')
    site.advance(100)
  }
  const lastMs = site.broker.parts.clock.wall() - 100
  expect(site.written.rows - before).toBeLessThanOrEqual(5 * count)
  site.advance(20_000)
  expect(site.device('lamp')!.lastMessageMs).toBe(lastMs)
})

test.each([1, 2])('ever new names with %i reports each stay within the share of their user', (reports) => {
  const { site, connect, report, devices, sensors } = start()
  // The list gets 64 KiB.
  site.broker.parts.memory.setLimit(2 * 2 ** 20)
  const careless = report(connect('careless'), ['real'])
  for (const round of numbered('r', 80)) report(careless, [...numbered(`${round}-`, 50), 'real'], reports)
  report(connect('hub', 'bob'), numbered('s', 8))
  expect(sensors().filter(({ user }) => user === 'bob')).toHaveLength(8)
  expect([site.states.real, devices.isFull]).toEqual(['active+', true])
  expect(devices.bytes).toBeLessThan(64 * 1024)
  expect(site.log.filter(({ message }) => message.includes('has reached its fair-share quota'))).toMatchObject([
    { fields: { user: 'ann' } },
  ])
  site.skip(8 * dayMs)
  report(connect('repaired'), ['late'])
  expect(site.states.late).toBe('active+')
})
