import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Timed, TimingWheel } from '../../src/sessions/wheel.ts'

const turnMs = 51_200

/** An item whose deadline may change during its callback. */
class Item implements Timed {
  dueMs = Infinity
  tick = -1
  calls: number[] = []
  then: ((nowMs: number) => void) | undefined = undefined

  constructor(readonly waitsLong = false) {}

  due(nowMs: number): void {
    this.calls.push(nowMs)
    this.then?.(nowMs)
  }
}

describe('a timing wheel', () => {
  test.each<[name: string, at: number, advances: number[], called: number[]]>([
    ['not before its time', 1000, [999], []],
    ['in the tick of its time', 1000, [1000], [1000]],
    ['two ticks late at most', 1001, [1099, 1100], [1100]],
    ['what is past, in the next tick', -5, [50, 100], [100]],
    ['what is now, in the next tick', 0, [0, 99, 100], [100]],
    ['once', 1000, [1000, 2000, 60_000, 120_000], [1000]],
    ['behind a whole turn', turnMs + 1000, [turnMs, turnMs + 999, turnMs + 1000], [turnMs + 1000]],
    ['behind many turns', 10 * turnMs, [3 * turnMs, 10 * turnMs - 1, 10 * turnMs], [10 * turnMs]],
    ['after a day without a tick', 1000, [86_400_000], [86_400_000]],
    ['not after a day, when it waits for the day after', 2 * 86_400_000, [86_400_000], []],
    ['never', Infinity, [86_400_000], []],
    ['not by a clock that goes back', 1000, [900, 100, 999], []],
  ])('calls %s', (_name, at, advances, called) => {
    const wheel = new TimingWheel(0)
    const item = new Item()
    wheel.schedule(item, at)
    for (const nowMs of advances) wheel.advance(nowMs)
    expect(item.calls).toEqual(called)
  })

  test.each([40_000, 200_000])('keeps the order of deadlines, also of moved ones, over a pause of %d ms', (pauseMs) => {
    const wheel = new TimingWheel(30_000)
    const called: number[] = []
    for (const atMs of [65_000, 35_000, 60_000, 5000, 40_000, 1000])
      wheel.schedule(
        wheel.at(31_000, () => called.push(atMs)),
        atMs,
      )
    wheel.advance(30_000 + pauseMs)
    expect(called).toEqual([1000, 5000, 35_000, 40_000, 60_000, 65_000])
  })

  test('an item that moves its deadline at each call is called each time', () => {
    const wheel = new TimingWheel(0)
    const item = new Item()
    item.then = (nowMs) => wheel.schedule(item, nowMs + 30_000)
    wheel.schedule(item, 30_000)
    for (let nowMs = 0; nowMs <= 600_000; nowMs += 100) wheel.advance(nowMs)
    expect(item.calls).toEqual(Array.from({ length: 20 }, (_, n) => (n + 1) * 30_000))
  })

  test('a deadline that moves with every packet needs no new entry', () => {
    const wheel = new TimingWheel(0)
    const item = new Item()
    for (let nowMs = 0; nowMs < 200_000; nowMs += 10) {
      wheel.advance(nowMs)
      wheel.schedule(item, nowMs + 1500)
    }
    expect(item.calls).toEqual([])
    wheel.advance(201_490)
    expect(item.calls).toEqual([201_490])
  })

  test('an item that waits long is not visited in each turn', () => {
    const wheel = new TimingWheel(0)
    const item = new Item(true)
    const ticks = new Set<number>()
    wheel.schedule(item, 7_654_321)
    for (let nowMs = 0; item.tick >= 0; nowMs += 100) {
      ticks.add(item.tick)
      wheel.advance(nowMs)
    }
    expect([ticks.size <= 2, item.calls]).toEqual([true, [7_654_400]])
  })

  test('behaves like a list', async () => {
    await fc.assert(fc.property(fc.nat(300_000), fc.array(step, { maxLength: 80 }), run), { numRuns: 2000 })
  })
})

type Step =
  | { readonly do: 'schedule'; readonly item: number; readonly inMs: number; readonly again: number }
  | { readonly do: 'cancel'; readonly item: number }
  | { readonly do: 'advance'; readonly byMs: number }

const delay = fc.oneof(
  fc.integer({ min: -500, max: 500 }),
  fc.nat(3000),
  fc.integer({ min: turnMs - 300, max: turnMs + 300 }),
  fc.nat(5 * turnMs),
  fc.constant(Infinity),
)

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({ do: fc.constant('schedule' as const), item: fc.nat(7), inMs: delay, again: fc.nat(4000) }),
  },
  fc.record({ do: fc.constant('cancel' as const), item: fc.nat(7) }),
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constant('advance' as const),
      byMs: fc.oneof(
        fc.integer({ min: -200, max: 300 }),
        fc.nat(2000),
        fc.integer({ min: turnMs - 300, max: turnMs + 300 }),
        fc.nat(10 * turnMs),
      ),
    }),
  },
)

/** Each item must be called once per deadline: not before it, and by the next tick after it. */
function run(startMs: number, steps: readonly Step[]): void {
  const wheel = new TimingWheel(startMs)
  let nowMs = startMs
  /** The latest processed tick. The wheel never goes back. */
  let tick = Math.floor(startMs / 100)
  const deadlines = new Map<Item, { dueMs: number; lastTick: number }>()
  const setDeadline = (item: Item, dueMs: number): void => {
    wheel.schedule(item, dueMs)
    // Deadlines that are set during a tick may be processed in this tick or the next one.
    deadlines.set(item, { dueMs, lastTick: Math.max(Math.ceil(dueMs / 100), tick + 1) })
  }
  const items = Array.from({ length: 8 }, (_, at) => new Item(at % 2 === 0))
  for (const it of steps) {
    if (it.do === 'schedule') {
      const item = items[it.item]!
      item.then = (calledMs) => {
        const { dueMs } = deadlines.get(item) ?? expect.fail('called without a wish')
        if (calledMs !== nowMs || dueMs > nowMs)
          expect.fail(`called at ${calledMs}, wished for ${dueMs}, it is ${nowMs}`)
        deadlines.delete(item)
        if (it.again > 2000) setDeadline(item, nowMs + it.again)
      }
      setDeadline(item, nowMs + it.inMs)
    } else if (it.do === 'cancel') {
      wheel.cancel(items[it.item]!)
      deadlines.delete(items[it.item]!)
    } else {
      nowMs += it.byMs
      tick = Math.max(tick, Math.floor(nowMs / 100))
      wheel.advance(nowMs)
      for (const { dueMs, lastTick } of deadlines.values())
        if (lastTick <= Math.floor(nowMs / 100)) expect.fail(`${dueMs} was forgotten at ${nowMs}`)
    }
  }
}
