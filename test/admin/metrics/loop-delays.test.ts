import { expect, test } from 'vitest'
import { LoopDelays } from '../../../src/admin/metrics/loop-delays.ts'

function measured() {
  const timer = { nowMs: 0, periodMs: 0, tick: (): void => {} }
  const delays = new LoopDelays({
    now: () => timer.nowMs,
    every(periodMs, tick) {
      Object.assign(timer, { periodMs, tick })
      return () => {}
    },
  })
  delays.start()
  const run = (seconds: number): void => {
    for (const endMs = timer.nowMs + seconds * 1000; timer.nowMs < endMs; timer.tick()) timer.nowMs += timer.periodMs
  }
  return { delays, run, stall: (seconds: number) => void (timer.nowMs += seconds * 1000) }
}

const none = { delayP99Seconds: 0, delayMaxSeconds: 0 }

test('one long stall shows in the percentile, for each reader, for one minute', () => {
  const { delays, run, stall } = measured()
  run(100)
  expect(delays.read()).toEqual(none)
  stall(3.05)
  for (const seconds of [0, 0, 1, 50]) {
    run(seconds)
    expect(delays.read()).toEqual({ delayP99Seconds: 2.45, delayMaxSeconds: 3 })
  }
  run(10)
  expect(delays.read()).toEqual(none)
})

test('a short stall shows only in the maximum, and one of a day ends after a minute', () => {
  const { delays, run, stall } = measured()
  stall(0.2)
  run(1)
  expect(delays.read()).toEqual({ delayP99Seconds: 0, delayMaxSeconds: 0.2 })
  stall(86_400)
  run(61)
  expect(delays.read()).toEqual(none)
})
