import { encode } from 'cborg'
import { expect, test } from 'vitest'
import { cborFormat } from '../../../src/payloads/formats/formats.ts'
import { toJson } from '../../../src/payloads/expressions/json.ts'

const tagged = (tag: number, value: unknown): string =>
  toJson(cborFormat().decode(Buffer.from([0xc0 + tag, ...encode(value)])))

test.each([
  ['2016-12-31T23:59:60Z', '2017-01-01T00:00:00.000Z'],
  ['2028-02-29T01:00:00.123456789+01:30', '2028-02-28T23:30:00.123456789Z'],
  ['0001-01-01T00:00:00Z', '0001-01-01T00:00:00.000Z'],
])('the time %s is %s', (text, time) => expect(tagged(0, text)).toBe(`"${time}"`))

test.each([
  '2026-02-30T00:00:00Z',
  '2026-02-29T00:00:00Z',
  '2026-04-31T00:00:00Z',
  '2026-01-01T25:00:00Z',
  '2026-01-01T00:00:00',
])('the time %s is refused', (text) => expect(() => tagged(0, text)).toThrow('tag 0 needs a valid time'))

test.each([
  [27_315, -2, '273.15'],
  [-1500, -3, '-1.5'],
  [0, 9999, '0'],
  [6022, 20, '6.022e+23'],
  [10n ** 19n, -20, '0.1'],
  [2n ** 63n - 1n, 0, '9223372036854775807'],
  [-90_071_992_547_409_930n, -1, '-9007199254740993'],
  [900_719_925_474_099_301n, 1, '9007199254740993010'],
  [2n ** 63n - 1n, -2, '"9223372036854775807e-2"'],
  [1, 9999, '"1e9999"'],
  [-1, -9999, '"-1e-9999"'],
  [1, 2n ** 64n - 1n, '"1e18446744073709551615"'],
])('the decimal fraction %s × 10^%s is %s', (mantissa, exponent, text) =>
  expect(tagged(4, [exponent, mantissa])).toBe(text),
)
