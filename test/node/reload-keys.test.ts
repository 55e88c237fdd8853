import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect as connectTcp, type Socket } from 'node:net'
import { json } from 'node:stream/consumers'
import { connect as connectTls, type ConnectionOptions } from 'node:tls'
import amqplib from 'amqplib'
import { generate } from 'mqtt-packet'
import { afterAll, afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createWebSocketStream, WebSocket } from 'ws'
import { loadSystemCalls } from '../../src/base/platform/net/epoll/system-calls.ts'
import { IoThread } from '../../src/base/platform/net/threads/io-thread.ts'
import { keysOf } from '../../src/node/config/keys.ts'
import { needsRestart } from '../../src/node/config/settings.ts'
import { AuthFiles, quickHash, token, tokenKey } from '../support/auth.ts'
import { Kafka, logLevel } from '../support/kafkajs.ts'
import { Authority, type IssuedCertificate } from '../support/authority.ts'
import { headerWith, nameField, sslField } from '../support/proxy-headers.ts'
import { connectPacket } from '../support/raw.ts'
import { nodeOf, passwordLine } from './kit.ts'

// Each row changes a configuration. The reload and its dry run must disconnect the clients that a fresh connect then rejects.

const [root, other] = [await Authority.make('root'), await Authority.make('other')]
const [factory, namesake] = [await Authority.make('factory', root), await Authority.make('root')]
const [server, renewed] = [await root.issue('CN=server'), await other.issue('CN=server')]
const direct = await root.issue('CN=direct', { names: [{ type: 'dns', value: 'direct' }] })
const [foreign, chained] = [await other.issue('CN=foreign'), await factory.issue('CN=chained')]
const [key, otherKey] = ['ab'.repeat(16), 'cd'.repeat(16)]
const otherPublic = generateKeyPairSync('ed25519').publicKey
const jwks = (...keys: string[]) =>
  JSON.stringify({
    keys: keys.map((x) => ({
      kty: 'OKP',
      crv: 'Ed25519',
      x: Buffer.from(x, 'base64').subarray(-32).toString('base64url'),
    })),
  })
const otherPem = otherPublic.export({ type: 'spki', format: 'pem' })
const [ownDer, otherDer] = [tokenKey, otherPem].map((pem) => pem.split('\n')[1]!) as [string, string]
const users = (entries: object): string => JSON.stringify({ users: entries })
const [x, y] = [await quickHash('x'), await quickHash('y')]

const texts: Record<string, string> = {
  'server.pem': server.cert.pem,
  'server.key': server.key.pem,
  'renewed.pem': renewed.cert.pem,
  'renewed.key': renewed.key.pem,
  headers: 'X-Api-Key: k',
  root: root.cert.pem,
  other: other.cert.pem,
  factory: factory.cert.pem,
  namesake: namesake.cert.pem,
  'root.crl': (await root.revoke([])).pem,
  'other.crl': (await other.revoke([])).pem,
  'factory.crl': (await factory.revoke([])).pem,
  'expired.crl': (await other.revoke([], Date.now() - 60_000)).pem,
  'direct.crl': (await root.revoke([direct])).pem,
  'future.crl': (await root.revoke([direct], Date.now() + 7_200_000, Date.now() + 3_600_000)).pem,
  // The first serial number of an authority.
  'no-factory.crl': (await root.revoke([{ ...direct, serialNumber: '0002' }])).pem,
  keys: `meter:${key}\nlamp:${key}\n`,
  'new-keys': `meter:${otherKey}\nlamp:${key}\n`,
  passwd: passwordLine('ann', 'x') + passwordLine('bob', 'x'),
  'new-passwd': passwordLine('ann', 'y') + passwordLine('bob', 'x'),
  acl: 'topic readwrite #\n',
  users: users({ ann: { password: x }, bob: { password: x } }),
  'only-bob': users({ bob: { password: x } }),
  'other-ann': users({ ann: { password: y } }),
  'ann-disabled': users({ ann: { password: x, disabled: true }, bob: { password: x } }),
  'ann-bound': users({ ann: { password: x, clientId: 'another' }, bob: { password: x, clientId: 'bob' } }),
  'direct-disabled': users({ direct: { password: x, disabled: true } }),
  'no-password': users({ thing: { certificate: true } }),
  'token.pem': tokenKey,
  'other.pem': otherPem,
  'both.json': jwks(ownDer, otherDer),
  'other.json': jwks(otherDer),
  secret: 's'.repeat(40),
}

const service = createServer((request, response) => {
  void json(request).then((body) => {
    const result = 'user' in (body as object) ? request.url!.slice(1) : 'deny'
    response.setHeader('content-type', 'application/json').end(JSON.stringify({ result }))
  })
}).listen(0, '127.0.0.1')
await once(service, 'listening')
afterAll(() => void service.close())
const http = (result: string, more = {}) => ({
  url: `http://127.0.0.1:${(service.address() as AddressInfo).port}/${result}`,
  ...more,
})

interface Device {
  readonly username?: string
  readonly password?: string
  readonly tls?: ConnectionOptions
  readonly header?: Buffer
}

const pair = ({ cert, key }: IssuedCertificate, chain = ''): ConnectionOptions => ({
  cert: `${cert.pem}\n${chain}`,
  key: key.pem,
})
const psk = (identity: string): ConnectionOptions => ({
  maxVersion: 'TLSv1.2',
  ciphers: 'PSK',
  pskCallback: () => ({ identity, psk: Buffer.from(key, 'hex') }),
})
const [ann, bob] = [
  { username: 'ann', password: 'x' },
  { username: 'bob', password: 'x' },
]
const devices = {
  ann,
  bob,
  anonymous: {},
  named: { username: 'named' },
  stored: { username: 'stored', password: 'x' },
  token: { username: 'thing', password: await token({ exp: 4_000_000_000 }) },
  direct: { tls: pair(direct) },
  foreign: { tls: pair(foreign) },
  chained: { tls: pair(chained, factory.cert.pem) },
  leafOnly: { tls: pair(chained) },
  foreignAnn: { ...ann, tls: pair(foreign) },
  directAnn: { ...ann, tls: pair(direct) },
  gcm: { ...ann, tls: { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' } },
  cbc: { ...ann, tls: { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA' } },
  byName: { ...ann, tls: { servername: 'a.example' } },
  meter: { tls: psk('meter') },
  lamp: { tls: psk('lamp') },
  proxied: { ...ann, header: headerWith() },
  proxiedName: { header: headerWith(sslField(7, 0, nameField('direct'))) },
} satisfies Record<string, Device>
type Name = keyof typeof devices

interface Settings {
  readonly tls?: object
  readonly listener?: object
  readonly auth?: object | undefined
  readonly tenants?: object
}
/** `after` is merged into `before`. */
type Row = [keys: string, change: string, before: Settings, after: Settings, stay: Name[], go: Name[]]

const byPassword = { users: 'users' }
const byName = { certificate: { user: 'cn' } }
const mtls = (tls: object): Settings => ({ tls: { requestCert: true, ...tls }, auth: byName })
const optional = { tls: { ca: ['root', 'other'], requestCert: 'optional' }, auth: { ...byPassword, ...byName } }
const lists = mtls({ ca: ['root', 'other'], crl: ['root.crl', 'other.crl', 'factory.crl'] })
const passwords = { auth: byPassword }
const keyed = { tls: { psk: { file: 'keys' } }, auth: { ...byPassword, psk: true } }
const proxy = { listener: { proxy: ['127.0.0.1'], proxyCertificates: true }, auth: { ...byPassword, ...byName } }
const jwt = (more = {}) => ({ auth: { ...byPassword, jwt: { key: 'token.pem', issuer: 'i', audience: 'a', ...more } } })
const own = (auth: object, tls = {}): Settings => ({ listener: { auth }, tls })
const passwd = (name: string) => ({ mosquitto: { password_file: name } })
const renewal = { cert: 'renewed.pem', key: 'renewed.key' }

// prettier-ignore
const tlsRows: Row[] = [
  ['tls.cert tls.key', 'renewed', optional, { tls: renewal }, ['ann', 'gcm', 'direct', 'chained'], []],
  ['tls.sni tls.sni[].hosts tls.sni[].cert tls.sni[].key', 'removed', { ...passwords, tls: { sni: [{ hosts: ['a.example'], ...renewal }] } }, { tls: { sni: undefined } }, ['byName'], []],
  ['tls.ca', 'added', mtls({ ca: 'root' }), { tls: { ca: ['other', 'root'] } }, ['direct', 'chained'], []],
  ['tls.ca', 'narrowed', mtls({ ca: ['root', 'other'] }), { tls: { ca: 'root' } }, ['direct', 'chained'], ['foreign']],
  ['tls.ca', 'replaced by one with the same name', mtls({ ca: 'root' }), { tls: { ca: 'namesake' } }, [], ['direct', 'chained']],
  ['tls.ca', 'without the intermediate', mtls({ ca: ['root', 'factory'] }), { tls: { ca: 'root' } }, ['direct'], ['leafOnly']],
  ['tls.ca', 'without the root', mtls({ ca: ['root', 'factory'] }), { tls: { ca: 'factory' } }, [], ['leafOnly', 'chained']],
  ['tls.ca', 'narrowed, with optional certificates', optional, { tls: { ca: 'root' } }, ['direct', 'ann', 'foreignAnn'], ['foreign']],
  ['tls.crl', 'revokes a device', lists, { tls: { crl: ['direct.crl', 'other.crl', 'factory.crl'] } }, ['foreign', 'chained'], ['direct']],
  ['tls.crl', 'revokes an intermediate', lists, { tls: { crl: ['no-factory.crl', 'other.crl', 'factory.crl'] } }, ['direct'], ['chained']],
  ['tls.crl', 'added for one CA', mtls({ ca: ['root', 'other'] }), { tls: { crl: ['root.crl'] } }, ['direct'], ['foreign', 'chained']],
  ['tls.crl', 'expired', lists, { tls: { crl: ['root.crl', 'expired.crl'] } }, ['direct'], ['foreign']],
  ['tls.crl', 'removed', lists, { tls: { crl: undefined } }, ['direct', 'chained'], []],
  ['tls.crlScope', 'chain', mtls({ ca: ['root', 'other'], crl: ['factory.crl', 'other.crl'], crlScope: 'client' }), { tls: { crlScope: 'chain' } }, ['foreign'], ['chained']],
  ['tls.requestCert', 'optional to true', optional, { tls: { requestCert: true } }, ['direct', 'foreignAnn'], ['ann']],
  ['tls.requestCert', 'false to true', passwords, { tls: { ca: 'root', requestCert: true } }, [], ['ann', 'gcm']],
  ['tls.requestCert', 'false to optional', passwords, optional, ['ann', 'directAnn'], []],
  ['tls.requestCert', 'optional to false', optional, { tls: { requestCert: false, ca: undefined }, auth: { certificate: undefined } }, ['directAnn'], ['direct']],
  ['tls.minVersion', '1.3', passwords, { tls: { minVersion: '1.3' } }, ['ann'], ['gcm']],
  ['tls.ciphers', 'narrowed', passwords, { tls: { ciphers: 'ECDHE+AESGCM' } }, ['ann', 'gcm'], ['cbc']],
  ['tls.psk tls.psk.file', 'changed', keyed, { tls: { psk: { file: 'new-keys' } } }, ['lamp', 'ann'], ['meter']],
  ['tls.ciphers', 'without PSK', keyed, { tls: { ciphers: 'ECDHE+AESGCM' } }, ['gcm'], ['meter']],
  ['tls.ciphers', 'with PSK', keyed, { tls: { ciphers: 'PSK' } }, ['meter'], ['gcm']],
  ['proxy', 'added', passwords, { listener: { proxy: ['127.0.0.1'] } }, [], ['ann']],
  ['proxy', 'widened', proxy, { listener: { proxy: ['127.0.0.0/8'] } }, ['proxied', 'proxiedName'], []],
  ['proxy', 'replaced', proxy, { listener: { proxy: ['192.0.2.1'] } }, [], ['proxied', 'proxiedName']],
  ['proxyCertificates', 'off', proxy, { listener: { proxyCertificates: false }, tls: { ca: 'root', requestCert: 'optional' } }, ['proxied'], ['proxiedName']],
]

// prettier-ignore
const authRows: Row[] = [
  ['auth', 'added', {}, passwords, [], ['anonymous', 'named']],
  ['allowAnonymous', 'off', { ...passwords, listener: { allowAnonymous: true } }, { listener: { allowAnonymous: false } }, ['ann'], ['anonymous']],
  ['trustUserNames', 'off', { auth: { mosquitto: { acl_file: 'acl' } }, listener: { allowAnonymous: true, trustUserNames: true } }, { listener: { trustUserNames: false } }, ['anonymous'], ['named']],
  ['auth.users', 'without a user', passwords, { auth: { users: 'only-bob' } }, ['bob'], ['ann']],
  ['auth.users', 'disables a user', passwords, { auth: { users: 'ann-disabled' } }, ['bob'], ['ann']],
  ['auth.users', 'binds client ids', passwords, { auth: { users: 'ann-bound' } }, ['bob'], ['ann']],
  ['auth.users', 'disables the user of a certificate', optional, { auth: { users: 'direct-disabled' } }, ['foreign'], ['direct']],
  ['auth.users', 'requires a certificate of a token’s user', jwt(), { auth: { users: 'no-password' } }, [], ['token']],
  ['auth.users', 'hides a user of the password_file', { auth: passwd('passwd') }, { auth: { users: 'other-ann' } }, ['bob'], ['ann']],
  ['auth.users', 'hides a user of the HTTP service', { auth: { http: http('allow') } }, { auth: { users: 'other-ann' } }, ['bob'], ['ann']],
  ['auth.users', 'rejects the password beside a certificate', mtls({ ca: 'root' }), { auth: { users: 'other-ann' } }, ['direct'], ['directAnn']],
  ['auth.stored', 'off', passwords, { auth: { stored: false } }, ['ann'], ['stored']],
  ['auth.mosquitto auth.mosquitto.password_file', 'changed', { auth: passwd('passwd') }, { auth: passwd('new-passwd') }, ['bob'], ['ann']],
  ['auth.order', 'files swapped', { auth: { users: 'other-ann', ...passwd('passwd'), order: ['mosquitto', 'users'] } }, { auth: { order: undefined } }, ['bob'], ['ann']],
  ['auth.order', 'service first', { auth: { ...byPassword, http: http('deny') } }, { auth: { order: ['http', 'users'] } }, [], ['ann', 'stored']],
  ['auth.order', 'tokens first', jwt(), { auth: { order: ['jwt', 'users'] } }, ['ann', 'token'], []],
  ['auth.jwt', 'removed', jwt(), { auth: { jwt: undefined } }, ['ann'], ['token']],
  ['auth.jwt', 'added before the service', { auth: { http: http('allow') } }, { auth: { jwt: jwt({ issuer: 'j' }).auth.jwt } }, ['ann'], ['token']],
  ['auth.jwt.key', 'replaced', jwt(), jwt({ key: 'other.pem' }), ['ann'], ['token']],
  ['auth.jwt.jwks', 'with a further key', jwt(), jwt({ key: undefined, jwks: 'both.json' }), ['token'], []],
  ['auth.jwt.jwks', 'without the key', jwt(), jwt({ key: undefined, jwks: 'other.json' }), [], ['token']],
  ['auth.jwt.secretFile', 'instead of the key', jwt(), jwt({ key: undefined, secretFile: 'secret' }), [], ['token']],
  ['auth.jwt.issuer', 'changed', jwt(), jwt({ issuer: 'j' }), ['ann'], ['token']],
  ['auth.jwt.audience', 'changed', jwt(), jwt({ audience: 'b' }), ['ann'], ['token']],
  ['auth.jwt.claims auth.jwt.claims.user', 'changed', jwt(), jwt({ claims: { user: 'name' } }), ['ann'], ['token']],
  ...['tenant', 'groups', 'permissions'].map((claim): Row => [`auth.jwt.claims.required auth.jwt.claims.${claim}`, 'required', jwt(), jwt({ claims: { [claim]: 'c', required: [claim] } }), ['ann'], ['token']]),
  ['auth.jwt.claims.optional', 'removed', jwt({ claims: { groups: 'c', optional: ['groups'] } }), jwt({ claims: { groups: 'c' } }), ['ann'], ['token']],
  ['auth.jwt.leewaySeconds auth.jwt.refreshSeconds', 'changed', jwt(), jwt({ leewaySeconds: 0, refreshSeconds: 10 }), ['token'], []],
  ['auth.certificate', 'removed', optional, { auth: { certificate: undefined } }, ['directAnn'], ['direct']],
  ['auth.certificate', 'added', { ...passwords, tls: optional.tls }, optional, ['ann', 'directAnn'], []],
  ['auth.certificate.user', 'changed', optional, { auth: { certificate: { user: 'email' } } }, ['ann'], ['direct']],
  ['auth.certificate.groups', 'added', optional, { auth: { certificate: { user: 'cn', groups: ['meters'] } } }, ['ann', 'direct'], []],
  ['auth.psk', 'off', keyed, { auth: { psk: false } }, ['ann'], ['meter']],
  ['auth.scram', 'off', { auth: { ...byPassword, scram: true } }, { auth: { scram: false } }, ['ann', 'stored'], []],
  ['auth.http auth.http.url', 'changed', { auth: { users: 'only-bob', http: http('allow') } }, { auth: { http: http('deny') } }, ['bob'], ['ann']],
  ['auth.http.tenantOptional', 'removed', { auth: { users: 'only-bob', http: http('allow', { tenantOptional: true }) }, tenants: { north: {} } }, { auth: { http: http('allow') } }, ['bob'], ['ann']],
  ['auth.http.body', 'changed', { auth: { users: 'only-bob', http: http('allow') } }, { auth: { http: http('allow', { body: { name: '${username}' } }) } }, ['bob'], ['ann']],
  ['auth.http.allowPlaintext auth.http.timeoutMs auth.http.concurrency auth.http.waiting auth.http.cacheSeconds auth.http.cacheEntries auth.http.tokenFile auth.http.headers auth.http.headersFile', 'changed', { auth: { http: http('allow') } },
    { auth: { http: http('allow', { allowPlaintext: true, timeoutMs: 9000, concurrency: 2, waiting: 9, cacheSeconds: 0, cacheEntries: 0, tokenFile: 'secret', headers: { a: 'b' }, headersFile: 'headers' }) } }, ['ann'], []],
  ['auth.sameClientId', 'takeover', passwords, { auth: { sameClientId: 'takeover' } }, ['ann'], []],
  ['own.auth own.auth.mosquitto own.auth.mosquitto.password_file', 'changed', own(passwd('passwd')), own(passwd('new-passwd')), ['bob'], ['ann']],
  ['own.auth.certificate own.auth.certificate.user', 'changed', own(byName, optional.tls), own({ certificate: { user: 'email' } }), [], ['direct']],
  ['own.auth.certificate.groups', 'added', own(byName, optional.tls), own({ certificate: { user: 'cn', groups: ['meters'] } }), ['direct'], []],
  ['own.auth.psk', 'off', own({ psk: true, ...passwd('passwd') }, keyed.tls), own(passwd('passwd')), ['ann'], ['meter']],
  ['own.auth.sameClientId', 'takeover', own(passwd('passwd')), own({ ...passwd('passwd'), sameClientId: 'takeover' }), ['ann'], []],
]

const withoutRow = {
  'needs a restart': 'tls.psk.hint',
  'only decrypts a key': 'tls.passphraseFile tls.sni[].passphraseFile',
  'decides on permissions, not on connects': 'auth.mosquitto.acl_file own.auth.mosquitto.acl_file',
  'secures the way to a server, whose decisions stay': 'auth.jwt.ca auth.http.ca auth.sql.passwordFile',
  'needs a database, see config/auth-sql.test.ts':
    'auth.sql auth.sql.url auth.sql.query auth.sql.hash auth.sql.hash.algorithm auth.sql.hash.saltPosition auth.sql.hash.macFun auth.sql.hash.iterations auth.sql.rulesQuery auth.sql.goAuth auth.sql.goAuth.aclQuery auth.sql.goAuth.superuserQuery',
}

test('each TLS and authentication key has a row', () => {
  const keys = [...keysOf()]
    .map(({ key }) => key.replace('listeners[].auth', 'own.auth'))
    .filter((key) => /^(own\.)?auth\b|^listeners\[\]\.(tls\.|proxy|allowAnonymous|trustUserNames)/.test(key))
    .map((key) => key.replace('listeners[].', ''))
  const covered = [...tlsRows, ...authRows].map(([names]) => names).concat(Object.values(withoutRow))
  expect(new Set(covered.join(' ').split(' '))).toEqual(new Set(keys))
  expect(needsRestart('listeners.0.tls.psk.hint')).toBe(true)
})

/** Resolves with the socket of an accepted client, or with undefined. */
async function join(scheme: string, port: number, name: string, { header, tls, username, password }: Device) {
  const tcp = connectTcp(port, '127.0.0.1').on('error', () => {})
  onTestFinished(() => void tcp.destroy())
  await (header ? new Promise((resolve) => tcp.write(header, resolve)) : once(tcp, 'connect'))
  const socket = connectTls({ socket: tcp, rejectUnauthorized: false, ...tls }).on('error', () => {})
  const createConnection = (): Socket => socket
  const stream =
    scheme === 'wss' ? createWebSocketStream(new WebSocket('wss://localhost', 'mqtt', { createConnection })) : socket
  const credentials = { ...(username && { username }), ...(password && { password: Buffer.from(password) }) }
  const mqtt = generate(connectPacket(4, { clientId: name, ...credentials }))
  stream
    .on('error', () => {})
    .write(scheme === 'stomps' ? `CONNECT\n${username ? `login:${username}\npasscode:${password}\n` : ''}\n\0` : mqtt)
  const isAccepted = await new Promise((resolve) => {
    stream.on('data', (reply: Buffer) =>
      resolve(scheme === 'stomps' ? String(reply).startsWith('CONNECTED') : reply[3] === 0),
    )
    socket.on('close', () => resolve(false))
  })
  return isAccepted ? socket : undefined
}

async function start(scheme: string, threads: number, before: Settings) {
  const files = new AuthFiles()
  for (const [name, text] of Object.entries(texts)) files.write(name, text)
  const textOf = (after: Settings): string => {
    const tls = { cert: 'server.pem', key: 'server.key', ...before.tls, ...after.tls }
    const listeners = [{ url: `${scheme}://127.0.0.1:0`, tls, ...before.listener, ...after.listener }]
    const auth = (before.auth ?? after.auth) && `auth: ${JSON.stringify({ ...before.auth, ...after.auth })}`
    return `threads: ${threads}\npermissions: allow-all\nlisteners: ${JSON.stringify(listeners)}\n${auth ?? ''}${before.tenants ? `\ntenants: ${JSON.stringify(before.tenants)}` : ''}`
  }
  const { node, ports, reload } = await nodeOf(files, textOf({}))
  return {
    node,
    port: ports[0]!,
    count: () => [...node.broker.parts.watchdogs.keys()].filter(({ state }) => state === 'connected').length,
    join: (name: Name, more: ConnectionOptions = {}) => {
      const device: Device = devices[name]
      return join(scheme, ports[0]!, name, { ...device, tls: { ...device.tls, ...more } })
    },
    preview: (after: Settings) => node.effectsOf(files.config(textOf(after))),
    reload: (after: Settings) => reload(textOf(after)),
  }
}

async function check(scheme: string, threads: number, [, , before, after, stay, go]: Row): Promise<void> {
  const site = await start(scheme, threads, before)
  const names = [...stay, ...go]
  if (names.includes('stored')) await site.node.stored.change({ users: [['stored', { password: x }]] })
  const sockets = new Map<Name, Socket | undefined>()
  for (const name of names) sockets.set(name, await site.join(name))
  const connected = (): Name[] => names.filter((name) => sockets.get(name)?.destroyed === false)
  expect(connected()).toEqual(names)
  const { disconnected } = await site.preview(after)
  expect(site.count()).toBe(names.length)
  await site.reload(after)
  await expect.poll(connected).toEqual(stay)
  // It also takes longer than the rest of the reload's review, which runs in slices.
  expect(await site.preview(after)).toMatchObject({ disconnected: 0 })
  expect({ disconnected, clients: site.count() }).toEqual({ disconnected: go.length, clients: stay.length })
  const accepted: Name[] = []
  for (const name of names) if (await site.join(name)) accepted.push(name)
  expect(accepted).toEqual(stay)
}

afterEach(() => void vi.unstubAllEnvs())

test.each(authRows)('%s: %s', (...row) => check('tls', 0, row))

describe.each([
  ['tls', 'auto', 0],
  ['tls', 'node', 0],
  ['wss', 'auto', 1],
  ['wss', 'node', 0],
  ['stomps', 'auto', 0],
])('%s, engine %s, %i I/O threads', (scheme, engine, threads) => {
  test.each(tlsRows)('%s: %s', (...row) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    return check(scheme, threads, row)
  })

  test('a resumed session is checked like a new one, and cannot be resumed afterwards', async () => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    const site = await start(scheme, threads, passwords)
    const inThread = vi.spyOn(IoThread.prototype, 'open')
    onTestFinished(() => inThread.mockRestore())
    const session = (await site.join('cbc'))!.getSession()
    const resumed = (await site.join('cbc', { session }))!
    expect(resumed.isSessionReused()).toBe(true)
    if (engine === 'auto' && (await loadSystemCalls())) expect(inThread).toHaveBeenCalledTimes(2 * threads)
    await site.reload({ tls: { ciphers: 'ECDHE+AESGCM' } })
    await expect.poll(() => resumed.destroyed).toBe(true)
    expect(await site.join('cbc', { session })).toBeUndefined()
  })
})

const libraries: Record<string, (port: number, tls: Pick<ConnectionOptions, 'ca'>) => Promise<void>> = {
  async amqps(port, tls) {
    const credentials = amqplib.credentials.external()
    const connection = await amqplib.connect(`amqps://127.0.0.1:${port}`, { ...tls, credentials })
    connection.on('error', () => {})
    onTestFinished(() => connection.close().catch(() => {}))
  },
  async kafkas(port, ssl) {
    const kafka = new Kafka({ brokers: [`127.0.0.1:${port}`], ssl, logLevel: logLevel.NOTHING, retry: { retries: 0 } })
    const admin = kafka.admin()
    onTestFinished(() => admin.disconnect())
    await admin.connect()
    await admin.listTopics()
  },
}

test.each(Object.keys(libraries))('%s: the clients of a removed CA are disconnected', async (scheme) => {
  const site = await start(scheme, 0, mtls({ ca: ['root', 'other'] }))
  const connect = (one: IssuedCertificate) => libraries[scheme]!(site.port, { ...pair(one), ca: root.cert.pem })
  await connect(direct)
  const staying = site.count()
  await connect(foreign)
  const after = { tls: { ca: 'root' } }
  expect(staying).toBeGreaterThan(0)
  expect(await site.preview(after)).toMatchObject({ disconnected: staying })
  await site.reload(after)
  await expect.poll(site.count).toBe(staying)
  await expect(connect(foreign)).rejects.toThrow()
})

test.each(['auto', 'node'])('engine %s: a handshake that spans the removal of its CA is rejected', async (engine) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  const site = await start('tls', 0, mtls({ ca: ['root', 'other'] }))
  const tcp = connectTcp(site.port, '127.0.0.1').on('error', () => {})
  await once(tcp, 'connect')
  // The broker has accepted the first connection when it has served a later one.
  await site.join('direct')
  await site.reload({ tls: { ca: 'root' } })
  const socket = connectTls({ socket: tcp, rejectUnauthorized: false, ...pair(foreign) }).on('error', () => {})
  socket.write(generate(connectPacket(4, { clientId: 'late' })))
  expect(
    await new Promise((resolve) => socket.on('data', () => resolve('CONNACK')).on('close', () => resolve('closed'))),
  ).toBe('closed')
})

test('a revocation list that starts in the future disconnects only the clients on it', async () => {
  const site = await start('tls', 0, lists)
  for (const name of ['direct', 'chained'] as const) await site.join(name)
  expect(await site.preview({ tls: { crl: ['future.crl', 'factory.crl'] } })).toMatchObject({ clients: ['direct'] })
})
