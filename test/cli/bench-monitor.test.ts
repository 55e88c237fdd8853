import { expect, onTestFinished, test, vi } from 'vitest'
import { RunMonitor, type RunEnd } from '../../src/cli/commands/bench/monitor.ts'

/** A run that waits for two messages, with `--settle 3` and `--timeout 60`. */
function startRun() {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const run = { received: 0, pausedMs: 0, ending: undefined as RunEnd | undefined }
  void new RunMonitor(() => (Date.now() + run.pausedMs) * 1000, 60)
    .until(
      () => run.received === 2,
      () => run.received,
      3,
    )
    .then((ending) => (run.ending = ending))
  return run
}

test('a run stalls when the settle time has passed since the last message', async () => {
  const run = startRun()
  await vi.advanceTimersByTimeAsync(2900)
  run.received = 1
  await vi.advanceTimersByTimeAsync(2900)
  expect(run.ending).toBeUndefined()
  await vi.advanceTimersByTimeAsync(300)
  expect(run.ending).toBe('stalled')
})

test.each([
  ['does not count towards the settle time', 10_000, 'done'],
  ['counts towards the timeout', 61_000, 'timeout'],
])('a pause of the load generator %s', async (_, pausedMs, ending) => {
  const run = startRun()
  run.pausedMs = pausedMs
  await vi.advanceTimersByTimeAsync(50)
  run.received = 2
  await vi.advanceTimersByTimeAsync(50)
  expect(run.ending).toBe(ending)
})
