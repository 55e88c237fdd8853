import { once } from 'node:events'
import { connect } from 'node:tls'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test, vi } from 'vitest'
import { WebSocket } from 'ws'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Authority } from '../../support/authority.ts'
import { startBroker } from '../../support/broker.ts'
import { type Headers, stompOf, StompTestClient } from './support/client.ts'

const often = { interval: 1 }

test.each([
  ['auto', 0],
  ['auto', 1],
  ['node', 0],
])('with the engine %s and %i threads, a WebSocket has STOMP in text and binary frames', async (engine, threads) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const { listeners } = new AuthFiles().config(
    'listeners: [{ url: "ws://127.0.0.1:0/a", stomp: true }, { url: "ws://127.0.0.1:0/b" }]',
  )
  const { node } = await startBroker({ config: { listeners, threads } })
  const open = async (at: number, ...offered: string[]): Promise<WebSocket> => {
    const socket = new WebSocket(node.listeners[at]!.url, offered)
    onTestFinished(() => socket.terminate())
    await once(socket, 'open')
    return socket
  }
  const answerOf = async (socket: WebSocket, sent: string | Buffer): Promise<unknown[]> => {
    socket.send(sent)
    const [data, isBinary] = (await once(socket, 'message')) as [Buffer, boolean]
    return [data.toString('latin1'), isBinary]
  }
  await expect(open(1, 'v12.stomp')).rejects.toThrow('400')
  const mqttConnect = Buffer.from('\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0')
  expect(await answerOf(await open(0, 'mqtt'), mqttConnect)).toEqual(['\x20\x02\0\0', true])
  const socket = await open(0, 'v10.stomp', 'v12.stomp')
  expect(socket.protocol).toBe('v12.stomp')
  for (const [sent, part, isBinary] of [
    ['CONNECT\naccept-version:1.2\n\n\0', 'CONNECTED', false],
    ['SUBSCRIBE\ndestination:/queue/q\nid:s\nreceipt:r\n\n\0', 'RECEIPT', false],
    ['SEND\ndestination:/queue/q\n\nü\0', '\n\n\xc3\xbc\0', false],
    [Buffer.from('SEND\ndestination:/queue/q\n\n\xff\0', 'latin1'), '\n\n\xff\0', true],
    ['WRONG\n\n\0', 'ERROR', false],
  ] as const)
    expect(await answerOf(socket, sent)).toEqual([expect.stringContaining(part), isBinary])
})

test('only a WebSocket listener has the key stomp', () => {
  const text = 'listeners: [{ url: "tcp://127.0.0.1:0", stomp: true }]'
  expect(() => new AuthFiles().config(text)).toThrow('is not a WebSocket address')
})

test('a client logs in by its certificate', async () => {
  const files = new AuthFiles()
  const authority = await Authority.make('ours')
  const [own, worker] = [await authority.issue('CN=server'), await authority.issue('CN=worker')]
  for (const [name, { pem }] of Object.entries({ cert: own.cert, key: own.key, ca: authority.cert }))
    files.write(name, pem)
  const { listeners, auth } = files.config(`
listeners: [{ url: "stomps://127.0.0.1:0", tls: { cert: cert, key: key, ca: ca, requestCert: true } }]
auth: { certificate: { user: cn } }`)
  const { node } = await startBroker({ config: { listeners, auth } })
  const port = Number(new URL(node.listeners[0]!.url).port)
  const socket = connect(port, '127.0.0.1', { ca: authority.cert.pem, cert: worker.cert.pem, key: worker.key.pem })
  onTestFinished(() => void socket.destroy())
  socket.write('CONNECT\nclient-id:panel\n\n\0')
  await once(socket, 'data')
  expect([...node.broker.clients.transient]).toMatchObject([{ username: 'worker', clientId: 'panel' }])
})

test('passwords, anonymous clients and tenants', async () => {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret' }, bob: { password: 'secret', tenant: 'shop' } })
  const { auth, tenants } = files.config('auth: { users: users.yaml }\ntenants: { shop: { connections: 1 } }')
  const { broker } = (await startBroker({ hasher: blockingHasher, config: { auth, tenants } })).node
  const [ann, bob] = ['ann', 'bob'].map((login) => ({ login, passcode: 'secret' }))
  for (const [headers, allowAnonymous, outcome] of [
    [{ ...ann, host: 'broker.example.com' }, false, 'ann'],
    [{ ...ann, passcode: 'wrong' }, true, 'ERROR'],
    [{}, false, 'ERROR'],
    [{ login: '', passcode: '' }, true, 'anonymous'],
    [{ login: 'guest', passcode: 'guest' }, true, 'anonymous'],
    [{ ...ann, host: 'shop' }, false, 'ERROR'],
    [{ ...bob, host: 'shop' }, false, 'bob'],
    [{ ...bob }, false, 'ERROR'],
  ] as const) {
    const client = new StompTestClient(stompOf(broker), () => {}, { allowAnonymous })
    onTestFinished(() => client.drop())
    client.send('CONNECT', headers)
    await expect.poll(() => client.received.length, often).toBe(1)
    expect([headers, client.error?.command ?? client.connection.username ?? 'anonymous']).toEqual([headers, outcome])
  }
})

/** A broker on real sockets, and a STOMP client that is connected to it. */
async function startWithClient(headers: Headers = {}) {
  const { node } = await startBroker({
    config: { listeners: new AuthFiles().config('listeners: [{ url: "tcp://127.0.0.1:0" }]').listeners },
  })
  const open = async (): Promise<StompTestClient> => {
    const client = new StompTestClient(stompOf(node.broker), () => {})
    onTestFinished(() => client.drop())
    client.send('CONNECT', { 'accept-version': '1.2', ...headers })
    await expect.poll(() => client.received.length, often).toBe(1)
    return client
  }
  return { node, open, client: await open() }
}

test('a ban closes a connection, and refuses the next one', async () => {
  const { node, open, client } = await startWithClient({ 'client-id': 'panel' })
  expect(client.error).toBeUndefined()
  node.broker.bans.add({ client: 'panel', reason: 'test', createdMs: 0 })
  await expect.poll(() => client.closed, often).toBe(true)
  expect([client.error?.command, (await open()).error?.command]).toEqual(['ERROR', 'ERROR'])
})

test('a binary body and an escaped header go to an MQTT client and back', async () => {
  const { node, client } = await startWithClient()
  const body = Buffer.from(Array.from({ length: 256 }, (_, at) => at))
  const headers = { 'a:b': 'c:d\\e é' }
  const device = await connectAsync(node.listeners[0]!.url, { protocolVersion: 5 })
  onTestFinished(() => device.endAsync(true))
  await device.subscribeAsync('to/device')
  device.on('message', (_topic, payload, { properties }) =>
    device.publish('from/device', payload, { properties: { userProperties: { ...properties?.userProperties } } }),
  )
  client.send('SUBSCRIBE', { destination: '/topic/from.device', id: 's' })
  client.send('SEND', { destination: '/topic/to.device', ...headers }, body)
  await expect.poll(() => client.messages, often).toMatchObject([{ body, headers }])
})
