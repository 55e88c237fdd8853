import { expect, test } from 'vitest'
import { deviceAlarms } from '../../../src/admin/alarms/devices.ts'
import { deviceMetrics } from '../../../src/admin/metrics/device-metrics.ts'
import { MetricsText } from '../../../src/admin/metrics/registry.ts'
import { Census, maxCountedGroups } from '../../../src/fleet/devices/census.ts'
import { type Device, noValues } from '../../../src/fleet/devices/device.ts'

const hourMs = 3_600_000

/** Devices with a limit of one day. */
interface Part extends Partial<Device> {
  readonly count: number
  /** The hour of the last message of each. Default: they report. */
  readonly last?: (at: number) => number
}

function fleet() {
  let nowMs = 0
  const census = new Census({ wall: () => nowMs })
  /** Scans at that hour. @returns the texts of the alarms */
  const scan = (hour: number, ...parts: Part[]): string[] => {
    nowMs = hour * hourMs
    for (const { count, last, ...fields } of parts)
      for (let at = 0; at < count; at++) {
        const lastMessageMs = Math.min(nowMs, last ? last(at) * hourMs : nowMs)
        const isSilent = nowMs >= lastMessageMs + 24 * hourMs
        const silentSinceMs = isSilent ? lastMessageMs + 24 * hourMs : undefined
        const state = isSilent ? 'silent' : 'active'
        const usual = {
          state,
          groups: ['meters'],
          isEstablished: true,
          lastMessageMs,
          silentSinceMs,
          alarmValues: noValues,
        }
        census.visited({ ...usual, ...fields } as Device)
      }
    census.scanEnded()
    return deviceAlarms(census.outages).map(({ text }) => text)
  }
  return { census, scan }
}

const failed = (count: number, more: Partial<Part> = {}): Part => ({ count, last: () => -30, ...more })
const listing = 'have gone silent: see godwit devices ls --state silent'

test.for<[string, Part[], string[]]>([
  ['3 of 5', [{ count: 2 }, failed(3)], [`3 of 5 devices in group meters ${listing} --group meters`]],
  [
    '3 of 5 that are locked out',
    [{ count: 2 }, failed(3, { state: 'refused' })],
    ['3 of 5 devices in group meters are locked out: see godwit devices ls --state refused --group meters'],
  ],
  [
    'silent and locked-out devices',
    [failed(2, { groups: [] }), failed(1, { groups: [], state: 'refused' })],
    [
      '3 of 3 devices without a group have gone silent, of which 1 is locked out: see godwit devices ls --state silent and godwit devices ls --state refused',
    ],
  ],
  ['2 of 2', [failed(2)], []],
  ['3 of 50', [{ count: 47 }, failed(3)], []],
  ['30 of 5,000', [{ count: 4970 }, failed(30)], []],
  ['ids that were seen once', [{ count: 2 }, failed(50, { isEstablished: false })], []],
  ['a fifth that has been silent for months', [{ count: 400 }, { count: 100, last: () => -3000 }], []],
  ['daily reports that are half an hour late', [{ count: 100, last: () => -24.5 }], []],
  ['a fleet that retires 50 devices each day', [{ count: 100 }, { count: 500, last: (at) => -at * 0.48 }], []],
  [
    'an outage beside old silence and unused users',
    [{ count: 10 }, failed(5), { count: 900, last: () => -3000 }, { count: 900, state: 'never-seen' }],
    [`5 of 15 devices in group meters ${listing} --group meters`],
  ],
  [
    'a second outage after one that is not repaired',
    [{ count: 80 }, failed(10), { count: 20, last: (at) => -60 - at }],
    [`10 of 90 devices in group meters ${listing} --group meters`],
  ],
  [
    'devices without a group',
    [{ count: 900 }, failed(3, { groups: [] })],
    [`3 of 3 devices without a group ${listing}`],
  ],
  [
    'the same group in two tenants',
    [{ count: 900, tenant: 'south' }, failed(4, { tenant: 'north' })],
    [`4 of 4 devices in group meters of tenant north ${listing} --group meters --tenant north`],
  ],
  [
    'groups that are too small for an alarm',
    [{ count: 4 }, ...['a', 'b', 'c'].map((group) => failed(2, { groups: [group] }))],
    [`6 of 10 devices ${listing}`],
  ],
  [
    'a name that a shell would interpret',
    [failed(3, { groups: ["a'; b"] })],
    [`3 of 3 devices in group a'; b ${listing} --group 'a'\\''; b'`],
  ],
])('the alarms for %s', ([, parts, texts]) => {
  expect(fleet().scan(0, ...parts)).toEqual(texts)
})

test('500 of 5,000 daily reporters that fail at once raise one alarm, which ends by itself', () => {
  const { scan } = fleet()
  const hours = Array.from({ length: 30 }, (_, at) => at * 4)
  const carrier = { count: 500, last: (at: number) => -24 * (at / 500) }
  expect(hours.filter((hour) => scan(hour, { count: 4500 }, carrier).length > 0)).toEqual([16, 20, 24, 28, 32, 36, 40])
})

test('an alarm does not flap at its threshold, and ends when the devices report again', () => {
  const { scan } = fleet()
  const alarms = [11, 12, 11, 6, 5, 11, 12, 0].map((count) => scan(0, { count: 200 - count }, failed(count)).length)
  expect(alarms).toEqual([0, 1, 1, 1, 0, 0, 1, 0])
})

test('the metrics count a device in each of its groups, and once in the total', async () => {
  const { census, scan } = fleet()
  const samples = async () => {
    const text = new MetricsText()
    text.add(deviceMetrics, census.counts)
    return (await text.text()).split('\n').filter((line) => /^godwit.* [1-9]/.test(line))
  }
  expect(await samples()).toEqual([])
  scan(0, { count: 3, groups: ['a', 'b"', 'a'] }, { count: 1, groups: ['a'], tenant: 't' }, failed(2, { groups: [] }))
  expect(await samples()).toEqual([
    'godwit_fleet_devices{state="active"} 4',
    'godwit_fleet_devices{state="silent"} 2',
    'godwit_devices{state="active",group="a"} 4',
    'godwit_devices{state="active",group="b\\""} 3',
    'godwit_devices{state="silent",group=""} 2',
  ])
})

test('with a group for each device, the largest groups are counted, and an outage is still found', () => {
  const { census, scan } = fleet()
  const own = Array.from({ length: 11_000 }, (_, at) => failed(1, { groups: [`customer-${at}`] }))
  expect(scan(0, { count: 5 }, ...own)).toEqual([`11000 of 11005 devices ${listing}`])
  const { groups, all } = census.counts!
  expect([groups.size, groups.get('meters')?.active, all.silent]).toEqual([maxCountedGroups, 5, 11_000])
})
