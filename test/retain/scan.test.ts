import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { FilterScan } from '../../src/retain/scan.ts'
import { filters, naiveMatches, topicNames } from '../routing/naive.ts'

// Characters that sort before and after the slash.
const names = fc.oneof(
  topicNames,
  fc.string({ unit: fc.constantFrom('a', 'b', '/', '/', '!', '0', '$'), minLength: 1, maxLength: 7 }),
)
const wild = fc.oneof(
  filters,
  fc.constantFrom('a/+/b', 'a/b/#', '+/b/a', 'a/b', '+/b/#', '+/+/b', 'a/+/b/#', '/b/#', 'b!/+', '+/b!/a'),
)

test('a skip moves forward, and misses no match', { tags: 'slow' }, async () => {
  await fc.assert(
    fc.property(wild, names, fc.array(names, { maxLength: 30, size: 'max' }), (filter, name, others) => {
      const scan = new FilterScan(filter)
      for (const other of [name, ...others]) {
        expect(scan.matches(other)).toBe(naiveMatches(filter, other))
        if (scan.matches(other)) expect(scan.start <= other).toBe(true)
      }
      if (scan.matches(name)) return
      const candidate = scan.nextCandidate(name)
      if (candidate !== undefined) expect(candidate >= name).toBe(true)
      for (const other of others)
        if (other > name && scan.matches(other))
          expect(candidate !== undefined && candidate <= other, `to ${other}`).toBe(true)
    }),
    { numRuns: 2000 },
  )
})

for (const [filter, name, candidate] of [
  ['a/+/c', 'a/1/b', 'a/1/c'],
  ['a/+/c', 'a/1/d/x', 'a/10'],
  ['a/+/c', 'b/1/c', undefined],
  ['+/b/c', 'a/b!/c', 'a/b/'],
  ['+/b/c', 'a/b', 'a/b'],
  ['+/b/c', 'a/b/c/d', 'a/b/c0'],
  ['#', '$SYS/x', '%'],
  ['a/b', 'a/c', 'a0'],
] as const)
  test(`"${filter}" skips from "${name}" to ${candidate === undefined ? 'the end' : `"${candidate}"`}`, () => {
    expect(new FilterScan(filter).nextCandidate(name)).toBe(candidate)
  })
