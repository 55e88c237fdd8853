import { expect, test } from 'vitest'
import { maxWaits, RequestWaits } from '../../src/admin/http/waits.ts'

function waitsWithTimers() {
  const timers = new Map<() => void, number>()
  const watchers = new Set<() => void>()
  const waits = new RequestWaits({
    every(ms, tick) {
      timers.set(tick, ms)
      return () => void timers.delete(tick)
    },
  })
  const watch = (done: () => void): (() => void) => {
    watchers.add(done)
    return () => void watchers.delete(done)
  }
  return { waits, timers, watchers, wait: () => waits.until(300, watch) }
}

test.each(['event', 'time', 'shutdown'] as const)('a wait ends by %s, and leaves nothing behind', async (cause) => {
  const { waits, timers, watchers, wait } = waitsWithTimers()
  const counts: number[] = []
  waits.onChange = (count) => counts.push(count)
  const ended = wait()
  expect([...timers.values()]).toEqual([300_000])
  if (cause === 'shutdown') waits.close()
  else for (const call of cause === 'time' ? timers.keys() : watchers) call()
  await ended
  expect([timers.size, watchers.size, counts]).toEqual([0, 0, [1, 0]])
})

test('the number of waits is limited, and none begins after a shutdown', async () => {
  const { waits, timers, wait } = waitsWithTimers()
  const all = Array.from({ length: maxWaits }, () => (waits.checkRoom(), wait()))
  expect(() => waits.checkRoom()).toThrow('wait: 1000 requests are already waiting')
  waits.close()
  await Promise.all([...all, wait()])
  expect(timers.size).toBe(0)
})
