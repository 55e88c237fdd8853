import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { OrderedItems } from '../../../src/base/util/ordered-items.ts'

const run = fc.record({
  action: fc.constantFrom('insert', 'insert', 'remove', 'find'),
  first: fc.nat(1000),
  count: fc.nat(600),
  stride: fc.constantFrom(1, 1, 0, -1, 2, 37),
})

test('runs of ascending, repeated and scattered names agree with a map', async () => {
  await fc.assert(
    fc.property(fc.array(run, { minLength: 10 }), (runs) => {
      const items = new OrderedItems()
      const model = new Map<string, { name: string }>()
      for (const { action, first, count, stride } of runs)
        for (let at = 0; at < count; at++) {
          const name = String(10_000 + first + at * stride)
          if (action === 'insert') items.insert(model.set(name, { name }).get(name)!)
          else assert.equal(items.find(name), model.get(name))
          if (action === 'remove' && model.delete(name)) items.remove({ name })
        }
      expect(Array.from(items.all(), ({ name }) => name)).toEqual([...model.keys()].sort())
      expect(items.size).toBe(model.size)
    }),
    { numRuns: 30 },
  )
})
