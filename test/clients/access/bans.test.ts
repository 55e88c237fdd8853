import assert from 'node:assert/strict'
import { expect, test } from 'vitest'
import { addressTest } from '../../../src/admin/sessions/session-filter.ts'
import { networkOf } from '../../../src/clients/connections/address.ts'
import { type Ban, BanIndex, banKey } from '../../../src/clients/access/bans/bans.ts'
import { ReconnectLoops } from '../../../src/clients/access/bans/reconnect-loops.ts'
import { SeededRandom } from '../../support/random.ts'

test.each<readonly [string, string | undefined]>([
  ['10.1.2.3/8', '10.0.0.0/8'],
  ['10.1.2.3/32', '10.1.2.3'],
  ['1.2.3.4/0', '0.0.0.0/0'],
  ['::FFFF:1.2.3.4', '1.2.3.4'],
  ['2001:0DB8:0:0:1::9/65', '2001:db8::/65'],
  ['0:0:0:0:0:0:0:1', '::1'],
  ['10:0:0:100:1:2:3:0', '10::100:1:2:3:0'],
  ['::/0', '::/0'],
  ...['', '1.2.3', '1.2.3.4/33', '::/129', '1.2.3.4/', '1.2.3.4:80', 'host'].map((text) => [text, undefined] as const),
])('the network of "%s" is %s', (text, network) => {
  expect(networkOf(text)).toBe(network)
})

test('the index finds what a search of all bans finds', () => {
  const random = new SeededRandom(1)
  const pick = <T>(...values: T[]): T => values[random.below(values.length)]!
  const address = (): string => pick(`10.0.${random.below(4)}.${random.below(256)}`, `2001:db8:${random.below(9)}::1`)
  const index = new BanIndex()
  let hits = 0
  for (let round = 0; round < 1000; round++) {
    const base = address()
    const range = networkOf(`${base}/${base.includes(':') ? 44 + random.below(85) : 22 + random.below(11)}`)
    const target = {
      client: pick('a', 'b', undefined),
      user: pick('a', '', undefined),
      tenant: pick('n', '', undefined),
    }
    const ban: Ban = {
      ...target,
      address: pick(range, range, undefined),
      reason: '',
      createdMs: 0,
      expiresMs: pick(5, 20, undefined),
    }
    index.set(banKey(ban), ban)
    if (index.byKey.size > 12) index.set(pick(...index.byKey.keys()), undefined)
    const facts = {
      client: pick('a', 'c'),
      user: pick('a', '', undefined),
      tenant: pick('n', '', undefined),
      address: address(),
    }
    const matching = [...index.byKey.values()].filter(
      (one) =>
        (one.expiresMs ?? Infinity) > 10 &&
        (['client', 'user', 'tenant'] as const).every(
          (field) => one[field] === undefined || one[field] === facts[field],
        ) &&
        (one.address === undefined || addressTest(one.address)(`${facts.address}:1`)),
    )
    const found = index.find(facts, 10)
    assert.ok(found ? matching.includes(found) : matching.length === 0, `round ${round}`)
    if (found) hits++
  }
  expect(hits).toBeGreaterThan(100)
  expect(hits).toBeLessThan(900)
})

test('a loop is found among many clients that connect once, in bounded memory', () => {
  const loops = new ReconnectLoops()
  const end = { remote: '', reason: '', isOwn: true }
  for (let at = 0; at < 40_000; at++) {
    loops.ended({ client: `once-${at}` }, end, at)
    if (at % 2000 === 0) loops.ended({ client: 'loop' }, end, at)
  }
  expect(loops.list(40_000)).toMatchObject([{ target: { client: 'loop' }, connections: 20 }])
  expect(loops.size).toBeLessThan(21_000)
  expect(loops.list(700_000)).toEqual([])
})

test('connections that are far apart are no loop', () => {
  const loops = new ReconnectLoops()
  for (let at = 0; at < 100; at++) loops.ended({ client: 'a' }, { remote: '', reason: '', isOwn: true }, at * 5000)
  expect(loops.list(500_000)).toEqual([])
})

test.each([
  ['::/0', '10.0.0.1', false],
  ['::/64', '::ffff:10.0.0.1', false],
  ['::/0', '2001:db8::1', true],
  ['0.0.0.0/0', '10.0.0.1', true],
  ['0.0.0.0/0', '2001:db8::1', false],
])('a ban of %s applies to %s: %s', (range, address, applies) => {
  const index = new BanIndex()
  const ban: Ban = { address: networkOf(range), reason: '', createdMs: 0 }
  index.set(banKey(ban), ban)
  expect(index.find({ address }, 0) === ban).toBe(applies)
})
