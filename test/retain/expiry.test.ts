import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { ExpiryHeap } from '../../src/retain/expiry.ts'
test('the heap returns the earliest expiry, whatever was removed', async () => {
  const step = fc.record({ remove: fc.boolean(), which: fc.nat(40), time: fc.nat(100) })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), (steps) => {
      const heap = new ExpiryHeap<{ heapIndex: number; time: number }>()
      const naive: { heapIndex: number; time: number }[] = []
      for (const { remove, which, time } of steps) {
        if (remove && naive.length > 0) heap.remove(naive.splice(which % naive.length, 1)[0]!)
        else {
          const item = { heapIndex: -1, time }
          naive.push(item)
          heap.add(item, time)
        }
        const first = Math.min(...naive.map((item) => item.time))
        expect(heap.firstExpired(Infinity)?.time ?? Infinity).toBe(first)
        expect(heap.firstExpired(first - 1)).toBeUndefined()
      }
    }),
  )
})
