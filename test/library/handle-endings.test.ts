// Ends connections in each way, once at a listener of the broker and once at a server that calls `handle`.
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer as createHttpServer } from 'node:http'
import { connect as connectTcp, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { generate, type Packet } from 'mqtt-packet'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
import type { ClientInfo, GodwitBroker } from '../../src/index.ts'
import { makeCertificates } from '../support/certificates.ts'
import { listen } from '../support/own-servers.ts'
import { temporary } from '../support/program.ts'
import { everyNth } from '../support/selection.ts'
import { Collected, connect, latch, start } from './support.ts'

type Transport = 'tcp' | 'tls' | 'ws'

interface Device {
  send(bytes: Buffer): Promise<unknown>
  /** The orderly end of the transport: FIN, `close_notify` or a close frame. */
  close(): void
  readonly socket: Socket
}

const endings = {
  'closes in order': (device) => device.close(),
  'sends FIN': ({ socket }) => void socket.end(),
  'destroys its socket': ({ socket }) => void socket.destroy(),
  'resets the connection': ({ socket }) => void socket.resetAndDestroy(),
} satisfies Record<string, (device: Device) => void>

const packet = (fields: object): Buffer => generate(fields as Packet, { protocolVersion: 5 })
const will = { topic: 'd/will', payload: 'gone' }
const connectPacket = packet({ cmd: 'connect', protocolVersion: 5, clientId: 'device', will })
const publishPackets = [1, 2, 3].map((id) =>
  packet({ cmd: 'publish', topic: `d/${id}`, payload: 'x', qos: 1, messageId: id }),
)

interface Scenario {
  readonly transport: Transport
  readonly ending: keyof typeof endings
  /** The hook that is still pending when the connection ends. */
  readonly hook: 'no hook' | 'authenticate' | 'authorizePublish' | 'a denying authenticate'
  readonly sendsDisconnect: boolean
  readonly writes: 'one write' | 'separate writes'
}

let credentials: { cert: string | Buffer; key: string | Buffer }
beforeAll(async () => {
  const { cert, key } = await makeCertificates('localhost')
  credentials = { cert, key }
})

async function dial(transport: Transport, port: number): Promise<Device> {
  const socket = connectTcp({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {})
  onTestFinished(() => void socket.destroy())
  if (transport === 'ws') {
    const ws = new WebSocket(`ws://127.0.0.1:${port}/mqtt`, 'mqtt', { createConnection: () => socket })
    await once(
      ws.on('error', () => {}),
      'open',
    )
    return { socket, send: (bytes) => new Promise((sent) => ws.send(bytes, sent)), close: () => ws.close() }
  }
  await once(socket, 'connect')
  const stream = transport === 'tcp' ? socket : connectTls({ socket, rejectUnauthorized: false })
  if (transport === 'tls')
    await once(
      stream.on('error', () => {}),
      'secureConnect',
    )
  stream.resume()
  return { socket, send: (bytes) => new Promise((sent) => stream.write(bytes, sent)), close: () => void stream.end() }
}

/** A server of the application. @param released called when a stream has closed, which frees its place in the connection limits */
function serve(transport: Transport, broker: GodwitBroker, released: () => void): Promise<number> {
  const handle: GodwitBroker['handle'] = (stream, request) => broker.handle(stream.once('close', released), request)
  if (transport === 'tcp') return listen(createServer(handle))
  if (transport === 'tls') return listen(createTlsServer(credentials, handle))
  const server = createHttpServer()
  new WebSocketServer({ server }).on('connection', (ws, request) => handle(createWebSocketStream(ws), request))
  return listen(server)
}

function listenerSettings(transport: Transport): object {
  if (transport !== 'tls') return { url: `${transport}://127.0.0.1:0` }
  const folder = temporary()
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')]
  writeFileSync(cert, credentials.cert)
  writeFileSync(key, credentials.key)
  return { url: 'tls://127.0.0.1:0', tls: { cert, key } }
}

/** What other clients and the application see of the device. */
async function outcomeOf(way: 'listener' | 'handle', { transport, ending, hook, sendsDisconnect, writes }: Scenario) {
  const [answer, released] = [latch(), latch()]
  const isDenied = hook === 'a denying authenticate'
  let lastAnswer = Promise.resolve(true)
  const pending = ({ id }: ClientInfo) =>
    id !== 'device' || (lastAnswer = answer.opened.then(settle).then(() => !isDenied))
  const { broker } = await start(
    { listen: undefined as never, ...(hook !== 'no hook' && { [isDenied ? 'authenticate' : hook]: pending }) },
    {
      durability: 'memory',
      listeners: [{ url: 'tcp://127.0.0.1:0' }, listenerSettings(transport)],
    },
  )
  const [topics, reasons] = [new Collected<string>(), new Collected<string>()]
  broker.on('disconnected', ({ id, reason }) => id === 'device' && reasons.add(reason))
  const observer = await connect(broker)
  await observer.on('message', (topic) => topics.add(topic)).subscribeAsync('d/#')
  // All sockets share one event loop, so the broker has seen what was sent before these round trips.
  const settle = async (): Promise<void> => {
    for (let trip = 0; trip < 3; trip++) await observer.publishAsync('other', '', { qos: 1 })
  }
  const port =
    way === 'handle' ? await serve(transport, broker, released.open) : Number(new URL(broker.listeners[1]!.url).port)
  const device = await dial(transport, port)
  const packets = [connectPacket, ...publishPackets, ...(sendsDisconnect ? [packet({ cmd: 'disconnect' })] : [])]
  await settle()
  if (writes === 'one write') await device.send(Buffer.concat(packets))
  else for (const bytes of packets) await device.send(bytes).then(settle)
  if (!device.socket.destroyed) endings[ending](device)
  await settle()
  answer.open()
  if (!isDenied) await reasons.until(1)
  if (way === 'handle') await released.opened
  // The will is authorized once more when it is due.
  await settle().then(() => lastAnswer)
  await settle()
  // The text of any other reason depends on whether a read or a write first notices the end.
  return { topics: topics.items, leftInOrder: reasons.items.map((reason) => reason === 'disconnected') }
}

describe.each<Transport>(['tcp', 'tls', 'ws'])('over %s', (transport) => {
  const scenarios = (Object.keys(endings) as Scenario['ending'][]).flatMap((ending) =>
    (['no hook', 'authenticate', 'authorizePublish', 'a denying authenticate'] as const).flatMap((hook) =>
      (['one write', 'separate writes'] as const).flatMap((writes) =>
        [true, false].map((sendsDisconnect): Scenario => ({ transport, ending, hook, writes, sendsDisconnect })),
      ),
    ),
  )
  // These are the cases in which packets wait in the paused stream when the connection ends.
  const isBuffered = ({ hook, writes }: Scenario): boolean =>
    hook === 'authorizePublish' && writes === 'separate writes'
  const others = scenarios.filter((scenario) => !isBuffered(scenario))
  test.each([...scenarios.filter(isBuffered), ...everyNth(others, 3)])(
    'a client $ending after $writes, DISCONNECT $sendsDisconnect, $hook pending',
    async (scenario) => {
      const [own, handled] = [await outcomeOf('listener', scenario), await outcomeOf('handle', scenario)]
      const published = ['d/1', 'd/2', 'd/3', ...(scenario.sendsDisconnect ? [] : [will.topic])]
      expect(own.topics).toEqual(scenario.hook === 'a denying authenticate' ? [] : published)
      expect(handled).toEqual(own)
    },
  )
})

test('a WebSocket that has closed during a hook is released when its client is kicked', async () => {
  const asked = new Collected<unknown>()
  const authorizePublish = (client: ClientInfo): Promise<boolean> => (asked.add(client), new Promise(() => {}))
  const { broker } = await start({ authorizePublish, limits: { hookSeconds: 3600 } })
  const server = createHttpServer()
  const [closed, released] = [latch(), latch()]
  new WebSocketServer({ server }).on('connection', (ws, request) =>
    broker.handle(
      createWebSocketStream(ws.on('close', closed.open)).once('close', () => released.open()),
      request,
    ),
  )
  const device = await dial('ws', await listen(server))
  // MQTT 3.1.1 has no DISCONNECT from the server, so no failed write reveals that the socket is closed.
  const publish = generate({ cmd: 'publish', topic: 't', payload: '' } as Packet)
  await device.send(Buffer.concat([generate({ cmd: 'connect', clientId: 'device' }), publish]))
  await asked.until(1)
  await Promise.all([device.send(publish), device.send(publish)])
  device.close()
  await closed.opened
  await broker.kick('device')
  await expect(released.opened).resolves.toBeUndefined()
})
