import 'reflect-metadata'
import { createHash, webcrypto, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import * as x509 from '@peculiar/x509'
import { connectAsync, type IClientOptions } from 'mqtt'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { remedies } from '../../src/base/message/remedies.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { finish } from '../../src/base/util/steps.ts'
import type { Device } from '../../src/fleet/devices/device.ts'
import { AuthFiles } from '../support/auth.ts'
import { Authority, type IssuedCertificate } from '../support/authority.ts'
import { startBroker } from '../support/broker.ts'

const hours = (from: number, to: number) => ({
  fromMs: Date.now() + from * 3_600_000,
  toMs: Date.now() + to * 3_600_000,
})
const [old, current, past, future] = [hours(-9, 1), hours(-3, 1), hours(-2, -1), hours(1, 2)]
const [root, foreign, namesake] = [
  await Authority.make('root'),
  await Authority.make('other'),
  await Authority.make('root'),
]
const [middle, falseMiddle] = [await Authority.make('middle', root), await Authority.make('middle', namesake)]
const server = await root.issue('CN=server')

const names = { cn: 'lamp', dns: 'lamp.example', email: 'lamp@example.com', uri: 'urn:lamp', subject: 'CN=lamp' }
const alternatives = [
  { type: 'dns', value: names.dns },
  { type: 'email', value: names.email },
  { type: 'url', value: names.uri },
] as const

/** A certificate of the device, followed by `chain`. */
async function issue(by: Authority, dates: typeof old, ...chain: string[]): Promise<IssuedCertificate> {
  const pair = await by.issue('CN=lamp', { ...dates, names: [...alternatives] })
  return { ...pair, cert: { ...pair.cert, pem: [pair.cert.pem, ...chain].join('\n') } }
}

/** An expired certificate of the device that any key has signed. Default: its own. */
async function handMade(issuer: string, signer?: IssuedCertificate): Promise<IssuedCertificate> {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  const keyOf = ({ key }: IssuedCertificate) =>
    webcrypto.subtle.importKey('pkcs8', x509.PemConverter.decodeFirst(key.pem), algorithm, false, ['sign'])
  const pair = await foreign.issue('CN=lamp')
  const made = await x509.X509CertificateGenerator.create({
    subject: 'CN=lamp',
    issuer,
    publicKey: new x509.X509Certificate(pair.cert.pem).publicKey,
    signingKey: await keyOf(signer ?? pair),
    signingAlgorithm: algorithm,
    notBefore: new Date(past.fromMs),
    notAfter: new Date(past.toMs),
  })
  return { ...pair, cert: { ...pair.cert, pem: [made.toString('pem'), signer?.cert.pem ?? ''].join('\n') } }
}

const [valid, renewed, banned] = [await issue(root, old), await issue(root, hours(-1, 2)), await issue(root, current)]
const [expired, revoked, sameAge] = [await issue(root, past), await issue(root, current), await issue(root, current)]
const revokedBelow = await issue(middle, current, middle.cert.pem)
const lists = [await root.revoke([revoked]), await middle.revoke([revokedBelow])]

const problems = [
  [expired, 'the certificate expired at 2', remedies.certificateExpired],
  [await issue(root, future), 'the certificate is not valid before 2', remedies.certificateNotYetValid],
  [await issue(middle, past, middle.cert.pem), 'the certificate expired at 2', remedies.certificateExpired],
] as const

const revocations = [
  [revoked, 'revoked by a CRL', remedies.revoked],
  [banned, 'fingerprint', remedies.bannedCertificate],
  [revokedBelow, 'revoked by a CRL', remedies.revoked],
] as const

const strangers = {
  foreign: await issue(foreign, current),
  'foreign and expired': await issue(foreign, past, foreign.cert.pem),
  'self-signed and expired': await handMade('CN=lamp'),
  "with the CA's subject": await issue(namesake, past),
  "with the CA's subject and its root": await issue(namesake, past, namesake.cert.pem),
  "with the CA's subject, not yet valid": await issue(namesake, future),
  'below a false intermediate': await issue(falseMiddle, past, falseMiddle.cert.pem),
  'beside the true intermediate': await issue(falseMiddle, past, middle.cert.pem),
  'signed by a certificate that is no CA': await handMade('CN=server', server),
}

/** The device's client ID and an unknown one. Repeated failures of one client ID would be delayed more and more. */
const inTurn = (at: number): IClientOptions => ({ clientId: at % 2 === 0 ? 'hall-7' : 'unknown' })

interface Setup {
  readonly engine?: string
  readonly threads?: number
  readonly requestCert: string
  readonly kind?: keyof typeof names
  readonly scheme?: string
  readonly crlScope?: string
  readonly identifyBy?: string
  /** Keys of `auth`. */
  readonly methods?: string
}

async function start({
  engine = 'auto',
  threads = 0,
  requestCert,
  kind = 'cn',
  scheme = 'tls',
  crlScope = 'chain',
  identifyBy = 'client',
  methods = 'order: [certificate, users]',
}: Setup) {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const files = new AuthFiles()
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: root.cert }))
    files.write(name, pem)
  files.write('crl', lists.map(({ pem }) => pem).join('\n'))
  await files.users({ lamp: { password: 'secret' } })
  const tls = `{ cert: cert, key: key, ca: ca, crl: [crl], crlScope: ${crlScope}, requestCert: ${requestCert} }`
  const { listeners, auth, devices } = files.config(`
listeners: [{ url: "${scheme}://127.0.0.1:0", tls: ${tls} }]
auth: { users: users.yaml, certificate: { user: ${kind} }, ${methods} }
devices: { identifyBy: ${identifyBy} }`)
  const { node } = await startBroker({ hasher: blockingHasher, config: { listeners, auth, devices, threads } })
  const { broker } = node
  const rejected = vi.spyOn(broker.devices, 'onRejected')
  const ban = ({ cert }: IssuedCertificate): void => {
    const fingerprint = createHash('sha256').update(new X509Certificate(cert.pem).raw).digest('hex')
    broker.bans.add({ fingerprint, reason: 'stolen', createdMs: Date.now() })
  }
  ban(banned)
  const list = (): Device[] => {
    const all: Device[] = []
    finish(broker.devices.refresh())
    finish(broker.devices.visit((device) => all.push(device)))
    return all.filter(({ user }) => user === names[kind])
  }
  /** @returns whether the client was accepted */
  const visit = async (pair: IssuedCertificate | undefined, more: IClientOptions = {}): Promise<boolean> => {
    const url = node.listeners[0]!.url.replace('tls:', 'mqtts:')
    const own = pair && { cert: pair.cert.pem, key: pair.key.pem }
    const options = { ca: root.cert.pem, ...own, clientId: 'hall-7', reconnectPeriod: 0, ...more }
    const client = await connectAsync(url, options, false).catch(() => undefined)
    await client?.publishAsync('state', 'on', { qos: 1 })
    await client?.endAsync()
    await vi.waitFor(() => expect(list().some(({ isConnected }) => isConnected)).toBe(false))
    return client !== undefined
  }
  const shown = () => list().map(({ id, state, lastRefusal }) => ({ id, state, ...lastRefusal }))
  const shows = (...rows: object[]) => vi.waitFor(() => expect(shown()).toMatchObject(rows))
  return { visit, shown, shows, ban, rejected }
}

describe.each(['optional', 'true'])('requestCert: %s', (requestCert) => {
  describe.each([
    { engine: 'node' },
    { engine: 'node', scheme: 'wss', crlScope: 'client' },
    { engine: 'auto' },
    { engine: 'auto', threads: 2 },
    { engine: 'auto', threads: 2, scheme: 'wss', crlScope: 'client' },
  ])('%j', (setup) => {
    test('the registry names each problem, until the device connects again', async () => {
      const { visit, shows } = await start({ ...setup, requestCert })
      for (const [at, [pair, reason, remedy]] of problems.entries()) {
        expect(await visit(valid)).toBe(true)
        await shows({ id: 'hall-7', state: 'active' })
        expect(await visit(pair, inTurn(at))).toBe(false)
        await shows({ id: 'hall-7', state: 'refused', reason: expect.stringContaining(reason) as string, remedy })
      }
    })

    test('the registry names each revocation of a device that has no other credentials', async () => {
      const { visit, shows } = await start({ ...setup, requestCert })
      for (const [at, [pair, reason, remedy]] of revocations.entries()) {
        expect(await visit(pair, inTurn(at))).toBe(false)
        await shows({ id: 'lamp', state: 'refused', reason: expect.stringContaining(reason) as string, remedy })
      }
    })

    test('a certificate that no configured CA has signed changes nothing', async () => {
      const { visit, shown } = await start({ ...setup, requestCert })
      await visit(valid)
      for (const [at, [name, pair]] of Object.entries(strangers).entries()) {
        expect(await visit(pair, inTurn(at)), name).toBe(false)
        expect(shown(), name).toEqual([{ id: 'hall-7', state: 'active' }])
      }
    })
  })

  test.each(Object.keys(names) as (keyof typeof names)[])('the user name comes from %s', async (kind) => {
    const { visit, shows } = await start({ requestCert, kind })
    await visit(expired)
    await shows({ id: names[kind], state: 'refused', remedy: remedies.certificateExpired })
  })

  test('of several devices of a user, only the one with the certificate is marked', async () => {
    const { visit, shown, ban } = await start({ requestCert })
    await visit(valid)
    await visit(renewed, { clientId: 'hall-8' })
    ban(renewed)
    await visit(renewed, { clientId: 'unknown' })
    const states = () => Object.fromEntries(shown().map(({ id, state }) => [id, state]))
    await vi.waitFor(() => expect(states()).toEqual({ 'hall-7': 'active', 'hall-8': 'refused' }))
  })

  test('a certificate that the device has replaced leaves it active', async () => {
    const { visit, shows } = await start({ requestCert })
    await visit(renewed)
    await visit(expired)
    await shows({ id: 'hall-7', state: 'active', remedy: remedies.certificateExpired })
  })
})

describe.each(['client', 'user'])('identifyBy: %s', (identifyBy) => {
  test.each([
    ['an older certificate', valid, {}],
    ['a certificate of the same age', sameAge, {}],
    ['a newer certificate', renewed, {}],
    ['a password', undefined, { username: 'lamp', password: 'secret' }],
  ])('a revoked certificate leaves no mark on a replacement with %s', async (_, replacement, login) => {
    const { visit, shown, rejected } = await start({ requestCert: 'optional', identifyBy })
    expect(await visit(replacement, login)).toBe(true)
    for (const pair of [banned, revoked])
      for (const claim of [{}, { username: 'lamp' }]) expect(await visit(pair, claim)).toBe(false)
    expect(shown()).toEqual([{ id: identifyBy === 'user' ? 'lamp' : 'hall-7', state: 'active' }])
    expect(rejected).not.toHaveBeenCalled()
  })
})

test('a device that has its password beside an expired certificate stays active', async () => {
  const { visit, shown } = await start({ requestCert: 'optional' })
  expect(await visit(expired, { username: 'lamp', password: 'secret' })).toBe(true)
  expect(shown()).toEqual([{ id: 'hall-7', state: 'active' }])
})

test("a wrong password is recorded without a stranger's certificate", async () => {
  const { visit, shows } = await start({ requestCert: 'optional' })
  await visit(valid)
  await visit(strangers['self-signed and expired'], { username: 'lamp', password: 'wrong' })
  await shows({
    reason: 'authentication failed: wrong password (users file or built-in database)',
    remedy: remedies.password.filled({ user: 'lamp' }),
  })
})

test('a valid certificate that is rejected during an outage of auth.sql marks its device', async () => {
  const database = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => void database.close())
  await once(database, 'listening')
  const url = `postgres://broker@127.0.0.1:${(database.address() as AddressInfo).port}/users`
  const methods = `order: [certificate, users, sql], sql: { url: "${url}", query: "select hash from users where name = $1" }`
  const { visit, shows } = await start({ requestCert: 'optional', kind: 'dns', methods })
  expect(await visit(valid)).toBe(false)
  await shows({ id: names.dns, state: 'refused', remedy: remedies.sqlDatabase })
})
