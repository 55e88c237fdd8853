import { isIP, isIPv4 } from 'node:net'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { isLoopbackAddress, addressKey, parseV4, parseV6 } from '../../../src/clients/connections/address.ts'
import { ConnectionRates } from '../../../src/clients/limits/rates/connection-rates.ts'
import { connectionsDiffer } from './rate-limit-models.ts'

describe('groups clients by address', () => {
  for (const [address, wanted] of [
    ['192.0.2.7', '192.0.2.7'],
    ['::ffff:192.0.2.7', '192.0.2.7'],
    ['::FFFF:c000:207', '192.0.2.7'],
    ['0:0:0:0:0:ffff:192.0.2.7', '192.0.2.7'],
    ['2001:db8:1:2:3:4:5:6', '2001:db8:1:2::/64'],
    ['2001:db8:1:2::', '2001:db8:1:2::/64'],
    ['2001:0DB8:0001:2:ffff:ffff:ffff:ffff', '2001:db8:1:2::/64'],
    ['2001:db8:1:3::1', '2001:db8:1:3::/64'],
    ['fe80::1%eth0', 'fe80:0:0:0::/64'],
    ['::2', '0:0:0:0::/64'],
    ['', 'unknown'],
    ['undefined', 'unknown'],
    ['1.2.3', 'unknown'],
    ['01.2.3.4', 'unknown'],
    ['1::2::3', 'unknown'],
    ['1:2:3:4:5:6:7:8:9', 'unknown'],
    ['1:2:3:4:5:6:7::8', 'unknown'],
    ['::1.2.3.4:5', 'unknown'],
  ] as const)
    test(address, () => expect(addressKey(address)).toBe(wanted))

  for (const [address, wanted] of [
    ['127.0.0.1', true],
    ['127.255.0.9', true],
    ['::1', true],
    ['0:0:0:0:0:0:0:1', true],
    ['::ffff:127.0.0.1', true],
    ['::ffff:7f00:1', true],
    ['::1%lo', true],
    ['128.0.0.1', false],
    ['1.127.0.0', false],
    ['::2', false],
    ['::', false],
    ['127.0.0.1.example.org', false],
    ['127.1', false],
    ['', false],
  ] as const)
    test(`${address} ${wanted ? 'is' : 'is not'} a loopback address`, () =>
      expect(isLoopbackAddress(address)).toBe(wanted))

  test('accepts the same addresses as the parser of Node.js', async () => {
    const part = fc.oneof(
      fc.constantFrom('', '0', '1', 'ffff', '12345', 'g', ':', '1.2.3.4', '256', '::'),
      fc.nat(70_000).map((value) => value.toString(16)),
    )
    const text = fc.oneof(
      fc.ipV4(),
      fc.ipV6(),
      fc.array(part, { maxLength: 9 }).map((parts) => parts.join(':')),
      fc.array(fc.nat(300).map(String), { maxLength: 5 }).map((parts) => parts.join('.')),
    )
    await fc.assert(
      fc.property(text, (address) => {
        expect(parseV4(address) !== undefined).toBe(isIPv4(address))
        expect(parseV6(address) !== undefined).toBe(isIP(address) === 6)
      }),
      { numRuns: 3000 },
    )
  })
})

const limits = { atOnce: 3, perSecond: 2, neighbours: 1000 }

test('limits connections and connection rates; a closed connection makes room', () => {
  const rates = new ConnectionRates({ ...limits, perSecond: 100 })
  expect([1, 2, 3, 4].map(() => rates.open('192.0.2.1', 0))).toEqual([
    undefined,
    undefined,
    undefined,
    'too-many-at-once',
  ])
  expect(rates.open('192.0.2.2', 0)).toBeUndefined()
  rates.close('192.0.2.1')
  expect(rates.open('::ffff:192.0.2.1', 0)).toBeUndefined()
  const quick = new ConnectionRates(limits)
  const come = (nowMs: number): string | undefined => {
    const refusal = quick.open('2001:db8::1', nowMs)
    if (refusal === undefined) quick.close('2001:db8::99')
    return refusal
  }
  expect([0, 0, 0, 499, 500, 500, 5000, 5000, 5000].map(come)).toEqual([
    undefined,
    undefined,
    'too-fast',
    'too-fast',
    undefined,
    'too-fast',
    undefined,
    undefined,
    'too-fast',
  ])
  expect(quick.refused).toMatchObject({ 'too-many-at-once': 0, 'too-fast': 4 })
})

test(
  'allows thousands of clients behind one address, and limits unauthenticated connections and floods',
  { tags: 'slow' },
  () => {
    const rates = new ConnectionRates()
    const address = '192.0.2.1'
    for (let at = 0; at < 8000; at++) expect(rates.open(address, 0)).toBeUndefined()
    for (let at = 0; at < 8000; at++) rates.identified(address)
    for (let at = 0; at < 8192; at++) expect(rates.open(address, 0)).toBeUndefined()
    expect(rates.open(address, 0)).toBe('too-many-before-connect')
    expect(rates.open('192.0.2.2', 0)).toBeUndefined()
    let taken = 0
    for (let ms = 0; ms < 60_000; ms++) {
      rates.identified(address)
      rates.close(address)
      if (rates.open(address, ms) === undefined) taken++
    }
    // The remaining burst, and 500 per second.
    expect(taken).toBe(20_000 - 16_192 + 59.999 * 500 - 0.5)
  },
)

test('exempts loopback addresses', () => {
  const rates = new ConnectionRates(limits)
  for (let times = 0; times < 1000; times++)
    for (const address of ['127.0.0.1', '::1', '::ffff:127.0.0.1']) expect(rates.open(address, 0)).toBeUndefined()
  expect(rates.size).toBe(0)
})

test('limits the table to a hundred thousand addresses, and keeps the limits of active ones', { tags: 'slow' }, () => {
  const rates = new ConnectionRates({ atOnce: 2, perSecond: 5, neighbours: 500 })
  const addressOf = (at: number): string => `10.${(at >> 16) & 255}.${(at >> 8) & 255}.${at & 255}`
  for (let at = 0; at < 2; at++) rates.open('192.0.2.1', 0)
  let refused = 0
  for (let at = 0; at < 100_000; at++) {
    if (rates.open(addressOf(at), 0) !== undefined) refused++
    rates.close(addressOf(at))
  }
  expect(refused).toBe(0)
  expect(rates.size).toBe(500)
  expect(rates.open('192.0.2.1', 0)).toBe('too-many-at-once')
  for (let at = 0; at < 499; at++) expect(rates.open(addressOf(at), 1000)).toBeUndefined()
  // A fleet can have more addresses than the table remembers idle ones.
  expect(rates.open(addressOf(600), 1000)).toBeUndefined()
  expect(rates.size).toBe(501)
})

test('forgets only addresses that are below their limits', { tags: 'slow' }, () => {
  expect(connectionsDiffer(7)).toBeUndefined()
})
