import { describe, expect, test } from 'vitest'
import { FrameType, WireError } from '../../../src/cluster/transport/wire.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { ForwardingNetwork } from './network.ts'

// Invalid frames from another node are errors of its link. They do not reach subscribers, and later frames on a new link are processed.

type Write = (writer: RecordWriter) => void

interface Parts {
  flags?: number
  more?: number
  place?: readonly number[]
  topic?: Write
  rest?: Write
}

const name =
  (topic: string | Buffer, number = 1): Write =>
  (writer) => {
    const bytes = Buffer.from(topic)
    writer.varint(number)
    writer.block(bytes, 0, bytes.length)
  }
const payload: Write = (writer) => writer.block(Buffer.from('x'), 0, 1)

/** A publish frame of protocol version 2. By default: QoS 1, without options, the first of its stream. */
function publish(parts: Parts = {}): Write {
  const { flags = 1 | 16, more = 0, place = [0, 0, 0], topic = name('t'), rest = payload } = parts
  return (writer) => {
    writer.u8(flags)
    writer.u8(more)
    for (const number of place) writer.varint(number)
    writer.varint(1)
    topic(writer)
    rest(writer)
  }
}

/** A new stream: its number and its first position. */
const streams: Write = (writer) => {
  for (const number of [1, 99, 0]) writer.varint(number)
}

const cases: readonly (readonly [what: string, type: FrameType, write: Write])[] = [
  ['an empty message', FrameType.publish, () => {}],
  ['QoS 3', FrameType.publish, publish({ flags: 3 | 16 })],
  ['an unknown durability class', FrameType.publish, publish({ more: 3 })],
  ['a stream that was never named', FrameType.publish, publish({ place: [7, 0, 0] })],
  ['a past before the beginning', FrameType.publish, publish({ place: [0, 3, 4] })],
  ['a topic with a number that was never given', FrameType.publish, publish({ topic: (writer) => writer.varint(9) })],
  ['a number beyond the next one', FrameType.publish, publish({ topic: name('t', 5) })],
  ['a topic with a wildcard', FrameType.publish, publish({ topic: name('t/#') })],
  ['a topic without a name', FrameType.publish, publish({ topic: name('') })],
  ['a topic that is no text', FrameType.publish, publish({ topic: name(Buffer.from([0xff, 0xfe])) })],
  ['a payload that is not there', FrameType.publish, publish({ rest: (writer) => writer.varint(5) })],
  ['no payload', FrameType.publish, publish({ rest: () => {} })],
  ['groups that are not there', FrameType.publish, publish({ more: 4, rest: (writer) => writer.varint(3) })],
  ['half a stamp', FrameType.publish, publish({ flags: 1 | 4 | 16, more: 8, rest: (writer) => writer.varint(3) })],
  ['an expiry that is no number', FrameType.publish, publish({ flags: 1 | 16 | 64, rest: () => {} })],
  ['more streams than are named', FrameType.streams, (writer) => writer.varint(3)],
  ['no streams at all', FrameType.streams, () => {}],
  ['half a word', FrameType.acknowledged, (writer) => writer.varint(0)],
  ['half of what was not served', FrameType.unserved, (writer) => writer.varint(0)],
  ['a barrier without a number', FrameType.barrier, () => {}],
  ['an answer to no question', FrameType.barrierPassed, (writer) => writer.varint(77)],
]

function receive(network: ForwardingNetwork, type: FrameType, write: Write): unknown {
  const writer = new RecordWriter()
  write(writer)
  const { process, forwarding } = network.node('a')
  let thrown: unknown
  process.enter(() => {
    try {
      forwarding.frame('b', type, new RecordReader().over(Uint8Array.from(writer.view()), 0, writer.length))
    } catch (fault) {
      thrown = fault
    }
  })
  return thrown
}

describe('an invalid frame', () => {
  test.each(cases)('%s', (_what, type, write) => {
    const network = new ForwardingNetwork(['a', 'b'])
    const subscriber = network.client('a', 's')
    network.subscribe(subscriber, '#')
    receive(network, FrameType.streams, streams)
    const thrown = receive(network, type, write)
    expect(thrown instanceof WireError || thrown instanceof CorruptRecordError, String(thrown)).toBe(true)
    expect(subscriber.received).toEqual([])
    network.cut('a', 'b')
    network.run(10)
    network.link('a', 'b')
    network.publish(network.client('b', 'p'), 't', ['one', 'two'])
    network.run(100)
    expect(subscriber.texts).toEqual(['one', 'two'])
    network.audit()
  })
})

test('the unmodified frame is valid', () => {
  const network = new ForwardingNetwork(['a', 'b'])
  const subscriber = network.client('a', 's')
  network.subscribe(subscriber, '#')
  expect(receive(network, FrameType.streams, streams)).toBe(undefined)
  expect(receive(network, FrameType.publish, publish())).toBe(undefined)
  network.run(10)
  expect(subscriber.texts).toEqual(['x'])
})

test('an acknowledgement for an unknown message or stream changes nothing', () => {
  const network = new ForwardingNetwork(['a', 'b'])
  const persistentSubscriber = network.persistentSubscriber('b', 'k', 't')
  const publisher = network.client('a', 'p')
  for (const numbers of [
    [0, 1_000_000],
    [9, 3],
  ])
    expect(receive(network, FrameType.acknowledged, (writer) => numbers.forEach((n) => writer.varint(n)))).toBe(
      undefined,
    )
  network.publish(publisher, 't', ['one', 'two'])
  expect(persistentSubscriber.texts).toEqual(['one', 'two'])
  network.audit()
})
