import { expect, test } from 'vitest'
import { SeededRandom } from '../support/random.ts'
import { encode, type TestConnection, TestContext } from './test-connection.ts'

const KiB = 1024
const publish = (payload: Buffer) =>
  encode({ cmd: 'publish', topic: 't', payload, qos: 0, dup: false, retain: false }, 4)

/** Reads as the epoll engine does. @returns how many bytes, and the memory that has got them */
function read({ connection }: TestConnection, bytes: Buffer, most = Infinity) {
  const into = connection.freeSpace() ?? Buffer.allocUnsafeSlow(68 * KiB)
  const length = bytes.copy(into, 0, 0, Math.min(bytes.length, most))
  connection.data(into.subarray(0, length))
  return { length, memory: into.buffer }
}

/** @returns the memory of the first read */
function receive(line: TestConnection, bytes: Buffer, most = Infinity) {
  const first = read(line, bytes, most)
  for (let at = first.length; at < bytes.length;) at += read(line, bytes.subarray(at), most).length
  return first.memory
}

function afterPacketsOf(payloadBytes: number) {
  const setup = new TestContext({ packetBytes: 1024 * KiB })
  for (let count = 0; count < 5; count++) receive(setup.open(4), publish(Buffer.alloc(payloadBytes)))
  return setup.open(4)
}

test.each([
  [16 * KiB, Infinity],
  [48 * KiB, Infinity],
  [48 * KiB, 40 * KiB],
  [64 * KiB, 40 * KiB],
])('after similar packets, one of %i bytes stays where its first read of up to %d has put it', (bytes, most) => {
  const line = afterPacketsOf(bytes)
  const memory = receive(line, publish(Buffer.alloc(bytes, 7)), most)
  expect(line.messages[0]!.source.buffer === memory).toBe(true)
  expect(memory.byteLength).toBeLessThan(1.1 * bytes)
})

test.each([100, 1400, 20 * KiB])(
  'a client that has sent only %i bytes of a large packet gets no large buffer',
  (most) => {
    const line = afterPacketsOf(64 * KiB)
    read(line, publish(Buffer.alloc(64 * KiB)), most)
    expect(line.connection.inputBytes).toBe(2 * most)
  },
)

test.each([100, 20 * KiB, 50 * KiB])('a smaller packet of %i bytes does not keep the large buffer', (bytes) => {
  const line = afterPacketsOf(64 * KiB)
  const memory = receive(line, publish(Buffer.alloc(bytes)))
  expect(line.messages[0]!.source.buffer === memory).toBe(false)
})

test('no buffer is offered after many small packets', () => {
  const line = afterPacketsOf(16 * KiB)
  expect(line.connection.freeSpace()).toBeDefined()
  for (let count = 0; count < 1025; count++) receive(line, publish(Buffer.of(1)))
  expect(line.connection.freeSpace()).toBeUndefined()
})

test.each([1, 2, 3])('no payload changes, whatever clients send and however it is read: seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const setup = new TestContext({ packetBytes: 1024 * KiB })
  const clients = [0, 1, 2].map(() => ({ line: setup.open(4), sent: [] as Buffer[], unread: Buffer.alloc(0) }))
  const usual = [17, 50, 64][seed - 1]! * KiB
  for (let step = 0; step < 400; step++) {
    const client = random.pick(clients)
    if (client.unread.length === 0 || random.once(30)) {
      const bytes = random.once(8) ? random.pick([5, 5, 5, 30 * KiB, 120 * KiB]) : usual + random.below(500)
      client.sent.push(Buffer.alloc(bytes, random.bytes(7)))
      client.unread = Buffer.concat([client.unread, publish(client.sent.at(-1)!)])
    }
    const isHeld = random.once(10)
    if (isHeld) client.line.connection.hold()
    const most = random.once(3) ? random.pick([2, 1400, 20 * KiB, 40 * KiB]) : Infinity
    client.unread = client.unread.subarray(read(client.line, client.unread, most).length)
    if (isHeld) client.line.connection.release()
  }
  for (const { line, sent, unread } of clients) {
    if (unread.length > 0) receive(line, unread)
    expect(line.messages.map((message, at) => sent[at]!.equals(message.payload()))).toEqual(sent.map(() => true))
  }
  expect(setup.turn.input.bytes).toBe(0)
})
