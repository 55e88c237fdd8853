// "Two target outages in quick succession" in docs/reference/known-limits.md. Seed 905126537 of bad-message.test.ts has found it.
import { expect, test } from 'vitest'
import type { SendResult } from '../../src/outputs/sink.ts'
import { World } from './reader-kit.ts'

const down: SendResult = { type: 'retry', why: 'HTTP 500', symptom: 'refused' }
const lostAnswer: SendResult = { type: 'retry', why: 'the answer is lost', isBroken: true }

interface Outages {
  /** All messages are good. */
  readonly messages: number
  readonly secondOutageMs: number
  /** Between the outages, the target also takes the first message, and its answer is lost. */
  readonly losesAnswer?: boolean
}

/** A webhook fails until the output tries the second message, accepts that one, and fails again. */
function outcomeOf({ messages, secondOutageMs, losesAnswer }: Outages) {
  const world = new World(1)
  const { sink, source, clock } = world
  sink.storesPosition = false
  world.batch = 1
  let endMs: number | undefined
  sink.intercept = ([offset]) => {
    if (endMs === undefined) {
      if (offset !== 1) return down
      endMs = clock.now() + secondOutageMs
      return undefined
    }
    if (losesAnswer && offset === 0 && !sink.rows.includes(0)) {
      sink.rows.push(0)
      return lostAnswer
    }
    return clock.now() < endMs ? down : undefined
  }
  for (let count = 0; count < messages; count++) world.publish('good')
  world.start().run(600_000)
  return { delivered: sink.rows.toSorted((a, b) => a - b), letters: source.letters }
}

test('a good message becomes a dead letter if the last other one is accepted between two outages', () => {
  expect(outcomeOf({ messages: 2, secondOutageMs: 120_000 })).toEqual({ delivered: [1], letters: [0] })
})

test('the target also has that message if an answer was lost between the outages', () => {
  const outcome = outcomeOf({ messages: 2, secondOutageMs: 120_000, losesAnswer: true })
  expect(outcome).toEqual({ delivered: [0, 1], letters: [0] })
})

test('a second outage of ten seconds makes no dead letter', () => {
  expect(outcomeOf({ messages: 2, secondOutageMs: 10_000 })).toEqual({ delivered: [0, 1], letters: [] })
})

test('a long second outage makes no dead letter while a further message waits', () => {
  expect(outcomeOf({ messages: 3, secondOutageMs: 120_000 })).toEqual({ delivered: [0, 1, 2], letters: [] })
})

test('failures in an outage that has ended do not count against a message in the next one', () => {
  const world = new World(1)
  const { sink, source } = world
  sink.storesPosition = false
  world.batch = 1
  sink.answer = down
  world.publish('good', 'failing', 'good').start().run(60_000)
  // The first message shows that the outage has ended. A long pause then ends the round before the third has its turn.
  sink.answer = undefined
  let pauses = 0
  sink.intercept = ([offset]) => {
    if (offset === 1 && pauses++ === 0) {
      world.publish('good')
      return undefined
    }
    if (offset === 2 && pauses++ === 1) return { type: 'retry', why: 'busy', afterMs: 5000 }
    return sink.rows.includes(3) ? down : undefined
  }
  world.run(120_000)
  expect({ delivered: sink.rows, letters: source.letters }).toEqual({ delivered: [0, 3], letters: [] })
  sink.intercept = () => undefined
  world.run(120_000)
  expect({ delivered: sink.rows, letters: source.letters }).toEqual({ delivered: [0, 3, 2], letters: [1] })
})
