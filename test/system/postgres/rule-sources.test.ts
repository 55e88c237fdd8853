import { createServer } from 'node:http'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls, type ConnectionOptions } from 'node:tls'
import { type IClientOptions, MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { ownMessageOf } from '../../../src/library/client/publish-options.ts'
import { startNode } from '../../../src/node/node.ts'
import { passwordLine } from '../../node/kit.ts'
import { AuthFiles, authPacket, quickHash, ScramClient, token, tokenKey } from '../../support/auth.ts'
import { Authority } from '../../support/authority.ts'
import { listen } from '../../support/own-servers.ts'
import { startPostgres } from './server.ts'

// Every authentication method against every source of ACL rules. Each method has two users: a source allows `METHOD-in` the topic `a` if
// it can supply rules for that method, and has no rule for `METHOD-out`.

const authority = await Authority.make('ours')
const server = await authority.issue('CN=server', { names: [{ type: 'ip', value: '127.0.0.1' }] })
const hash = await quickHash('x')
const psk = 'ab'.repeat(16)
const actions = ['publish', 'will', 'subscribe', 'receive'] as const
const allowA = { effect: 'allow', actions, topics: ['a'] } as const

interface Entry {
  readonly listener?: 'anonymous' | 'mtls' | 'psk' | 'hook'
  readonly tls?: ConnectionOptions
  readonly mqtt?: IClientOptions
  readonly scram?: ScramClient
}

const byPassword = (username: string): Entry => ({ mqtt: { username, password: 'x' } })
const methods: Record<string, (user: string) => Entry | Promise<Entry>> = {
  file: byPassword,
  stored: byPassword,
  mosquitto: byPassword,
  sql: byPassword,
  http: byPassword,
  hook: (user) => ({ ...byPassword(user), listener: 'hook', tls: { ca: authority.cert.pem } }),
  anonymous: () => ({ listener: 'anonymous' }),
  async certificate(user) {
    const { cert, key } = await authority.issue(`CN=${user}`)
    return { listener: 'mtls', tls: { ca: authority.cert.pem, cert: cert.pem, key: key.pem } }
  },
  psk: (identity) => ({
    listener: 'psk',
    tls: { ciphers: 'PSK:TLS_AES_128_GCM_SHA256', pskCallback: () => ({ identity, psk: Buffer.from(psk, 'hex') }) },
  }),
  scram(user) {
    const scram = new ScramClient(user, 'x')
    return { scram, mqtt: { properties: authPacket(0x18, scram.first).properties } }
  },
  async jwt(sub) {
    const claims = { sub, exp: Date.now() / 1000 + 600, ...(sub.endsWith('-in') && { mqtt: [allowA] }) }
    return { mqtt: { username: sub, password: await token(claims) } }
  },
}
const named = Object.keys(methods).filter((method) => method !== 'anonymous')
const covered = named.map((method) => `${method}-in`)
const usersOf = (method: string): string[] => [`${method}-in`, `${method}-out`]
const ofDatabase = ['sql', 'certificate', 'psk']
const rule = { ...allowA, who: { users: covered } }

interface Source {
  /** The methods for which it can supply rules. Undefined: everything is allowed. */
  readonly covers?: readonly string[]
  readonly permissions?: object[]
  readonly isStored?: true
  readonly mosquitto?: object
  readonly sql?: object
  readonly claims?: object
}

const sources: Record<string, Source> = {
  none: {},
  permissions: { covers: named, permissions: [rule] },
  'stored rules': { covers: named, isStored: true },
  acl_file: { covers: named, mosquitto: { acl_file: 'acl' } },
  rulesQuery: { covers: ofDatabase, sql: { rulesQuery: 'select topic from rules where name = $1' } },
  'goAuth.aclQuery': {
    covers: ofDatabase,
    sql: { goAuth: { aclQuery: 'select topic from rules where name = $1 and $2::int > 0' } },
  },
  'a JWT claim': { covers: ['jwt'], claims: { permissions: 'mqtt', optional: ['permissions'] } },
}

async function writeFiles(): Promise<AuthFiles> {
  const files = new AuthFiles()
  await files.users({
    ...Object.fromEntries(usersOf('file').map((user) => [user, { password: 'x' }])),
    ...Object.fromEntries(usersOf('scram').map((user) => [user, { scram: 'x' }])),
  })
  files.write('passwd', passwordLine('mosquitto-in', 'x') + passwordLine('mosquitto-out', 'x'))
  files.write('acl', covered.map((user) => `user ${user}\ntopic readwrite a\n`).join(''))
  files.write('keys', `psk-in:${psk}\npsk-out:${psk}\n`)
  files.write('jwt.pem', tokenKey)
  files.write('ca', authority.cert.pem)
  files.write('cert', server.cert.pem)
  files.write('key', server.key.pem)
  return files
}

async function open(port: number, { tls, mqtt, scram }: Entry, more: IClientOptions = {}): Promise<MqttClient> {
  const socket = tls
    ? connectTls(port, '127.0.0.1', { ...tls, checkServerIdentity: () => undefined })
    : connectTcp(port, '127.0.0.1')
  const client = new MqttClient(() => socket, { protocolVersion: 5, reconnectPeriod: 0, ...mqtt, ...more })
  client.handleAuth = ({ properties }, answer) =>
    void answer(undefined, authPacket(0x18, scram!.final(properties!.authenticationData!)))
  await new Promise((resolve, reject) => client.on('connect', resolve).on('error', reject))
  return client
}

/** @returns the topics to which the client can publish, those that it receives, and those on which it can leave a will */
async function accessOf(port: number, entry: Entry): Promise<string> {
  const client = await open(port, entry)
  const wills: string[] = []
  const received: string[] = []
  const published: string[] = []
  client.on('message', (topic) => received.push(topic))
  for (const topic of ['a', 'b']) {
    const withWill = await open(port, entry, { will: { topic, payload: Buffer.from('x') } }).catch(() => undefined)
    if (withWill) wills.push(topic)
    await withWill?.endAsync()
    // The retained message arrives before the following PUBACK.
    await client.subscribeAsync(topic).catch(() => {})
    await client.publishAsync(topic, 'x', { qos: 1 }).then(
      () => published.push(topic),
      () => {},
    )
  }
  await client.endAsync()
  return `publishes [${published.join()}], receives [${[...new Set(received)].join()}], wills [${wills.join()}]`
}

test('a client that no source of rules covers is denied, whatever its method', { timeout: 120_000 }, async () => {
  const postgres = await startPostgres()
  await postgres.query(`
    create table users as select unnest(array['sql-in', 'sql-out', 'certificate-in', 'psk-in']) as name, '${hash}' as hash;
    create table rules as select unnest(array['${covered.join("', '")}', 'certificate-out', 'psk-out']) as name, 'a' as topic`)
  const service = await listen(createServer((_, response) => response.end('{"result":"allow"}')))
  const [actual, wanted]: [Record<string, string>, Record<string, string>] = [{}, {}]

  for (const [name, source] of Object.entries(sources)) {
    const files = await writeFiles()
    const url = `postgres://godwit@127.0.0.1:${postgres.port}/postgres`
    const auth = {
      users: 'users.yaml',
      scram: true,
      psk: true,
      certificate: { user: 'cn' },
      mosquitto: { password_file: 'passwd', ...source.mosquitto },
      jwt: { key: 'jwt.pem', issuer: 'i', audience: 'a', claims: { ...source.claims } },
      sql: { url, query: 'select hash from users where name = $1', ...source.sql },
      http: { url: `http://127.0.0.1:${service}/` },
    }
    const listeners = {
      plain: { url: 'tcp://127.0.0.1:0' },
      anonymous: { url: 'tcp://127.0.0.1:0', allowAnonymous: true },
      mtls: { url: 'tls://127.0.0.1:0', tls: { cert: 'cert', key: 'key', ca: 'ca', requestCert: true } },
      psk: { url: 'tls://127.0.0.1:0', tls: { psk: { file: 'keys' } } },
      // Only the hook checks the passwords of this listener. The database applies to it because it accepts pre-shared keys.
      hook: {
        url: 'tls://127.0.0.1:0',
        name: 'hook',
        tls: { cert: 'cert', key: 'key', psk: { file: 'keys' } },
        allowAnonymous: true,
        trustUserNames: true,
        auth: { psk: true, mosquitto: source.mosquitto },
      },
    }
    const settings = { auth, listeners: Object.values(listeners), permissions: source.permissions }
    const config = files.config(
      JSON.stringify({ ...settings, data: join(files.folder, 'data'), admin: { listen: 'off' } }),
    )
    const log = { debug() {}, info() {}, warn() {}, error() {} }
    const node = await startNode(config, log, {
      hasher: { ...blockingHasher, close: () => Promise.resolve() },
      hooks: { authenticate: ({ username }, password) => !username?.startsWith('hook') || String(password) === 'x' },
    })
    onTestFinished(() => node.close())
    for (const user of usersOf('stored')) node.stored.users.set(user, { password: hash })
    // As from another node of a cluster: this node's configuration has no rules.
    if (source.isStored) node.stored.rules.set('only', rule)
    await new Promise((resolve) => setImmediate(resolve))
    for (const topic of ['a', 'b']) node.broker.inject(ownMessageOf({ topic, payload: 'x', retain: true }, 0))

    for (const [method, entryOf] of Object.entries(methods))
      for (const user of usersOf(method)) {
        const entry = await entryOf(user)
        const at = Object.keys(listeners).indexOf(entry.listener ?? 'plain')
        const topics = !source.covers ? 'a,b' : source.covers.includes(method) && user.endsWith('-in') ? 'a' : ''
        const cell = `${name}, ${user}`
        actual[cell] = await accessOf(Number(new URL(node.listeners[at]!.url).port), entry).catch(String)
        wanted[cell] = `publishes [${topics}], receives [${topics}], wills [${topics}]`
      }
    await node.close()
  }
  expect(actual).toEqual(wanted)
})
