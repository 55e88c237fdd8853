import { expect, test } from 'vitest'
import { finish } from '../../src/base/util/steps.ts'
import { Message } from '../../src/base/message/message.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import { PublisherVolumes } from '../../src/retain/publisher-volumes.ts'
import { MessagePacker } from '../../src/store/records/packed-message.ts'

const keys = [
  '',
  'a',
  'a/b',
  'a\0',
  'sixteen-letters!',
  'seventeen-letters',
  'Ünïcödé-🐦',
  'x'.repeat(200),
  'x'.repeat(700),
]

function bytesByKey(volumes: PublisherVolumes): Map<string, number> {
  const found = new Map<string, number>()
  finish(volumes.visit('bytes', (key, bytes) => found.set(key, bytes)))
  return found
}

test('each key has its own volume, also above 32 bits', () => {
  const volumes = new PublisherVolumes([1, 2])
  const numbers = keys.map((key) => volumes.add(key, 5e9))
  for (const [at, key] of keys.entries()) {
    volumes.add(key, at)
    expect(volumes.of(key)).toEqual({ messages: 2, bytes: 5e9 + at })
    volumes.remove(numbers[at]!, 5e9)
  }
  expect(bytesByKey(volumes)).toEqual(new Map(keys.map((key, at) => [key, at])))
})

test('a publisher without messages is forgotten', () => {
  const volumes = new PublisherVolumes([1, 2])
  const numbers = Array.from({ length: 4000 }, (_, at) => volumes.add(`device-${at}`, 7))
  for (const number of numbers.slice(0, -1)) volumes.remove(number, 7)
  expect([...bytesByKey(volumes)]).toEqual([['device-3999', 7]])
  expect(volumes.of('device-0')).toEqual({ messages: 0, bytes: 0 })
})

test.each([undefined, 3, 200, 20_000])('a packed message with %s bytes of properties tells its publisher', (length) => {
  const topic = new TopicTable().named('a')
  const properties = length === undefined ? undefined : Buffer.alloc(length, 0xff)
  for (const clientId of [undefined, ...keys]) {
    const publisher = clientId === undefined ? undefined : { clientId }
    const message = new Message(topic, 1, true, Buffer.from('on'), 0, 2, properties, Infinity, publisher)
    expect(new MessagePacker().pack(message).publisher).toBe(clientId)
  }
})
