import { once } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { Duplex } from 'node:stream'
import { createServer as createTlsServer } from 'node:tls'
import { generate, type Packet, parser } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
import { type BrokerOptions, type ClientInfo, createBroker, type GodwitBroker, Reason } from '../../src/index.ts'
import { makeCertificates } from '../support/certificates.ts'
import { listen, ownServers } from '../support/own-servers.ts'
import { Collected, connect, start, watch } from './support.ts'

const version5 = { protocolVersion: 5 }

/** A stream in memory. It keeps the chunks that it is given, as a PassThrough does. */
function open(broker: GodwitBroker, address?: string, headers?: IncomingHttpHeaders, request?: object) {
  const writes = new Collected<Buffer>()
  const stream = new Duplex({
    read() {},
    write(chunk: Buffer, _encoding, done) {
      writes.add(chunk)
      done()
    },
    final(done) {
      stream.push(null)
      done()
    },
  })
  const socket = Object.assign(stream, { remoteAddress: address, remotePort: 50_000 })
  broker.handle(stream, request ?? (headers && { headers, socket: socket as never }))
  const send = (packet: Packet): boolean => stream.push(generate(packet, version5))
  const logIn = async (more: object = {}): Promise<unknown> => {
    send({ cmd: 'connect', protocolVersion: 5, clientId: '', ...more })
    return (packetsIn((await writes.until(1))[0]!)[0] as { reasonCode: number }).reasonCode
  }
  return { stream, writes, send, logIn }
}

function packetsIn(bytes: Buffer): Packet[] {
  const packets: Packet[] = []
  parser(version5)
    .on('packet', (packet) => packets.push(packet))
    .parse(bytes)
  return packets
}

const [local, remote, proxy] = ['::ffff:127.0.0.1', '192.0.2.1', '10.0.0.1']
const logIns = { authenticate: () => true }
const page = (origin: string, host = 'app.example'): IncomingHttpHeaders => ({ origin, host })

test.each<[string, BrokerOptions, string | undefined, IncomingHttpHeaders | undefined, boolean]>([
  ['this machine', {}, local, undefined, true],
  ['another machine', {}, remote, undefined, false],
  ['an unknown address', {}, undefined, undefined, false],
  ['an unknown address with allowPublic', { allowPublic: true }, undefined, undefined, true],
  ['another machine with a log-in', logIns, remote, {}, true],
  ['another machine with allowPublic: false', { ...logIns, allowPublic: false }, remote, {}, false],
  ['a local proxy that is not listed', {}, local, { 'x-forwarded-for': '127.0.0.1' }, false],
  ['a local proxy with Forwarded', {}, local, { forwarded: `for=${remote}` }, false],
  ['a listed proxy that names no client', { proxy: ['127.0.0.1'] }, '127.0.0.1', {}, false],
  ['this machine behind a listed proxy', { proxy: [proxy] }, proxy, { 'x-forwarded-for': '127.0.0.1' }, true],
  ['a page of the same host', logIns, remote, page('https://app.example'), true],
  ['the same behind a local proxy', logIns, local, page('https://app.example'), true],
  ['a foreign page', logIns, remote, page('https://evil.example'), false],
  ['a foreign page on this machine', logIns, local, page('https://evil.example'), false],
  ['a page without an origin', logIns, remote, page('null'), false],
  ['a page of localhost on this machine', {}, local, page('http://localhost:5173', '127.0.0.1:3000'), true],
  ['a page of localhost on another machine', logIns, remote, page('http://localhost:5173'), false],
  ['a name that was rebound to this machine', {}, local, page('http://evil.example', 'evil.example'), false],
  ['a listed page', { origins: ['https://other.example'] }, local, page('https://other.example'), true],
  ['a page that is not listed', { ...logIns, origins: [] }, remote, page('https://app.example'), false],
])('the client of %s', async (_who, options, address, headers, isAccepted) => {
  const { broker, logged } = await start(options)
  expect(await open(broker, address, headers).logIn()).toBe(isAccepted ? 0 : Reason.notAuthorized)
  if (!isAccepted) expect(logged.items[0]!['remedy']).toContain('createBroker')
})

test.each<[string, string | undefined, object, boolean]>([
  ['that is empty, for a local stream', local, {}, true],
  ['that is empty, for a remote stream', remote, {}, false],
  ['that is empty, for a stream without an address', undefined, {}, false],
  ['with other fields', local, { connDetails: { ipAddress: remote } }, true],
  ['with a local socket', undefined, { socket: { remoteAddress: local } }, true],
  ['with a remote socket', local, { socket: { remoteAddress: remote } }, false],
])('a request without headers %s', async (_what, address, request, isAccepted) => {
  const { broker } = await start()
  expect(await open(broker, address, undefined, request).logIn()).toBe(isAccepted ? 0 : Reason.notAuthorized)
})

test('the log-ins of the configuration apply', async () => {
  const { broker } = await start({}, { auth: { stored: true } })
  expect(await open(broker, remote).logIn()).toBe(Reason.notAuthorized)
})

test.each([
  [[], `${proxy}:50000`],
  [['10.0.0.0/8'], `${remote}:0`],
])('with the proxies %j, each hook gets the headers and the address %s', async (proxies, address) => {
  const asked = new Collected<ClientInfo>()
  const hook = (client: ClientInfo) => (asked.add(client), true)
  const hooks = { authenticate: hook, authorizeSubscribe: hook, authorizePublish: hook }
  const { broker } = await start({ ...hooks, proxy: proxies })
  const headers = { cookie: 'session=1', 'x-forwarded-for': `127.0.0.1, ${remote}` }
  const { logIn, send } = open(broker, proxy, headers)
  await logIn()
  send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 0 }] })
  send({ cmd: 'publish', topic: 't', payload: '', qos: 0, dup: false, retain: false })
  for (const client of await asked.until(3)) expect(client).toMatchObject({ headers, remote: address })
})

test('`origins` also applies to a WebSocket listener', async () => {
  const { broker } = await start({ listen: 'ws://127.0.0.1:0', origins: ['https://app.example'] })
  await connect(broker, { wsOptions: { origin: 'https://app.example' } })
  const foreign = new WebSocket(broker.listeners[0]!.url, 'mqtt', { origin: 'http://localhost' })
  await expect(once(foreign, 'open')).rejects.toThrow('403')
})

test('each write has one whole packet, and is not changed later', async () => {
  const { broker } = await start()
  const { logIn, send, writes } = open(broker, local)
  await logIn()
  send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
  await writes.until(2)
  const sent = [0, 1, 100, 5000, 3, 20_000, 200_000, 7].map((bytes, at) => Buffer.alloc(bytes, at))
  for (const round of [1, 2]) {
    for (const payload of sent) broker.publish({ topic: 't', payload, qos: 1 })
    await writes.until(2 + round * sent.length)
  }
  const payloads = writes.items
    .slice(2)
    .map((bytes) => packetsIn(bytes).map((one) => 'payload' in one && one.payload.toString('hex')))
  expect(payloads).toEqual([...sent, ...sent].map((payload) => [payload.toString('hex')]))
})

test('a stream may use its buffer again', async () => {
  const { broker } = await start()
  const got = await watch(broker, 't')
  const { logIn, stream } = open(broker, local)
  await logIn()
  const bytes = generate({ cmd: 'publish', topic: 't', payload: 'first', qos: 0, dup: false, retain: false }, version5)
  stream.emit('data', bytes)
  bytes.fill(0)
  expect(await got.until(1)).toEqual(['t=first'])
})

test('the limits of connections apply, and a closed stream frees its place', async () => {
  const { broker } = await start({}, { rates: { connections: { atOnce: 1 } }, maxConnections: 2, allowPublic: true })
  const first = open(broker, remote)
  await first.logIn()
  expect(open(broker, remote).stream.destroyed).toBe(true)
  const second = open(broker, proxy)
  await second.logIn()
  expect(open(broker, local).stream.destroyed).toBe(true)
  await once(first.stream.destroy(), 'close')
  await expect.poll(() => broker.clients).toBe(1)
  expect(await open(broker, remote).logIn()).toBe(0)
})

test.each<[string, BrokerOptions['limits'], Buffer]>([
  ['sends nothing', { connectSeconds: 0.1 }, Buffer.alloc(0)],
  ['sends too much before CONNECT', { packetBytesBeforeConnect: 100 }, Buffer.of(0x10, 0xff, 0x7f)],
])('a stream that %s is closed', async (_what, limits, bytes) => {
  const { stream } = open((await start({ limits: limits! })).broker, local)
  stream.push(bytes)
  await expect(once(stream, 'close')).resolves.toEqual([])
})

test.each<[string, (stream: Duplex) => unknown]>([
  ['ends', (stream) => stream.push(null)],
  ['is destroyed', (stream) => stream.destroy()],
  ['fails', (stream) => stream.destroy(new Error('reset'))],
])('the will is published when the stream %s', async (_what, end) => {
  const { broker } = await start()
  const got = await watch(broker, 'w')
  const { logIn, stream } = open(broker, local)
  await logIn({ will: { topic: 'w', payload: Buffer.from('gone') } })
  end(stream)
  expect(await got.until(1)).toEqual(['w=gone'])
})

test('`close` disconnects the clients, and later streams are destroyed', async () => {
  const { broker } = await start({ listen: [] })
  const { tcp, ws } = await ownServers(broker.handle)
  const reasons = new Collected<unknown>()
  for (const url of [tcp, ws]) (await connect(url)).on('disconnect', ({ reasonCode }) => reasons.add(reasonCode))
  await broker.close()
  expect(await reasons.until(2)).toEqual([Reason.serverShuttingDown, Reason.serverShuttingDown])
  expect(open(broker, local).stream.destroyed).toBe(true)
})

test.each(['mqtts', 'wss'])('over %s, hooks get the certificate that the server has verified', async (scheme) => {
  const { cert, key } = await makeCertificates('sensor-1')
  const asked = new Collected<ClientInfo>()
  const { broker } = await start({ authenticate: (client) => (asked.add(client), true) })
  const options = { cert, key, ca: cert, requestCert: true }
  const server = scheme === 'wss' ? createHttpsServer(options) : createTlsServer(options, broker.handle)
  if (scheme === 'wss')
    new WebSocketServer({ server: server as never }).on('connection', (socket, request) =>
      broker.handle(createWebSocketStream(socket), request),
    )
  const client = await connect(`${scheme}://127.0.0.1:${await listen(server)}`, {
    cert,
    key,
    rejectUnauthorized: false,
  })
  const got = new Collected<Buffer>()
  client.on('message', (_topic, payload) => got.add(payload))
  await client.subscribeAsync('t')
  await client.publishAsync('t', Buffer.alloc(1_000_000, 7))
  expect((await got.until(1))[0]!.equals(Buffer.alloc(1_000_000, 7))).toBe(true)
  expect(asked.items[0]!.certificate?.subject).toContain('sensor-1')
})

test('wrong arguments and options name the field', async () => {
  const { broker } = await start()
  expect(() => broker.handle({ on() {}, send() {} } as never)).toThrow('createWebSocketStream')
  for (const request of ['/mqtt', null, new Request('http://localhost')])
    expect(() => broker.handle(new Duplex(), request as never)).toThrow('request:')
  await expect(createBroker({ listen: [], origins: ['app.example'] })).rejects.toThrow('option origins')
  await expect(createBroker({ listen: [], proxy: ['localhost'] })).rejects.toThrow('option proxy')
})
