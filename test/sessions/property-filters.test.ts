import { describe, expect, test } from 'vitest'
import { SourceBroker } from '../queues/kit.ts'

function publishAll(hand: SourceBroker) {
  hand.publish('a', 't/a', { userProperties: { region: 'eu', express: 'yes' } })
  hand.publish('b', 't/b', { userProperties: { region: ['asia', 'us'] } })
  hand.publish('c', 't/c')
}

describe.each(['t/#', '$stream/s'])('%s', (filter) => {
  test.each([
    [{ 'match:region': 'eu' }, 'a'],
    [{ 'match:region': ['eu', 'us'] }, 'ab'],
    [{ 'match:region': ['eu', 'us'], 'match:express': '*' }, 'a'],
    [{ 'match:region': 'EU' }, ''],
    [{ region: 'eu' }, 'abc'],
  ])('with %o gets "%s", also while the client is offline', (conditions, expected) => {
    const hand = SourceBroker.stream()
    hand.consumer('a', { filter, with: conditions, keeps: true }).client.close()
    publishAll(hand)
    expect(hand.connect('a', { keeps: true }).drain().join('')).toBe(expected)
  })
})

test('conditions belong to one subscription, and a new one replaces them', () => {
  const hand = SourceBroker.stream()
  const a = hand.consumer('a', { filter: 't/#', with: { 'match:region': 'eu' } })
  for (const [filter, expected] of [
    ['t/c', 'ac'],
    ['t/#', 'abc'],
  ] as const) {
    a.subscribe(filter)
    publishAll(hand)
    expect(a.drain().join('')).toBe(expected)
  }
  expect(hand.broker.sessions.get('a')!.subscriptions.size).toBe(2)
})

test.each(['$queue/q', '$share/g/t/#'])('%s refuses conditions', (filter) => {
  expect(SourceBroker.queue().consumer('a', { filter, with: { 'match:a': 'b' } }).suback.granted).toEqual([0x8f])
})
