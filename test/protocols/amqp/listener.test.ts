import { once } from 'node:events'
import { createConnection } from 'node:net'
import amqplib from 'amqplib'
import { expect, test } from 'vitest'
import { methodFrame, protocolHeader } from '../../../src/protocols/amqp/wire/frames.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Authority } from '../../support/authority.ts'
import { startBroker } from '../../support/broker.ts'

test('a client logs in by its certificate with EXTERNAL, and a stop closes it with 320', async () => {
  const files = new AuthFiles()
  const authority = await Authority.make('ours')
  const [own, worker] = [await authority.issue('CN=server'), await authority.issue('CN=worker')]
  for (const [name, { pem }] of Object.entries({ cert: own.cert, key: own.key, ca: authority.cert }))
    files.write(name, pem)
  const { listeners, auth } = files.config(`
listeners: [{ url: "amqps://127.0.0.1:0", tls: { cert: cert, key: key, ca: ca, requestCert: true } }]
auth: { certificate: { user: cn } }`)
  const { node } = await startBroker({ config: { listeners, auth } })
  const connection = await amqplib.connect(node.listeners[0]!.url, {
    ca: [authority.cert.pem],
    cert: worker.cert.pem,
    key: worker.key.pem,
    credentials: amqplib.credentials.external(),
  })
  expect([...node.broker.clients.transient]).toMatchObject([{ username: 'worker', clientId: 'amqplib' }])
  const closed = once(connection, 'close')
  await node.drain(1000)
  expect(await closed).toMatchObject([{ code: 320 }])
})

test('a proxy names the address of an AMQP client', async () => {
  const { listeners } = new AuthFiles().config(
    'listeners: [{ url: "amqp://127.0.0.1:0", proxy: [127.0.0.1] }]\nallowPublic: true\npermissions: allow-all',
  )
  const { node } = await startBroker({ config: { listeners } })
  const socket = createConnection(Number(new URL(node.listeners[0]!.url).port), '127.0.0.1').resume()
  const logIn = methodFrame(0, methods.connectionStartOk, { mechanism: 'PLAIN', response: Buffer.from('\0a\0b') })
  const open = [methodFrame(0, methods.connectionTuneOk, {}), methodFrame(0, methods.connectionOpen, {})]
  socket.write(
    Buffer.concat([Buffer.from('PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\n'), protocolHeader, logIn, ...open]),
  )
  await expect.poll(() => [...node.broker.clients.transient][0]?.connection?.remote).toBe('192.0.2.7:4000')
  socket.destroy()
})
