import type { ClientRequest } from 'node:http'
import type { Duplex } from 'node:stream'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Client } from '../../../../src/clients/connections/client.ts'
import { Authority } from '../../../support/authority.ts'
import { startBroker } from '../../../support/broker.ts'

const tls = { ...(await (await Authority.make('ours')).issue('CN=server')), requestCert: false }
const payload = Buffer.alloc(32e6)

test.each(
  (['tcp', 'tls', 'ws', 'wss'] as const).flatMap((kind) => ['node', ''].map((engine) => [kind, engine] as const)),
)('a reader shows progress within one large message: %s %s', { tags: ['full'] }, async (kind, engine) => {
  if (engine) vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  const broker = await startBroker({ tls, limits: { packetBytes: 64e6 } }).finally(() => vi.unstubAllEnvs())
  const url = kind === 'tcp' ? `mqtt://127.0.0.1:${broker.port}` : broker[kind]
  // The stream of a WebSocket gets the message only when its frame is complete.
  let below: Duplex | undefined
  const finishRequest = (request: ClientRequest) => void request.on('socket', (own) => (below = own)).end()
  const client = await connectAsync(url, {
    clientId: 'slow',
    rejectUnauthorized: false,
    reconnectPeriod: 0,
    wsOptions: { finishRequest },
  })
  const socket = below ?? client.stream
  onTestFinished(() => void client.end(true))
  await client.subscribeAsync('t')
  const { output, transport }: Client = broker.node.broker.sessions.get('slow')!.connection!
  const marks = new Set<number>()
  const pauseBriefly = (): void => {
    if (output.unsentBytes > 0) marks.add(output.writes - (transport.joinedBytes ?? 0))
    socket.pause()
    setImmediate(() => socket.resume())
  }
  socket.on('data', pauseBriefly)
  await new Promise((resolve) => client.once('message', resolve).publish('t', payload))
  expect(marks.size).toBeGreaterThan(3)
})
