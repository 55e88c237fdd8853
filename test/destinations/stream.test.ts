import { expect, test } from 'vitest'
import { streamDefaults } from '../../src/destinations/definition.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { numbers, DestinationBroker } from './kit.ts'

const earliest = { with: { 'stream-offset': 'earliest' } }
const group = { ...earliest, filter: '$share/g/$stream/s' }

test.each([
  ['earliest', 'abcd'],
  ['0', 'abcd'],
  ['2', 'cd'],
  ['99', 'd'],
  [' Latest', 'd'],
  ['2030-01-01T00:00:01Z', 'bcd'],
  ['2030-01-01T01:00:01.5+01:00', 'cd'],
  ['1893456001000', 'bcd'],
  ['1893456001000001', 'cd'],
])('stream-offset "%s" reads %s', (start, expected) => {
  const hand = DestinationBroker.stream()
  hand.nowMs = Date.parse('2030-01-01')
  for (const payload of 'abc') {
    hand.publish(payload)
    hand.nowMs += 1000
  }
  const reader = hand.consumer('a', { with: { 'stream-offset': start } })
  hand.publish('d', 't/d', { userProperties: { own: 'x'.repeat(start.length * 30) } })
  expect(reader.take().join('')).toBe(expected)
  expect({ ...reader.open.at(-1)!.properties!.userProperties }).toEqual({
    'stream-offset': '3',
    ts: '1893456003000000',
    own: 'x'.repeat(start.length * 30),
  })
})

test.each(['', '-1', 'soon', '2030-13-01', '2030-02-30T14:00Z'])('stream-offset "%s" is refused', (start) => {
  const { suback } = DestinationBroker.stream().consumer('a', { with: { 'stream-offset': start } })
  expect(suback.granted).toEqual([0x8f])
  expect(suback.properties!.reasonString).toContain('stream-offset must be')
})

test('closed segments are compressed, and read in order', () => {
  const hand = DestinationBroker.stream({ compress: true })
  hand.fill(9000, () => 't/plant/line/machine/temperature')
  const { log } = hand.destination as MessageStream
  expect(log.storedBytes).toBeLessThan(log.bytes * 0.6)
  expect(hand.consumer('a', { ...earliest, qos: 0 }).take()).toEqual(numbers(0, 9000))
})

test.each([
  [{ maxMessages: 3000 }, 6000],
  [{ maxBytes: 700 }, 8900],
  [{ maxAgeSeconds: 4 }, 9000],
  [{ maxAgeSeconds: 6 }, 0],
  [{ compact: true, compactAfterSeconds: 4 }, 8990],
  [{ compact: true }, 0],
])('%o keeps the messages from %i on', (definition, first) => {
  const hand = DestinationBroker.stream(definition)
  hand.fill(9000, (n) => `t/${n % 10}`)
  hand.advance(5000)
  expect(hand.consumer('a', { ...earliest, qos: 0 }).take()).toEqual(numbers(first, 9000))
})

test('compaction frees the space in a segment that keeps a message', () => {
  const hand = DestinationBroker.stream({ compact: true, compactAfterSeconds: 1, compress: false })
  hand.fill(9000, (n) => (n === 5 ? 't/rare' : 't/a'))
  hand.advance(2000)
  expect((hand.destination as MessageStream).log.storedBytes).toBeLessThan(300)
  expect(hand.consumer('a', earliest).take()).toEqual(['5', '8999'])
})

test.each([{ ...earliest, keeps: true }, group])('the broker keeps the offset: %o', (options) => {
  const hand = DestinationBroker.stream({ prefetch: 100 })
  hand.fill(6)
  const a = hand.consumer('a', { ...options, prefetch: 2 })
  a.ack()
  a.client.close()
  hand.advance(2000)
  expect(('keeps' in options ? hand.connect('a', options) : hand.consumer('b', options)).drain()).toEqual(numbers(2, 6))
})

test('a key moves to a new member when its messages are acknowledged', () => {
  const hand = DestinationBroker.stream({ prefetch: 100 })
  const a = hand.consumer('a', group)
  hand.fill(20, (n) => `t/${n}`)
  const b = hand.consumer('b', group)
  hand.fill(20, (n) => `t/${n}`)
  expect(b.take()).toEqual([])
  const counts = [a.drain().length, b.drain().length]
  expect(counts[0]! + counts[1]!).toBe(40)
  expect(counts[1]).toBeGreaterThan(3)
})

test('a group can be moved while it reads', () => {
  const hand = DestinationBroker.stream({ prefetch: 100 })
  const a = hand.consumer('a', group)
  hand.fill(5)
  ;(hand.destination as MessageStream).seekGroup('g', { offset: 3 })
  expect(a.drain().join('')).toBe('0123434')
})

test('a replay sends a session what its subscriptions match', () => {
  const hand = DestinationBroker.stream({}, { limits: { queueMessages: 10 } })
  hand.fill(100, (n) => `t/${n % 2}`)
  const a = hand.consumer('a', { filter: 't/1', prefetch: 5 })
  const results: unknown[] = []
  hand.broker.consuming.replay(hand.broker.sessions.get('a')!, '$stream/s', { offset: 20 }, (result) =>
    results.push(result),
  )
  for (let round = 0; round < 20; round++, a.ack()) hand.advance(100)
  expect(a.take()).toEqual(numbers(20, 100).filter((n) => Number(n) % 2 === 1))
  expect(results).toEqual([{ messages: 40, problem: undefined }])
})

test('stored packets for QoS 0 have the same content as single messages', () => {
  const hand = DestinationBroker.stream({ compact: true, compactAfterSeconds: 0 })
  for (let n = 0; n < 80; n++) {
    const properties = { userProperties: { n: 'x'.repeat(n * 9) }, ...(n === 40 && { messageExpiryInterval: 9 }) }
    hand.publish('y'.repeat(9000), `t/${n % 10 === 3 ? 'replaced' : n}`, n % 2 === 0 ? properties : {})
  }
  const [inRuns, single] = ([0, 1] as const).map((qos) => {
    const reader = hand.consumer(`${qos}`, { qos, with: { 'stream-offset': '1' } })
    expect(reader.take()).toHaveLength(72)
    return reader.open.map(({ topic, payload, properties }) => [topic, payload.toString(), properties])
  })
  expect((hand.destination as MessageStream).log.segments).toHaveLength(2)
  expect(inRuns).toEqual(single)
})

// The identity is the key of an output's position in a database that several brokers share.
test('equal brokers that create a stream in the same millisecond give it different identities', () => {
  const [one, other] = [1, 2].map((byte) => {
    const { broker } = new InProcessBroker()
    broker.parts.host.random.bytes = (count) => new Uint8Array(count).fill(byte)
    broker.destinations.declare('$stream/s', { ...streamDefaults, filter: 't/#' }, 'api')
    return broker.destinations.hosted.get('$stream/s')!.state.id
  })
  expect(one).not.toBe(other)
})
