import { once } from 'node:events'
import { connect } from 'node:tls'
import amqplib from 'amqplib'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { remedies } from '../../src/base/message/remedies.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { AuthFiles } from '../support/auth.ts'
import { Kafka, logLevel } from '../support/kafkajs.ts'
import { Authority, type IssuedCertificate } from '../support/authority.ts'
import { startBroker } from '../support/broker.ts'

const [ours, theirs] = [await Authority.make('ours'), await Authority.make('theirs')]
const [server, valid, foreign] = [
  await ours.issue('CN=server'),
  await ours.issue('CN=new'),
  await theirs.issue('CN=new'),
]
const expired = await ours.issue('CN=new', { fromMs: Date.now() - 2000, toMs: Date.now() - 1000 })
const password = { username: 'old', password: 'secret' }

type Tls = { ca: string; cert?: string; key?: string }
/** Rejects if the client is refused. */
type LogIn = (url: URL, tls: Tls, user: typeof password | undefined) => Promise<unknown>

const mqtt: LogIn = async (url, tls, user) =>
  (await connectAsync(url.href.replace('tls:', 'mqtts:'), { ...tls, ...user, reconnectPeriod: 0 }, false)).endAsync()

const clients: Record<string, LogIn> = {
  tls: mqtt,
  wss: mqtt,
  async amqps(url, tls, user) {
    const credentials = user ? amqplib.credentials.plain(user.username, user.password) : amqplib.credentials.external()
    await (await amqplib.connect(url.href, { ...tls, credentials })).close()
  },
  async stomps(url, tls, user) {
    const socket = connect(Number(url.port), url.hostname, tls)
    onTestFinished(() => void socket.destroy())
    socket.write(`CONNECT\n${user ? `login:${user.username}\npasscode:${user.password}\n` : ''}\n\0`)
    expect(String(await once(socket, 'data'))).toMatch(/^CONNECTED/)
  },
  async kafkas(url, ssl, user) {
    const sasl = user && { sasl: { mechanism: 'plain' as const, ...user } }
    const admin = new Kafka({
      brokers: [url.host],
      ssl,
      ...sasl,
      logLevel: logLevel.NOTHING,
      retry: { retries: 0 },
    }).admin()
    await admin.connect()
    await admin.listTopics().finally(() => admin.disconnect())
  },
}

async function start(scheme: string) {
  const files = new AuthFiles()
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: ours.cert }))
    files.write(name, pem)
  await files.users({ old: { password: password.password } })
  const { listeners, auth } = files.config(`
listeners: [{ url: "${scheme}://127.0.0.1:0", tls: { cert: cert, key: key, ca: ca, requestCert: optional } }]
auth: { users: users.yaml, certificate: { user: cn }, order: [certificate, users] }`)
  const { node, log } = await startBroker({ hasher: blockingHasher, config: { listeners, auth } })
  const isAccepted = (pair?: IssuedCertificate, user?: typeof password): Promise<boolean> => {
    const tls = { ca: ours.cert.pem, ...(pair && { cert: pair.cert.pem, key: pair.key.pem }) }
    return clients[scheme]!(new URL(node.listeners[0]!.url), tls, user).then(
      () => true,
      () => false,
    )
  }
  return { isAccepted, log }
}

test.each(Object.keys(clients))('%s: a client needs a valid certificate or a password', async (scheme) => {
  const { isAccepted } = await start(scheme)
  expect(await isAccepted(valid)).toBe(true)
  for (const pair of [undefined, expired, foreign])
    expect([await isAccepted(pair), await isAccepted(pair, password)], pair?.serialNumber).toEqual([false, true])
})

test('the log and the refusal say why a certificate is ignored', async () => {
  const { isAccepted, log } = await start('tls')
  for (const user of [password, password, undefined]) await isAccepted(expired, user)
  const fields = { remedy: remedies.tlsClientCertificate }
  expect(log.filter((line) => JSON.stringify(line).includes('CERT_HAS_EXPIRED'))).toMatchObject([
    { level: 'warn', message: 'ignored a client certificate: CERT_HAS_EXPIRED', fields },
    { fields },
  ])
})
