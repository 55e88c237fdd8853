import { expect, test } from 'vitest'
import { TurnQueue } from '../../../../src/base/platform/net/turn-queue.ts'

function queueOf(perTurn: number): { queue: TurnQueue; turns: (() => void)[] } {
  const turns: (() => void)[] = []
  return { queue: new TurnQueue({ endOfTurn: (run) => void turns.push(run) }, perTurn), turns }
}

test('each turn runs a limited amount of work in order, including work that is added meanwhile', () => {
  const { queue, turns } = queueOf(2)
  const done: string[] = []
  queue.add(() => {
    done.push('a')
    queue.add(() => done.push('d'))
  })
  queue.add(() => done.push('b'))
  queue.add(() => done.push('c'))
  turns.shift()!()
  expect(done).toEqual(['a', 'b'])
  turns.shift()!()
  expect(done).toEqual(['a', 'b', 'c', 'd'])
  expect(turns).toEqual([])
})

test('work that throws is not repeated, and the rest follows in the next turn', () => {
  const { queue, turns } = queueOf(2)
  const done: string[] = []
  queue.add(() => {
    throw new Error('failed')
  })
  queue.add(() => done.push('next'))
  expect(turns.shift()).toThrow('failed')
  turns.shift()!()
  expect(done).toEqual(['next'])
  expect(turns).toEqual([])
})
