import { describe, expect, test } from 'vitest'
import { namelessAlarms } from '../../../src/admin/alarms/devices.ts'
import { Census } from '../../../src/fleet/devices/census.ts'
import { toolClientId, toolProperty } from '../../../src/mqtt/tool-declaration.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { connectPacket } from '../../support/raw.ts'
import { dayMs, gapsOf, listOf, Site } from './kit.ts'

const idOf = (number: number): string => `mqttjs_${String(number).padStart(8, '0')}`
const home = (): Site => new Site({ home: {} })
const alive = { keepalive: 0 }

/** Connects nameless clients of the user `home`, which then all publish. */
function runSideBySide(site: Site, count: number) {
  const clients = Array.from({ length: count }, (_, at) => site.logIn(idOf(at), 'home', alive).subscribe('set', 1))
  site.advance(2000)
  for (const client of clients) client.publish('t')
  site.advance(20_000)
  return clients
}

describe('who is nameless', () => {
  test.each([
    ['', true],
    ['mqttjs_0123abcd', true],
    ['nodered0123456789abcdef', true],
    ['nodered_0123456789abcdef', true],
    ['mosq-aB3dE6gH9jK2mN5pQ8', true],
    ['paho123456789012', true],
    ['mqttx_0123abcd', true],
    ['mqtt-explorer-0123abcd', true],
    ['godwit-1', false],
    ['godwit-sub-0123abcd', false],
    ['dashboard-abc123', false],
    ['paho1', false],
    ['ESP8266Client-58ad', false],
  ])('"%s": %s', (id, isNameless) => {
    const site = home()
    site.visit(id, 'home')
    expect(site.states).toEqual({ [isNameless ? 'home' : id]: 'active' })
  })

  test('a generated id with a persistent session is a name', () => {
    const site = home()
    site.logIn(idOf(1), 'home', { clean: false, properties: { sessionExpiryInterval: 60 } })
    expect(site.states).toEqual({ [idOf(1)]: 'active+' })
  })

  test('a tool that declares itself is no device, and takes no command', () => {
    const site = home()
    const tools = [
      site.logIn('any', 'home', { properties: { userProperties: { [toolProperty]: 'sub' } } }),
      site.client(toolClientId('sub', 'ab12'), { username: 'home', password: Buffer.from('right') }, 4),
    ]
    expect(site.states).toEqual({ home: 'never-seen' })
    for (const { connection } of tools)
      expect(site.broker.devices.connections.of(connection)).toMatchObject({ key: undefined, takesAnyClient: false })
  })
})

describe('nameless clients stand for their user', () => {
  const disturbances: Record<string, (site: Site) => void> = {
    restarts: (site) => [1, 2, 3].forEach((number) => site.visit(idOf(number), 'home')),
    'a half-open connection'(site) {
      const lost = site.logIn(idOf(1), 'home', alive).subscribe('set', 1).publish('t')
      site.advance(5000)
      const next = site.logIn(idOf(2), 'home', alive).subscribe('set', 1)
      site.advance(30_000)
      next.publish('t')
      expect(Object.keys(site.states)).toEqual(['home', idOf(1)])
      site.advance(20_000)
      for (const client of [lost, next]) client.close()
    },
    'a single publish beside the device'(site) {
      const device = site.logIn(idOf(1), 'home', alive).subscribe('set', 1)
      site.advance(5000)
      site.visit(idOf(2), 'home')
      device.publish('t')
      site.advance(20_000)
      expect(site.states).toEqual({ home: 'active+' })
      device.close()
    },
    'a watcher beside the device'(site) {
      const [device, watcher] = [1, 2].map((number) => site.logIn(idOf(number), 'home', alive).subscribe('#'))
      site.advance(2000)
      device!.publish('t')
      watcher!.subscribe('more')
      site.advance(20_000)
      for (const client of [device, watcher]) client!.close()
    },
  }

  test.each(Object.entries(disturbances))('after %s', (_, disturb) => {
    const site = home()
    disturb(site)
    site.visit(idOf(9), 'home')
    expect([site.states, gapsOf(site.broker)]).toEqual([{ home: 'active' }, []])
  })

  test('beside a later id that was seen once, until that is established', () => {
    const site = home()
    runSideBySide(site, 1)[0]!.close()
    site.visit('test', 'home')
    expect(Object.keys(site.states)).toEqual(['home', 'test'])
    site.visit('test', 'home')
    expect(Object.keys(site.states)).toEqual(['test'])
    expect(gapsOf(site.broker)).toMatchObject([{ user: 'home', namedDevice: 'test', connected: 0 }])
  })

  test('but a test of the password leaves the id of the device open', () => {
    const site = home()
    site.visit('', 'home')
    expect(site.device('home')!.mayHaveAnyId).toBe(true)
    site.visit('pump', 'home')
    expect(site.states).toEqual({ pump: 'active' })
  })

  test.each(['home', 'pump'])('but not beside the named device %s, which sleeps', (id) => {
    const site = home()
    site.visit(id, 'home')
    site.advance(3000)
    const watcher = site.logIn(idOf(1), 'home').subscribe('#', 1)
    const connection = site.broker.devices.connections.of(watcher.connection)
    expect(connection).toMatchObject({ userKey: undefined, takesAnyClient: false })
    expect(site.states).toEqual({ [id]: 'active', [idOf(1)]: 'active+' })
    watcher.close()
    expect(site.states).toEqual({ [id]: 'active' })
  })
})

describe('nameless clients that share a user', () => {
  test('are listed while they are connected, with the attributes of their user', () => {
    const site = home()
    site.visit(idOf(9), 'home')
    site.broker.devices.setAttributes(site.device('home')!, new Map([['site', 'north']]))
    const [first] = runSideBySide(site, 3)
    first!.close()
    expect(listOf(site.broker).map((one) => [one.id, one.attribute('site')])).toEqual([
      [idOf(1), 'north'],
      [idOf(2), 'north'],
    ])
    expect(gapsOf(site.broker)).toMatchObject([{ user: 'home', connected: 2, most: 3, isOverdue: false }])
  })

  test('raise an alarm while one is missing, and are one device again after a day', () => {
    const site = home()
    const census = new Census({ wall: () => site.nowMs })
    site.broker.devices.observe(census)
    const [first, second] = runSideBySide(site, 2)
    first!.close()
    site.advance(30_000)
    const restarted = site.logIn(idOf(5), 'home', alive).publish('t')
    site.advance(90_000)
    expect(census.overdue).toEqual([])
    restarted.close()
    site.advance(90_000)
    expect(namelessAlarms(census.overdue).map(({ text }) => text)).toEqual([
      'clients without a fixed client ID share the user "home", and only 1 of at least 2 is connected: godwit cannot tell who is missing',
    ])
    site.skip(dayMs)
    second!.publish('t')
    expect([census.overdue, site.states]).toEqual([[], { home: 'active+' }])
  })

  test('with named devices raise the alarm when the only one has left', () => {
    const site = home()
    site.visit('plug', 'home')
    const [program] = runSideBySide(site, 1)
    site.advance(30_000)
    program!.close()
    site.advance(90_000)
    expect(gapsOf(site.broker)).toMatchObject([{ namedDevice: 'plug', connected: 0, most: 1, isOverdue: true }])
  })
})

test('nameless clients without a user are listed while they are connected, and leave no rows', () => {
  const site = new Site()
  site.visit('lamp')
  site.advance(20_000)
  const { bytes } = site.broker.devices
  const client = site.client(idOf(1)).subscribe('set')
  expect(site.states).toEqual({ lamp: 'active', [idOf(1)]: 'active+' })
  expect(gapsOf(site.broker)).toMatchObject([{ user: undefined, connected: 1 }])
  client.close()
  site.advance(20_000)
  const { rows } = site.written
  for (let number = 2; number < 50; number++) site.client(idOf(number)).publish('t').close()
  site.advance(20_000)
  expect([Object.keys(site.states), site.written.rows]).toEqual([['lamp'], rows])
  site.visit('lamp')
  site.skip(2 * dayMs)
  site.advance(20_000)
  expect(gapsOf(site.broker)).toEqual([])
  // The second disconnect of the lamp and its event.
  expect(site.broker.devices.bytes - bytes).toBeLessThan(100)
})

test('an id whose user connects with other ids is known as such, unless the user has other fixed ids', () => {
  const site = new Site({ sketch: {}, shared: {} })
  for (const id of ['esp-1', 'esp-2']) site.visit(id, 'sketch')
  for (const id of ['a', 'b', 'a', 'b']) site.visit(id, 'shared')
  const replaced = listOf(site.broker).filter(({ hasOtherIds }) => hasOtherIds)
  expect(replaced.map(({ id }) => id)).toEqual(['esp-1', 'esp-2'])
})

test.each([
  ['have run side by side', true, []],
  ['overlap only by a half-open connection', false, ['esp-1', 'esp-2']],
])('two new ids of a user that %s', (_, isFirstAlive, replaced) => {
  const site = home()
  const clients = ['esp-1', 'esp-2'].map((id) => {
    const client = site.logIn(id, 'home', alive).publish('t')
    site.advance(1000)
    return client
  })
  for (const client of clients.slice(isFirstAlive ? 0 : 1)) client.publish('t')
  site.advance(1000)
  for (const client of clients) client.close()
  expect(listOf(site.broker).flatMap(({ id, hasOtherIds }) => (hasOtherIds ? id : []))).toEqual(replaced)
})

test('a lookup by name takes the same steps in any fleet, and sees the latest message', () => {
  const stepsIn = (count: number): number => {
    const site = new Site({ fleet: {} })
    const clients = Array.from({ length: count }, (_, at) => site.logIn(`pump-${at}`, 'fleet'))
    finish(site.broker.devices.refresh())
    site.advance(100)
    clients[7]!.publish('t')
    const { devices } = site.broker
    const found: unknown[] = []
    const visit = devices.visit(({ id, lastMessageMs }) => found.push([id, lastMessageMs]), ['pump-7'])
    const steps = [...devices.refresh(['pump-7']), ...visit].length
    expect(found).toEqual([['pump-7', site.nowMs]])
    return steps
  }
  expect(stepsIn(1000)).toBe(stepsIn(10))
})

test('a watcher does not take the row of a device that has the name of its user and has left at once', () => {
  const site = home()
  site.logIn(idOf(1), 'home', alive)
  // Any lookup notes the watcher's connection. That change is still unwritten when the device leaves.
  site.broker.devices.connections.withKey('')
  const connect = connectPacket(5, { clientId: 'home', username: 'home', password: Buffer.from('right') })
  site.open(5, '192.0.2.7:1').send(connect).close()
  site.advance(20_000)
  expect(site.device('home')).toMatchObject({ naming: 'id', isConnected: false })
})
