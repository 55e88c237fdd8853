import { expect, test } from 'vitest'
import { Message, Slab } from '../../src/base/message/message.ts'
import { noOrigin } from '../../src/base/message/origin.ts'
import { Topic } from '../../src/base/message/topic.ts'
import { PlainCopies } from '../../src/sessions/plain-copies.ts'

const topic = new Topic('a', Buffer.from('a'))

test('messages are built again after their chunk has changed and the ring has grown', () => {
  // The first four fill a page, so the empty payload starts at its end.
  const sizes = [4096, 4096, 4096, 4096, 0, 1, 64, 64]
  const copies = new PlainCopies(8)
  const slab = new Slab()
  const expected = sizes.map((size, at) => {
    const chunk = Buffer.alloc(size + 2, at + 1)
    const message = new Message(topic, at % 2 ? 2 : 1, at % 4 < 2, chunk, 2, size + 2, undefined, Infinity, {
      clientId: `c${at}`,
    })
    message.persistent = at % 3 === 0
    message.serial = at % 3 === 1 ? 2 ** 52 + at : 0
    expect(message.isPlain).toBe(true)
    copies.set((at + 3) % 8, message, slab)
    const fields = fieldsOf(message)
    chunk.fill(0)
    return fields
  })
  copies.unroll(3, 16)
  expect(sizes.map((_, at) => fieldsOf(copies.get(at)!))).toEqual(expected)
  copies.delete(0)
  expect([copies.get(0), copies.get(8)]).toEqual([undefined, undefined])
})

test.each([
  ['properties', new Message(topic, 1, false, Buffer.alloc(1), 0, 1, Uint8Array.of(1, 1))],
  ['an expiry', new Message(topic, 1, false, Buffer.alloc(1), 0, 1, undefined, 1000)],
  ['QoS 0', new Message(topic, 0, false, Buffer.alloc(1))],
  ['another first node', messageWith({ firstNode: 'b' })],
  ['a stamp', messageWith({ stamp: { ms: 1, count: 0, node: 'a' } })],
  ['an origin', messageWith({ origin: { ...noOrigin, isBacklog: true } })],
  ['a large payload', new Message(topic, 1, false, Buffer.alloc(4097))],
])('a message with %s is not plain', (_, message) => expect(message.isPlain).toBe(false))

function messageWith(fields: Partial<Message>): Message {
  return Object.assign(new Message(topic, 1, false, Buffer.alloc(1)), fields)
}

function fieldsOf(message: Message): object {
  const { qos, retain, persistent, publisher, serial, bytes } = message
  return {
    topic: message.topic.name,
    qos,
    retain,
    persistent,
    publisher,
    serial,
    bytes,
    payload: Buffer.from(message.payload()).toString('hex'),
  }
}
