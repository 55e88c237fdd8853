// @run slow
import { afterEach, expect, test, vi } from 'vitest'
import type { DeviceFilter } from '../../../src/admin/api/devices.ts'
import { pagesOf } from '../../../src/admin/api/index.ts'
import { pageQuery } from '../../../src/admin/api/pages.ts'
import { CommandAdmin } from '../../../src/admin/commands/command-admin.ts'
import { DeviceAdmin } from '../../../src/admin/devices/device-admin.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import type { Clock } from '../../../src/base/host.ts'
import { NameLookup } from '../../../src/fleet/commands/recipient-names.ts'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings, type DeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { DeviceView } from '../../../src/fleet/devices/view.ts'
import { Plant } from '../../fleet/commands/delivery/kit.ts'
import { dayMs, Site } from '../../fleet/devices/kit.ts'
import type { InProcessClient } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'

type Query = DeviceFilter & { limit: number; natural?: boolean; descending?: boolean }

afterEach(() => void vi.restoreAllMocks())

class OnlyScans extends DeviceScans {
  override readPage(): Promise<boolean> {
    return Promise.resolve(false)
  }
}

/** @param betweenSteps runs after each step of a request */
function clockOf({ broker }: Site, betweenSteps = (): void => {}): Clock {
  let ms = 0
  const endOfTurn = (run: () => void): void => queueMicrotask(() => (betweenSteps(), run()))
  return { now: () => (ms += 10), wall: () => broker.parts.clock.wall(), every: () => () => {}, endOfTurn }
}

function pageReader(site: Site, query: Query, Scans = DeviceScans, clock = clockOf(site)) {
  const { devices } = site.broker
  const admin = new DeviceAdmin({ devices, clock, store: site.store }, new Scans(devices, clock))
  return (cursor?: string) => admin.list({ sort: 'id', descending: false, ...pageQuery.parse({ cursor }), ...query })
}

const devicePages = (...options: Parameters<typeof pageReader>) => Array.fromAsync(pagesOf(pageReader(...options)))

const hourMs = 3_600_000
const users = {
  ann: { groups: ['a'] },
  bob: { groups: ['a', 'b'] },
  eve: {},
  joe: {},
  'ann-2': {},
  sue: { tenant: 't' },
}
const owners = ['ann', 'bob', 'eve', 'joe']
const topics = [new DeviceTopic('z/%d', 'sensors')]
const variants: Partial<DeviceSettings>[] = [
  { topics, silentAfterMs: hourMs },
  { topics, silentAfterMs: hourMs, groups: new Map([['b', { isListed: false }]]) },
  { silentAfterMs: 5 * hourMs, groups: new Map([['a', { identifyBy: 'user' }]]) },
]
const filters: DeviceFilter[] = [
  {},
  {},
  { state: 'active' },
  { state: 'silent' },
  { state: 'refused' },
  { state: 'never-seen' },
  { group: 'a' },
  { group: '', tenant: '' },
  { tenant: 't' },
]

test.for([1, 2, 3, 4])('pages of devices are those of full scans with seed %i', async (seed) => {
  const random = new SeededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
  const site = new Site(users, variants[0])
  const { devices, parts } = site.broker
  const connected: InProcessClient[] = []
  const act = (): void => {
    const user = pick(owners)
    const id = random.once(4)
      ? pick([user, `mqttjs_000000${owners.indexOf(user)}${random.below(3)}`])
      : `${user}-${pick([1, 2, 3, 10, 20])}`
    const usual = [
      () => site.visit(id, user),
      () => connected.push(site.logIn(id, user, { keepalive: 0 }).subscribe('t')),
      () => connected.shift()?.close(),
      () =>
        site
          .logIn(id, user)
          .publish(`z/s${random.below(12)}`, 'x')
          .close(),
      () => site.suspend(pick([0.4, 0.9]) * hourMs),
      () => site.advance(pick([1000, 30_000])),
    ]
    const rare = [
      () => site.guess(id, user),
      () => devices.remove({ id, user, tenant: undefined }),
      () => devices.configure({ ...defaultDeviceSettings, ...pick(variants) }),
      () => random.once(4) && parts.accounts.remove(user),
      () => site.suspend(6 * dayMs),
    ]
    pick(random.once(5) ? rare : usual)()
  }
  for (let step = 0; step < 60; step++) {
    for (let left = random.below(5); left > 0; left--) act()
    const query = { ...pick(filters), limit: pick([3, 100]), natural: random.once(2), descending: random.once(3) }
    const pages = await devicePages(site, query)
    expect(pages, `step ${step}`).toEqual(await devicePages(site, query, OnlyScans))
    // A dashboard that shows a later page asks for it again and again.
    for (let left = random.below(3); left > 0; left--) act()
    const cursor = pages[0]!.next
    const later = await pageReader(site, query)(cursor)
    expect(later, `later page of step ${step}`).toEqual(await pageReader(site, query, OnlyScans)(cursor))
  }
})

test.for<[string, (site: Site) => void]>([
  ['is removed', ({ broker }) => broker.devices.remove({ id: 'ann-3', user: 'ann', tenant: undefined })],
  ['is identified by its user', ({ broker }) => broker.devices.configure({ ...defaultDeviceSettings, ...variants[2] })],
])('a later page is that of a full scan after a connected device %s', async ([, change]) => {
  const site = new Site(users)
  for (const id of ['ann-1', 'ann-3']) site.logIn(id, 'ann', { keepalive: 0 }).subscribe('t')
  const query = { limit: 1, descending: true }
  const { next } = await pageReader(site, query)()
  change(site)
  for (const limit of [1, 100]) {
    const later = await pageReader(site, { ...query, limit })(next)
    expect(later).toEqual(await pageReader(site, { ...query, limit }, OnlyScans)(next))
  }
})

test('pages count each device once beside other requests and the scan in the background', async () => {
  const site = new Site(undefined, { silentAfterMs: dayMs })
  for (let at = 0; at < 300; at++) site.client(`meter-${at}`).publish('t').close()
  const clock = clockOf(site, () => site.advance(500))
  const total = async (): Promise<number> => (await devicePages(site, { limit: 1000 }, DeviceScans, clock))[0]!.total
  for (let round = 0; round < 4; round++) {
    expect(await Promise.all([total(), total(), total()])).toEqual([300, 300, 300])
    for (let at = 0; at < 40; at++) site.client(`meter-${at}`).publish('t').close()
    if (round % 2 === 1) site.broker.devices.configure({ ...defaultDeviceSettings, silentAfterMs: dayMs })
  }
})

test('a list of devices reads each about once, however many pages it has', async () => {
  const site = new Site(undefined, { silentAfterMs: dayMs })
  for (let at = 0; at < 3000; at++) site.client(`meter-${at}`).publish('t').close()
  await devicePages(site, { limit: 1000 })
  const read = vi.spyOn(DeviceView.prototype, 'deviceOfRow')
  const pages = await devicePages(site, { limit: 200, natural: true })
  expect(pages.flatMap(({ items }) => items.map(({ id }) => id))).toEqual(
    Array.from({ length: 3000 }, (_, at) => `meter-${at}`),
  )
  expect(read.mock.calls.length).toBeLessThan(2 * 3000)
})

test('pages have users whose long names differ only at the end', async () => {
  const names = Array.from({ length: 20 }, (_, at) => `${'x'.repeat(400)}!${at}`)
  const site = new Site(Object.fromEntries(names.map((name) => [name, {}])))
  const pages = await devicePages(site, { limit: 3 })
  expect(pages.flatMap(({ items }) => items.map(({ id }) => id)).sort()).toEqual(names.sort())
})

test.for([{}, { natural: true }, { status: 'waiting' }, { status: 'sent' }, { result: 'failed' }] as const)(
  'pages of recipients are those of full scans, and read few names, with %j',
  async (filter) => {
    const plant = new Plant(Object.fromEntries(Array.from({ length: 2700 }, (_, at) => [`pump-${at}`, {}])))
    for (const user of ['pump-7', 'pump-1900']) plant.visit('same-id', user)
    for (const user of ['pump-8', 'pump-2000']) plant.logIn(user).subscribe(`set/${user}`, 1)
    const command = plant.command('off', {}, () => true)
    const { commands, devices } = plant.broker
    const clock = clockOf(plant)
    const admin = new CommandAdmin({ commands, devices, store: plant.store, clock }, new DeviceScans(devices, clock))
    const pages = (isShown?: () => boolean) =>
      Array.fromAsync(
        pagesOf((cursor?: string) =>
          admin.devices(command, { ...pageQuery.parse({ limit: 300, cursor }), ...filter }, isShown),
        ),
      )
    const chunksRead = vi.spyOn(NameLookup.prototype, 'all')
    const actual = await pages()
    expect(chunksRead.mock.calls.length).toBeLessThanOrEqual(2 * Math.ceil(2700 / 256))
    expect(actual).toEqual(await pages(() => true))
  },
)
