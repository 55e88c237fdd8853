import { createConnection } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { remedies } from '../../../../src/base/message/remedies.ts'
import { startBroker, type TestBroker } from '../../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../../support/certificates.ts'
import { headerWith } from '../../../support/proxy-headers.ts'

// Clients with another protocol: the log names the protocol, and the listener that the client needs.

/** Sends bytes, and waits until the broker closes the connection. */
async function sends(port: number, bytes: string | Buffer): Promise<void> {
  const socket = createConnection({ port, host: '127.0.0.1' })
  socket.on('error', () => {}).resume()
  socket.write(bytes)
  await new Promise((closed) => socket.once('close', closed))
}

const lines = ({ log }: TestBroker): string[] =>
  log.filter(({ level }) => level === 'warn').map(({ message }) => message)

test('TLS on a tcp:// listener', async () => {
  const broker = await startBroker()
  const socket = connectTls({ port: broker.port, host: '127.0.0.1', rejectUnauthorized: false })
  await new Promise((failed) => socket.once('error', failed))
  expect(lines(broker)).toEqual([
    'received TLS on a tcp:// listener: TLS clients need a tls:// listener, or wss:// for WebSockets',
  ])
})

test('HTTP on a tcp:// listener: logs one line per minute', async () => {
  const broker = await startBroker()
  for (const method of ['GET', 'POST', 'HEAD', 'OPTIONS', 'GET'])
    await sends(broker.port, `${method} /mqtt HTTP/1.1\r\nHost: localhost\r\n\r\n`)
  expect(lines(broker)).toEqual(['received HTTP on a tcp:// listener: WebSocket clients need a ws:// listener'])
})

test('HTTP on a tls:// listener', async () => {
  const ours = await makeCertificates()
  const broker = await startBroker({ tls: listenerTls(ours) })
  const socket = connectTls({ port: Number(new URL(broker.tls).port), host: '127.0.0.1', ca: ours.cert })
  socket.on('error', () => {}).resume()
  socket.write('GET / HTTP/1.1\r\n\r\n')
  await new Promise((closed) => socket.once('close', closed))
  expect(lines(broker)).toEqual(['received HTTP on a tls:// listener: WebSocket clients need a wss:// listener'])
})

describe.each(['auto', 'node'])('a PROXY header from an unlisted address, socket engine %s', (engine) => {
  const headers = { 1: 'PROXY TCP4 192.0.2.1 198.51.100.2 50000 1883\r\n', 2: headerWith() }
  const cases = (['tcp', 'tls', 'ws', 'wss'] as const).flatMap((scheme) => [[scheme, 1] as const, [scheme, 2] as const])

  test.each(cases)('%s://, version %i', async (scheme, version) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    const broker = await startBroker({ tls: listenerTls(await makeCertificates()) })
    await sends(scheme === 'tcp' ? broker.port : Number(new URL(broker[scheme]).port), headers[version])
    await expect.poll(() => lines(broker)).toEqual(['received an unexpected PROXY protocol header'])
    expect(JSON.stringify(broker.log)).toContain(remedies.unlistedProxy)
  })
})

test.each([
  ['PRI * HTTP/2.0\r\n\r\n', 'received HTTP on a tcp:// listener: WebSocket clients need a ws:// listener'],
  ['\r\n\r\nno signature', 'the first packet must be CONNECT'],
])('%j only begins like a PROXY header', async (bytes, line) => {
  const broker = await startBroker()
  await sends(broker.port, bytes)
  expect(lines(broker)).toEqual([line])
})

test('a protocol name with the level of another version', async () => {
  const broker = await startBroker()
  await sends(broker.port, Buffer.from('100d00044d51545403020000000163', 'hex'))
  expect(lines(broker)).toEqual([
    'the protocol name is MQTT and the level 3: MQTT 3.1 has the name MQIsdp and level 3, MQTT 3.1.1 has MQTT and 4, MQTT 5.0 has MQTT and 5',
  ])
})
