import { describe, expect, test } from 'vitest'
import { defaultDeviceSettings, type PayloadAttribute } from '../../../src/fleet/devices/settings.ts'
import { parseFilter } from '../../../src/base/message/topic.ts'
import { remedies } from '../../../src/base/message/remedies.ts'
import type { InProcessClient } from '../../support/in-process-broker.ts'
import { dayMs, listOf, Site } from './kit.ts'

const meter = { groups: ['meters'] }
const anonymous = (id: string) => ({ id, user: undefined, tenant: undefined })
const eventsOf = (client: InProcessClient): string[] =>
  client.takePackets().flatMap((packet) => (packet.cmd === 'publish' ? packet.topic : []))

function report(site: Site, client: InProcessClient, seconds: number): void {
  for (let second = 0; second < seconds; second++) {
    client.publish('t')
    site.advance(1000)
  }
}

describe('states', () => {
  test('follow from messages, connections and refusals', () => {
    const names = ['reports', 'gone', 'mute', 'locked', 'boxed', 'listens', 'left', 'denied']
    const site = new Site(Object.fromEntries(names.map((name) => [name, meter])))
    site.logIn('gone').publish('t').close()
    site.logIn('locked').publish('t').close()
    site.logIn('left').close()
    site.logIn('mute').publish('t')
    site.logIn('listens')
    site.logIn('denied').publish('$SYS/t')
    site.guess('locked')
    expect(site.states).toMatchObject({ gone: 'active', left: 'active', locked: 'refused', denied: 'refused+' })
    report(site, site.logIn('reports'), 65)
    expect(site.states).toEqual({
      reports: 'active+',
      gone: 'silent',
      mute: 'silent+',
      locked: 'refused',
      boxed: 'never-seen',
      listens: 'active+',
      left: 'silent',
      denied: 'refused+',
    })
    expect(site.device('gone')).toMatchObject({
      ...meter,
      firstConnectMs: 1000,
      lastMessageMs: 1000,
      silentSinceMs: 61_000,
    })
    expect(site.device('locked')!.lastRefusal!.remedy).toBe(remedies.password.filled({ user: 'locked' }))
    site.logIn('locked').publish('t').close()
    expect(site.states['locked']).toBe('active')
  })

  test('a user identifies its device while any of its connections is open, and a group can be left out', () => {
    const groups = new Map([['staff', { isListed: false }]])
    const site = new Site(
      { ann: {}, bob: { groups: ['staff'] }, eve: { groups: ['staff'] } },
      { identifyBy: 'user', groups },
    )
    site.logIn('laptop', 'bob')
    const [first, second] = [site.logIn('one', 'ann'), (site.advance(100), site.logIn('two', 'ann'))]
    site.advance(5000)
    second.close()
    expect(listOf(site.broker)).toMatchObject([{ id: 'ann', client: 'one', isConnected: true }])
    first.close()
    expect(site.states).toEqual({ ann: 'active' })
  })

  test('a reload gives connected clients their new rows', () => {
    const site = new Site({ ann: {} })
    site.logIn('one', 'ann')
    expect(site.states).toEqual({ one: 'active+' })
    site.broker.devices.configure({ ...defaultDeviceSettings, identifyBy: 'user' })
    expect(site.states).toEqual({ ann: 'active+' })
  })

  test('a removed device is forgotten with its attributes, and returns at once if it is connected', () => {
    const site = new Site()
    site.client('on')
    site.client('off').close()
    for (const id of ['on', 'off']) {
      site.broker.devices.setAttributes(anonymous(id), new Map([['site', 'north']]))
      site.broker.devices.remove(anonymous(id))
    }
    expect(listOf(site.broker)).toMatchObject([{ id: 'on', isConnected: true, attributes: new Map() }])
  })

  test('a new user inherits nothing from a deleted one with its name', () => {
    const site = new Site({ ann: {} })
    site.logIn('one', 'ann').close()
    site.broker.devices.setUserAttributes('ann', undefined, new Map([['site', 'north']]))
    site.advance(3000)
    site.broker.parts.accounts.remove('ann')
    site.advance(10_000)
    expect(listOf(site.broker)).toMatchObject([{ id: 'ann', state: 'never-seen', attributes: new Map() }])
  })
})

describe('refusals', () => {
  test.each(['client', 'user'] as const)(
    'of strangers mark no healthy device that is known by its %s',
    (identifyBy) => {
      const site = new Site({ on: {}, asleep: {}, boxed: {} }, { identifyBy, silentAfterMs: dayMs })
      const on = site.logIn('on')
      site.logIn('asleep').publish('t').close()
      for (const user of ['on', 'asleep', 'boxed', 'unknown']) for (const id of ['x', 'y']) site.guess(id, user)
      site.guess('on')
      on.close()
      expect(site.states).toEqual({ on: 'active', asleep: 'active', boxed: 'refused' })
      site.logIn('boxed').close()
      expect(site.states['boxed']).toBe('active')
    },
  )

  test('with random ids mark the device of a user when it has become silent', () => {
    const site = new Site({ ann: {} }, { identifyBy: 'user' })
    site.logIn('r1', 'ann').publish('t').close()
    site.guess('r2', 'ann')
    site.advance(60_000)
    expect(site.states).toEqual({ ann: 'refused' })
  })

  test('of a node that stops mark nothing', () => {
    const site = new Site({ ann: {} })
    site.broker.devices.drain()
    site.guess('ann')
    expect(site.states).toEqual({ ann: 'never-seen' })
  })
})

describe('writes', () => {
  test.each<[string, number, (site: Site) => void]>([
    ['a broker without clients', 0, (site) => site.advance(90_000)],
    ['an idle client', 2, (site) => (site.client('a'), site.advance(90_000))],
    ['a device that reports every second', 5, (site) => report(site, site.client('a'), 90)],
    [
      'a reconnect loop',
      7,
      (site) => {
        for (let count = 0; count < 100; count++) site.visit('a')
      },
    ],
  ])('%s causes at most %i', (_, most, run) => {
    const site = new Site(undefined, { silentAfterMs: dayMs })
    run(site)
    expect(site.written.rows).toBeLessThanOrEqual(most)
  })

  test('wait while the store is full, and that time makes no device silent', () => {
    const site = new Site()
    const client = site.client('a')
    report(site, client, 5)
    const setFull = (value: boolean) => Object.defineProperty(site.store, 'full', { value, configurable: true })
    const before = site.written.rows
    setFull(true)
    site.client('b')
    report(site, client, 70)
    expect([site.written.rows, site.states]).toEqual([before, { a: 'active+' }])
    setFull(false)
    expect(site.states).toEqual({ a: 'active+', b: 'active+' })
  })
})

describe('limits', () => {
  test('ids that were seen once expire after a day, and established devices stay', () => {
    const site = new Site()
    const long = site.client('long')
    for (const id of ['once', 'twice']) site.client(id).publish('t').close()
    site.advance(40_000)
    site.client('twice').close()
    long.close()
    site.skip(600_000)
    expect(Object.keys(site.states)).toEqual(['long', 'once', 'twice'])
    site.skip(30 * dayMs)
    expect(Object.keys(site.states)).toEqual(['long', 'twice'])
  })

  test('a user keeps its last id that was seen once, until it has another device', () => {
    const site = new Site({ ann: {} })
    for (const id of ['b', 'a']) site.visit(id, 'ann')
    site.skip(2 * dayMs)
    expect(site.states).toEqual({ a: 'silent' })
    site.logIn('new', 'ann')
    site.advance(20_000)
    expect(site.states).toEqual({ new: 'active+' })
  })

  test('a loop over new ids stays within the memory, and pushes out neither real devices nor those of other users', () => {
    const site = new Site({ ann: {}, bob: {} })
    // The list gets 64 KiB.
    site.broker.parts.memory.setLimit(2 * 2 ** 20)
    site.logIn('new', 'bob').close()
    for (const _ of [1, 2]) site.visit('real', 'ann')
    for (let count = 0; count < 800; count++) site.visit(`loop${count}`, 'ann')
    site.logIn('late', 'ann')
    expect(Object.keys(site.states)).toEqual(expect.arrayContaining(['new', 'real', 'late']))
    expect(Object.keys(site.states).filter((id) => /^loop7\d\d/.test(id))).not.toEqual([])
    expect(site.broker.devices.bytes).toBeLessThan(64 * 1024)
    expect(site.log.filter(({ message }) => message.startsWith('the device registry is full'))).toHaveLength(1)
  })
})

describe('events', () => {
  test('tell once of each change of an established device, and cannot be forged', () => {
    const site = new Site()
    const watcher = site.client('watcher').subscribe('$events/#')
    const lamp = site.client('a/lamp').publish('t')
    site.client('once').publish('$events/silent/x').publish('$events/active/x').publish('t').close()
    site.advance(120_000)
    expect(eventsOf(watcher)).toEqual(['$events/silent/a%2Flamp'])
    report(site, lamp, 30)
    expect(eventsOf(watcher)).toEqual(['$events/active/a%2Flamp'])
  })

  test('tell of a device that is locked out, when it has not reported for its time', () => {
    const site = new Site({ locked: meter, watcher: meter })
    const watcher = site.logIn('watcher').subscribe('$events/#')
    site.logIn('locked').publish('t').close()
    site.guess('locked')
    site.advance(30_000)
    expect(eventsOf(watcher)).toEqual([])
    site.advance(90_000)
    expect([site.states.locked, eventsOf(watcher)]).toEqual(['refused', ['$events/silent/locked']])
  })

  test('of many devices are spread over ticks', () => {
    const site = new Site()
    const watcher = site.client('watcher').subscribe('$events/#')
    for (let count = 0; count < 1000; count++) site.client(`d${count}`).publish('t')
    const counts = Array.from({ length: 800 }, () => (site.advance(100), eventsOf(watcher).length))
    expect(counts.reduce((sum, count) => sum + count)).toBe(1000)
    expect(Math.max(...counts)).toBeLessThan(600)
  })
})

describe('attributes', () => {
  test('come from matching messages, which get no recipient by that, and keep their value if it cannot be read', () => {
    let reads = 0
    const valueOf: PayloadAttribute['valueOf'] = (message) => {
      reads++
      return message.payloadLength === 0 ? undefined : 'v'.repeat(message.payloadLength)
    }
    const site = new Site(undefined, { attributes: [{ name: 'fw', filter: parseFilter('+/info').filter, valueOf }] })
    const client = site.client('a').publish('a/other', 'x').publish('a/info', 'x', { qos: 1, messageId: 1 })
    expect([reads, client.takePackets()]).toMatchObject([1, [{ cmd: 'puback', reasonCode: 0x10 }]])
    expect(site.device('a')!.attributes.get('fw')).toBe('v')
    const before = site.written.rows
    client.publish('a/info', 'x').publish('a/info', '')
    expect([site.device('a')!.attributes.get('fw'), site.written.rows]).toEqual(['v', before])
    client.publish('a/info', 'x'.repeat(1000)).close()
    expect(site.device('a')!.attributes.get('fw')).toHaveLength(256)
  })

  test('of a user apply to its later devices, unless these have their own', () => {
    const site = new Site({ ann: {} })
    const { devices } = site.broker
    devices.setAttributes(
      { ...anonymous('ann'), user: 'ann' },
      new Map([
        ['__proto__', 'p'],
        ['site', 'north'],
      ]),
    )
    site.logIn('one', 'ann')
    devices.setAttributes({ ...anonymous('one'), user: 'ann' }, new Map([['site', 'south']]))
    expect([...site.device('one')!.attributes]).toEqual([
      ['__proto__', 'p'],
      ['site', 'south'],
    ])
    const before = site.written.rows
    devices.setUserAttributes('ann', undefined, new Map([['site', 'north']]))
    expect(site.written.rows).toBe(before)
  })

  test.each<[string, [string, string][]]>([
    [': a name must', [['', 'x']]],
    ['a: a value may', [['a', 'x'.repeat(257)]]],
    ['a: U+0001', [['a', '\u0001']]],
    ['a32: a device or user may have at most 32', Array.from({ length: 33 }, (_, at) => [`a${at}`, ''])],
  ])('are refused with "%s"', (start, changes) => {
    const { devices } = new Site().broker
    expect(devices.setUserAttributes('ann', undefined, new Map(changes))?.slice(0, start.length)).toBe(start)
    expect(devices.userAttributes('ann', undefined).size).toBe(0)
  })

  test('that were removed do not pile up', () => {
    const { devices } = new Site().broker
    for (let at = 0; at < 1000; at++)
      devices.setUserAttributes(
        'ann',
        undefined,
        new Map([
          [`a${at}`, 'x'],
          [`a${at - 1}`, undefined],
        ]),
      )
    expect([...devices.userAttributes('ann', undefined).keys()]).toEqual(['a999'])
    expect(devices.bytes).toBeLessThan(2000)
  })
})

describe('everyday clients', () => {
  test('a device that reports only on a forbidden topic is refused, with the topic and a remedy', () => {
    const site = new Site(undefined, {}, { hooks: { authorizePublish: (_, { topic }) => topic === 't' } })
    const fresh = site.client('fresh').publish('wrong')
    site.client('updated').publish('t').publish('wrong').close()
    site.advance(3000)
    expect(site.states).toEqual({ fresh: 'refused+', updated: 'active' })
    expect(site.device('fresh')!.lastRefusal!.reason).toMatch(/^wrong: /)
    site.skip(60_000)
    fresh.publish('t')
    expect(site.states).toEqual({ fresh: 'active+', updated: 'refused' })
  })
})
