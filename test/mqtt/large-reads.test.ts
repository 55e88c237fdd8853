import { expect, test } from 'vitest'
import { SeededRandom } from '../support/random.ts'
import { encode, type TestConnection, TestContext } from './test-connection.ts'

const KiB = 1024
const publish = (payload: Buffer) =>
  encode({ cmd: 'publish', topic: 't', payload, qos: 0, dup: false, retain: false }, 4)

/** Reads as the epoll engine does. @returns the number of bytes */
function read({ connection }: TestConnection, bytes: Buffer, most = Infinity) {
  const into = connection.freeSpace() ?? Buffer.allocUnsafeSlow(68 * KiB)
  const length = bytes.copy(into, 0, 0, Math.min(bytes.length, most))
  connection.data(into.subarray(0, length))
  return length
}

function receive(line: TestConnection, bytes: Buffer) {
  for (let at = 0; at < bytes.length;) at += read(line, bytes.subarray(at))
}

test.each([100, 1400, 20 * KiB])(
  'a client that has sent only %i bytes of a large packet gets no large buffer',
  (most) => {
    const line = new TestContext({ packetBytes: 1024 * KiB }).open(4)
    read(line, publish(Buffer.alloc(64 * KiB)), most)
    expect(line.connection.inputBytes).toBe(2 * most)
  },
)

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
    client.unread = client.unread.subarray(read(client.line, client.unread, most))
    if (isHeld) client.line.connection.release()
  }
  for (const { line, sent, unread } of clients) {
    if (unread.length > 0) receive(line, unread)
    expect(line.messages.map((message, at) => sent[at]!.equals(message.payload()))).toEqual(sent.map(() => true))
  }
  expect(setup.turn.input.bytes).toBe(0)
})
