import { expect, test } from 'vitest'
import { Rounds } from '../../src/devices/rounds.ts'

test.each([
  ['fast steps end at stepsPerTick', 0, 1000, 32],
  ['slow steps end with the slice', 1, 1000, 3],
  ['a large round takes the steps that it needs to end in time', 1, 10_000, 25],
])('in a tick, %s', (_, stepMs, steps, expected) => {
  let [nowMs, taken] = [0, 0]
  function* round() {
    for (;;) {
      nowMs += stepMs
      taken++
      yield
    }
  }
  const rounds = new Rounds({ now: () => nowMs }, round, () => steps)
  rounds.tick((nowMs = 100), { everyMs: 100, withinMs: 40_000, stepsPerTick: 32, sliceMs: 3 })
  expect(taken).toBe(expected)
})
