import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { finish } from '../../src/base/util/steps.ts'
import { Message } from '../../src/base/message/message.ts'
import { parseFilter, TopicTable } from '../../src/base/message/topic.ts'
import { anonymous, ownerOf, Quotas } from '../../src/base/quotas/quotas.ts'
import { PublisherVolumes } from '../../src/retain/publisher-volumes.ts'
import { RetainedStore } from '../../src/retain/retained.ts'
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

test('after any changes, the quota tells the bytes of the messages that each owner and publisher has', async () => {
  const change = fc.record({
    name: fc.constantFrom('a', 'b', 'ж'),
    clientId: fc.constantFrom(undefined, 'one', 'onf', 'one2'),
    user: fc.constantFrom('ann', 'bob'),
    length: fc.constantFrom(0, 5, 6, 600),
    properties: fc.constantFrom(undefined, Buffer.of(1, 1)),
  })
  await fc.assert(
    fc.property(fc.array(change, { minLength: 10 }), (changes) => {
      const store = new RetainedStore({ messages: Infinity, bytes: Infinity })
      const quotas = new Quotas({ sharePercent: 90 }, () => true)
      store.share(quotas, { retainedMessages: Infinity, retainedBytes: Infinity }, [1, 2])
      const topics = new TopicTable()
      const users = new Map<string, string[]>()
      for (const { name, clientId, user, length, properties } of changes) {
        const publisher = clientId === undefined ? undefined : { clientId, owner: ownerOf(undefined, user) }
        store.set(
          new Message(topics.named(name), 1, true, Buffer.alloc(length), 0, length, properties, Infinity, publisher),
        )
        users.set(name, publisher ? [publisher.clientId, publisher.owner] : [anonymous])
      }
      store.stampMissing({ ms: 1, count: 0, node: 'a' }, (name) => name === 'a')
      const expected = new Map<string, number>()
      for (const kept of store.entries(parseFilter('#').filter, '', 0, Infinity))
        for (const key of users.get(kept!.name)!) expected.set(key, (expected.get(key) ?? 0) + kept!.bytes)
      const quota = quotas.all.find(({ key }) => key === 'limits.retainedBytes')!
      const told = new Map(Array.from(quota.shares, ({ owner, used }) => [owner, used]))
      finish(quota.visitClients((key, bytes) => told.set(key, bytes)))
      expect([told, quota.used]).toEqual([expected, store.bytes])
    }),
  )
})
