import { expect, test } from 'vitest'
import { Tasks } from '../../../src/base/util/tasks.ts'

/** Returns a function that lets other work take some time, and counts the runs at the end of that turn. */
function tasksOf(runMs: number): (otherMs: number, added: number) => number {
  let [nowMs, runs] = [0, 0]
  const ends: (() => void)[] = []
  const tasks = new Tasks({
    now: () => nowMs,
    wall: () => 0,
    every: () => () => {},
    endOfTurn: (run) => ends.push(run),
  })
  const run = (): void => {
    nowMs += runMs
    runs++
  }
  return (otherMs, added) => {
    for (let count = 0; count < added; count++) tasks.create(run)()
    nowMs += otherMs
    runs = 0
    ends.shift()!()
    return runs
  }
}

test.each([
  { runMs: 1, otherMs: 0, runs: [8, 8] },
  { runMs: 1, otherMs: 40, runs: [8, 30] },
  { runMs: 1, otherMs: 5000, runs: [8, 50] },
  { runMs: 0, otherMs: 0, runs: [64, 64] },
  { runMs: 0, otherMs: 40, runs: [64, 240] },
])('tasks of $runMs ms get $runs runs after other work of $otherMs ms', ({ runMs, otherMs, runs }) => {
  const turn = tasksOf(runMs)
  expect([turn(otherMs, 1000), turn(otherMs, 0)]).toEqual(runs)
})

test('the time in which no task waited does not prolong a turn', () => {
  const turn = tasksOf(1)
  expect([turn(0, 10), turn(0, 0), turn(5000, 100)]).toEqual([8, 2, 8])
})
