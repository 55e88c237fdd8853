import { expect, test } from 'vitest'
import { type Content, World } from './reader-kit.ts'

test('a batch that is too slow is halved, although each attempt needs a new connection', () => {
  const world = new World(1)
  const { sink } = world
  // The destination has a position from then on.
  world.publish('good').start().run(1000)
  sink.intercept = ({ length }) =>
    length > 10 ? { type: 'retry', why: 'no answer', symptom: 'late', isBroken: true } : undefined
  world.publish(...Array<Content>(100).fill('good')).run(300_000)
  expect(sink.rows).toEqual(world.offsetsOf('good'))
})
