import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { noPage, type QueueEntryPage, pageSlots, QueueEntryPages, slotsFor } from '../../src/store/queue-entry-pages.ts'

describe('QueueEntryPages', () => {
  test.each([
    [0, 4],
    [1, 4],
    [4, 4],
    [5, 8],
    [16, 16],
    [17, 32],
    [5_000_000, 8_388_608],
  ] as const)('a queue of %i has %i', (length, slots) => expect(slotsFor(length)).toBe(slots))

  test('blocks do not overlap, contain zeros, and are reused', async () => {
    const block = fc.record({ length: fc.oneof(fc.integer({ min: 1, max: 40 }), fc.constant(3000)), ends: fc.nat(8) })
    await fc.assert(
      fc.property(fc.array(block, { maxLength: 400 }), (steps) => {
        const slots = new QueueEntryPages()
        const held: { page: QueueEntryPage; first: number; count: number; mark: number }[] = []
        const check = ({ page, first, count }: (typeof held)[number], expected: number) => {
          const slots = Array.from({ length: count }, (_, at) => first + at)
          const is = slots.every(
            (at) => page.entries[at] === expected && page.lsn(at) === expected && page.expiry(at) === expected,
          )
          expect(is, `places ${first} to ${first + count} are ${expected}`).toBe(true)
        }
        for (const [at, { length, ends }] of steps.entries()) {
          const count = slotsFor(length)
          const page = slots.page(count)
          const taken = { page, first: page.take(), count, mark: at + 1 }
          check(taken, 0)
          for (let slot = taken.first; slot < taken.first + count; slot++) {
            page.entries[slot] = taken.mark
            page.setLsn(slot, taken.mark)
            page.setExpiry(slot, taken.mark)
          }
          held.push(taken)
          if (ends > 4) continue
          const [over] = held.splice(ends % held.length, 1)
          check(over!, over!.mark)
          over!.page.release(over!.first)
        }
        for (const one of held) check(one, one.mark)
      }),
      { numRuns: 60 },
    )
  })

  test('released blocks are used before new pages', () => {
    const slots = new QueueEntryPages()
    const blocks = Array.from({ length: pageSlots / 4 }, () => {
      const page = slots.page(4)
      return { page, first: page.take() }
    })
    expect(new Set(blocks.map(({ page }) => page)).size).toBe(1)
    const next = slots.page(4)
    expect(next).not.toBe(blocks[0]!.page)
    next.release(next.take())
    for (const { page, first } of blocks.slice(0, 2)) page.release(first)
    // One empty page is kept.
    expect([next, blocks[0]!.page]).toContain(slots.page(4))
  })

  test('copying includes entries, lsns and expiries', () => {
    const slots = new QueueEntryPages()
    const from = slots.page(4)
    const first = from.take()
    from.entries.set([1, 2, 3, 4], first)
    from.setLsn(first + 1, 2 ** 40)
    const to = slots.page(8)
    const at = to.take()
    from.copy(first, 4, to, at)
    expect([...to.entries.subarray(at, at + 8)]).toEqual([1, 2, 3, 4, 0, 0, 0, 0])
    expect([to.lsn(at), to.lsn(at + 1), to.expiry(at + 1)]).toEqual([0, 2 ** 40, 0])
    expect([noPage.lsn(0), noPage.expiry(0)]).toEqual([0, 0])
  })
})
