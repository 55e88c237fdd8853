import { readFileSync, writeFileSync } from 'node:fs'
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls'
import { inspect } from 'node:util'
import { MqttClient, type IClientOptions } from 'mqtt'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { digests } from '../../src/base/platform/passwords/digests.ts'
import { makeVerifier } from '../../src/clients/access/login/scram.ts'
import { makeCertificate } from '../cli/certificates.ts'
import { godwit } from '../cli/godwit.ts'
import { CountingHasher } from '../clients/access/kit.ts'
import { AuthFiles, authPacket, quickHash, ScramClient } from '../support/auth.ts'
import { SeededRandom } from '../support/random.ts'
import { temporary } from '../support/program.ts'
import { nodeOf, passwordLine } from './kit.ts'

const key = '00112233aabbccdd00112233aabbccdd'
const otherKey = 'fe'.repeat(16)
const versions = ['TLSv1.2', 'TLSv1.3'] as const

let files: AuthFiles
beforeEach(() => {
  files = new AuthFiles()
  files.write('keys', `meter:${key}\nlamp:${otherKey}\n`)
  files.write('acl', 'pattern readwrite d/%u\n')
})

const listener = (tls = ''): string => `listeners: [{ url: 'tls://127.0.0.1:0', tls: { psk: { file: keys }, ${tls} } }]`
const byKey = 'auth: { psk: true, mosquitto: { acl_file: acl } }'

async function certificate(): Promise<string> {
  const { cert, key } = await makeCertificate(temporary())
  return `cert: ${cert}, key: ${key}`
}

function withKey(version: (typeof versions)[number], identity = 'meter', hex = key): ConnectionOptions {
  const pskCallback = () => ({ identity, psk: Buffer.from(hex, 'hex') })
  return {
    minVersion: version,
    maxVersion: version,
    ciphers: 'PSK:TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384',
    pskCallback,
  }
}

/** `outcome` is `connected`, the reason code of CONNACK, or `closed`. */
async function device(
  port: number,
  tls: ConnectionOptions,
  mqtt: IClientOptions = {},
  handleAuth?: MqttClient['handleAuth'],
) {
  const socket: TLSSocket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ...tls })
  const sessions: Buffer[] = []
  socket.on('session', (session) => sessions.push(session))
  const client = new MqttClient(() => socket, { protocolVersion: 5, reconnectPeriod: 0, ...mqtt })
  if (handleAuth) client.handleAuth = handleAuth
  onTestFinished(() => void client.end(true))
  const closed = new Promise<'closed'>((resolve) => socket.once('close', () => resolve('closed')))
  const answered = new Promise((resolve) => {
    client.on('connect', () => resolve('connected'))
    client.on('error', ({ code }: Error & { code?: unknown }) => typeof code === 'number' && resolve(code))
  })
  const mayPublish = (topic: string): Promise<boolean> =>
    client.publishAsync(topic, 'x', { qos: 1 }).then(
      () => true,
      () => false,
    )
  return { outcome: await Promise.race([answered, closed]), socket, sessions, closed, mayPublish }
}

describe.each(versions)('%s', (version) => {
  test.each([false, true])('only the right key logs in, as its identity; with a certificate: %s', async (hasCert) => {
    const { ports } = await nodeOf(files, `${listener(hasCert ? await certificate() : '')}\n${byKey}`)
    const meter = await device(ports[0]!, withKey(version), { username: 'lamp' })
    expect([await meter.mayPublish('d/meter'), await meter.mayPublish('d/lamp')]).toEqual([true, false])
    for (const wrong of [withKey(version, 'meter', otherKey), withKey(version, 'nobody'), { maxVersion: version }])
      expect((await device(ports[0]!, wrong)).outcome).not.toBe('connected')
  })

  test('a removed or changed key ends its connections, and its TLS session does not return', async () => {
    files.write('keys', `meter:${key}\nlamp:${key}\npump:${key}\n`)
    const text = `${listener(await certificate())}\n${byKey}`
    const { ports, node, reload, warnings } = await nodeOf(files, text)
    const names = ['meter', 'lamp', 'pump']
    const [meter, lamp, pump] = await Promise.all(names.map((name) => device(ports[0]!, withKey(version, name))))
    const session = meter!.sessions.at(-1) ?? meter!.socket.getSession()
    expect((await device(ports[0]!, { ...withKey(version, 'meter', otherKey), session })).outcome).toBe('closed')
    files.write('keys', `lamp:${otherKey}\npump:${key.toUpperCase()}\nnew:${key}\n`)
    expect(await node.effectsOf(files.config(text))).toMatchObject({ disconnected: 2 })
    await reload()
    await Promise.all([meter!.closed, lamp!.closed])
    expect(await pump!.mayPublish('d/pump')).toBe(true)
    expect((await device(ports[0]!, { ...withKey(version), session })).outcome).not.toBe('connected')
    for (const now of [withKey(version, 'lamp', otherKey), withKey(version, 'new')])
      expect((await device(ports[0]!, now)).outcome).toBe('connected')
    expect(inspect(warnings, { depth: null })).not.toContain(key)
  })

  test('without auth.psk, a client needs its key and its password', async () => {
    files.write('passwd', passwordLine('ann', 'x'))
    const { ports, reload } = await nodeOf(files, `${listener()}\nauth: { mosquitto: { password_file: passwd } }`)
    expect((await device(ports[0]!, withKey(version))).outcome).toEqual(expect.any(Number))
    const ann = await device(ports[0]!, withKey(version), { username: 'ann', password: 'x' })
    expect(ann.outcome).toBe('connected')
    files.write('keys', '')
    await reload()
    await ann.closed
  })

  test('a key replaces the certificate that a listener requires', async () => {
    const { cert, key } = await makeCertificate(temporary())
    const tls = `cert: ${cert}, key: ${key}, ca: ${cert}, requestCert: true`
    const { ports } = await nodeOf(files, listener(tls))
    expect((await device(ports[0]!, withKey(version))).outcome).toBe('connected')
    const foreign = await makeCertificate(temporary())
    for (const other of [{}, { cert: readFileSync(foreign.cert), key: readFileSync(foreign.key) }])
      expect((await device(ports[0]!, { maxVersion: version, ...other })).outcome).toBe('closed')
  })
})

test('an identity is no log-in if TLS 1.3 goes on with the certificate', async () => {
  const { ports } = await nodeOf(files, `${listener(await certificate())}\n${byKey}`)
  // OpenSSL offers the identity whatever the suite, and the server cannot use its key with SHA-384.
  const options = { ...withKey('TLSv1.3', 'meter', otherKey), ciphers: 'TLS_AES_256_GCM_SHA384' }
  expect((await device(ports[0]!, options)).outcome).toBe(0x87)
  // A resumed session beside the identity would look like a used key.
  const [session] = (await device(ports[0]!, { ciphers: options.ciphers })).sessions
  expect([session !== undefined, (await device(ports[0]!, { ...options, session })).outcome]).toEqual([true, 0x87])
})

test('an identity that is a listed user has its groups and limits, and ends with it', async () => {
  const lamp = { password: await quickHash('x'), groups: ['lights'] }
  const list = (users: object) => files.write('users.yaml', JSON.stringify({ users }))
  list({ lamp })
  const rules = "permissions: [{ effect: allow, who: { groups: [lights] }, actions: [publish], topics: ['#'] }]"
  const { ports, reload } = await nodeOf(files, `${listener()}\nauth: { psk: true, users: users.yaml }\n${rules}`)
  const asLamp = () => device(ports[0]!, withKey('TLSv1.3', 'lamp', otherKey))
  const [listed, unlisted] = [await asLamp(), await device(ports[0]!, withKey('TLSv1.3'))]
  expect([await listed.mayPublish('a'), await unlisted.mayPublish('a')]).toEqual([true, false])
  for (const users of [{ lamp: { ...lamp, disabled: true } }, { ann: lamp }]) {
    list(users)
    await reload()
    await listed.closed
    expect((await asLamp()).outcome).toEqual(expect.any(Number))
  }
})

test('the cipher suites of modems work', async () => {
  const { ports } = await nodeOf(files, `${listener()}\n${byKey}`)
  const suites = [
    'AES128-CCM',
    'AES256-CCM',
    'AES128-CBC-SHA',
    'AES256-CBC-SHA',
    'AES128-CBC-SHA256',
    'AES128-GCM-SHA256',
    // Later versions of OpenSSL refuse the short tag.
    ...(process.versions.openssl.startsWith('3.0.') ? ['AES128-CCM8'] : []),
  ].map((name) => `PSK-${name}`)
  for (const ciphers of [...suites, 'ECDHE-PSK-AES128-CBC-SHA256', 'DHE-PSK-AES128-GCM-SHA256'])
    expect([ciphers, (await device(ports[0]!, { ...withKey('TLSv1.2'), ciphers })).outcome]).toEqual([
      ciphers,
      'connected',
    ])
})

describe('the file of keys', () => {
  const check = async (content: string | Buffer, text = listener()) => {
    writeFileSync(files.write('keys', ''), content)
    const { code, out, err } = await godwit(['config', 'check', '--config', files.write('godwit.yaml', text)])
    return { code, output: out + err }
  }
  const text = `# Geräte\r\n\r\n  urn:imei:1 : ${key.toUpperCase()}\t\r\nurn:imei:1:${key}`

  test.each([
    ['UTF-8 with a byte order mark', Buffer.from(`\uFEFF${text}`)],
    ['UTF-16', Buffer.from(`\uFEFF${text}`, 'utf16le')],
    ['Windows-1252', Buffer.from(text, 'latin1')],
  ])('may be in %s', async (_, bytes) => {
    expect((await check(bytes)).code).toBe(0)
    const { ports } = await nodeOf(files, listener())
    expect((await device(ports[0]!, withKey('TLSv1.2', 'urn:imei:1'))).outcome).toBe('connected')
  })

  test.each([
    [key, 'the identity and ":" are missing'],
    [`a,${key}`, 'the identity and ":" are missing'],
    [`${key}:meter`, 'hexadecimal'],
    [`a:0x${key}`, 'hexadecimal'],
    ['a:', 'hexadecimal'],
    [`a:${key}1`, 'odd number'],
    ['a:00:11:22:33', 'between its bytes'],
    [`a:${key.repeat(33)}`, 'at most 512 bytes'],
    [`${'ä'.repeat(129)}:${key}`, 'at most 256 bytes'],
    [`first:${key}`, 'a different key'],
  ])('has a mistake in its line %#, which is not quoted', async (line, message) => {
    const { code, output } = await check(`first:${otherKey}\n${line}\n`)
    expect([code, output]).toEqual([3, expect.stringMatching(new RegExp(`keys:2:1: .*${message}`))])
    expect(output).not.toMatch(/aabbcc|fefe/)
  })

  test.each([
    `{ psk: ${key} }`,
    `{ psk: { file: ${key} } }`,
    `{ psk: { file: 'a:${key}' } }`,
    `{ psk: { a: ${key} } }`,
  ])('is not replaced by a key in %s', async (tls) => {
    const { code, output } = await check('', `listeners: [{ url: 'tls://127.0.0.1:0', tls: ${tls} }]`)
    expect([code, output]).toEqual([3, expect.not.stringContaining('aabbcc')])
  })

  test.each([
    ['auth: { psk: true }', 'auth.psk: needs a listener with pre-shared keys'],
    [listener('cert: c'), 'tls.key: is missing'],
    [listener('ca: c, requestCert: true'), 'tls.cert: is missing'],
  ])('%s is refused', async (text, message) => expect((await check('', text)).output).toContain(message))

  test('is not part of a printed configuration', () => {
    const config = files.config(listener())
    expect(inspect(config, { depth: null, showHidden: true }) + JSON.stringify(config)).not.toContain(key)
  })
})

test.each(['a password', 'SCRAM'])(
  'the key of a user that has logged in by %s is refused after a start without its user',
  async (method) => {
    const user = {
      password: await quickHash('x'),
      scram: await makeVerifier(new CountingHasher(), digests, new SeededRandom(1), 'x'),
    }
    const start = (users: object) => {
      files.write('users.yaml', `${JSON.stringify({ users })}\n`)
      return nodeOf(files, `${listener()}\nauth: { users: users.yaml, psk: true, scram: true }`)
    }
    const first = await start({ meter: user })
    const scram = new ScramClient('meter', 'x')
    const logIn =
      method === 'SCRAM'
        ? { properties: authPacket(0x18, scram.first).properties }
        : { username: 'meter', password: 'x' }
    const answer: MqttClient['handleAuth'] = ({ properties }, done) =>
      void done(undefined, authPacket(0x18, scram.final(properties!.authenticationData!)))
    expect((await device(first.ports[0]!, withKey('TLSv1.2'), logIn, answer)).outcome).toBe('connected')
    await first.node.close()
    expect((await device((await start({ other: user })).ports[0]!, withKey('TLSv1.2'))).outcome).toBe(0x87)
  },
)
