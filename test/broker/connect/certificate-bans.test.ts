import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { connect } from 'node:tls'
import amqplib from 'amqplib'
import { connectAsync, type IClientOptions } from 'mqtt'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { type Ban, banIn, banKey, parseFingerprint, storedBan } from '../../../src/clients/access/bans/bans.ts'
import { signatureTwin } from '../../../src/base/platform/identity/signature-twin.ts'
import { cells, startAdministered } from '../../cli/administered.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Kafka, logLevel } from '../../support/kafkajs.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Authority, type IssuedCertificate } from '../../support/authority.ts'
import { temporaryFolder, type TestBroker } from '../../support/broker.ts'

let authority: Authority
let server: IssuedCertificate, good: IssuedCertificate, stolen: IssuedCertificate
beforeAll(async () => {
  authority = await Authority.make('Fleet')
  server = await authority.issue('CN=server')
  good = await authority.issue('CN=meter')
  stolen = await authority.issue('CN=meter')
})

const printed = ({ cert }: IssuedCertificate): string => new X509Certificate(cert.pem).fingerprint256
const fingerprintOf = (issued: IssuedCertificate): string => printed(issued).replaceAll(':', '').toLowerCase()
const tlsOf = ({ cert, key }: IssuedCertificate) => ({ ca: authority.cert.pem, cert: cert.pem, key: key.pem })
const portOf = ({ node }: TestBroker): number => Number(new URL(node.listeners[0]!.url).port)

function start(scheme = 'tls', data = temporaryFolder(), method = 'certificate: { user: cn }') {
  const files = new AuthFiles()
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
    files.write(name, pem)
  const { listeners, auth } = files.config(`
listeners: [{ url: "${scheme}://127.0.0.1:0", tls: { cert: cert, key: key, ca: ca, requestCert: true } }]
auth: { ${method} }`)
  return startAdministered({ config: { listeners, auth } }, data)
}

async function mqtt(broker: TestBroker, issued: IssuedCertificate, options: IClientOptions = {}) {
  const url = broker.node.listeners[0]!.url.replace('tls', 'mqtts')
  const client = await connectAsync(url, { ...tlsOf(issued), protocolVersion: 5, reconnectPeriod: 0, ...options })
  onTestFinished(() => client.endAsync(true))
  return client
}

/** The setting of an HTTP service that accepts each client with a certificate. */
async function service(): Promise<string> {
  const server = createServer((request, response) => {
    void json(request).then((body) =>
      response.end(JSON.stringify({ result: 'certificate' in (body as object) ? 'allow' : 'deny', user: 'meter' })),
    )
  })
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  onTestFinished(() => void server.close().closeAllConnections())
  return `http: { url: 'http://127.0.0.1:${(server.address() as AddressInfo).port}/' }`
}

/** None sends a user name. Each rejects if the client is refused. */
const clients: Record<string, (broker: TestBroker, issued: IssuedCertificate) => Promise<unknown>> = {
  tls: mqtt,
  wss: mqtt,
  async amqps({ node }, issued) {
    const credentials = amqplib.credentials.external()
    const connection = await amqplib.connect(node.listeners[0]!.url, { ...tlsOf(issued), credentials })
    connection.on('error', () => {})
  },
  async stomps(broker, issued) {
    const socket = connect(portOf(broker), '127.0.0.1', tlsOf(issued))
    onTestFinished(() => void socket.destroy())
    socket.write('CONNECT\n\n\0')
    expect(String(await once(socket, 'data'))).toMatch(/^CONNECTED/)
  },
  async kafkas(broker, issued) {
    const brokers = [`127.0.0.1:${portOf(broker)}`]
    const admin = new Kafka({ brokers, ssl: tlsOf(issued), retry: { retries: 0 }, logLevel: logLevel.NOTHING }).admin()
    onTestFinished(() => admin.disconnect())
    await admin.connect()
    await admin.listTopics()
  },
}

test.each(Object.keys(clients))('%s: a ban disconnects and refuses only one certificate of a name', async (scheme) => {
  const broker = await start(scheme, temporaryFolder(), await service())
  const shown = async (): Promise<Set<string | undefined>> => {
    const { items } = await adminMethods(() => broker.node.api).sessions.list({ state: 'online' })
    return new Set(items.map(({ fingerprint }) => fingerprint))
  }
  for (const issued of [good, stolen]) await clients[scheme]!(broker, issued)
  expect(await shown()).toEqual(new Set([good, stolen].map(fingerprintOf)))
  await adminMethods(() => broker.node.api).bans.add({ fingerprint: printed(stolen) })
  await expect.poll(shown).toEqual(new Set([fingerprintOf(good)]))
  await expect(clients[scheme]!(broker, stolen)).rejects.toThrow()
  await clients[scheme]!(broker, good)
})

test('the commands show, ban, find and release a certificate, and the ban survives a restart', async () => {
  const data = temporaryFolder()
  const first = await start('tls', data)
  await mqtt(first, stolen, { clientId: 'meter' })
  expect((await first.run(['sessions', 'show', 'meter'])).out).toContain(fingerprintOf(stolen))
  const sha1 = await first.run(['bans', 'add', '--fingerprint', new X509Certificate(stolen.cert.pem).fingerprint])
  expect(sha1.err).toContain('fingerprint: is a SHA-1 fingerprint')
  const line = `sha256 Fingerprint=${printed(stolen)}`
  expect(await first.run(['bans', 'add', '--fingerprint', line, '--client', 'meter'])).toMatchObject({ code: 0 })
  await first.node.close()

  const broker = await start('tls', data)
  const owner = await mqtt(broker, good, { clientId: 'meter' })
  await expect(mqtt(broker, stolen, { clientId: 'meter' })).rejects.toMatchObject({ code: 0x8a })
  await owner.publishAsync('still/connected', '', { qos: 1 })
  await mqtt(broker, stolen, { clientId: 'other' })
  for (const search of [line, printed(stolen).slice(0, 11)])
    expect(cells((await broker.run(['bans', 'ls', '--no-headers', '--search', search])).out)).toEqual([
      ['meter', '', '', '', 'never', '', fingerprintOf(stolen)],
    ])
  expect(await broker.run(['bans', 'rm', '--fingerprint', printed(stolen)])).toMatchObject({ code: 0 })
  await mqtt(broker, stolen, { clientId: 'meter' })
})

test('a ban also holds for the other form of the signature', async () => {
  const broker = await start()
  const pem = new X509Certificate(signatureTwin(new X509Certificate(stolen.cert.pem).raw)!).toString()
  const twin = { ...stolen, cert: { ...stolen.cert, pem } }
  const client = await mqtt(broker, twin)
  await adminMethods(() => broker.node.api).bans.add({ fingerprint: printed(stolen) })
  await expect.poll(() => client.connected).toBe(false)
  await expect(mqtt(broker, twin)).rejects.toMatchObject({ code: 0x8a })
  await mqtt(broker, good)
})

test('a ban on another node withdraws only what this certificate has left, also before a restart', () => {
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true })
  const watcher = cluster.client('a', 'watcher')
  cluster.subscribe(watcher, 'door')
  const leave = (id: string, { cert }: IssuedCertificate) => {
    const certificate = { ...new X509Certificate(cert.pem).toLegacyObject(), authorized: true }
    const will = { topic: 'door', payload: `${id} will`, delaySeconds: 20 }
    const client = cluster.client('b', id, { username: 'meter', clean: false, expirySeconds: 600, will, certificate })
    cluster.publish(client, '$delayed/20/door', [`${id} delayed`])
    return client
  }
  leave('good', good)
  leave('earlier', stolen)
  cluster.run(100)
  cluster.crash('b')
  cluster.restart('b')
  cluster.run(5000)
  const connected = leave('connected', stolen)
  const { broker, process } = cluster.machine('a')
  process.enter(() => broker.bans.add({ fingerprint: fingerprintOf(stolen), reason: '', createdMs: process.wall() }))
  cluster.run(30_000)
  expect(connected.state).not.toBe('connected')
  expect(watcher.texts.toSorted()).toEqual(['good delayed', 'good will'])
})

const digits = '0123456789abcdef'.repeat(4)
const pairs = digits.toUpperCase().match(/../g)!

test.each([{}, { user: 'meter' }, { client: 'c', tenant: '' }])('a ban has the stored form of 0.8.0: %j', (more) => {
  const ban: Ban = { ...more, fingerprint: digits, reason: '', createdMs: 1 }
  const stored = JSON.parse(JSON.stringify(storedBan(ban))) as Ban
  expect(banKey(stored)).toBe(banKey({ client: `certificate ${digits}` }))
  expect(banIn(stored)).toEqual(ban)
})

test.each([
  digits,
  ` ${digits.toUpperCase()}\r\n`,
  `sha256:${digits}`,
  pairs.join(' '),
  `sha256 Fingerprint=${pairs.join(':')}`,
  `SHA256 Fingerprint=${pairs.join(':')}\n`,
  `SHA-256: ${pairs.join(':')}`,
])('%j is a fingerprint', (text) => expect(parseFingerprint(text)).toBe(digits))

test.each<readonly [string, RegExp]>([
  [`SHA1 Fingerprint=${pairs.slice(0, 20).join(':')}`, /^is a SHA-1/],
  [digits.slice(0, 40), /^is a SHA-1/],
  ...['', digits.slice(1), `${digits}0`, `g${digits.slice(1)}`].map((text) => [text, /^must be the 64/] as const),
])('%j is no fingerprint', (text, fault) => expect(() => parseFingerprint(text)).toThrow(fault))
