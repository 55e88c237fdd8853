import { generateKeyPairSync } from 'node:crypto'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SignJWT } from 'jose'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { Audit } from '../../src/clients/access/audit.ts'
import type { Credentials } from '../../src/clients/access/identity.ts'
import type { PeerCertificate } from '../../src/base/host.ts'
import { hashPassword } from '../../src/clients/access/login/password-hash.ts'
import { makeVerifier } from '../../src/clients/access/login/scram.ts'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { type LogIns, openLogIns } from '../../src/node/log-ins.ts'
import { readTextFile } from '../../src/cli/support/read-file.ts'
import { digests } from '../../src/base/platform/passwords/digests.ts'
import { nodeHost } from '../../src/base/platform/host.ts'
import { SeededRandom } from '../support/random.ts'
import { checkOf, CountingHasher, credentialsOf } from '../clients/access/kit.ts'
import { Collections } from '../../src/coordination/collections/collections.ts'
import { NodeAccess } from '../../src/node/access.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'

// From the configuration text to the result of a log-in.

const { publicKey, privateKey } = generateKeyPairSync('ed25519')
const hasher = new CountingHasher()
let folder: string
let logIns: LogIns
/** Lines of the log and the audit log, and messages of refusals. */
let told: string[]
let answer: { status: number; body: string }
const server = createServer((request, response) => {
  request.resume().once('end', () => response.writeHead(answer.status).end(answer.body))
})

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-log-ins-'))
  told = []
  answer = { status: 200, body: '{"result":"ignore"}' }
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  const { port } = server.address() as AddressInfo
  const [weak] = readFileSync('test/clients/access/mosquitto-sha512.txt', 'utf8').split('\n')
  const random = new SeededRandom(4)
  const users = {
    anna: { password: await hashPassword(hasher, random, Buffer.from('planted-anna')), tenant: 'north' },
    old: { password: weak!.slice(3) },
    scram: { scram: (await makeVerifier(hasher, digests, random, 'planted-scram'))! },
  }
  write('users.yaml', JSON.stringify({ users }))
  write('token', 'planted-token')
  write('passwd', readFileSync('test/clients/access/mosquitto-pbkdf2.txt', 'utf8'))
  write('key.pem', publicKey.export({ type: 'spki', format: 'pem' }))
  write('ca.pem', '-----BEGIN CERTIFICATE-----\n')
  write('server.key', '-----BEGIN PRIVATE KEY-----\n')
  write(
    'godwit.yaml',
    `listeners: [{ url: 'tls://127.0.0.1', tls: { cert: ca.pem, key: server.key, ca: ca.pem, requestCert: true } }]
auth:
  users: users.yaml
  scram: true
  mosquitto: { password_file: passwd }
  jwt: { key: key.pem, issuer: i, audience: a }
  certificate: { user: cn }
  http: { url: 'http://127.0.0.1:${port}/', tokenFile: token, timeoutMs: 5000 }
`,
  )
  const { auth } = loadConfig({ flags: { config: join(folder, 'godwit.yaml') }, env: {}, readFile: readTextFile })
  const note = (fields: object, message: string): void => void told.push(`${message} ${JSON.stringify(fields)}`)
  const host = nodeHost({ debug: note, info: note, warn: note, error: note })
  logIns = openLogIns(auth!, {
    ...host,
    hasher,
    check: checkOf(hasher),
    decoyKey: Buffer.alloc(32, 9),
    rehashed: new Map(),
  })
  hasher.take()
})

afterEach(async () => {
  logIns.close()
  server.closeAllConnections()
  await new Promise((done) => server.close(done))
  // A weak hash may still be being replaced.
  await rm(folder, { recursive: true, maxRetries: 10 })
})

function write(name: string, text: string): void {
  writeFileSync(join(folder, name), text, { mode: 0o600 })
}

function token(payload: object): Promise<string> {
  return new SignJWT({ iss: 'i', aud: 'a', sub: 'thing', ...payload })
    .setProtectedHeader({ alg: 'EdDSA' })
    .sign(privateKey)
}

const certificate: PeerCertificate = {
  subject: { CN: 'device' },
  valid_from: 'Nov 20 08:00:00 2000 GMT',
  valid_to: 'Nov 20 08:00:00 2099 GMT',
  authorized: true,
}

/** `USER of SOURCE`, or the reason of the refusal. */
async function enter(credentials: Credentials): Promise<string> {
  const logIn = await logIns.chain.authenticate(credentials)
  const audit = new Audit({ write: (line) => told.push(line) > 0 }, () => 'now')
  const party = { clientId: credentials.clientId, user: credentials.username, remote: credentials.remote }
  if ('identity' in logIn) {
    audit.write({ event: 'log-in', party, by: logIn.identity.source })
    return `${logIn.identity.user} of ${logIn.identity.source}`
  }
  audit.write({ event: 'log-in-denied', party, by: logIn.by, why: logIn.denied })
  told.push(logIn.denied)
  return `denied by ${logIn.by}: ${logIn.denied}`
}

test('each credential has its method, and gives the reason of a refusal', async () => {
  const exp = Math.floor(Date.now() / 1000) + 3600
  for (const [credentials, wanted] of [
    [credentialsOf('anna', 'planted-anna'), 'anna of users'],
    [credentialsOf('anna', 'planted-wrong'), 'denied by users: wrong password'],
    [credentialsOf('u2', 'a'), 'u2 of mosquitto'],
    [credentialsOf('u2', 'planted-wrong'), 'denied by mosquitto: wrong password'],
    [credentialsOf('whoever', await token({ exp })), 'thing of jwt'],
    [credentialsOf('whoever', await token({ exp: 1 })), 'denied by jwt: token: it has expired'],
    [credentialsOf('anna', await token({ exp })), 'denied by users: wrong password'],
    [credentialsOf(undefined, undefined, { certificate }), 'device of certificate'],
    [
      credentialsOf(undefined, undefined, { certificate: { ...certificate, authorized: false } }),
      'denied by certificate: certificate: TLS verification has failed',
    ],
    [credentialsOf('scram', 'planted-scram'), 'denied by undefined: unknown user'],
    [credentialsOf('nobody', 'planted-wrong'), 'denied by undefined: unknown user'],
    [credentialsOf('nobody'), 'denied by undefined: no password'],
    [credentialsOf(), 'denied by undefined: no user name or other credentials'],
  ] as const)
    expect(await enter(credentials)).toBe(wanted)
})

test('the HTTP hook is asked last, for users that no other method knows', async () => {
  answer.body = '{"result":"allow","user":"hooked"}'
  expect(await enter(credentialsOf('nobody', 'planted-x'))).toBe('hooked of http')
  expect(await enter(credentialsOf('anna', 'planted-x'))).toBe('denied by users: wrong password')
  for (const [status, body, wanted] of [
    [200, '{"result":"deny"}', 'http: denied'],
    [500, '{"result":"allow"}', 'http: the response has status 500'],
    [200, '', 'http: the response is not JSON'],
  ] as const) {
    answer = { status, body }
    expect(await enter(credentialsOf('nobody', 'planted-y'))).toBe(`denied by http: ${wanted}`)
  }
})

test('SCRAM works for users with a verifier in the users file', () => {
  const begin = (name: string) => logIns.scram!().first(Buffer.from(`n,,n=${name},r=clientnonce`))
  for (const name of ['scram', 'anna', 'nobody']) expect(begin(name)).toHaveProperty('data')
  expect(begin('scram')).not.toEqual(begin('scram'))
})

test('replaces a weak hash in the file', async () => {
  expect(await enter(credentialsOf('old', 'secret'))).toBe('old of users')
  const isWeak = () => parseUsers(readTextFile(join(folder, 'users.yaml'), true), []).get('old')!.password!.weak
  await expect.poll(isWeak).toBe(false)
  expect(await enter(credentialsOf('old', 'secret'))).toBe('old of users')
})

/** Makes `enter` use the log-ins of a node. */
function openNode(env: Record<string, string> = {}): NodeAccess {
  const config = loadConfig({ flags: { config: join(folder, 'godwit.yaml') }, env, readFile: readTextFile })
  const host = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
  const collections = new Collections(new MemoryStore(), host.clock)
  const open = { hash: hasher.hash.bind(hasher), close: () => Promise.resolve() }
  const node = new NodeAccess({ ...config, audit: undefined }, host, open, undefined, collections)
  logIns.close()
  logIns = node.access.logIns as LogIns
  return node
}

test('a node of a cluster keeps a weak hash, so that its file stays equal to those of the others', async () => {
  const file = join(folder, 'users.yaml')
  const before = readFileSync(file, 'utf8')
  const node = openNode({ GODWIT_CLUSTER_NODE: 'a', GODWIT_CLUSTER_LISTEN: '127.0.0.1:7883' })
  expect(await enter(credentialsOf('old', 'secret'))).toBe('old of users')
  await node.close()
  expect(hasher.take()).toHaveLength(1)
  expect(readFileSync(file, 'utf8')).toBe(before)
})

test('a stop waits until a new hash is in the file, and its lock is removed', async () => {
  const file = join(folder, 'users.yaml')
  const node = openNode()
  const isWriting = new Promise((resolve) => (node.onRehash = resolve))
  await enter(credentialsOf('old', 'secret'))
  await isWriting
  await node.close()
  const { weak } = parseUsers(readTextFile(file, true), []).get('old')!.password!
  expect([weak, existsSync(`${file}.new`)]).toEqual([false, false])
})

test('abuse 16: an unknown user costs one hash, like a known one', async () => {
  for (const name of ['anna', 'u1', 'old', 'nobody', 'scram', 'x']) {
    await enter(credentialsOf(name, 'planted-wrong'))
    expect(hasher.take().length).toBe(1)
  }
})

test('abuse 19: refusals, audit lines and logs contain no secrets', async () => {
  const exp = Math.floor(Date.now() / 1000) + 3600
  const tokens = await Promise.all([token({ exp: 1 }), token({ exp, sub: '' }), token({ exp, aud: 'planted-x' })])
  for (const password of [
    'planted-anna',
    'planted-wrong',
    ...tokens,
    `${tokens[0]}x`,
    'eyJwbGFudGVk.eyJwbGFudGVk.cGxhbnRlZA',
  ])
    for (const name of ['anna', 'u1', 'nobody', undefined]) await enter(credentialsOf(name, password))
  answer = { status: 500, body: 'planted' }
  await enter(credentialsOf('nobody', 'planted-again'))
  server.closeAllConnections()
  await new Promise((done) => server.close(done))
  await enter(credentialsOf('nobody', 'planted-and-nobody-there'))
  hasher.busy = true
  await enter(credentialsOf('u1', 'planted-and-busy'))
  hasher.busy = false
  rmSync(join(folder, 'users.yaml'))
  await enter(credentialsOf('old', 'secret'))
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  expect(told.length).toBeGreaterThan(60)
  const all = told.join('\n')
  expect(all).not.toMatch(/planted|cGxhbnRlZ|eyJ|\$argon2id|\$6\$|\$7\$/)
  for (const part of tokens.flatMap((text) => text.split('.'))) expect(all).not.toContain(part)
})
