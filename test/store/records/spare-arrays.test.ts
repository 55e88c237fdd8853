import { expect, test } from 'vitest'
import { SpareArrays } from '../../../src/store/records/spare-arrays.ts'

test('an array is taken once, and only for its own length', () => {
  const spares = new SpareArrays()
  const array = spares.take(600)
  spares.give(array)
  expect(spares.take(599)).toHaveLength(599)
  expect(spares.take(600)).toBe(array)
  expect(spares.take(600)).not.toBe(array)
})

for (const [what, lengths] of [
  ['one length', Array.from({ length: 1000 }, () => 1024)],
  ['many lengths', Array.from({ length: 1000 }, (_, at) => 600 + at)],
  ['large arrays', [200_000, 200_000, 300_000]],
] as const)
  test(`at most 256 KiB are kept of ${what}`, () => {
    const spares = new SpareArrays()
    const given = new Set(lengths.map((length) => spares.take(length)))
    for (const array of given) spares.give(array)
    const keptBytes = lengths
      .filter((length) => given.has(spares.take(length)))
      .reduce((sum, length) => sum + length, 0)
    expect(keptBytes).toBeGreaterThan(0)
    expect(keptBytes).toBeLessThanOrEqual(256 * 1024)
  })
