import { expect, test } from 'vitest'
import { Rounds } from '../../../src/fleet/devices/rounds.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

/** A round without an end, whose steps take `stepMs`. Each function returns the steps that it has caused. */
function roundOf(stepMs: number, steps: number, sliceMs = 3) {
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
  const stepsOf = (run: () => void) => {
    taken = 0
    run()
    return taken
  }
  let ticks = 0
  const pace = { everyMs: 100, withinMs: 40_000, stepsPerTick: 5, sliceMs }
  return {
    tick: () => stepsOf(() => rounds.tick((nowMs = 100 * ++ticks), pace)),
    laterTurns: () => Array.from(turns.values(), stepsOf).filter((count) => count > 0),
    stop: () => rounds.stop(),
  }
}

test.each([
  ['fast steps end at stepsPerTick', 0, 1000, [5]],
  ['a large round takes the steps that it needs to end in time', 0, 40_000, [100]],
  ['slower steps are spread over several turns', 0.125, 1000, [2, 2, 1]],
  ['a very slow step is the only one of its turn, also if it is needed', 10, 2400, [1, 1, 1, 1, 1, 1]],
])('in a tick, %s', (_, stepMs, steps, expected) => {
  const { tick, laterTurns } = roundOf(stepMs, steps)
  expect([tick(), ...laterTurns()]).toEqual(expected)
})

test('a round that has got no turns since the last tick works for sliceMs at once', () => {
  const { tick } = roundOf(1, 4000)
  expect([tick(), tick()]).toEqual([1, 3])
})

test('a round without a limit of time takes all steps in the tick', () => {
  expect(roundOf(1, 4000, Infinity).tick()).toBe(10)
})

test('a stopped round takes no steps in later turns', () => {
  const { tick, laterTurns, stop } = roundOf(1, 4000)
  tick()
  stop()
  expect(laterTurns()).toEqual([])
})

test.each([0, 10_000, 60_000])('the first scan of the devices waits 15 s after a restore of %i ms', (restoreMs) => {
  const node = new InProcessBroker()
  let scans = 0
  node.broker.devices.observe({ visited() {}, counted() {}, scanEnded: () => void scans++ })
  node.nowMs += restoreMs
  node.broker.restore({ sessions: [], retained: [] })
  node.advance(14_900)
  expect(scans).toBe(0)
  node.advance(1000)
  expect(scans).toBe(1)
})
