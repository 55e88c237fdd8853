import { expect, test } from 'vitest'
import { BackgroundWork } from '../../../src/base/util/background-work.ts'

/** A clock in which a turn runs the due timers, and then what was deferred to its end. */
function manualClock() {
  const ends: (() => void)[] = []
  const timers = new Set<() => void>()
  const state = { ms: 0 }
  const clock = {
    now: () => state.ms,
    every: (_periodMs: number, tick: () => void) => (timers.add(tick), () => void timers.delete(tick)),
    endOfTurn: (run: () => void) => void ends.push(run),
  }
  const turn = () => {
    for (const tick of Array.from(timers)) tick()
    for (const run of ends.splice(0)) run()
  }
  return { clock, state, turn }
}

test.each([
  { limit: 'time', stepMs: 0.25, wakes: false, most: 4 },
  { limit: 'time', stepMs: 0.25, wakes: true, most: 4 },
  { limit: 'steps', stepMs: 0, wakes: false, most: 10 },
  { limit: 'steps', stepMs: 0, wakes: true, most: 10 },
])('a turn has one slice when $limit ends it (a step wakes the work: $wakes)', ({ stepMs, wakes, most }) => {
  const { clock, state, turn } = manualClock()
  let steps = 0
  const work: BackgroundWork = new BackgroundWork(clock, { ms: 1, steps: 10 }, () => {
    state.ms += stepMs
    steps++
    if (wakes) work.wake()
    return true
  })
  work.wake()
  for (let turns = 1; turns <= 8; turns++) {
    turn()
    expect(steps).toBe(turns * most)
  }
})

test('work that arises in the last step is done in the next turn', () => {
  const { clock, turn } = manualClock()
  let steps = 0
  const work: BackgroundWork = new BackgroundWork(clock, { ms: 1, steps: 10 }, () => {
    if (++steps === 1) work.wake()
    return false
  })
  work.run()
  expect(steps).toBe(1)
  turn()
  turn()
  expect(steps).toBe(2)
})
