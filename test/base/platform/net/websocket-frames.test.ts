import { expect, onTestFinished, test } from 'vitest'
import { WebSocketLayer } from '../../../../src/base/platform/net/epoll/websocket-layer.ts'
import { type LayerEvents, noEvents, noWire } from '../../../../src/base/platform/net/epoll/wire.ts'
import { SeededRandom } from '../../../support/random.ts'
import { fuzzWebSocket } from '../../../system/fuzz/websocket.ts'

const upgrade = [
  'GET /mqtt HTTP/1.1',
  'host: broker',
  'upgrade: websocket',
  'connection: upgrade',
  'sec-websocket-version: 13',
  'sec-websocket-protocol: mqtt',
  `sec-websocket-key: ${Buffer.alloc(16).toString('base64')}`,
  '\r\n',
].join('\r\n')
const nextTurn = () => new Promise(setImmediate)

function frame(first: number, payload: Uint8Array, mask: Uint8Array = Buffer.of(0x81, 2, 0xf3, 0xc4)) {
  const { length } = payload
  const size = length < 126 ? [0x80 | length] : [0xfe, length >> 8, length & 0xff]
  return Buffer.concat([Buffer.of(first, ...size), mask, payload.map((byte, at) => byte ^ mask[at % 4]!)])
}

async function open() {
  const received: Uint8Array[] = []
  let wire = noWire
  const events: LayerEvents = {
    ...noEvents,
    data: (chunk) => void received.push(chunk),
    opened: (opened) => void (wire = opened),
    checkUpgrade: (_, answer) => answer(null),
    secured() {},
    certificateFailed: (why) => expect.fail(why),
    failed: (_, why) => expect.fail(why),
    received: () => {},
  }
  const below = new WebSocketLayer().start(
    { ...noWire, write: (_, written) => written() },
    '/mqtt',
    false,
    undefined,
    events,
  )
  onTestFinished(() => below.closed())
  below.data(Buffer.from(upgrade))
  await nextTurn()
  wire.identified!()
  return { below, wire, received }
}

test('complete frames of one chunk are delivered as one piece', async () => {
  const { below, received } = await open()
  below.data(Buffer.concat(['seven b', '', 'ytes'].map((text) => frame(0x82, Buffer.from(text)))))
  expect(received.map(String)).toEqual(['seven bytes'])
})

test.each([1, 2, 3, 4, 5])('fragments, pings, cut frames and pauses keep the bytes in order: seed %i', async (seed) => {
  const random = new SeededRandom(seed)
  const { below, wire, received } = await open()
  const sent: Uint8Array[] = []
  for (let count = 0; count < 300; count++) {
    for (const first of random.pick([[0x82], [0x82], [0x82], [0x89], [0x02, 0x89, 0x80]])) {
      const payload = random.bytes(first === 0x89 ? 3 : random.pick([0, 1, 6, 125, 126, 1003]))
      if (first !== 0x89) sent.push(payload)
      const bytes = frame(first, payload, random.bytes(4))
      const cut = random.below(4) === 0 ? random.below(bytes.length) : 0
      for (const part of [bytes.subarray(0, cut), bytes.subarray(cut)]) if (part.length > 0) below.data(part)
    }
    if (random.below(5) === 0) wire.pause(random.below(3) === 0)
    if (random.below(3) === 0) await nextTurn()
  }
  wire.pause(false)
  await nextTurn()
  expect(Buffer.concat(received).equals(Buffer.concat(sent))).toBe(true)
})

test('divided, fragmented and malformed frames are read as `ws` reads them', () => {
  const { fault, outcomes } = fuzzWebSocket(4000, 1)
  expect([fault, outcomes.size]).toEqual([undefined, 9])
})

test('an unfinished frame is passed on, so that the limits of incomplete packets apply', async () => {
  const { below, received } = await open()
  below.data(frame(0x02, Buffer.from('unfinished')).subarray(0, -3))
  expect(received.map(String)).toEqual(['unfinis'])
})

test('a paused connection that closes delivers its last bytes once', async () => {
  const { below, wire, received } = await open()
  wire.pause(true)
  below.data(frame(0x82, Buffer.from('last')))
  below.closed()
  await nextTurn()
  expect(received.map(String)).toEqual(['last'])
})

test('the rest of a frame is payload, even if it looks like a frame', async () => {
  const { below, received } = await open()
  const inner = frame(0x82, Buffer.from('inner'))
  const outer = frame(0x82, inner, Buffer.alloc(4))
  below.data(outer.subarray(0, 6))
  below.data(outer.subarray(6))
  expect(received).toEqual([inner])
})

test.each([
  ['a text frame', frame(0x81, Buffer.from('text'))],
  ['a frame without a mask', Buffer.of(0x82, 4, 1, 2, 3, 4)],
  ['a frame with a reserved bit', frame(0xc2, Buffer.of(1))],
  ['an impossible length', Buffer.from('82ff800000000000000000000000', 'hex')],
  ['a long ping', frame(0x89, Buffer.alloc(126))],
  ['a fragment of a ping', frame(0x09, Buffer.of())],
  ['an unfinished message', frame(0x02, Buffer.of())],
  ['a close frame', frame(0x88, Buffer.of())],
])('nothing is delivered after %s', async (_, bytes) => {
  const { below, received } = await open()
  below.data(bytes)
  below.data(frame(0x82, Buffer.from('later')))
  await nextTurn()
  expect(received).toEqual([])
})
