import { expect, test } from 'vitest'
import { Backpressure } from '../../src/sessions/backpressure.ts'
import type { SessionDelivery } from '../../src/sessions/session-delivery.ts'
import { TimingWheel } from '../../src/sessions/wheel.ts'

/** Four paused publishers. One that continues takes a place in the subscriber's queue, or is paused again. */
function paused() {
  const state = { nowMs: 0, room: 0, served: '' }
  const wheel = new TimingWheel(0)
  const backpressure = new Backpressure(wheel, () => state.nowMs)
  const session = { connection: {} } as SessionDelivery
  for (const name of ['a', 'b', 'c', 'd']) {
    const release = (): void => {
      state.served += name
      if (state.room-- <= 0) backpressure.hold(session, publisher)
    }
    const publisher = { connection: { hold: () => {}, release } }
    backpressure.hold(session, publisher)
  }
  const free = (room: number, nowMs: number) => {
    Object.assign(state, { room, nowMs, served: '' })
    backpressure.release(session)
    return state.served
  }
  return { free, wheel, state }
}

test('paused publishers continue in turn, until the subscriber is full again', () => {
  const { free } = paused()
  expect([free(1, 1), free(0, 2), free(9, 3), free(9, 4)]).toEqual(['ab', 'c', 'dbc', ''])
})

test('a slow subscriber lets all publishers continue each time', () => {
  const { free } = paused()
  expect([free(0, 30), free(0, 60), free(0, 500)]).toEqual(['a', 'bcda', 'bcda'])
})

test('publishers that were passed over continue when the subscriber is stuck', () => {
  const { free, wheel, state } = paused()
  free(0, 1)
  wheel.advance((state.nowMs = 1200))
  expect(state.served).toBe('abcda')
})
