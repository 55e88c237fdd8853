import { expect, test } from 'vitest'
import { DestinationBroker, numbers } from './kit.ts'

const group = { filter: '$share/g/$stream/s', with: { 'stream-offset': 'earliest' } }
const rounds = (count: number, round: () => number) => Array.from({ length: count }, round)

test.each([
  ['a queue', () => DestinationBroker.queue(), {}, [1, 1, 2, 4, 8, 16, 20, 20]],
  ['a group', () => DestinationBroker.stream(), group, [1, 1, 2, 4, 8, 16, 20, 20]],
  ['prefetch: 7', () => DestinationBroker.queue({ prefetch: 7 }), {}, [7, 7, 7]],
  ['prefetch: 50', () => DestinationBroker.queue({ prefetch: 50 }), {}, [20, 20, 20]],
])('%s: messages in each round trip, with a receive maximum of 20', (_name, create, options, expected) => {
  const hand = create()
  hand.fill(100)
  const consumer = hand.consumer('a', { ...options, prefetch: 20 })
  expect(rounds(expected.length, () => consumer.ack())).toEqual(expected)
})

test('prefetch falls to the completions of the last second', () => {
  const hand = DestinationBroker.queue()
  const consumer = hand.consumer('a')
  hand.fill(500)
  consumer.drain()
  hand.advance(800)
  hand.fill(3)
  expect(consumer.ack()).toBe(3)
  hand.advance(200)
  hand.fill(100)
  expect(consumer.take().slice(3)).toHaveLength(3)
})

test('a consumer with QoS 0 that leaves after one message takes only that one', () => {
  const hand = DestinationBroker.queue({ allowQos0: true })
  const once = hand.consumer('once', { qos: 0 })
  hand.advance(5000)
  hand.fill(100)
  once.client.close()
  expect([once.take(), hand.destination.messages]).toEqual([['0'], 99])
  const steady = hand.consumer('steady', { qos: 0 })
  const counts = rounds(8, () => {
    const { length } = steady.take()
    hand.advance(100)
    return length
  })
  expect(counts).toEqual([1, 1, 2, 4, 8, 16, 32, 35])
})

test('a message that is too large goes to another consumer, or becomes a dead letter with this reason', () => {
  const hand = DestinationBroker.queue({ maxDeliveries: 2, prefetch: 5 })
  const small = hand.client('small', { properties: { maximumPacketSize: 100 } }).subscribe('$queue/q', 1)
  const large = hand.consumer('large')
  for (const text of numbers(0, 3)) hand.publish(text.padEnd(200))
  expect(large.drain()).toHaveLength(3)
  large.client.close()
  for (const text of ['x'.repeat(200), 'fits']) hand.publish(text)
  hand.advance(1000)
  expect(small.takePackets().slice(1)).toMatchObject([{ payload: Buffer.from('fits') }])
  expect(hand.broker.parts.deadLetters.letter(0)).toMatchObject({ reason: 'too-large', count: 2 })
})

test.each<[string, number]>([
  ['$queue/$extend', 0x10],
  ['$queue/$extend/604800', 0x10],
  ...['', '0', '604801', '1.5', '-1', 'soon', '5/a'].map((text): [string, number] => [`$queue/$extend/${text}`, 0x90]),
])('%s from a client without messages is answered with %i', (topic, reason) => {
  const hand = DestinationBroker.queue({ filter: '$queue/#' })
  expect([hand.publish('', topic), hand.destination.messages]).toEqual([reason, 0])
})

/** The sizes of the batches of a consumer that acknowledges all its messages at once. */
function batchesOf(hand: DestinationBroker, count: number, durationMs: (held: number) => number, options = {}) {
  const consumer = hand.consumer('a', options)
  return rounds(count, () => {
    hand.advance(400)
    consumer.take()
    hand.advance(durationMs(consumer.open.length) - 400)
    return consumer.ack()
  })
}

test.each([
  ['a queue', 1000, () => DestinationBroker.queue(), {}],
  ['a queue', 10_000, () => DestinationBroker.queue(), {}],
  ['a queue with keys', 3000, () => DestinationBroker.queue({ strategy: 'key' }), {}],
  ['a group', 3000, () => DestinationBroker.stream(), group],
])('%s gives more and more to a consumer that writes a batch every %i ms', (_name, periodMs, create, options) => {
  const hand = create()
  hand.fill(400, (n) => `t/${n}`)
  expect(batchesOf(hand, 7, () => periodMs, options)).toEqual([1, 1, 3, 12, 48, 100, 100])
})

test.each([
  ['a fixed prefetch', { prefetch: 1 }, 100, () => 3000, [1, 1, 1, 1, 1, 1]],
  ['few waiting messages', {}, 8, () => 3000, [1, 1, 1, 1, 1, 1]],
  ['a time that grows with the batch', {}, 100, (held: number) => held * 2000, [1, 1, 3, 3, 1, 1]],
])('batches stay small with %s', (_name, definition, waiting, durationMs, expected) => {
  const hand = DestinationBroker.queue(definition)
  hand.fill(waiting)
  expect(batchesOf(hand, 6, durationMs)).toEqual(expected)
})

test('a consumer that runs one slow job at a time rarely holds a second one', () => {
  const hand = DestinationBroker.queue()
  hand.fill(200)
  const consumer = hand.consumer('a')
  const held = rounds(100, () => {
    hand.advance(2000)
    consumer.take()
    consumer.client.send({ cmd: 'puback', messageId: consumer.open[0]!.messageId! })
    return consumer.open.splice(0, 1).length + consumer.open.length
  })
  expect(Math.max(...held)).toBe(3)
  expect(held.filter((count) => count > 1).length).toBeLessThan(12)
})
