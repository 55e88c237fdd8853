import { expect, test } from 'vitest'
import type { HistorySubject } from '../../../src/admin/history/figures.ts'
import { HistoryRecorder, maxRuns, sourcesPerTick } from '../../../src/admin/history/recorder.ts'

/** A subject with a counter and a peak. */
function subject(read: () => number[]): HistorySubject {
  return { kinds: { count: 'counter', peak: 'peak' }, identity: {}, read }
}

function recorded(readNode: (second: number) => number[]) {
  const time = { second: 0, tick: (): void => {} }
  const sources = new Map<string, HistorySubject>()
  const recorder = new HistoryRecorder({
    clock: {
      now: () => 123 + time.second * 1000,
      every(_periodMs, tick) {
        time.tick = tick
        return () => {}
      },
    },
    node: subject(() => readNode(time.second)),
    sources: () => sources.keys(),
    subjectOf: (source) => sources.get(source),
  })
  recorder.start()
  const run = (seconds: number): void => {
    for (const end = time.second + seconds; time.second < end; time.tick()) time.second++
  }
  const read = (age: number, seconds: number, stepSeconds = 1, source?: string) =>
    recorder.read({ source, ageMs: age * 1000, seconds, stepSeconds })
  return { recorder, sources, time, run, read }
}

test('an hour is kept by the second, a day by the minute, and nothing older', () => {
  const { recorder, run, read } = recorded((second) => [second * 7, second % 60])
  run(25 * 3600)
  expect(read(3600, 3)).toEqual({ count: [7, 7, 7], peak: [1, 2, 3] })
  expect(read(86_400, 120, 60)).toEqual({ count: [7, 7], peak: [59, 59] })
  expect(read(86_400 + 1800, 60, 60)).toEqual({ count: [null], peak: [null] })
  expect(recorder.size).toBeLessThan(5200)
})

test('the time before the start, and one in which the process did not run, are gaps', () => {
  const { time, run, read } = recorded((second) => [second * 2, 1])
  run(2)
  time.second += 6
  run(2)
  expect(read(11, 11).count).toEqual([null, 2, 2, ...Array<null>(6).fill(null), 2, 2])
  expect(read(10, 10, 5).count).toEqual([2, 2])
})

test('a source that is created again continues its history, and its new counter causes no spike', () => {
  const { sources, time, run, read } = recorded(() => [0, 0])
  const create = (first: number) => subject(() => [first + time.second, 0])
  sources.set('$queue/a', create(0))
  run(3)
  sources.set('$queue/a', create(1000))
  run(3)
  expect(read(5, 5, 1, '$queue/a').count).toEqual([1, 1, null, 1, 1])
  expect(read(5, 5, 1, '$queue/b')).toEqual({})
})

test('thousands of idle sources take one run each, and a tick reads a limited number', () => {
  const { recorder, sources, run, read } = recorded(() => [0, 0])
  let reads = 0
  const idle = (): number[] => (reads++, [5, 3])
  for (let number = 0; number < 2000; number++) sources.set(`$queue/${number}`, subject(idle))
  run(70)
  expect(reads).toBeLessThanOrEqual(70 * sourcesPerTick)
  expect(recorder.size).toBe(2001)
  expect(read(60, 60, 1, '$queue/7').peak).toEqual(Array<number>(60).fill(3))
  sources.clear()
  run(60)
  expect(recorder.size).toBe(1001)
})

test('busy sources share the memory: they lose resolution, and neither time nor peaks', () => {
  const { recorder, sources, time, run, read } = recorded(() => [0, 0])
  const busy = (): number[] => [time.second * 4, time.second === 30 ? 99 : time.second % 2]
  for (let number = 0; number < 450; number++) sources.set(`$queue/${number}`, subject(busy))
  run(480)
  expect(recorder.size).toBeLessThanOrEqual(maxRuns)
  expect(read(480, 120, 60, '$queue/7')).toEqual({ count: [4, 4], peak: [99, 1] })
  expect(read(4, 4, 1, '$queue/7').peak).toEqual([1, 0, 1, 0])
})
