import { describe, expect, test } from 'vitest'
import { Message } from '../../src/base/message/message.ts'
import { SendBuffer } from '../../src/mqtt/send-buffer.ts'
import { SendTurn } from '../../src/mqtt/send-turn.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import { SeededRandom } from '../support/random.ts'
import { FakeStream } from './test-connection.ts'
import { cut } from './reference.ts'

const topic = new TopicTable().named('t')
const [smallPage, largePage] = [2 * 1024, 64 * 1024]

/** The output of a client, and how often it has requested a flush. */
function setup(turn = new SendTurn(() => {})): { turn: SendTurn; stream: FakeStream; output: SendBuffer } {
  const stream = new FakeStream()
  return { turn, stream, output: new SendBuffer(stream, turn) }
}

/** Consecutive QoS 0 PUBLISH packets in one chunk, with payloads of these lengths. Each payload begins with its number. */
function arrived(...lengths: number[]): { chunk: Buffer; messages: Message[] } {
  const frames = lengths.map((length, number) => {
    const content = Buffer.concat([Buffer.from([0, 1, 0x74]), Buffer.alloc(length, number)])
    const header = [0x30]
    let rest = content.length
    for (; rest > 127; rest >>= 7) header.push((rest & 127) | 128)
    return Buffer.concat([Uint8Array.from([...header, rest]), content])
  })
  const chunk = Buffer.concat(frames)
  let start = 0
  const messages = frames.map((frame, at) => {
    const end = start + frame.length
    const message = new Message(topic, 0, false, chunk, end - lengths[at]!, end)
    message.frameStart = start
    message.frameEnd = start = end
    return message
  })
  return { chunk, messages }
}

const bytesOf = (pieces: readonly Uint8Array[]) => pieces.reduce((sum, { length }) => sum + length, 0)

describe('large payloads', () => {
  const send = (output: SendBuffer, message: Message) => output.publish(message, 0x30, 0, -1, 0, -1, undefined)

  test('of a turn are written in one call, with the packets between and behind them', () => {
    const { turn, stream, output } = setup()
    const calls: Buffer[] = []
    Object.assign(stream, { writeAll: (pieces: Uint8Array[]) => calls.push(Buffer.concat(pieces)) > 0 })
    const { chunk, messages } = arrived(5000, 20_000, 100, 70_000, 10)
    for (const message of messages) send(output, message)
    turn.flush()
    expect([calls.map((bytes) => bytes.equals(chunk)), stream.writes, turn.gatheredBytes]).toEqual([[true], [], 0])
  })

  /** A client whose socket takes `taken` bytes at once, and a message with QoS 1 that is alone in its chunk. */
  function withEagerSocket(taken: number) {
    const runs: (() => void)[] = []
    const { turn, stream, output } = setup(new SendTurn((run) => runs.push(run)))
    const atOnce: Buffer[] = []
    const tryWriteAll = (pieces: Uint8Array[]) => {
      atOnce.push(Buffer.concat(pieces).subarray(0, taken))
      return atOnce.at(-1)!.length
    }
    Object.assign(stream, { tryWriteAll, tryWrite: () => 0 })
    const { chunk, messages } = arrived(20_000)
    const message = Object.assign(messages[0]!, { packetIdOffset: 7 })
    return { turn, stream, output, atOnce, chunk, message, endTurn: () => runs.pop()!() }
  }

  test.each([0, 3, 9, 10, 20_006, 20_007])(
    'are written at once if alone; the socket takes %i of 20,007 bytes',
    (taken) => {
      for (const isIdle of [true, false]) {
        const { turn, stream, output, atOnce, chunk, message, endTurn } = withEagerSocket(taken)
        let drained = 0
        output.listener = { drained: () => drained++ }
        output.forwardAs(message, 0)
        const { lastWrite } = output
        expect([bytesOf(atOnce), output.waitingBytes, drained]).toEqual([taken, chunk.length - taken, 0])
        if (isIdle) endTurn()
        else turn.flush()
        stream.take()
        expect(Buffer.concat([...atOnce, stream.bytes]).equals(chunk)).toBe(true)
        expect([output.waitingBytes, turn.pages.lentBytes, turn.traffic.bytesOut]).toEqual([0, 0, chunk.length])
        expect([drained > 0, output.writes >= Math.max(1, lastWrite)]).toEqual([true, true])
      }
    },
  )

  test('that follow in the same turn wait for its end', () => {
    const { stream, output, atOnce, chunk, message, endTurn } = withEagerSocket(Infinity)
    for (let count = 0; count < 3; count++) output.forwardAs(message, 0)
    expect([atOnce.length, stream.writes]).toEqual([1, []])
    endTurn()
    expect(stream.bytes.equals(Buffer.concat([chunk, chunk]))).toBe(true)
  })

  test('are not copied for each client of a fleet', () => {
    const { turn } = setup()
    const { messages } = arrived(9000)
    for (let count = 0; count < 500; count++) send(setup(turn).output, messages[0]!)
    expect(turn.pages.lentBytes).toBeLessThan(5_000_000)
  })

  test('that are not written yet are dropped with the connection', () => {
    const { turn, stream, output } = setup()
    const { messages } = arrived(20_000)
    send(output, messages[0]!)
    turn.flush()
    send(output, messages[0]!)
    output.close()
    turn.flush()
    stream.take()
    expect([stream.writes.length, output.waitingBytes, turn.gatheredBytes, turn.pages.lentBytes]).toEqual([2, 0, 0, 0])
  })
})

describe('a turn', () => {
  test.each([0, 1, 4])('writes at its end without a callback; the socket takes %i of 4 bytes', (taken) => {
    const runs: (() => void)[] = []
    const { turn, stream, output } = setup(new SendTurn((run) => runs.push(run)))
    const direct: number[] = []
    let drained = 0
    Object.assign(stream, { tryWrite: (bytes: Uint8Array) => direct.push(...bytes.subarray(0, taken)) })
    output.listener = { drained: () => drained++ }
    output.shortPacket(0x40, 7)
    runs[0]!()
    expect([...direct, ...Buffer.concat(stream.writes)]).toEqual([0x40, 2, 0, 7])
    expect([output.unsentBytes, turn.traffic.bytesOut]).toEqual([4 - taken, 4])
    expect([drained, turn.pages.lentBytes]).toEqual(taken === 4 ? [1, 0] : [0, 256])
  })

  test('sends everything for a client in one write, in order', () => {
    const { turn, stream, output } = setup()
    const { chunk, messages } = arrived(10, 20, 30)
    output.shortPacket(0xd0, 0)
    output.forward(messages[0]!)
    output.forward(messages[1]!)
    output.shortPacket(0x40, 0x1234)
    output.forward(messages[2]!)
    output.frame(Uint8Array.of(0x90, 3, 0, 1, 0))
    turn.flush()
    const ends = messages.map(({ frameEnd }) => frameEnd)
    expect(stream.writes).toEqual([
      Buffer.concat([
        Buffer.from('d000', 'hex'),
        chunk.subarray(0, ends[1]),
        Buffer.from('40021234', 'hex'),
        chunk.subarray(ends[1], ends[2]),
        Buffer.from('9003000100', 'hex'),
      ]),
    ])
    expect(turn.traffic.packetsOut).toBe(6)
    expect(turn.traffic.bytesOut).toBe(stream.bytes.length)
  })

  test('is scheduled once, and flushing schedules no other', () => {
    let asked = 0
    const turn = new SendTurn(() => asked++)
    const first = setup(turn)
    const second = setup(turn)
    const { messages } = arrived(10, 20)
    first.output.forward(messages[0]!)
    second.output.shortPacket(0xd0, 0)
    first.output.forward(messages[1]!)
    expect(asked).toBe(1)
    turn.flush()
    first.stream.take()
    turn.flush()
    expect([asked, first.stream.writes.length, second.stream.writes.length]).toEqual([1, 1, 1])
  })

  test('can be scheduled again after it has run', () => {
    const runs: (() => void)[] = []
    const { output, stream } = setup(new SendTurn((run) => runs.push(run)))
    const { messages } = arrived(10)
    for (let n = 1; n <= 3; n++) {
      output.shortPacket(0xd0, 0)
      output.forward(messages[0]!)
      expect(runs.length).toBe(1)
      runs.pop()!()
      expect(runs.length).toBe(0)
      stream.take()
      expect(stream.writes.length).toBe(n)
    }
  })

  test('flushes early when too many pages are in use, for all clients', () => {
    const runs: (() => void)[] = []
    const turn = new SendTurn((run) => runs.push(run))
    const clients = Array.from({ length: 40_000 }, () => setup(turn))
    for (const { output } of clients) output.frame(Buffer.alloc(smallPage))
    expect(clients[0]!.stream.writes.length).toBe(1)
    expect(clients.at(-1)!.stream.writes.length).toBe(0)
    expect(runs.length).toBe(1)
    runs[0]!()
    for (const { stream } of clients) {
      if (stream.writes.length !== 1) expect.fail('a client was sent nothing')
      stream.take()
    }
    expect(turn.pages.lentBytes).toBe(0)
  })
})

describe('a message to a whole fleet', () => {
  const fleet = () => {
    const runs: (() => void)[] = []
    const turn = new SendTurn((run) => runs.push(run))
    const clients = Array.from({ length: 2000 }, () => setup(turn))
    const publish = (payload: string) => {
      const message = new Message(topic, 0, false, Buffer.from(payload))
      for (const { output } of clients) output.publish(message, 0x30, 0, -1, 0, -1, undefined)
    }
    const served = () => clients.filter(({ stream }) => stream.writes.length > 0).length
    return { turn, runs, clients, publish, served }
  }

  test('delays neither answers nor later messages to other clients', () => {
    const { turn, runs, publish, served } = fleet()
    const [publisher, other] = [setup(turn), setup(turn)]
    publish('a')
    publisher.output.shortPacket(0x40, 1)
    runs.shift()!()
    expect(publisher.stream.writes.length).toBe(1)
    other.output.forward(arrived(1).messages[0]!)
    runs.shift()!()
    expect(other.stream.writes.length).toBe(1)
    expect(served()).toBeLessThan(1000)
  })

  test('shares its waiting writes with the next message, and reaches all clients in order', () => {
    const { runs, clients, publish } = fleet()
    publish('a')
    runs.shift()!()
    runs.shift()!()
    for (const { stream } of clients) stream.take()
    publish('b')
    while (runs.length > 0) runs.shift()!()
    expect([clients[0]!, clients.at(-1)!].map(({ stream }) => stream.writes.length)).toEqual([2, 1])
    const received = clients.map(({ stream }) => stream.bytes.toString('hex'))
    expect([...new Set(received)]).toEqual(['300400017461300400017462'])
  })

  test.each([
    ['memory is low', (turn: SendTurn) => (turn.lowMemory = true), true],
    ['the broker stops', () => {}, false],
  ])('is written at once when %s', (_, prepare, isIdle) => {
    const { turn, publish, served } = fleet()
    publish('a')
    turn.flush(true)
    prepare(turn)
    turn.flush(isIdle)
    expect(served()).toBe(2000)
  })
})

describe('forwarding QoS 0', () => {
  test('sends consecutive frames of a chunk together, and does not copy long runs', () => {
    const { turn, stream, output } = setup()
    const written: Uint8Array[] = []
    const write = stream.write.bind(stream)
    stream.write = (bytes, done) => {
      written.push(bytes)
      write(bytes, done)
    }
    const { chunk, messages } = arrived(1000, 1000, 1000, 1000, 1000)
    for (const message of messages) output.forward(message)
    expect(output.waitingBytes).toBe(chunk.length)
    expect(turn.pages.lentBytes).toBe(0)
    turn.flush()
    expect(written.map(({ buffer, length }) => [buffer, length])).toEqual([[chunk.buffer, chunk.length]])
    expect(turn.traffic.packetsOut).toBe(5)
  })

  test('a gap, another chunk or an earlier frame ends a run', () => {
    const { turn, stream, output } = setup()
    const one = arrived(1, 2, 3)
    const two = arrived(4, 5)
    for (const message of [one.messages[0]!, one.messages[2]!, two.messages[1]!, two.messages[0]!, one.messages[1]!])
      output.forward(message)
    turn.flush()
    const at = ({ messages, chunk }: typeof one, n: number): Buffer =>
      chunk.subarray(messages[n]!.frameStart, messages[n]!.frameEnd)
    expect(stream.bytes).toEqual(Buffer.concat([at(one, 0), at(one, 2), at(two, 1), at(two, 0), at(one, 1)]))
  })
})

describe('pages', () => {
  test('an idle client has no page; one with little data has a small one, which grows as needed', () => {
    const { turn, stream, output } = setup()
    expect(turn.pages.lentBytes).toBe(0)
    output.shortPacket(0xd0, 0)
    expect(turn.pages.lentBytes).toBe(256)
    output.frame(Buffer.alloc(smallPage, 1))
    expect(turn.pages.lentBytes).toBe(8 * 1024)
    output.frame(Buffer.alloc(30_000, 2))
    expect(turn.pages.lentBytes).toBe(largePage)
    turn.flush()
    expect(stream.bytes).toEqual(
      Buffer.concat([Buffer.from('d000', 'hex'), Buffer.alloc(smallPage, 1), Buffer.alloc(30_000, 2)]),
    )
    expect(stream.writes.length).toBe(1)
    stream.take()
    expect(turn.pages.lentBytes).toBe(0)
  })

  test('full pages are sent before the end of the turn when they have 256 KiB', () => {
    const { turn, stream, output } = setup()
    const frames = Array.from({ length: 14 }, (_, n) => Buffer.alloc(30_000, n))
    for (const frame of frames) output.frame(frame)
    expect(stream.writes.length).toBe(5)
    turn.flush()
    stream.take()
    turn.flush()
    stream.take()
    expect(stream.bytes.equals(Buffer.concat(frames))).toBe(true)
    expect(turn.pages.lentBytes).toBe(0)
  })

  test('all pages are returned, whether the client disconnects before or after the write', () => {
    const { messages } = arrived(100, 5000)
    const sends: ((output: SendBuffer) => void)[] = [
      (output) => output.shortPacket(0xd0, 0),
      (output) => output.frame(Buffer.alloc(100)),
      (output) => output.frame(Buffer.alloc(10_000)),
      (output) => output.frame(Buffer.alloc(100_000)),
      (output) => output.forward(messages[0]!),
      (output) => output.forward(messages[1]!),
      (output) => output.publish(messages[1]!, 0x30, 0, -1, 0, -1, undefined),
    ]
    for (const before of sends)
      for (const after of sends) {
        const { turn, stream, output } = setup()
        before(output)
        turn.flush()
        before(output)
        output.close()
        expect(output.waitingBytes).toBe(output.unsentBytes)
        after(output)
        turn.flush()
        output.end()
        stream.take()
        expect([turn.pages.lentBytes, output.unsentBytes]).toEqual([0, 0])
      }
  })
})

test('reports a stream that calls back before `write` has returned, as this would lose data', () => {
  const early = Object.assign(new FakeStream(), { write: (_: Uint8Array, written: () => void) => written() })
  const turn = new SendTurn(() => {})
  new SendBuffer(early, turn).shortPacket(0xd0, 0)
  expect(() => turn.flush()).toThrow('before `write` had returned')
})

describe('a slow client', () => {
  test('has one small pending write; later data is sent together after it', () => {
    const { turn, stream, output } = setup()
    for (let n = 1; n <= 5; n++) {
      output.shortPacket(0x40, n)
      turn.flush()
    }
    expect(stream.writes.length).toBe(1)
    expect([output.unsentBytes, output.waitingBytes, output.writes]).toEqual([4, 20, 0])
    stream.take(1)
    expect(stream.writes.map(({ length }) => length)).toEqual([4, 16])
    expect([output.unsentBytes, output.waitingBytes, output.writes]).toEqual([16, 16, 1])
    stream.take(1)
    expect([output.unsentBytes, output.waitingBytes, output.writes]).toEqual([0, 0, 2])
  })

  test('data of the current turn is sent at its end, although the previous write has completed', () => {
    const { turn, stream, output } = setup()
    output.shortPacket(0x40, 1)
    turn.flush()
    output.shortPacket(0x40, 2)
    stream.take()
    expect(stream.writes.length).toBe(1)
    turn.flush()
    expect(stream.writes.length).toBe(2)
  })

  test('is reported as drained only when all data was written', () => {
    const { turn, stream, output } = setup()
    let drained = 0
    output.listener = { drained: () => drained++ }
    output.frame(Buffer.alloc(200_000))
    turn.flush()
    expect(stream.writes.map(({ length }) => length)).toEqual([
      largePage,
      largePage,
      largePage,
      200_000 - 3 * largePage,
    ])
    for (let n = 0; n < 3; n++) {
      stream.take(1)
      expect([drained, output.writes]).toEqual([0, n + 1])
    }
    stream.take(1)
    expect([drained, output.unsentBytes]).toEqual([1, 0])
  })

  test('is not reported as drained after it has disconnected', () => {
    const { turn, stream, output } = setup()
    output.listener = { drained: () => expect.fail('drained') }
    output.shortPacket(0xd0, 0)
    turn.flush()
    output.close()
    stream.take()
  })

  test('gets the pending data before the connection closes', () => {
    const { stream, output } = setup()
    const { messages, chunk } = arrived(3)
    output.shortPacket(0xd0, 0)
    output.forward(messages[0]!)
    output.end()
    expect(stream.bytes).toEqual(Buffer.concat([Buffer.from('d000', 'hex'), chunk]))
    expect(stream.calls).toEqual(['end'])
  })
})

test('sends all data complete and in order, for any turns and any write speed', { tags: 'slow' }, () => {
  for (let seed = 0; seed < 100; seed++) {
    const random = new SeededRandom(seed)
    const { turn, stream, output } = setup()
    const expected: Buffer[] = []
    for (let step = 0; step < 60; step++) {
      const { messages, chunk } = arrived(
        ...Array.from({ length: 4 }, () => random.pick([0, 1, 100, 100, 1500, 1500, 5000, 70_000])),
      )
      const message = random.pick(messages)
      const frame = chunk.subarray(message.frameStart, message.frameEnd)
      switch (random.below(6)) {
        case 0:
          for (const each of messages) output.forward(each)
          expected.push(chunk)
          break
        case 1:
          output.forward(message)
          expected.push(frame)
          break
        case 2:
          output.publish(message, 0x30, 0, -1, 0, -1, undefined)
          expected.push(frame)
          break
        case 3:
          output.frame(frame)
          expected.push(frame)
          break
        case 4:
          turn.flush()
          break
        default:
          stream.take(random.below(4))
      }
      const taken = stream.writes.slice(0, stream.writes.length - stream.untaken)
      const waiting = bytesOf(expected) - bytesOf(taken)
      if (output.waitingBytes !== waiting) expect.fail(`seed ${seed}: ${output.waitingBytes} wait, not ${waiting}`)
    }
    do {
      turn.flush()
      stream.take()
    } while (stream.untaken > 0)
    if (!stream.bytes.equals(Buffer.concat(expected))) expect.fail(`seed ${seed}: other bytes came out`)
    if (cut(stream.bytes).length !== turn.traffic.packetsOut) expect.fail(`seed ${seed}: packets were counted wrongly`)
    expect([turn.pages.lentBytes, output.waitingBytes, turn.traffic.bytesOut]).toEqual([0, 0, stream.bytes.length])
  }
})
