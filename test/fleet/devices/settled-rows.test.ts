import { afterEach, expect, test, vi } from 'vitest'
import { Census } from '../../../src/fleet/devices/census.ts'
import type { Standing } from '../../../src/fleet/devices/device.ts'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings, type DeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { DeviceView } from '../../../src/fleet/devices/view.ts'
import { textCodec } from '../../../src/store/tables/codecs.ts'
import type { InProcessClient } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'
import { dayMs, peerCertificate, Site } from './kit.ts'

const hourMs = 3_600_000
const scanMs = 15_000
const users = { ann: { groups: ['a'] }, bob: { groups: ['a', 'b'] }, eve: {}, joe: { groups: ['b'] }, unused: {} }
const owners = ['ann', 'bob', 'eve', 'joe']
const topics = [new DeviceTopic('z/%d', 'sensors')]
const variants: Partial<DeviceSettings>[] = [
  { topics, silentAfterMs: hourMs, alarmBy: ['site'] },
  { topics, silentAfterMs: dayMs, groups: new Map([['b', { silentAfterMs: 2 * hourMs }]]) },
  { topics, silentAfterMs: hourMs, groups: new Map([['b', { isListed: false }]]) },
  { silentAfterMs: 5 * hourMs, alarmBy: ['site'], groups: new Map([['a', { identifyBy: 'user' }]]) },
]

const certificates = await Promise.all([1, 4, 12, 30].map((days) => peerCertificate(1000, days * dayMs)))

afterEach(() => void vi.restoreAllMocks())

/** Also shows the periods, of which an outage tells little. */
class DetailedCensus extends Census {
  standings: Record<string, number> = {}
  #next: Record<string, number> = {}

  override counted(standing: Standing, count: number): void {
    super.counted(standing, count)
    const key = `${standing.groups.join()} ${standing.state} ${standing.period} ${standing.isCertificateExpiring} ${JSON.stringify(standing.values)}`
    this.#next[key] = (this.#next[key] ?? 0) + count
  }

  override scanEnded(): void {
    super.scanEnded()
    this.standings = this.#next
    this.#next = {}
  }
}

/** @returns the results of the scans after each step. The rows have the time of each event */
function history(seed: number): object[] {
  const random = new SeededRandom(seed)
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
  const site = new Site(users, variants[0])
  const { devices, parts } = site.broker
  const census = new DetailedCensus(parts.clock)
  devices.observe(census)
  const connected: InProcessClient[] = []
  const act = (): void => {
    const user = pick(owners)
    const names = Array.from({ length: 10 }, (_, at) => `${user}-${at}`)
    const id = random.once(6)
      ? pick([user, `mqttjs_000000${owners.indexOf(user)}${random.below(3)}`])
      : pick(names.slice(0, 6))
    const name = { id, user, tenant: undefined }
    const usual = [
      () => site.visit(id, user),
      () => site.logIn(id, user).close(),
      () => connected.push(site.logIn(id, user, { keepalive: 0 }).subscribe('t')),
      () => site.present(pick(certificates), id, user).close(),
      () => connected.push(site.present(pick(certificates), id, user)),
      () => connected.shift()?.close(),
      () =>
        site
          .logIn(id, user)
          .publish(`z/${pick(names)}`, 'x')
          .publish(`z/${pick(names)}`, 'x')
          .close(),
      () => site.suspend(pick([0.1, 0.4, 0.9, 3]) * hourMs),
    ]
    const rare = [
      () => site.guess(id, user),
      () => devices.remove(name),
      () => devices.setAttributes(name, new Map([['site', id]])),
      () => devices.setUserAttributes(user, undefined, new Map([['site', random.once(2) ? id : undefined]])),
      () => devices.configure({ ...defaultDeviceSettings, ...pick(variants) }),
      () => random.once(2) && parts.accounts.remove(user),
      () => site.suspend(pick([0.6, 1.1, 6]) * dayMs),
    ]
    pick(random.once(5) ? rare : usual)()
  }
  return Array.from({ length: 100 }, () => {
    for (let left = random.below(5); left > 0; left--) act()
    site.advance(2 * scanMs)
    const { standings, counts } = census
    const rows = Object.fromEntries(site.store.table('devices', textCodec))
    return { standings, counts, rows, outages: new Set(census.outages), lost: new Set(census.lostGateways) }
  })
}

function compare(seed: number): void {
  const actual = history(seed)
  vi.spyOn(DeviceView.prototype, 'walkUnsettled').mockImplementation(function* (this: DeviceView, visitor, items) {
    yield* this.walk(visitor, items)
    return () => expect.unreachable()
  })
  const wanted = history(seed)
  vi.restoreAllMocks()
  for (const [step, one] of wanted.entries()) expect(actual[step], `seed ${seed}, step ${step}`).toEqual(one)
}

test.for([1, 2, 3])('counts, events and rows are those of full scans with seed %i', { tags: ['slow'] }, compare)

test('counts, events and rows are those of full scans with many seeds', { tags: ['full'], timeout: 300_000 }, () => {
  for (let seed = 4; seed <= 40; seed++) compare(seed)
})

test('a scan reads only the rows that have changed or are due', () => {
  const site = new Site(undefined, { silentAfterMs: hourMs })
  const census = new Census(site.broker.parts.clock)
  site.broker.devices.observe(census)
  for (let at = 0; at < 400; at++) site.visit(`meter-${at % 200}`)
  site.advance(3 * scanMs)
  const read = vi.spyOn(DeviceView.prototype, 'deviceOfRow')
  site.skip(hourMs / 2)
  expect([read.mock.calls.length, census.counts!.all.active]).toEqual([0, 200])
  site.visit('meter-7')
  site.advance(3 * scanMs)
  expect(read.mock.calls.map(([{ id }]) => id)).toEqual(['meter-7', 'meter-7'])
  site.skip(hourMs / 2)
  expect(census.counts!.all).toMatchObject({ active: 1, silent: 199 })
})
