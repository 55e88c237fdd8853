import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { PagedArray } from '../../src/store/paged-array.ts'

const commands = <T>(argument: fc.Arbitrary<T>) =>
  fc.array(fc.record({ do: fc.constantFrom('set', 'set', 'delete', 'clear'), it: argument }), { maxLength: 60 })

describe('PagedArray', () => {
  // Adjacent keys, keys on different pages, and keys of more than 32 bits.
  const number = fc.oneof(
    fc.nat(600),
    fc.nat(5).map((n) => 2 ** 32 + n * 256),
    fc.nat(3),
  )

  test('behaves like a map', async () => {
    await fc.assert(
      fc.property(commands(number), (steps) => {
        const numbered = new PagedArray<{ at: number }>()
        const map = new Map<number, { at: number }>()
        for (const [at, { do: what, it }] of steps.entries()) {
          if (what === 'set') {
            numbered.set(it, { at })
            map.set(it, { at })
          } else {
            numbered.delete(it)
            map.delete(it)
          }
          expect(numbered.get(it)).toEqual(map.get(it))
          expect([...numbered.values()].length).toBe(map.size)
        }
        for (const [key, value] of map) expect(numbered.get(key)).toEqual(value)
        expect(Array.from(numbered.values(), ({ at }) => at).sort()).toEqual(
          Array.from(map.values(), ({ at }) => at).sort(),
        )
      }),
      { numRuns: 300 },
    )
  })
})
