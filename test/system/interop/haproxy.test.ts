import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { connect, type ConnectionOptions } from 'node:tls'
import amqplib from 'amqplib'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { connectBytes } from '../../base/platform/net/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Kafka, logLevel } from '../../support/kafkajs.ts'
import { Authority, type IssuedCertificate } from '../../support/authority.ts'
import { startBroker } from '../../support/broker.ts'
import { freePort, Program } from '../../support/program.ts'

const host = '127.0.0.1'

/** Starts a broker with a listener for each scheme, behind an HAProxy that ends TLS. @param verify options of its `bind` */
async function start(schemes: readonly string[], verify: string) {
  const files = new AuthFiles()
  const authority = await Authority.make('ours')
  const own = await authority.issue('CN=proxy')
  files.write('ca.pem', authority.cert.pem)
  files.write('proxy.pem', `${own.cert.pem}\n${own.key.pem}\n`)
  const ports: number[] = []
  while (ports.length < schemes.length) ports.push(await freePort())
  const wanted = schemes.map((scheme, at) => ({
    url: `${scheme}://${host}:0`,
    proxy: [host],
    proxyCertificates: true,
    ...(scheme === 'kafka' && { advertise: `${host}:${ports[at]}` }),
  }))
  const { listeners, auth } = files.config(
    JSON.stringify({ listeners: wanted, auth: { certificate: { user: 'cn' } }, permissions: 'allow-all' }),
  )
  const users: unknown[] = []
  const observer = { connected: ({ username }: { username?: unknown }) => void users.push(username) }
  const { node, log } = await startBroker({ observer, config: { listeners, auth } })
  const sections = node.listeners.map(
    ({ url }, at) => `listen ${schemes[at]}
  bind ${host}:${ports[at]} ssl crt proxy.pem ca-file ca.pem ${verify}
  server godwit ${host}:${new URL(url).port} send-proxy-v2-ssl-cn
`,
  )
  const timeouts = ['connect', 'client', 'server'].map((kind) => `  timeout ${kind} 10m\n`).join('')
  files.write('haproxy.cfg', `global\n  maxconn 50\ndefaults\n  mode tcp\n${timeouts}${sections.join('')}`)
  const proxy = new Program('/usr/sbin/haproxy', ['-W', '-db', '-f', 'haproxy.cfg'], { cwd: files.folder, group: true })
  await proxy.err.until('Loading success')
  const tlsOf = (issued?: IssuedCertificate) => ({
    ca: authority.cert.pem,
    ...(issued && { cert: issued.cert.pem, key: issued.key.pem }),
  })
  return { authority, ports, users, log, tlsOf }
}

let clients = 1

/** Sends a CONNECT without credentials. Each has an address of its own, because failed log-ins delay the next ones. */
async function logIn(port: number, options: ConnectionOptions) {
  const socket = connect({ host, socket: connectTcp({ host, port, localAddress: `127.0.0.${++clients}` }), ...options })
  let session: Buffer | undefined
  socket.on('session', (bytes) => (session = bytes)).write(connectBytes)
  const [connack] = (await once(socket, 'data')) as [Buffer]
  const isResumed = socket.isSessionReused()
  await once(socket.end().resume(), 'close')
  return { isAccepted: connack[3] === 0, isResumed, session }
}

test('only a certificate that HAProxy has verified logs in, also in a resumed session', async () => {
  const lenient = 'verify optional ca-ignore-err all crt-ignore-err all'
  const { authority, ports, users, log, tlsOf } = await start(['tcp'], lenient)
  const clients = {
    valid: await authority.issue('CN=zähler 7', { names: [{ type: 'dns', value: 'meter' }] }),
    foreign: await (await Authority.make('other')).issue('CN=foreign'),
    expired: await authority.issue('CN=expired', { toMs: Date.now() - 60_000 }),
    none: undefined,
  }
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const)
    for (const [kind, issued] of Object.entries(clients)) {
      const isAccepted = kind === 'valid'
      const first = await logIn(ports[0]!, { ...tlsOf(issued), maxVersion })
      // Without the certificate, so that the name can only come from the session.
      const second = await logIn(ports[0]!, { ...tlsOf(), maxVersion, session: first.session })
      expect([first, second], `${kind}, ${maxVersion}`).toMatchObject([
        { isAccepted, isResumed: false },
        { isAccepted, isResumed: true },
      ])
    }
  expect(users).toEqual(Array.from({ length: 4 }, () => 'zähler 7'))
  // X509_V_ERR_CERT_HAS_EXPIRED
  expect(log.map(({ message }) => message)).toContainEqual(expect.stringMatching(/verification error 10$/))
})

test('clients of WebSocket, AMQP, STOMP and Kafka log in through HAProxy', async () => {
  const { authority, ports, users, tlsOf } = await start(['ws', 'amqp', 'stomp', 'kafka'], 'verify required')
  const as = async (name: string) => tlsOf(await authority.issue(`CN=${name}`))
  await (await connectAsync(`wss://${host}:${ports[0]}/mqtt`, await as('panel'), false)).endAsync()

  const credentials = amqplib.credentials.external()
  await (await amqplib.connect(`amqps://${host}:${ports[1]}`, { ...(await as('worker')), credentials })).close()

  const stomp = connect({ host, port: ports[2], ...(await as('printer')) })
  onTestFinished(() => void stomp.destroy())
  stomp.write('CONNECT\n\n\0')
  expect(String(await once(stomp, 'data'))).toMatch(/^CONNECTED/)
  await once(stomp.end(), 'close')

  const ssl = await as('reporter')
  const admin = new Kafka({ brokers: [`${host}:${ports[3]}`], ssl, logLevel: logLevel.NOTHING }).admin()
  await admin.connect()
  expect(await admin.listTopics()).toEqual([])
  await admin.disconnect()
  expect([...new Set(users)]).toEqual(['panel', 'worker', 'printer', 'reporter'])
})
