import { once } from 'node:events'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect as connectTcp, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls, createServer as createTlsServer, type SecureVersion } from 'node:tls'
import mqttPacket from 'mqtt-packet'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import type { ByteStream } from '../../../../src/base/host.ts'
import { Boundaries, frameLength, packetLength } from '../../../../src/base/platform/net/boundaries.ts'
import { dialBroker } from '../../../../src/base/platform/net/dial.ts'
import { EpollListener } from '../../../../src/base/platform/net/epoll/epoll-listener.ts'
import { loadSystemCalls } from '../../../../src/base/platform/net/epoll/system-calls.ts'
import { WebSocketFramer } from '../../../../src/base/platform/net/websocket-framer.ts'
import { TlsContexts } from '../../../../src/base/platform/tls/contexts.ts'
import { loadOpenSsl } from '../../../../src/base/platform/tls/openssl.ts'
import { Authority } from '../../../support/authority.ts'
import { SeededRandom } from '../../../support/random.ts'
import { listen, type Setup, textOf } from './listen-kit.ts'

const authority = await Authority.make('ours')
const keyPair = await authority.issue('CN=server')
const tls = await TlsContexts.open({ ...keyPair, requestCert: false }, Date.now())
const [calls, openSsl] = [await loadSystemCalls(), await loadOpenSsl()]

const publish = (bytes: number) =>
  mqttPacket.generate({
    cmd: 'publish',
    topic: 't',
    payload: Buffer.alloc(bytes, bytes),
    qos: 0,
    dup: false,
    retain: false,
  })
/** On both sides of each size at which the header of a packet or a frame grows. */
const packets = [0, 120, 121, 124, 125, 16_380, 16_381, 65_528, 65_529, 200_000].flatMap((bytes) => [
  publish(bytes),
  Buffer.of(0xd0, 0),
])

function frameOf(packet: Buffer): Buffer {
  const { length } = packet
  const low = [(length >> 8) & 255, length & 255]
  const size = length < 126 ? [length] : length < 65_536 ? [126, ...low] : [127, 0, 0, 0, 0, 0, length >> 16, ...low]
  return Buffer.concat([Buffer.of(0x82, ...size), packet])
}

function endsOf(parts: readonly Uint8Array[]): number[] {
  let end = 0
  return parts.map(({ length }) => (end += length))
}

const ascending = (numbers: number[]) => [...new Set(numbers)].toSorted((one, other) => one - other)

/** The same bytes in other writes, many of which end in a header. */
function cut(units: Buffer[], random: SeededRandom): Buffer[] {
  const all = Buffer.concat(units)
  const near = Array.from({ length: 25 }, () => random.pick(endsOf(units)) + random.below(random.pick([4, 12, 70_000])))
  const ends = ascending([...near.filter((end) => end < all.length), all.length])
  return ends.map((end, at) => all.subarray(ends[at - 1] ?? 0, end))
}

test.each([
  ['packets', packetLength, packets],
  ['frames', frameLength, packets.map(frameOf)],
])('finds the ends of %s, wherever the writes end', (_, lengthOf, units) => {
  for (let seed = 1; seed <= 100; seed++) {
    const writes = cut(units, new SeededRandom(seed))
    const boundaries = new Boundaries(lengthOf)
    const pieces: Buffer[] = []
    for (const bytes of writes)
      for (let at = 0; at < bytes.length;)
        pieces.push(bytes.subarray(at, (at = boundaries.next(bytes, at, bytes.length))))
    expect(endsOf(pieces), `seed ${seed}`).toEqual(ascending([...endsOf(units), ...endsOf(writes)]))
  }
})

test('makes one frame of each packet, wherever the writes end and whichever the socket refuses', () => {
  const expected = Buffer.concat(packets.map(frameOf))
  for (let seed = 1; seed <= 100; seed++) {
    const random = new SeededRandom(seed)
    const framer = new WebSocketFramer('packet')
    const sent: Uint8Array[] = []
    const writeNow = (frames: Uint8Array, length: number) =>
      random.below(2) === 0 && sent.push(Buffer.from(frames.subarray(0, length))) > 0
    for (const bytes of cut(packets, random))
      if (!framer.tryWrite(bytes, bytes.length, { writeNow })) sent.push(framer.framed(bytes))
    expect(Buffer.concat(sent).equals(expected), `seed ${seed}`).toBe(true)
  }
})

/** A flowing TLS socket has one event for each record. */
/** A TLS client that gets one record at a time, because Node.js 26 joins those that it reads together. */
function connectByRecord(port: number, maxVersion: SecureVersion = 'TLSv1.3'): Socket {
  const tcp = connectTcp(port, '127.0.0.1')
  const socket = new Duplex({
    read() {},
    write: (bytes: Buffer, _encoding, done) => tcp.write(bytes, done),
  })
  let rest = Buffer.alloc(0)
  tcp.on('error', () => {}).on('close', () => socket.destroy())
  tcp.on('data', (bytes: Buffer) => {
    rest = Buffer.concat([rest, bytes])
    while (rest.length >= 5 && rest.length >= 5 + rest.readUInt16BE(3)) {
      const end = 5 + rest.readUInt16BE(3)
      socket.push(rest.subarray(0, end))
      rest = rest.subarray(end)
    }
  })
  onTestFinished(() => void tcp.destroy())
  return connectTls({ socket, rejectUnauthorized: false, maxVersion })
}

function recordsOf(socket: Socket): Buffer[] {
  const records: Buffer[] = []
  socket.on('data', (record: Buffer) => records.push(Buffer.from(record)))
  return records
}

function messagesOf(webSocket: WebSocket): Buffer[] {
  const messages: Buffer[] = []
  webSocket.on('message', (message: Buffer) => messages.push(message))
  return messages
}

async function expectSeparate(received: Buffer[], units: Buffer[]): Promise<void> {
  await expect.poll(() => endsOf(received).at(-1), { interval: 2 }).toBe(endsOf(units).at(-1))
  expect(Buffer.concat(received).equals(Buffer.concat(units))).toBe(true)
  expect(endsOf(received)).toEqual(expect.arrayContaining(endsOf(units)))
}

function send(stream: ByteStream, writes = cut(packets, new SeededRandom(1))): void {
  for (const bytes of writes) {
    const sent = stream.tryWrite?.(bytes, bytes.length) ?? 0
    if (sent < bytes.length) stream.write(bytes.subarray(sent), () => {})
  }
}

async function openTls(setup: Setup, maxVersion: SecureVersion = 'TLSv1.3') {
  const { server, accepted } = await listen({ tls, separatesPackets: true, ...setup })
  const socket = connectByRecord(server.port, maxVersion)
  const records = recordsOf(socket.on('error', () => {}))
  await expect.poll(() => accepted.length, { interval: 2 }).toBe(1)
  return { records, ...accepted[0]! }
}

async function openWebSocket(setup: Setup) {
  const { server, accepted } = await listen({ hasWebSockets: true, separatesPackets: true, ...setup })
  const webSocket = new WebSocket(`${setup.tls ? 'wss' : 'ws'}://127.0.0.1:${server.port}`, 'mqtt', {
    ...(setup.tls && { createConnection: () => connectByRecord(server.port) }),
  })
  const [{ socket }] = (await once(webSocket, 'upgrade')) as [{ socket: Socket }]
  await expect.poll(() => accepted.length, { interval: 2 }).toBe(1)
  return { webSocket, records: recordsOf(socket), messages: messagesOf(webSocket), ...accepted[0]! }
}

describe.each([
  ['node', 0],
  ['auto', 0],
  ['auto', 1],
])('the engine %s with %i threads', (engine, threads) => {
  function setup(more: Setup = {}): Setup {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    return { threads, ...more }
  }

  test.each(['TLSv1.2', 'TLSv1.3'] as const)('begins a record of %s with each packet', async (version) => {
    const { stream, records } = await openTls(setup(), version)
    send(stream)
    await expectSeparate(records, packets)
  })

  test('sends each packet as one frame, which begins a record', async () => {
    const { stream, records } = await openWebSocket(setup({ tls }))
    send(stream)
    await expectSeparate(records, packets.map(frameOf))
  })

  test('answers a ping after the frame that it has begun', async () => {
    const { stream, chunks, webSocket, messages } = await openWebSocket(setup())
    const packet = publish(100)
    await new Promise<void>((resolve) => stream.write(packet.subarray(0, 50), resolve))
    webSocket.ping('here')
    webSocket.send(Buffer.from('behind the ping'))
    await expect.poll(() => textOf(chunks), { interval: 2 }).toBe('behind the ping')
    send(stream, [packet.subarray(50)])
    expect(await once(webSocket, 'pong')).toEqual([Buffer.from('here')])
    expect(messages).toEqual([packet])
  })
})

test.runIf(calls).each([
  ['TLS', openTls, (packet: Buffer) => packet],
  ['WebSocket', openWebSocket, frameOf],
])('epoll sends all records of a write with one system call: %s', async (_, open, unitOf) => {
  const counted = { ...calls!, send: vi.fn(calls!.send) }
  const { stream, records } = await open({ tls, open: (options) => EpollListener.open(counted, options, 16, openSsl) })
  const many = Array.from({ length: 100 }, () => publish(50))
  counted.send.mockClear()
  send(stream, [Buffer.concat(many)])
  await expectSeparate(records, many.map(unitOf))
  expect(counted.send).toHaveBeenCalledTimes(1)
})

test.each(['mqtts', 'wss'])('the connection of a bridge separates its packets: %s', async (scheme) => {
  const files = { cert: keyPair.cert.pem, key: keyPair.key.pem }
  const server = scheme === 'wss' ? createHttpsServer(files) : createTlsServer(files)
  const arrived = new Promise<{ records: Buffer[]; units: Buffer[] }>((resolve) => {
    if (scheme === 'mqtts')
      server.on('secureConnection', (socket: Socket) =>
        resolve({ records: recordsOf(socket), units: recordsOf(socket) }),
      )
    else
      new WebSocketServer({ server: server as ReturnType<typeof createHttpsServer> }).on(
        'connection',
        (webSocket, { socket }) => resolve({ records: recordsOf(socket), units: messagesOf(webSocket) }),
      )
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`
  const trust = {
    ca: [authority.cert.pem],
    cert: undefined,
    key: undefined,
    serverName: undefined,
    alpn: undefined,
    verifyHost: false,
  }
  const stream = await new Promise<ByteStream>((resolve, reject) => {
    const opened = (own: ByteStream) => {
      resolve(own)
      return { data() {}, closed() {} }
    }
    onTestFinished(dialBroker(url, trust, opened, reject))
  })
  const { records, units } = await arrived
  const small = packets.filter(({ length }) => length < 1000)
  send(stream, [Buffer.concat(small)])
  await expectSeparate(units, small)
  expect(records).toHaveLength(small.length)
})
