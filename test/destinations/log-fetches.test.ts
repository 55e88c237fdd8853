import { expect, test } from 'vitest'
import { MiB } from '../../src/base/util/units.ts'
import { LogFetches } from '../../src/destinations/log/log-fetches.ts'
import { Slots } from '../../src/destinations/log/slots.ts'

/** A log that was opened at 10 MiB, and has one fetch under way. */
function opened(others: number, next: number) {
  const store = { next: 10 * MiB, fetch() {} }
  const ends: (() => void)[] = []
  const slots = new Slots(8)
  for (let count = 0; count < others; count++) slots.acquire(() => {})
  const fetches = new LogFetches(store, slots, { endOfTurn: (run) => ends.push(run) }, () => {})
  store.next = next
  fetches.isFetched(1)
  return { fetches, endTurn: () => ends.shift()!() }
}

test.each([
  ['a recent message while another log reads', 1, 20, 30, 1000, true],
  ['while no other log reads', 0, 20, 30, 1000, false],
  ['a message from before the start', 1, 9, 30, 1000, false],
  ['an old message', 1, 20, 90, 1000, false],
  ['a large message', 1, 20, 30, MiB, false],
])('whether a read may block: %s', (_, others, atMib, nextMib, bytes, expected) => {
  expect(opened(others, nextMib * MiB).fetches.mayBlockFor(atMib * MiB, bytes)).toBe(expected)
})

test('a log blocks for few reads in each turn', () => {
  const { fetches, endTurn } = opened(1, 30 * MiB)
  for (let turn = 0; turn < 2; turn++) {
    expect(Array.from({ length: 100 }).filter(() => fetches.mayBlockFor(20 * MiB, 1000))).toHaveLength(4)
    endTurn()
  }
})
