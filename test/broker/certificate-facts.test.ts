import { X509Certificate } from 'node:crypto'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Attempts } from '../../src/clients/access/login/attempt.ts'
import { certificateOf, type ClientCertificate } from '../../src/clients/connections/certificate-facts.ts'
import type { ClientInfo } from '../../src/clients/connections/hooks.ts'
import { AuthFiles } from '../support/auth.ts'
import { Authority, type IssuedCertificate } from '../support/authority.ts'
import { startBroker, type TestBroker, type TestBrokerOptions } from '../support/broker.ts'
import { SeededRandom } from '../support/random.ts'
import { Client } from '../system/clients/kit.ts'

const expiresAt = 4_000_000_000
let authority: Authority
let server: IssuedCertificate, good: IssuedCertificate, stolen: IssuedCertificate
beforeAll(async () => {
  authority = await Authority.make('Fleet')
  server = await authority.issue('CN=server')
  good = await authority.issue('O=Example, CN=meter', { toMs: expiresAt * 1000 })
  stolen = await authority.issue('O=Example, CN=meter', { toMs: expiresAt * 1000 })
})

function factsOf({ cert }: IssuedCertificate): ClientCertificate {
  const { serialNumber, fingerprint256 } = new X509Certificate(cert.pem)
  const fingerprint = fingerprint256.replaceAll(':', '').toLowerCase()
  return { subject: 'CN=meter,O=Example', issuer: 'CN=Fleet', serialNumber, fingerprint, expiresAt }
}

const start = (options: TestBrokerOptions) =>
  startBroker({ tls: { cert: server.cert, key: server.key, ca: authority.cert, requestCert: true }, ...options })

function join(broker: TestBroker, { cert, key }: IssuedCertificate, transport: 'tls' | 'wss' = 'tls') {
  return Client.join(broker, 5, { transport, ca: authority.cert.pem, cert: cert.pem, key: key.pem, clientId: 'c' })
}

test('the service decides by the certificate, and neither its cache nor a denial affects another one', async () => {
  const asked: unknown[] = []
  const service = createServer((request, response) => {
    void json(request).then((body) => {
      const { certificate } = body as { certificate: ClientCertificate }
      asked.push(certificate)
      const isGood = certificate.fingerprint === factsOf(good).fingerprint
      response.end(JSON.stringify(isGood ? { result: 'allow', user: 'meter' } : { result: 'deny' }))
    })
  })
  await new Promise<void>((done) => service.listen(0, '127.0.0.1', done))
  onTestFinished(() => void service.close().closeAllConnections())
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}/`
  const broker = await start({
    config: { auth: new AuthFiles().auth(`auth: { http: { url: '${url}', cacheSeconds: 60 } }`) },
  })
  await join(broker, good)
  await expect(join(broker, stolen)).rejects.toThrow()
  await join(broker, good)
  expect(asked).toEqual([factsOf(good), factsOf(stolen)])
  expect(broker.node.broker.sessions.get('c')?.username).toBe('meter')
  expect(broker.node.broker.clients.authentication.counts.waited).toBe(0)
})

test.each(['tls', 'wss'] as const)('each hook sees the certificate over %s', async (transport) => {
  const seen: unknown[] = []
  const hook = ({ certificate }: ClientInfo): boolean => seen.push(certificate) > 0
  const broker = await start({ hooks: { authenticate: hook, authorizePublish: hook, authorizeSubscribe: hook } })
  const { mqtt } = await join(broker, good, transport)
  await mqtt.subscribeAsync('a')
  await mqtt.publishAsync('b', '', { qos: 1 })
  await Client.join(broker, 5, { clientId: 'plain' })
  expect(seen).toEqual([factsOf(good), factsOf(good), factsOf(good), undefined])
})

test.each([undefined, Buffer.from('secret'), 'proof' as const])('certificates share no back-off: %s', (password) => {
  const attempts = new Attempts(new SeededRandom(1))
  const claim = { address: '192.0.2.1', authName: undefined, user: 'meter', clientId: 'c', password }
  const all = [undefined, 'a', 'b', 'b'].map((certificate) => attempts.of({ ...claim, certificate }))
  for (const key of ['pair', 'device', 'secret'] as const) expect(new Set(all.map((one) => one[key])).size).toBe(3)
})

test('a certificate that has failed its check is not shown', () => {
  const certificate = { ...new X509Certificate(good.cert.pem).toLegacyObject(), authorized: false }
  expect(certificateOf({ certificate })).toBeUndefined()
})

test('a certificate that is known only by its name has only a subject, in which the name stays one value', () => {
  const certificate = { subject: { CN: 'a,O=b' }, valid_from: '', valid_to: '', authorized: true }
  expect(certificateOf({ certificate })).toEqual({ subject: 'CN=a\\,O=b' })
})
