import { expect, test } from 'vitest'
import { loadConfig } from '../../../src/node/config/config.ts'
import { filterWarnings } from '../../../src/node/config/filter-warnings.ts'
import { maxAttributePayloadBytes } from '../../../src/fleet/devices/payload-attributes.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { recordOf } from '../../outputs/payload-record.ts'
import { errorText, load } from './given.ts'

const withValue = (value: string, more = {}): string =>
  JSON.stringify({ devices: { attributes: { fw: { filter: '#', value } } }, ...more })

test('an empty section has the defaults, and a group only what it sets', () => {
  expect(load({ file: 'devices: {}' }).devices).toEqual(defaultDeviceSettings)
  const file =
    'devices: { silentAfter: 15m, identifyBy: user, groups: { staff: { listed: false }, meters: { silentAfter: 2d, identifyBy: client } } }'
  expect(load({ file }).devices).toStrictEqual({
    silentAfterMs: 900_000,
    identifyBy: 'user',
    groups: new Map<string, object>([
      ['staff', { isListed: false }],
      ['meters', { silentAfterMs: 172_800_000, identifyBy: 'client' }],
    ]),
    attributes: [],
    topics: [],
    desired: [],
    alarmBy: [],
  })
})

test.for<[string, string]>([
  ['devices: { silentAfter: 0s }', 'devices.silentAfter: "0s": must be a time like'],
  ['devices: { identifyBy: name }', 'devices.identifyBy: must be client or user'],
  ['devices: { alarmBy: site }', 'devices.alarmBy: '],
  ['devices: { alarmBy: [a, b, c, d, e] }', 'must have at most 4 attributes'],
  ["devices: { alarmBy: [''] }", 'must be a name of 1 to 64 characters'],
  ['devices: { groups: [a] }', 'devices.groups: must be a map of groups by name'],
  ['devices: { groups: { a: { listed: 3 } } }', 'devices.groups.a.listed: must be true or false'],
  ['devices: { groups: { __proto__: {} } }', 'devices.groups.__proto__: is reserved'],
  ["devices: { attributes: { fw: { filter: 'a/#/b', value: payload } } }", 'devices.attributes.fw.filter: '],
  ['devices: { attributes: { fw: { filter: a } } }', 'devices.attributes.fw.value: '],
  [`devices: { attributes: { ${'n'.repeat(65)}: { filter: a, value: text } } }`, 'a name of 1 to 64 characters'],
  ...['a/+', 'a/%d/%d', 'a/dev-%d', 'a/%D', 'a/%d+/%d+', 'a/%d+x'].map((topic): [string, string] => [
    `devices: { topics: ['${topic}'] }`,
    'must contain %d exactly once, as the whole level that names the device',
  ]),
  ["devices: { topics: [{ topic: 'a/b' }] }", 'devices.topics.0.topic: '],
  ["devices: { topics: ['a/#/%d'] }", 'devices.topics.0: "a/#/%d": '],
  ["devices: { topics: ['a/%d+/#'] }", 'cannot have # after %d+'],
  ["devices: { topics: [{ topic: 'a/%d+', except: [set/+] }] }", 'devices.topics.0.except.0: '],
  ["devices: { topics: [{ topic: 'a/%d+', except: set }] }", 'the list except'],
  ["devices: { topics: ['%u/%d'] }", 'cannot contain %c or %u'],
  ["devices: { topics: ['$tenant/a/%d'] }", "must not refer to a tenant's topics"],
  ["devices: { topics: 'a/%d' }", 'must be a list'],
  ["devices: { topics: [{ topic: 'a/%d', silentAfter: soon }] }", 'devices.topics.0.silentAfter: '],
  ["devices: { topics: [{ topic: 'a/%d', grop: b }] }", 'grop'],
  [withValue('payload.'), 'devices.attributes.fw.value: "payload.": is not a valid expression'],
  [withValue('string(time)'), 'devices.attributes.fw.value: cannot use time, item or key'],
  [withValue('levels'), 'devices.attributes.fw.value: must return a string, number or boolean'],
])('%s is refused', ([file, message]) => {
  expect(errorText({ file })).toContain(message)
})

test('the option of a program replaces the section, and its errors name the option', () => {
  const sources = { flags: { config: 'godwit.yaml' }, env: {}, readFile: () => 'devices: { identifyBy: user }' }
  const given = (silentAfter: string) => loadConfig({ ...sources, sections: { devices: { silentAfter } } }).devices
  expect(given('1m')).toEqual({ ...defaultDeviceSettings, silentAfterMs: 60_000 })
  expect(() => given('soon')).toThrow('option devices.silentAfter: "soon": must be a time')
})

test('an entry of topics is a pattern, or a map with a group and a time', () => {
  const file = "devices: { topics: ['a/%d', { topic: '+/%d/#', group: lora, silentAfter: 2h }] }"
  expect(load({ file }).devices!.topics).toMatchObject([
    { filter: 'a/+', groups: [], silentAfterMs: undefined },
    { filter: '+/+/#', groups: ['lora'], silentAfterMs: 7_200_000 },
  ])
})

test('a name of several levels at the end of a pattern causes a warning, unless its entry has except', () => {
  const file = 'devices: { topics: [{ topic: a/%d+, except: [set, bridge/#] }] }'
  expect(load({ file }).devices!.topics).toMatchObject([{ pattern: 'a/%d+', except: ['set', 'bridge/#'] }])
  const topics = ['a/%d+', { topic: 'b/%d+' }, 'c/%d+/state', { topic: 'd/%d+', except: [] }, 'e/%d']
  expect(filterWarnings({ devices: { topics } }).map(([path]) => path.at(-1))).toEqual([0, 1])
})

const padded = (bytes: number): string => '{"fw":"1.2"}'.padEnd(bytes)

test.for<[string, string, string | Uint8Array, string | undefined]>([
  ['a text', 'payload.fw', '{"fw":"1.2"}', '1.2'],
  ['a number', 'payload.fw', '{"fw":1.5}', '1.5'],
  ['a long number', 'payload.sim', '{"sim":8944500102198304826}', '8944500102198304826'],
  ['a boolean', 'payload.ok', '{"ok":false}', 'false'],
  ['a time', 'timestamp(payload.at)', '{"at":"2026-01-02T03:04:05Z"}', '2026-01-02T03:04:05.000Z'],
  ['a whole payload', 'text', '1.10', '1.10'],
  ['a missing field', 'payload.fw', '{}', undefined],
  ['null', 'payload.fw', '{"fw":null}', undefined],
  ['an object', 'payload.fw', '{"fw":{"major":1}}', undefined],
  ['broken JSON', 'payload.fw', '{"fw":', undefined],
  ['binary data', 'payload.fw', Uint8Array.of(0xff, 0, 0xfe), undefined],
  ['an error', 'int(payload.fw)', '{"fw":"x"}', undefined],
  ['an empty payload', 'text', '', undefined],
  ['a value that is too long', 'text', 'x'.repeat(257), undefined],
  ['the largest payload', 'payload.fw', padded(maxAttributePayloadBytes), '1.2'],
  ['a larger payload', 'payload.fw', padded(maxAttributePayloadBytes + 1), undefined],
])('the attribute for %s', ([, value, payload, wanted]) => {
  const [attribute] = load({ file: withValue(value) }).devices!.attributes
  expect(attribute!.valueOf(recordOf(payload).message)?.toString()).toBe(wanted)
})

test('an attribute reads the binary format of its topic', () => {
  const file = withValue('payload.fw', { formats: [{ filter: '#', format: 'cbor' }] })
  const [attribute] = load({ file }).devices!.attributes
  const values = ['a162667707', 'a1626677'].map((hex) => attribute!.valueOf(recordOf(Buffer.from(hex, 'hex')).message))
  expect(values.map((value) => value?.toString())).toEqual(['7', undefined])
})

test.for<[string, unknown[], string | undefined]>([
  ['site/+/info', ['site/%d/data'], 'site/%d/info'],
  ['site/+/info', ['other/%d', { topic: 'site/%d' }], 'site/%d/info'],
  ['north/+/info', ['+/%d/data'], 'north/%d/info'],
  ['+/+/info', ['north/%d/data'], '+/%d/info'],
  ['site/+/info', ['site/%d/data', 'site/%d/info'], undefined],
  ['site/+/info', ['site/%d/#'], undefined],
  ['site/+/#', ['site/%d/data'], undefined],
  ['site/bridge/info', ['site/%d'], undefined],
  ['gateways/+/info', ['site/%d/data'], undefined],
  ['site/+/info', [], undefined],
])('an attribute from %s beside the topics %j lacks the entry %s', ([filter, topics, entry]) => {
  const warning = [['devices', 'attributes', 'fw', 'filter'], expect.stringContaining(`add "${entry}"`)]
  expect(filterWarnings({ devices: { topics, attributes: { fw: { filter } } } })).toEqual(entry ? [warning] : [])
})
