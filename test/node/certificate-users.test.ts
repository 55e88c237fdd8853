import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { AccessAdmin } from '../../src/admin/access/changes.ts'
import type { PeerCertificate } from '../../src/base/host.ts'
import { nodeHost } from '../../src/base/platform/host.ts'
import { takesCertificateUsers } from '../../src/cli/commands/defs/certificate-users.ts'
import { readInstallation } from '../../src/cli/commands/defs/files.ts'
import { parseRabbitmq } from '../../src/cli/commands/defs/rabbitmq/file.ts'
import { planUsers } from '../../src/cli/commands/defs/rabbitmq/users.ts'
import { Collections } from '../../src/coordination/collections/collections.ts'
import { parseDynamicSecurity } from '../../src/node/config/mosquitto/dynamic-security/file.ts'
import { pluginDefinitions } from '../../src/node/config/mosquitto/dynamic-security/import.ts'
import { storedAuthenticator } from '../../src/node/stored-users.ts'
import type { Authenticator, Identity } from '../../src/clients/access/identity.ts'
import { CertificateAuthenticator } from '../../src/clients/access/login/certificate.ts'
import { Chain } from '../../src/clients/access/login/chain.ts'
import { noPasswordHash, toStored } from '../../src/clients/access/login/no-password.ts'
import { PasswordAuthenticator, PasswordTable } from '../../src/clients/access/login/passwords.ts'
import type { UserSummary } from '../../src/clients/access/login/user-summary.ts'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import type { StoredUser } from '../../src/clients/access/stored-access.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { godwit } from '../cli/godwit.ts'
import { checkOf, CountingHasher, credentialsOf } from '../clients/access/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { hash, storingBroker } from '../support/stored-access.ts'
import { as, nodeOf, passwordLine } from './kit.ts'

const certificate: PeerCertificate = {
  subject: { CN: 'lamp' },
  valid_from: 'Nov 20 08:00:00 2000 GMT',
  valid_to: 'Nov 20 08:00:00 2099 GMT',
  authorized: true,
}
const host = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
const hashOfX = passwordLine('', 'x').slice(1, -1)

/** The users of a file or the store, then certificates, then a service that accepts everybody as `vouched`. */
function chainOf(place: string, lamp: StoredUser, vouched?: Partial<Identity>) {
  const hasher = new CountingHasher()
  const check = checkOf(hasher)
  const stored = new Collections(new MemoryStore(), host.clock).of<StoredUser>('stored-users')
  stored.set('lamp', toStored(lamp))
  const table = new PasswordTable(parseUsers(JSON.stringify({ users: { lamp } }), []))
  const users =
    place === 'file'
      ? new PasswordAuthenticator('users', table, check)
      : storedAuthenticator({ stored: true } as never, stored, check)
  const service: Authenticator = {
    source: 'http',
    authenticate: () => (vouched ? { identity: { user: 'lamp', source: 'http', ...vouched } } : 'not-mine'),
  }
  const chain = new Chain([users, new CertificateAuthenticator('cn', Date.now), service], check)
  const enter = async (...credentials: Parameters<typeof credentialsOf>) => {
    const logIn = await chain.authenticate(credentialsOf(...credentials))
    return 'identity' in logIn ? logIn.identity.source : 'denied'
  }
  return { enter, hasher }
}

test.each(['file', 'store'])('only a certificate logs in as a user without a password: %s', async (place) => {
  const { enter } = chainOf(place, { certificate: true }, {})
  for (const password of ['x', '', noPasswordHash, undefined]) {
    expect(await enter('lamp', password)).toBe('denied')
    expect(await enter('another-name', password)).toBe('denied')
    expect(await enter('lamp', password, { certificate: { ...certificate, authorized: false } })).toBe('denied')
    // A device may still send the password that its user has lost.
    expect(await enter('lamp', password, { certificate })).toBe('certificate')
  }
  expect(await chainOf(place, { certificate: true }, { tenant: 'south' }).enter('token', 'x')).toBe('http')
})

test.each(['file', 'store'])('its refusal takes the work of an unknown name: %s', async (place) => {
  const { enter, hasher } = chainOf(place, { certificate: true })
  await enter('nobody', 'x')
  const unknown = hasher.take()
  await enter('lamp', 'x')
  expect([hasher.take(), unknown.length]).toEqual([unknown, 1])
})

test.each(['file', 'store'])('beside a password, both log in: %s', async (place) => {
  const { enter } = chainOf(place, { certificate: true, password: hashOfX })
  const results = [await enter('lamp', 'x'), await enter('lamp', 'y'), await enter('lamp', undefined, { certificate })]
  expect(results).toEqual(['users', 'denied', 'certificate'])
})

test('the stored form has only fields of 0.7.0, and a hash that refuses passwords without the help of the chain', async () => {
  const { node, run } = await storingBroker()
  await run(['users', 'add', 'lamp', '--certificate'])
  const zeros = '$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA'
  expect(node.stored.users.get('lamp')).toEqual({ password: zeros })
  const directory = storedAuthenticator({ stored: true } as never, node.stored.users, checkOf(new CountingHasher()))
  expect(await directory.authenticate(credentialsOf('lamp', ''))).toEqual({ denied: 'wrong password' })
})

test.each([
  ['{}', 'users.lamp: has no password: set password, scram or certificate: true'],
  ['\n    certificate: false', 'users.lamp: has no password: set password, scram or certificate: true'],
  ['\n    certificate: "true"', 'users.lamp.certificate: must be true or false'],
  ['\n    certificate: lamp.pem', 'users.lamp.certificate: must be true or false'],
])('the users file refuses %j', (entry, message) => {
  const faults: object[] = []
  parseUsers(`users:\n  lamp: ${entry}\n`, faults as never)
  expect(faults).toMatchObject([{ message }])
})

/** The same commands for a users file and for the store. */
async function commandsFor(place: string) {
  const files = new AuthFiles()
  const broker = place === 'store' ? await storingBroker() : undefined
  const file = files.write('own.yaml', '')
  const users = (args: string[], input = '') =>
    broker ? broker.run(['users', ...args], { input }) : godwit(['users', ...args, '--file', file], { input })
  const listed = async () => {
    const { out } = await users(['ls', '--json'])
    const lines = out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as unknown)
    const all = (broker ? lines : (lines[0] as { users: unknown }).users) as UserSummary[]
    const rows = all.filter(({ name }) => name !== 'ann')
    return rows.map(({ name, password, certificate, groups }) => [name, password !== null, certificate, ...groups])
  }
  return { users, listed, files }
}

test.each(['file', 'store'])('a user loses its password and gets one again: %s', async (place) => {
  const { users, listed } = await commandsFor(place)
  await users(['add', 'both', '--certificate', '--generate'])
  await users(['add', 'lamp', '--generate', '--group', 'lamps'])
  const { err } = await users(['add', 'new', '--certificate'])
  // The command for the file does not know the configuration.
  expect(err.includes('auth.certificate is not set')).toBe(place === 'store')
  await users(['passwd', 'lamp', '--generate', '--keep-old', '1d'])
  expect(await users(['passwd', 'lamp', '--certificate'])).toMatchObject({ code: 0 })
  expect(await listed()).toEqual([
    ['both', true, true],
    ['lamp', false, true, 'lamps'],
    ['new', false, true],
  ])
  expect((await users(['ls'])).out).toMatch(/lamp\s+certificate\s/)
  expect((await users(['passwd', 'lamp', '--generate', '--keep-old', '1d'])).err).toContain(
    'no password that can be kept',
  )
  await users(['passwd', 'lamp', '--generate'])
  expect((await listed())[1]).toEqual(['lamp', true, true, 'lamps'])
  expect((await users(['add', 'x', '--certificate', '--scram'])).err).toContain('--scram needs a password')
})

test.each(['file', 'store'])('a CSV file marks users with certificates: %s', async (place) => {
  const { users, listed, files } = await commandsFor(place)
  const load = (text: string, ...flags: string[]) => users(['import', files.write('list.csv', text), ...flags])
  const list = `name,password,Certificate,groups\na,,TRUE,lamps\nb,${hash},yes,\nc,,,\n`
  expect((await load(list)).err).toContain('"c" has no password')
  expect((await load('name,certificate\na,true\nb,ture\n')).err).toContain('"certificate" of "b" must be true, false')
  const generated = `${files.write('generated', '')}.csv`
  await load(list, '--generate', generated)
  expect(readFileSync(generated, 'utf8').trim().split('\n')).toHaveLength(2)
  const imported = [
    ['a', false, true, 'lamps'],
    ['b', true, true],
    ['c', true, undefined],
  ]
  expect(await listed()).toEqual(imported)
  expect((await load(list)).err).toContain('0 users imported')
  expect((await load('name\na\n', '--replace', '--generate', `${generated}2`)).err).toContain('0 users imported')
  expect((await load('name,certificate\na,false\n', '--replace')).err).toContain('"a" has no password')
  expect((await load('name,certificate\nd,d.pem\n')).err).toContain('"d" has no password')
  const marked = await load('name,certificate\nb,no\nc,1\n', '--replace')
  expect(marked.err).toContain('the passwords of 1 user with a certificate remain valid')
  expect(await listed()).toEqual([imported[0], ['b', true, undefined], ['c', true, true]])
})

test('definitions and users files carry such users to another store', async () => {
  const [from, to] = [await storingBroker(), await storingBroker()]
  const file = from.files.write('more.yaml', 'users:\n  lamp:\n    certificate: true\n    groups: [lamps]\n')
  await from.run(['users', 'import', file, '--stored'])
  await from.run(['users', 'groups', 'add', 'all', 'lamp'])
  const { out } = await from.run(['defs', 'export'])
  expect((JSON.parse(out) as { storedUsers: object }).storedUsers).toEqual({
    lamp: { certificate: true, groups: ['lamps', 'all'] },
  })
  expect(await to.run(['defs', 'import', from.files.write('defs.json', out), '--yes'])).toMatchObject({ code: 0 })
  expect(to.node.stored.users.get('lamp')).toEqual(from.node.stored.users.get('lamp'))
})

test.each(['file', 'store'])('a session outlasts the time without a password: %s', async (place) => {
  const files = new AuthFiles()
  const write = (users: object) =>
    files.write('users.yaml', JSON.stringify({ users: { ann: { password: hash }, ...users } }))
  write({})
  const { node, connect, codeOf, reload } = await nodeOf(
    files,
    "listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { users: users.yaml }",
  )
  const set = async (lamp: StoredUser) => {
    if (place === 'store') return node.stored.change({ users: [['lamp', toStored(lamp)]] })
    write({ lamp })
    await reload()
  }
  const logIn = { ...as('lamp', 'x'), clientId: 'id', clean: false, properties: { sessionExpiryInterval: 600 } }
  await set({ password: hashOfX })
  const client = await connect(0, logIn)
  await client.subscribe('news')
  await set({ certificate: true })
  await client.expectDisconnect(0x87)
  expect(await codeOf(0, logIn)).toBe(0x86)
  await set({ certificate: true, password: passwordLine('', 'y').slice(1, -1) })
  const again = await connect(0, { ...logIn, ...as('lamp', 'y') })
  node.broker.inject({ topic: 'news', payload: Buffer.from('kept'), qos: 0, retain: false })
  expect(String((await again.expect('publish')).payload)).toBe('kept')
})

test.each([
  ['updateUser', { name: 'lamp', password: null }, 'password: is required unless the user has certificate: true'],
  ['updateUser', { name: 'bare', certificate: false }, 'password: is required unless the user has certificate: true'],
  ['updateUser', { name: 'lamp', password: null, certificate: true, keepOld: '1d' }, 'keepOld: requires password'],
  ['addUser', { name: 'new', generatePassword: false }, 'password: is missing'],
] as const)('the admin API refuses %s with %j', async (route, body, message) => {
  const { node } = await storingBroker()
  await node.stored.change({
    users: [
      ['lamp', { password: hash }],
      ['bare', toStored({ certificate: true })],
    ],
  })
  const admin = new AccessAdmin(() => ({ stored: node.stored }) as never, host.clock, host as never)
  await expect(admin[route]({ body } as never)).rejects.toThrow(message)
})

test.each([
  ['certificate: { user: cn }', { lamp: { certificate: true, disabled: true, groups: ['role:r'] } }],
  ["certificate: { user: cn }, http: { url: 'http://127.0.0.1:1/' }", {}],
  ['scram: true', {}],
])('the clients of dynamic security without a password, with %s', (methods, imported) => {
  const files = new AuthFiles()
  files.write('users.yaml', '')
  const config = files.write('godwit.yaml', `auth: { users: users.yaml, ${methods} }\n`)
  const clients = [
    { username: 'lamp', disabled: true, roles: [{ rolename: 'r' }] },
    { username: 'damaged', encoded_password: '$9$' },
  ]
  const text = JSON.stringify({ defaultACLAccess: {}, clients, roles: [{ rolename: 'r' }] })
  const target = readInstallation(config, false, { env: {} } as never)
  const found = pluginDefinitions(parseDynamicSecurity('f', text), false, takesCertificateUsers(target.config))
  expect(found.users).toEqual(imported)
})

test('users of RabbitMQ without a password get certificates, but not those with an unknown kind of hash', async () => {
  const files = new AuthFiles()
  files.write('users.yaml', '')
  const config = files.write('godwit.yaml', 'auth: { users: users.yaml, certificate: { user: cn } }\n')
  const users = [
    { name: 'lamp', password_hash: '' },
    { name: 'other', password_hash: 'AAAA', hashing_algorithm: 'own' },
  ]
  const file = parseRabbitmq('f', { vhosts: [{ name: '/' }], users }, undefined)
  const target = {
    files: readInstallation(config, false, { env: {} } as never),
    users: new Map(),
    fileRules: [],
    storedRules: [],
    unlistedLogIns: [],
  }
  const changes = await planUsers({ file, target, places: new Map() } as never, () => {})
  const added = changes.filter(({ section }) => section === 'users').map(({ name, after }) => [name, after])
  expect(added).toEqual([['lamp', { certificate: true, disabled: true }]])
})
