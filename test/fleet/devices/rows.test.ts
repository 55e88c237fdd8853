import { expect, test } from 'vitest'
import { settingsFor } from '../../../src/fleet/devices/groups.ts'
import { deviceKey, nameOf } from '../../../src/fleet/devices/keys.ts'
import { LazyRow } from '../../../src/fleet/devices/lazy-row.ts'
import { mergeDisconnects, mergeRows } from '../../../src/fleet/devices/merge.ts'
import {
  credentialsIn,
  decodeRow,
  decodeValidRow,
  type DeviceRow,
  emptyRow,
  encodeRow,
} from '../../../src/fleet/devices/row.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { authenticationMethods } from '../../../src/fleet/devices/states.ts'
import { SeededRandom } from '../../support/random.ts'

/** Few different values, so that ties are frequent. */
function randomRow(random: SeededRandom): DeviceRow {
  const text = (): string => ['', 'a', '=b', 'ü\n'][random.below(4)]!
  const time = (): number => [0, 1, 1_800_000_000_000, 1_800_000_000_001][random.below(4)]!
  const flag = (): boolean => random.once(2)
  const some = <T>(make: () => T): T[] => Array.from({ length: random.below(4) }, make)
  const ending = () => ({ atMs: time() + 1, remote: text(), reason: text() })
  const certificate = flag() ? { fromMs: random.below(2) * 1000, expiresMs: Date.UTC(flag() ? 2030 : 9999) } : undefined
  const newPasswordOf = text() || undefined
  const authentication = newPasswordOf ? 'password' : [undefined, ...authenticationMethods][random.below(5)]
  const fingerprint = authentication && flag() ? (flag() ? '-' : 'A').repeat(43) : undefined
  const earlier = fingerprint && flag() ? `,${'_'.repeat(43)}:zz`.repeat(1 + random.below(2)) : undefined
  const credentials = { newPasswordOf, certificate, authentication, fingerprint, earlier }
  const process = { node: text(), run: time(), isOpen: flag(), isTool: flag(), ...credentials }
  return {
    removedMs: random.once(4) ? time() : 0,
    account: text(),
    isEstablished: flag(),
    firstConnectMs: time(),
    lastMessageMs: time(),
    firstDeniedMs: time(),
    silentEventMs: time(),
    activeEventMs: time(),
    connection: flag()
      ? { stampMs: time(), atMs: time(), ...process, client: text(), remote: text(), groups: some(text) }
      : undefined,
    disconnects: mergeDisconnects(some(ending), []),
    refusal: flag() ? { ...ending(), remedy: text() || undefined, isOwn: flag() } : undefined,
    ...(flag() && { report: { gateway: text(), atMs: time(), kind: 'mqtt', client: text(), topic: text() } }),
    attributes: ['__proto__', 'fw', 'site']
      .filter(flag)
      .map((name) => ({ name, atMs: time(), value: flag() ? text() : undefined })),
  }
}

test('a row survives its encoding, and a merge depends neither on the order nor on repeats', () => {
  for (let seed = 1; seed <= 1000; seed++) {
    const random = new SeededRandom(seed)
    const [a, b, c] = [randomRow(random), randomRow(random), randomRow(random)]
    expect(decodeRow(encodeRow(a)), `seed ${seed}`).toEqual(a)
    const orders = [
      [a, b, c],
      [c, b, a],
      [b, a, c, a, b],
      [a, mergeRows(c, b)],
    ]
    const results = new Set(orders.map((rows) => encodeRow(rows.reduce(mergeRows))))
    expect(
      [...results].map((text) => decodeValidRow(text) !== undefined),
      `seed ${seed}`,
    ).toEqual([true])
  }
})

test('a certificate is in the field in which 0.8.0 keeps any text, and other rows have no such field', () => {
  const connection = {
    stampMs: 1,
    atMs: 1,
    node: '',
    run: 1,
    isOpen: true,
    isTool: false,
    client: '',
    remote: '',
    groups: [],
  }
  const furtherFields = (more: object) =>
    encodeRow({ ...emptyRow, connection: { ...connection, ...more } })
      .split('\u0001')
      .slice(12)
  const certificate = { fromMs: 10_000, expiresMs: 36_000 }
  const cases = [{}, { newPasswordOf: 'id' }, { certificate }, { newPasswordOf: 'id', certificate }]
  expect(cases.map(furtherFields)).toEqual([[], ['id'], ['.a.10'], ['id.a.10']])
  // 0.8.0 keeps the text before the first dot, and still recognizes the id of a password change if nothing follows it.
  const later = [
    { authentication: 'password' },
    { authentication: 'password', newPasswordOf: 'id' },
    { authentication: 'password', newPasswordOf: 'id', fingerprint: 'F-_' },
    { authentication: 'certificate', fingerprint: 'F', certificate },
    { authentication: 'certificate', fingerprint: 'F', earlier: ',E:10', certificate },
  ]
  expect(later.map(furtherFields)).toEqual([['~p'], ['id'], ['id~pF-_'], ['~cF.a.10'], ['~cF,E:10.a.10']])
  expect(['', '.a.10', 'id.a.10'].map((text) => credentialsIn(text).authentication)).toEqual([
    undefined,
    undefined,
    'password',
  ])
})

const empty = encodeRow(emptyRow)
test.each(['', 'x', `${empty}\u0001`, `Z${empty}`, `0${empty}`, `zzzzzzzzzzzz${empty}`, `${empty}a\u0002`])(
  '%j is no valid row',
  (text) => expect(decodeValidRow(text)).toBeUndefined(),
)

test.each([
  { id: 'a', user: undefined, tenant: undefined },
  { id: 'a', user: 'a', tenant: undefined },
  { id: 'a', user: 'b', tenant: 'north' },
])('a key has the name %j', (name) => expect(nameOf(deviceKey(name))).toEqual(name))

test('long ids are cut, stay different, and name their device', () => {
  const keys = ['1', '2'].map((end) => deviceKey({ id: 'x'.repeat(60_000) + end, user: 'u', tenant: undefined }))
  expect([new Set(keys).size, nameOf(keys[0]!).id.length]).toEqual([2, 256])
  expect(keys.map(nameOf).map(deviceKey)).toEqual(keys)
})

test.each([
  [[], { identifyBy: 'client', silentAfterMs: 86_400_000, isListed: true }],
  [['fast'], { identifyBy: 'user', silentAfterMs: 5, isListed: true }],
  [['fast', 'slow'], { identifyBy: 'user', silentAfterMs: 9, isListed: true }],
  [['people', 'slow', 'other'], { identifyBy: 'client', silentAfterMs: 9, isListed: false }],
])('the groups %j have the settings %j', (names, settings) => {
  const groups = new Map([
    ['fast', { silentAfterMs: 5, identifyBy: 'user' as const }],
    ['slow', { silentAfterMs: 9, identifyBy: 'client' as const }],
    ['people', { isListed: false }],
  ])
  expect(settingsFor({ ...defaultDeviceSettings, groups }, names)).toEqual(settings)
})

test('a lazy row has the fields and attributes of the decoded one', () => {
  const fieldsOf = (lazy: object, plain: object) =>
    Object.fromEntries(Object.keys(plain).map((key) => [key, Reflect.get(lazy, key)]))
  for (let seed = 1; seed <= 200; seed++) {
    const row = randomRow(new SeededRandom(seed))
    const lazy = new LazyRow(encodeRow(row))
    const connection = lazy.connection && fieldsOf(lazy.connection, row.connection!)
    expect({ ...fieldsOf(lazy, row), connection }, `seed ${seed}`).toEqual(row)
    for (const { name, value } of row.attributes)
      expect([lazy.attribute(name), lazy.attribute(`${name}?`)]).toEqual([value, undefined])
  }
  expect(fieldsOf(new LazyRow(''), emptyRow)).toEqual(emptyRow)
})
