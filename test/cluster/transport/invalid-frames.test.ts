import { describe, expect, test } from 'vitest'
import { type Hello, writeHello } from '../../../src/cluster/transport/hello.ts'
import type { LinkEnd } from '../../../src/cluster/transport/link.ts'
import { FrameType, releaseRefusal, WireError } from '../../../src/cluster/transport/wire.ts'
import type { ByteStream, StreamEvents } from '../../../src/base/host.ts'
import { CorruptRecordError, RecordWriter } from '../../../src/store/records/codec.ts'
import { RecordingModule, Node, VirtualNet } from './virtual-net.ts'

// Peers that violate the protocol: their links are closed, counted and logged once, and only valid frames are processed.

const creditBytes = 10_000

/** Bytes with their length. */
function framed(content: Uint8Array, length = content.length): Buffer {
  const head = Buffer.alloc(4)
  head.writeUInt32LE(length)
  return Buffer.concat([head, content])
}

function frame(type: number, write: (writer: RecordWriter) => void = () => {}): Buffer {
  const writer = new RecordWriter()
  writer.u8(type)
  write(writer)
  return framed(writer.view())
}

function hello(changes: Partial<Hello> = {}): Buffer {
  const usual = { clusterId: 'cluster', oldest: 1, newest: 2, node: 'b', incarnation: 5, address: 'b:1' }
  return Buffer.from(writeHello({ ...usual, creditBytes, ...changes }))
}

const welcome = frame(FrameType.welcome)
const publish = (number: number, bytes = 10) =>
  frame(FrameType.publish, (writer) => {
    writer.varint(number)
    writer.bytes(Buffer.alloc(bytes, number & 0xff), 0, bytes)
  })
const credit = (bytes: number) => frame(FrameType.credit, (writer) => writer.varint(bytes))
const goodbye = (...texts: string[]) =>
  frame(FrameType.goodbye, (writer) => {
    for (const text of texts) writer.text(text)
  })
const part = (bytes: Buffer) => frame(FrameType.part, (writer) => writer.bytes(bytes, 0, bytes.length))
const up = [hello(), welcome]

/** A module that checks all frames strictly. */
class StrictModule extends RecordingModule {
  override frame(...args: Parameters<RecordingModule['frame']>): void {
    if (args[1] === FrameType.barrier) throw new WireError('an unexpected barrier')
    if (args[1] === FrameType.barrierPassed) throw new CorruptRecordError('half a barrier')
    super.frame(...args)
  }
}

/** A peer that dials `node` with the certificate of `b` and sends arbitrary bytes. */
class FaultyPeer implements ByteStream {
  readonly remote = 'peer:1'
  readonly events: StreamEvents
  closed = false
  heard = Buffer.alloc(0)

  constructor(
    readonly net: VirtualNet,
    node: Node,
  ) {
    this.events = node.links.accept(this, 'b')
  }

  say(bytes: readonly Uint8Array[]): void {
    for (const chunk of bytes) if (!this.closed) this.events.data(chunk)
  }

  write(bytes: Uint8Array, written: () => void): void {
    this.heard = Buffer.concat([this.heard, bytes])
    this.net.time.after(0, written)
  }

  pause(): void {}

  end(): void {
    this.closed = true
  }

  destroy(): void {
    this.closed = true
  }
}

function setup() {
  const net = new VirtualNet(1)
  const recorder = new StrictModule()
  const a = new Node(net, 'a', 'a:1', { modules: [recorder], limits: { creditBytes, frameBytes: 100_000 } })
  return { net, a, recorder }
}

const ends = ({ links }: Node) => Object.entries(links.endCounts).filter(([, count]) => count > 0)

interface Case {
  readonly what: string
  readonly says: readonly Uint8Array[]
  readonly end: LinkEnd
  readonly why: string | RegExp
  /** Further steps after the first bytes. */
  readonly then?: (peer: FaultyPeer, net: VirtualNet) => void
}

const wait = (ms: number) => (_: FaultyPeer, net: VirtualNet) => net.run(ms)
const malformed = (what: string, why: string | RegExp, ...says: Uint8Array[]): Case => {
  return { what, says, end: 'malformed', why }
}
const refused = (what: string, why: string, changes: Partial<Hello>): Case => {
  return { what, says: [hello(changes)], end: 'refused', why }
}

const cases: readonly Case[] = [
  malformed('no length', 'a frame without a type', framed(Buffer.alloc(0))),
  malformed('a hello that is too long', /^a frame of 4097 bytes/, framed(Buffer.alloc(4097))),
  malformed('a length of 4 GiB', /^a frame of 4294967295 bytes/, Buffer.from('ffffffff', 'hex')),
  malformed('another protocol', /^a frame of \d+ bytes/, Buffer.from('GET / HTTP/1.1\r\n\r\n')),
  malformed('another frame', 'not a hello of a node', framed(Buffer.from('hello, here I am'))),
  malformed('half a hello', 'an incomplete hello', framed(hello().subarray(4, 20))),
  malformed('no credit', 'a hello without credit', hello({ creditBytes: 0 })),
  malformed('versions that are none', 'a hello with wire versions 2 to 1', hello({ oldest: 2, newest: 1 })),
  malformed('something before it was welcomed', /^a frame of type 49 before/, hello(), publish(0)),
  malformed('two hellos', /^a frame of type \d+ before/, hello(), hello()),
  malformed('half a goodbye', /shorter than its fields/, hello(), goodbye('closed')),
  malformed('a part in a part', 'a part inside a part', ...up, part(part(publish(0)))),
  malformed('parts of a frame that is too long', /^a frame of 100001 bytes/, ...up, part(framed(welcome, 100_001))),
  malformed('half a credit frame', /shorter than its fields/, ...up, frame(FrameType.credit)),
  malformed(
    'a number without an end',
    /53 bits/,
    ...up,
    frame(FrameType.credit, (writer) => writer.bytes(Buffer.alloc(20, 0xff), 0, 20)),
  ),
  malformed('credit for what was never sent', /^credit for bytes/, ...up, credit(1)),
  malformed('no length, later', 'a frame without a type', ...up, publish(0), framed(Buffer.alloc(0))),
  malformed('a frame that is too long', /^a frame of 100001 bytes/, ...up, framed(Buffer.alloc(1), 100_001)),
  malformed('a frame that a module rejects', 'an unexpected barrier', ...up, frame(FrameType.barrier)),
  malformed('half a frame of a part', 'half a barrier', ...up, frame(FrameType.barrierPassed)),
  refused('another cluster', 'it belongs to cluster x, not cluster', { clusterId: 'x' }),
  refused('older versions', releaseRefusal('b'), { oldest: 0, newest: 0 }),
  refused('newer versions', 'b supports wire protocol versions 3 to 9, but a supports versions 1 to 2', {
    oldest: 3,
    newest: 9,
  }),
  refused('another name', 'it calls itself z, but its certificate says b', { node: 'z' }),
  { what: 'a goodbye', says: [hello(), goodbye('refused', 'no')], end: 'refused', why: 'b rejected the link: no' },
  { what: 'a goodbye of a later version', says: [...up, goodbye('bored', 'of you')], end: 'closed', why: 'of you' },
  { what: 'silence', says: [], end: 'timeout', why: 'no hello or welcome in time', then: wait(5200) },
  {
    what: 'half a hello, and silence',
    says: [hello().subarray(0, 9)],
    end: 'timeout',
    why: 'no hello or welcome in time',
    then: wait(5200),
  },
  { what: 'no welcome', says: [hello()], end: 'timeout', why: 'no hello or welcome in time', then: wait(5200) },
  {
    what: 'silence, later',
    says: [...up, publish(0)],
    end: 'silent',
    why: 'nothing received for 6 s',
    then: wait(6300),
  },
  {
    what: 'the end of the stream',
    says: [...up, publish(0)],
    end: 'closed',
    why: 'the peer closed the connection',
    then: ({ events }) => events.closed(),
  },
  {
    what: 'a write after the end of the stream',
    says: [...up, publish(0)],
    end: 'closed',
    why: 'the peer closed the connection',
    then: ({ events }) => events.closed(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' })),
  },
  {
    what: 'a broken stream, within a frame',
    says: [...up, publish(0), publish(1).subarray(0, 7)],
    end: 'broken',
    why: 'read ECONNRESET',
    then: ({ events }) => events.closed(new Error('read ECONNRESET')),
  },
]

describe('an invalid link', () => {
  test.each(cases)('$what: $end', ({ says, end, why, then }) => {
    const { net, a, recorder } = setup()
    const rounds = 4
    for (let round = 1; round <= rounds; round++) {
      const peer = new FaultyPeer(net, a)
      peer.say(says)
      then?.(peer, net)
      net.run(10)
      if (then === undefined) expect(peer.closed).toBe(true)
      expect(ends(a)).toEqual([[end, round]])
      expect(a.peers).toEqual([])
      // The peer may continue to send data.
      peer.events.data(publish(7))
      peer.events.closed()
      expect(ends(a)).toEqual([[end, round]])
    }
    const told = a.log.filter((line) => line.why !== undefined && line.level !== 'debug')
    // After a working link, a new failure is logged again.
    const wasUp = recorder.lines.length > 0
    expect(told.length).toBe(wasUp ? rounds : 1)
    for (const line of told) expect(line.why).toMatch(why)
    expect(recorder.lines).toEqual(wasUp ? Array.from({ length: rounds }, () => ['+b', '-b']).flat() : [])
    for (const { numbers } of recorder.runs) expect([[], [0]]).toContainEqual(numbers)
    // Later ticks find nothing to do.
    const lines = a.log.length
    net.run(60_000)
    expect(a.log.length).toBe(lines)
  })
})

test('invalid credit', () => {
  const { net, a } = setup()
  const peer = new FaultyPeer(net, a)
  peer.say(up)
  for (let sent = 0; sent < 5; sent++) a.send('b', 100)
  peer.say([credit(300), credit(200)])
  expect(ends(a)).toEqual([['malformed', 1]])
})

test('ignores unknown frame types', () => {
  const { net, a, recorder } = setup()
  const peer = new FaultyPeer(net, a)
  peer.say([...up, frame(0x05), frame(0x3f, (writer) => writer.varint(0)), frame(0x71), frame(0xff), publish(1)])
  expect(ends(a)).toEqual([])
  expect(recorder.runs[0]!.numbers).toEqual([0, 1])
})

test('a peer that ignores its credit gains nothing: frames are handled in order, and credit is returned for them', () => {
  const { net, a, recorder } = setup()
  const peer = new FaultyPeer(net, a)
  peer.say(up)
  const count = 1000
  for (let sent = 0; sent < count; sent++) peer.say([publish(sent, 1000)])
  net.run(10)
  expect(recorder.runs[0]!.numbers.length).toBe(count)
  expect(ends(a)).toEqual([])
})

test('a link of an older start of a node does not replace that of a newer one, and a newer one does', () => {
  const { net, a, recorder } = setup()
  const first = new FaultyPeer(net, a)
  first.say(up)
  const older = new FaultyPeer(net, a)
  older.say([hello({ incarnation: 4 }), welcome, publish(4)])
  expect([first.closed, older.closed, recorder.lines]).toEqual([false, true, ['+b']])
  const newer = new FaultyPeer(net, a)
  newer.say([hello({ incarnation: 6 }), welcome])
  expect([first.closed, newer.closed, recorder.lines]).toEqual([true, false, ['+b', '-b', '+b']])
  first.events.data(publish(9))
  newer.say([publish(0)])
  expect(recorder.runs.map(({ numbers }) => numbers)).toEqual([[], [0]])
})

test('truncated or split at any byte: all complete frames arrive, and nothing else', () => {
  const says = [...up, publish(0), credit(0), publish(1, 300), publish(2, 0)]
  const bytes = Buffer.concat(says)
  const wholeBefore = (at: number) => {
    let end = 0
    return says.filter((part) => (end += part.length) <= at).filter((part) => part[4] === FrameType.publish).length
  }
  for (let at = 0; at <= bytes.length; at++) {
    const { net, a, recorder } = setup()
    const peer = new FaultyPeer(net, a)
    peer.events.data(bytes.subarray(0, at))
    peer.events.closed()
    expect(ends(a), `cut at ${at}`).toEqual([['closed', 1]])
    expect(recorder.runs.flatMap(({ numbers }) => numbers).length, `cut at ${at}`).toBe(wholeBefore(at))
    const whole = new FaultyPeer(net, a)
    whole.say([bytes.subarray(0, at), bytes.subarray(at)].filter(({ length }) => length > 0))
    expect(recorder.runs.at(-1)!.numbers, `in two at ${at}`).toEqual([0, 1, 2])
  }
})
