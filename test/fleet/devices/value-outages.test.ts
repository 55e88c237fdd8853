import { expect, test } from 'vitest'
import { deviceAlarms, gatewayAlarms, valueAlarms } from '../../../src/admin/alarms/devices.ts'
import { Census } from '../../../src/fleet/devices/census.ts'
import type { Device } from '../../../src/fleet/devices/device.ts'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import { dayMs, Site } from './kit.ts'

const textsOf = ({ outages, lostGateways, valueOutages }: Census): string[] =>
  [...deviceAlarms(outages), ...gatewayAlarms(lostGateways), ...valueAlarms(valueOutages)].map(({ text }) =>
    text.replace(/: see .*/, ''),
  )

/** Devices with a limit of one day. */
type Part = readonly [count: number, site: string | undefined, daysWithoutMessage: number, more?: Partial<Device>]

function scan(parts: readonly Part[]): Census {
  const census = new Census({ wall: () => 0 })
  for (const [count, value, days, more] of parts) {
    const lastMessageMs = -days * dayMs
    const silentSinceMs = days >= 1 ? lastMessageMs + dayMs : undefined
    const alarmValues = value === undefined ? [] : [{ attribute: 'site', value }]
    const state = days >= 1 ? 'silent' : 'active'
    const device = { state, groups: [], isEstablished: true, lastMessageMs, silentSinceMs, alarmValues, ...more }
    for (let at = 0; at < count; at++) census.visited(device as Device)
  }
  census.scanEnded()
  return census
}

const others: Part = [152, 'north', 0]
const quarry = (silent: number, of: number): string => `${silent} of ${of} devices with site "quarry" are silent`
const sixSites = ['a', 'b', 'c', 'd', 'e', 'f']

test.for<[string, Part[], string[]]>([
  ['a small site', [[8, 'quarry', 1.5]], [quarry(8, 8)]],
  [
    '5 of 8',
    [
      [5, 'quarry', 1.5],
      [3, 'quarry', 0],
    ],
    [quarry(5, 8)],
  ],
  [
    '4 of 8',
    [
      [4, 'quarry', 1.5],
      [4, 'quarry', 0],
    ],
    [],
  ],
  ['a site with one device', [[1, 'quarry', 1.5]], ['1 of 1 device with site "quarry" is silent']],
  ['a site that has been silent for months', [[8, 'quarry', 100]], [quarry(8, 8)]],
  ['reports that are half an hour late', [[8, 'quarry', 1.02]], []],
  ['devices without a site', [[8, undefined, 1.5]], []],
  ['IDs that were seen once', [[8, 'quarry', 1.5, { isEstablished: false }]], []],
  ['a site that is not installed yet', [[8, 'quarry', 0, { state: 'never-seen' }]], []],
  ['a site that is large enough for the alarm of its group', [[80, 'quarry', 1.5]], [quarry(80, 80)]],
  [
    'a site beside another outage',
    [
      [80, 'quarry', 1.5],
      [30, 'north', 1.5],
    ],
    ['30 of 182 devices without a group have gone silent', quarry(80, 80)],
  ],
  [
    'a locked-out site beside another outage',
    [
      [80, 'quarry', 1.5, { state: 'refused' }],
      [30, 'north', 1.5],
    ],
    ['30 of 182 devices without a group have gone silent', '80 of 80 devices with site "quarry" are locked out'],
  ],
  [
    'the same site in two tenants',
    [
      [3, 'quarry', 1.5, { tenant: 'acme' }],
      [9, 'quarry', 0],
    ],
    ['3 of 3 devices with site "quarry" of tenant acme are silent'],
  ],
  [
    'many sites at once',
    sixSites.map((site) => [8, site, 1.5]),
    [
      '48 of 200 devices without a group have gone silent',
      ...sixSites.map((site) => `8 of 8 devices with site "${site}" are silent`),
    ],
  ],
])('%s', ([, parts, texts]) => {
  expect(textsOf(scan([others, ...parts]))).toEqual(texts)
})

test.for([
  ['New York', "--where 'site=New York' lists"],
  ["x'; rm -r ~", '--where NAME=VALUE lists'],
] as const)('the remedy for the site %s is safe to paste', ([site, words]) => {
  expect(valueAlarms(scan([[3, site, 2]]).valueOutages)[0]!.remedy).toContain(words)
})

test.for([
  [3, 0, ['power', '--state silent']],
  [0, 3, ['credentials', '--state refused']],
  [2, 1, ['credentials', '--state refused', 'power', '--state silent']],
] as const)('the remedy for %i silent and %i locked-out devices names %j', ([silent, refused, words]) => {
  const { valueOutages } = scan([
    [silent, 'quarry', 2],
    [refused, 'quarry', 2, { state: 'refused' }],
  ])
  expect(valueAlarms(valueOutages)[0]!.remedy).toSatisfy(
    (text: string) => text.match(/power|credentials|--state \w+/g)?.join() === words.join(),
  )
})

function start() {
  const site = new Site({ ann: {} }, { alarmBy: ['site'], topics: [new DeviceTopic('z/%d')] })
  const census = new Census(site.broker.parts.clock)
  site.broker.devices.observe(census)
  return { site, census, devices: site.broker.devices }
}

test('devices that have long been silent follow a change of the site of their user', () => {
  const { site, census, devices } = start()
  for (const id of ['a', 'b', 'a', 'b']) site.visit(id, 'ann')
  site.skip(dayMs)
  for (const name of ['quarry', 'harbour']) {
    devices.setUserAttributes('ann', undefined, new Map([['site', name]]))
    site.advance(30_000)
    expect(textsOf(census)).toEqual([`2 of 2 devices with site "${name}" are silent`])
  }
  site.visit('a', 'ann')
  site.advance(30_000)
  expect(textsOf(census)).toEqual([])
})

test('the alarm of a lost gateway names the site of its devices, which has no second alarm', () => {
  const { site, census, devices } = start()
  const gateway = site.logIn('hub', 'ann').subscribe('z/+/set')
  for (const id of ['a', 'b', 'c']) gateway.publish(`z/${id}`, 'x')
  site.advance(20_000)
  for (const id of ['a', 'b', 'c']) devices.setAttributes(site.device(id)!, new Map([['site', 'quarry']]))
  gateway.close()
  site.advance(120_000)
  expect(textsOf(census)).toEqual([expect.stringContaining('gateway for 3 silent devices with site "quarry", and is')])
})
