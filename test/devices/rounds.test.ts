import { expect, test } from 'vitest'
import { Rounds } from '../../src/devices/rounds.ts'

/** Runs one tick of a round whose steps take `stepMs`. @returns the steps of each turn */
function stepsByTurn(stepMs: number, steps: number, stopsAfterTick = false): number[] {
  let [nowMs, taken] = [0, 0]
  const turns: (() => void)[] = []
  const later = (run: () => void) => void turns.push(run)
  const clock = { now: () => nowMs, endOfTurn: later, every: (_: number, run: () => void) => (later(run), () => {}) }
  function* round() {
    for (;;) {
      nowMs += stepMs
      taken++
      yield
    }
  }
  const rounds = new Rounds(clock, round, () => steps)
  rounds.tick((nowMs = 100), { everyMs: 100, withinMs: 40_000, stepsPerTick: 32, sliceMs: 3 })
  if (stopsAfterTick) rounds.stop()
  const counts = [taken]
  for (const run of turns) {
    taken = 0
    run()
    if (taken > 0) counts.push(taken)
  }
  return counts
}

test.each([
  ['fast steps end at stepsPerTick', 0, 1000, [32]],
  ['slow steps end with the slice', 1, 1000, [3]],
  ['a large round takes the steps that it needs to end in time', 0, 40_000, [100]],
  ['needed steps that do not fit into the slice follow in later turns', 1, 4000, [3, 2, 2, 2, 1]],
  ['a very slow step is the only one of its turn', 10, 1200, [1, 1, 1]],
])('in a tick, %s', (_, stepMs, steps, expected) => {
  expect(stepsByTurn(stepMs, steps)).toEqual(expected)
})

test('a stopped round takes no steps in later turns', () => {
  expect(stepsByTurn(1, 4000, true)).toEqual([3])
})
