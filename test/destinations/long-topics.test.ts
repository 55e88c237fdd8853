import { expect, test } from 'vitest'
import { SegmentContent, SegmentEncoder } from '../../src/destinations/log/segment-content.ts'
import { Message } from '../../src/base/message/message.ts'
import { Topic, TopicTable } from '../../src/base/message/topic.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'

test('the broker builds no topic above the limit', () => {
  expect(new TopicTable().named('€'.repeat(21_845)).bytes).toHaveLength(65_535)
  expect(() => new TopicTable().named(`${'€'.repeat(21_845)}a`)).toThrow('at most 65535 bytes')
})

test('the dead letter of the longest topic is published without that topic', () => {
  const deadLetters = { filters: ['#'], messages: 100, seconds: 3600 }
  const hand = new InProcessBroker({ deadLetters, limits: { queueMessages: 1 } })
  const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }
  hand.client('lamp', persistent).subscribe('#', 1).close()
  const monitor = hand.client('monitor').subscribe('$dlq/#')
  monitor.takePackets()
  const publisher = hand.client('publisher')
  for (const messageId of [1, 2]) publisher.publish('x'.repeat(65_535), 'on', { qos: 1, messageId })
  expect(monitor.takePackets()).toMatchObject([{ topic: '$dlq/queue-full' }])
})

test.each([
  ['x', 65_535, 65_535],
  ['x', 65_536, 65_535],
  ['x', 65_560, 65_535],
  ['ä', 32_780, 32_767],
])('a stored topic of "%s" × %i is read with %i characters', (char, count, kept) => {
  const names = ['a', char.repeat(count), 'b', char.repeat(count), 'c']
  const payload = Buffer.alloc(70_000, 'p')
  const encoder = new SegmentEncoder(0)
  for (const [index, name] of names.entries())
    encoder.add(index, new Message(new Topic(name, Buffer.from(name)), 1, false, payload), index, 0)
  const content = new SegmentContent(encoder.finish(false), names.length)
  for (const [index, name] of names.entries()) {
    const message = content.message(index, new TopicTable(), 0)
    expect(message.topic.name).toBe(name.slice(0, kept))
    expect(payload.equals(message.payload())).toBe(true)
    expect(content.atMs(index)).toBe(index)
  }
})
