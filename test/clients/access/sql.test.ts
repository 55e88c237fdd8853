import { expect, test } from 'vitest'
import { Spellings } from '../../../src/clients/access/bans/spellings.ts'
import {
  type Authenticator,
  bannedDenial,
  type Credentials,
  type Identity,
} from '../../../src/clients/access/identity.ts'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import { SqlAuthenticator } from '../../../src/clients/access/login/sql.ts'
import { probeMs, SqlDatabase } from '../../../src/clients/access/login/sql-database.ts'
import { recentMs } from '../../../src/clients/access/login/sql-recent.ts'
import {
  HandshakeError,
  ParameterError,
  QueryError,
  type SqlConnect,
  sqlTimeoutMs,
} from '../../../src/base/platform/sql/connection.ts'
import { poolLimits } from '../../../src/base/platform/sql/pool.ts'
import { clock as systemClock } from '../../../src/base/platform/host.ts'
import { Collections } from '../../../src/coordination/collections/collections.ts'
import { ListedUsers } from '../../../src/node/listed-users.ts'
import { sqlReview, watchSqlClients } from '../../../src/node/sql-clients.ts'
import type { Client } from '../../../src/clients/connections/client.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

const [oldHash, newHash] = [await quickHash('old'), await quickHash('new')]
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** A database with the queries `user` and `rules`, and a clock that only the test advances. */
function setUp({ rulesParameters = 1, recentBytes = 1e6, pipelineDepth = 1 } = {}) {
  const server = {
    hashes: new Map(['m1', 'm2'].map((name) => [name, oldHash])),
    /** The first level of the topic of each rule. */
    root: 't',
    isDown: false,
    abortsHandshakes: false,
    aborted: 0,
    maxConnections: Infinity,
    connections: 0,
    /** The most queries that one connection has had at the same time. */
    depth: 0,
    asked: [] as string[],
    /** Runs before each answer, and may delay or fail it. */
    before: (_query: string): unknown => undefined,
  }
  const connect: SqlConnect = async (_, signal) => {
    await Promise.resolve()
    if (server.abortsHandshakes) throw new HandshakeError(`bad certificate ${++server.aborted}`)
    if (server.isDown || server.connections >= server.maxConnections) throw new Error('refused')
    server.connections++
    signal.addEventListener('abort', () => server.connections--)
    let running = 0
    return {
      pipelineDepth,
      async query(text, values) {
        server.asked.push([text, ...values].join(' '))
        server.depth = Math.max(server.depth, ++running)
        await server.before(server.asked.at(-1)!)
        running--
        if (server.isDown) throw new Error('lost')
        const value = text === 'user' ? server.hashes.get(String(values[0])) : `${server.root}/${values.join('/')}`
        return { columns: ['only'], rows: value === undefined ? [] : [[value]] }
      },
    }
  }
  const timers = new Set<{ periodMs: number; tick: () => void }>()
  const clock = {
    ms: 0,
    now: (): number => clock.ms,
    every(periodMs: number, tick: () => void) {
      const timer = { periodMs, tick }
      timers.add(timer)
      return () => void timers.delete(timer)
    },
  }
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 250) {
      await settled()
      clock.ms += 250
      for (const { periodMs, tick } of [...timers]) if (clock.ms % periodMs === 0) tick()
    }
    await settled()
  }
  const queries = { query: { text: 'user', parameters: 1 }, rulesQuery: { text: 'rules', parameters: rulesParameters } }
  const settings = { dialect: 'postgres', url: '', readPassword: () => '', ...queries, goAuth: undefined } as const
  const database = new SqlDatabase(settings, connect, clock)
  const hasher = new CountingHasher()
  const check = checkOf(hasher)
  const sql = new SqlAuthenticator(database, check, clock, recentBytes)
  const chain = new Chain([sql], check)
  /** The topic of the rule, or the kind of the refusal. */
  const logIn = async (name: string, password = 'old', more: Partial<Credentials> = {}): Promise<string> => {
    const answer = await chain.authenticate(credentialsOf(name, password, more))
    if ('identity' in answer) return answer.identity.permissions![0]!.topics[0]!
    if (answer.unavailable) return answer.busy ? 'unavailable' : 'unavailable, counted'
    return answer.busy ? 'busy' : answer.denied
  }
  return { server, clock, timers, pass, database, hasher, sql, logIn }
}

test('each log-in asks the database, and only a right password asks for the rules', async () => {
  const { server, logIn } = setUp()
  expect(await logIn('m1')).toBe('t/m1')
  server.hashes.set('m1', newHash)
  expect([await logIn('m1'), await logIn('m1', 'new'), await logIn('m1 ', 'new')]).toEqual([
    'wrong password',
    't/m1',
    'unknown user',
  ])
  const caseTest = ['user M1', 'user m1']
  expect(server.asked).toEqual(['user m1', ...caseTest, 'rules m1', 'user m1', 'user m1', 'rules m1'])
})

const uuid = '123e4567-e89b-12d3-a456-426655440000'
test.each<[column: string, keyOf: (name: string) => string, accepted: string[], rejected: string[]]>([
  ['text', (name) => name, ['m1', 'M2', '007', '1-2'], []],
  ['case-insensitive text', (name) => name.toLowerCase(), ['7'], ['m1', 'M1', 'meter-É']],
  ['integer', (name) => String(parseInt(name)), ['7'], ['07', '+7', ' 7', '7x']],
  ['UUID', (name) => name.toLowerCase().replace(/[-{}]/g, ''), [uuid], [uuid.toUpperCase(), `{${uuid}}`]],
])('a row with a %s key is found by one spelling at most', async (_, keyOf, accepted, rejected) => {
  const { server, logIn } = setUp()
  const keys = new Set([...accepted, ...rejected].map(keyOf))
  server.hashes.get = (name) => (keys.has(keyOf(name)) ? oldHash : undefined)
  for (const name of accepted) expect(await logIn(name)).toBe(`t/${name}`)
  for (const name of rejected) expect(await logIn(name), name).toContain('return the stored name as the column user')
})

test('an unknown user and an unusable row cost the same hash as a wrong password', async () => {
  const { server, hasher, logIn } = setUp()
  server.hashes.set('m2', 'plain')
  for (const name of ['m1', 'm2', 'nobody']) await logIn(name, 'guess')
  const costs = hasher.take()
  expect(costs).toEqual([costs[0], costs[0], costs[0]])
})

test('in an outage recent users return, nobody waits, and a probe ends it', async () => {
  const { server, database, pass, sql, logIn } = setUp()
  database.watch()
  await logIn('m1')
  server.isDown = true
  expect(await logIn('m2')).toBe('unavailable')
  expect(database.fault).toEqual({ key: undefined, message: 'refused' })
  server.asked.length = 0
  expect([await logIn('m1'), await logIn('m1', 'guess')]).toEqual(['t/m1', 'unavailable, counted'])
  expect(await sql.lookUp('m1')).toMatchObject({ password: { text: oldHash } })
  await expect(sql.lookUp('m2')).rejects.toThrow('refused')
  server.isDown = false
  expect([await logIn('m2'), server.asked]).toEqual(['unavailable', []])
  await pass(probeMs)
  expect([database.fault, await logIn('m2'), await sql.lookUp('nobody')]).toEqual([undefined, 't/m2', undefined])
})

test('unfinished handshakes are repeated after doubling pauses, or at a reload', async () => {
  const { server, database, pass, logIn } = setUp()
  server.abortsHandshakes = true
  database.watch()
  await pass(300_000)
  expect([await logIn('m1'), server.aborted]).toEqual(['unavailable', 8])
  expect(database.fault!.message).toMatch(/^bad certificate.*config reload/)
  server.abortsHandshakes = false
  database.watch()
  await settled()
  expect(await logIn('m1')).toBe('t/m1')

  server.isDown = true
  await logIn('m2')
  await pass(300_000)
  server.isDown = false
  await pass(probeMs)
  expect(database.fault).toBeUndefined()
})

test('the pauses also apply to further connections beside a working one', async () => {
  const { server, pass, logIn } = setUp()
  await logIn('m1')
  server.abortsHandshakes = true
  for (let round = 0; round < 60; round++) {
    expect(await Promise.all([logIn('m1'), logIn('m2')])).toEqual(['t/m1', 't/m2'])
    await pass(poolLimits.limitedMs)
  }
  expect(server.aborted).toBe(9)
})

test.each([
  ['ann', 'Ann'],
  ['ann', 'änn'],
  ['strasse', 'Straße'],
  ['7', '007'],
  ['a0ee-bc99', '{A0EEBC99}'],
])('a ban of %s holds for %s only if both find the same row', async (banned, other) => {
  const { server, logIn } = setUp()
  const spellings = new Spellings()
  spellings.count(banned, 1)
  const bans: Partial<Credentials> = {
    refuses: (_, spelling) => spelling === banned,
    bannedSpellings: (name) => spellings.othersOf(name),
  }
  server.hashes.set(other, oldHash)
  for (const [hash, answer] of [
    [newHash, `t/${other}`],
    [oldHash, bannedDenial.denied],
  ] as const) {
    server.hashes.set(banned, hash)
    expect(await logIn(other, 'old', bans)).toBe(answer)
  }
  server.isDown = true
  expect(await logIn(other, 'old', bans)).toBe('unavailable')
  spellings.count(banned, -1)
  expect(await logIn(other, 'old', bans)).toBe(`t/${other}`)
})

test.each([newHash, 'plain', undefined])('a row that has changed is forgotten (%#)', async (hash) => {
  const { server, logIn } = setUp()
  await logIn('m1')
  if (hash === undefined) server.hashes.delete('m1')
  else server.hashes.set('m1', hash)
  await logIn('m1', 'guess')
  server.isDown = true
  expect(await logIn('m1')).toBe('unavailable')
})

test('a row that changes while its log-in waits for the hash is not remembered', async () => {
  const { server, logIn } = setUp()
  let proceed = (): void => {}
  const isDue = new Promise<void>((resolve) => (proceed = resolve))
  const waiting = logIn('m1', 'old', { turn: { mayUseCache: () => false, take: (check) => isDue.then(check) } })
  await settled()
  server.hashes.set('m1', newHash)
  await logIn('m1', 'new')
  proceed()
  await waiting
  server.isDown = true
  expect([await logIn('m1'), await logIn('m1', 'new')]).toEqual(['unavailable, counted', 't/m1'])
})

test('remembered log-ins are limited by age, by memory, and to the client id of their rules', async () => {
  const { server, clock, logIn } = setUp({ rulesParameters: 2, recentBytes: 3000 })
  await logIn('m1')
  await logIn('m2')
  server.isDown = true
  expect([await logIn('m1'), await logIn('m2'), await logIn('m2', 'old', { clientId: 'c2' })]).toEqual([
    'unavailable',
    't/m2/c1',
    'unavailable',
  ])
  clock.ms += recentMs
  expect(await logIn('m2')).toBe('unavailable')
})

test('a refused query is a fault until it works, and does not stop the other queries', async () => {
  const { server, database, pass, logIn } = setUp()
  server.before = (query) => query.startsWith('rules') && Promise.reject(new QueryError('permission denied'))
  database.watch()
  await settled()
  expect(database.fault).toEqual({ key: 'auth.sql.rulesQuery', message: 'permission denied' })
  expect([await logIn('m1'), await logIn('m1', 'guess')]).toEqual(['unavailable', 'wrong password'])
  expect(database.fault).toBeDefined()
  server.before = () => {}
  await pass(probeMs)
  expect(database.fault).toBeUndefined()
})

test('a name that does not fit its column is no fault, and gives no rights', async () => {
  const { server, database, logIn } = setUp()
  server.before = (query) => /^user x|^rules/.test(query) && Promise.reject(new ParameterError())
  expect([await logIn('x'), await logIn('m1')]).toEqual(['unknown user', new ParameterError().message])
  expect(database.fault).toBeUndefined()
})

test('a lost connection is replaced without an outage', async () => {
  const { server, database, logIn } = setUp()
  server.before = () => server.asked.length === 1 && Promise.reject(new Error('reset'))
  expect([await logIn('m1'), database.fault, server.connections]).toEqual(['t/m1', undefined, 1])
})

test('a pipeline takes several waiting queries, and repeats them all if its connection is lost', async () => {
  const { server, database, logIn } = setUp({ pipelineDepth: 4 })
  const names = Array.from({ length: 100 }, (_, at) => `d${at}`)
  for (const name of names) server.hashes.set(name, oldHash)
  server.before = async () => {
    const isLost = server.asked.length === 2
    await settled()
    if (isLost) throw new Error('lost')
  }
  expect(await Promise.all(names.map((name) => logIn(name)))).toEqual(names.map((name) => `t/${name}`))
  expect([server.depth, database.fault]).toEqual([4, undefined])
})

test('a silent database fails all waiting log-ins after one time-out', async () => {
  const { server, database, pass, logIn } = setUp()
  server.before = () => new Promise(() => {})
  const logIns = Array.from({ length: 50 }, (_, at) => logIn(`d${at}`))
  await pass(sqlTimeoutMs)
  expect(new Set(await Promise.all(logIns))).toEqual(new Set(['unavailable']))
  expect([database.fault?.message, server.asked.length, server.connections]).toEqual(['no response within 4 s', 8, 0])
})

test.each([Infinity, 3])(
  'a storm uses few connections (the database allows %d), which close when idle',
  async (max) => {
    const { server, database, pass, timers, logIn } = setUp()
    let most = 0
    server.maxConnections = max
    server.before = () => ((most = Math.max(most, server.connections)), settled())
    for (let at = 0; at < 100; at++) server.hashes.set(`d${at}`, oldHash)
    const names = Array.from({ length: 300 }, (_, at) => `d${at % 100}`)
    expect(await Promise.all(names.map((name) => logIn(name)))).toEqual(names.map((name) => `t/${name}`))
    expect([most, server.asked.length, database.fault]).toEqual([Math.min(max, poolLimits.connections), 202, undefined])
    await pass(poolLimits.idleMs)
    expect([server.connections, timers.size]).toEqual([0, 0])
  },
)

test('a log-in that finds the queue full or too slow is busy, also for a remembered user', async () => {
  const { server, database, pass, logIn } = setUp()
  await logIn('m1')
  const answers: (() => void)[] = []
  server.before = () => new Promise<void>((answer) => answers.push(answer))
  const flood = Array.from({ length: poolLimits.waiting + 1 }, (_, at) => database.userRows(`d${at}`, '').catch(String))
  expect(await logIn('m1')).toBe('busy')
  for (let ms = 0; ms < poolLimits.waitingMs; ms += 1000) {
    for (const answer of answers.splice(0)) answer()
    await pass(1000)
  }
  expect([await flood.at(-1), database.fault]).toEqual([expect.stringContaining('BusyError'), undefined])
  database.close()
})

/** Clients that are connected with a password or a certificate, and the names of those that were disconnected. */
async function connected(names: readonly string[], source: 'sql' | 'certificate') {
  const parts = setUp()
  const { server, sql, clock } = parts
  const [identities, closed] = [new Map<Client, { identity: Identity }>(), [] as string[]]
  for (const user of names) {
    server.hashes.set(user, oldHash)
    const { identity } =
      source === 'sql'
        ? ((await sql.authenticate(credentialsOf(user, 'old'))) as { identity: Identity })
        : { identity: { user, source, listedIn: 'sql', ...(await sql.traitsOf(user, 'c1')) } as const }
    const client = { clientId: 'c1', close: () => identities.delete(client) && closed.push(user) } as unknown as Client
    identities.set(client, { identity })
  }
  watchSqlClients({ clock, identities, clients: () => identities.keys(), sql: () => sql })
  return { ...parts, closed }
}

type Server = ReturnType<typeof setUp>['server']
test.each<[string, (server: Server) => unknown, byPassword: string[], byCertificate: string[]]>([
  ['nothing', () => {}, [], []],
  ['a removed user', ({ hashes }) => hashes.delete('m1'), ['m1'], ['m1']],
  ['a new password', ({ hashes }) => hashes.set('m2', newHash), ['m2'], []],
  ['other rules', (server) => (server.root = 'u'), ['m1', 'm2'], ['m1', 'm2']],
  ['an invalid rule', (server) => (server.root = '#'), ['m1', 'm2'], ['m1', 'm2']],
  ['an outage', (server) => (server.isDown = true), [], []],
  ['a failing query', (server) => (server.before = () => Promise.reject(new QueryError('no grant'))), [], []],
])('the connected clients after %s', async (_, change, byPassword, byCertificate) => {
  for (const [source, expected] of [
    ['sql', byPassword],
    ['certificate', byCertificate],
  ] as const) {
    const { server, pass, closed } = await connected(['m1', 'm2'], source)
    await pass(sqlReview.roundMs)
    change(server)
    await pass(sqlReview.roundMs + sqlReview.stepMs)
    expect(closed, source).toEqual(expected)
  }
})

test('a large fleet is checked at a limited rate, one query at a time', async () => {
  const names = Array.from({ length: 2.5 * sqlReview.checksPerStep }, (_, at) => `d${at}`)
  const { server, pass, closed } = await connected(names, 'certificate')
  server.hashes.clear()
  await pass(sqlReview.roundMs)
  expect([closed.length, server.connections]).toEqual([sqlReview.checksPerStep, 1])
  await pass(2 * sqlReview.stepMs)
  expect(closed).toEqual(names)
})

test('a certificate gets the rules of its row, and in an outage only a recent answer lets it in', async () => {
  const { server, sql, clock } = setUp()
  server.hashes.set('m2', '')
  const collections = new Collections(new MemoryStore(), systemClock)
  const auth = new AuthFiles().auth('auth: { stored: true }')
  const prover: Authenticator = {
    source: 'certificate',
    authenticate: ({ username }) => ({ identity: { user: username!, source: 'certificate' } }),
  }
  const users = new ListedUsers(collections.of('stored-users'), collections.of('listed-names'))
  const chain = new Chain(
    [users.around(prover, { own: auth, auth, listenerAuth: undefined }, sql)],
    checkOf(new CountingHasher()),
  )
  const enter = async (name: string): Promise<string> => {
    const answer = await chain.authenticate(credentialsOf(name))
    if ('denied' in answer) return answer.unavailable ? 'unavailable' : answer.denied
    return answer.identity.permissions?.[0]!.topics[0] ?? 'no rules'
  }
  const enterAll = async () => [await enter('m1'), await enter('m2'), await enter('unlisted')]
  expect(await enterAll()).toEqual(['t/m1', 't/m2', 'no rules'])
  server.hashes.delete('m1')
  const removed = expect.stringContaining('its user was removed') as string
  expect(await enter('m1')).toEqual(removed)
  server.isDown = true
  expect([...(await enterAll()), await enter('new')]).toEqual([removed, 't/m2', 'no rules', 'unavailable'])
  clock.ms += recentMs
  expect(await enterAll()).toEqual(['unavailable', 'unavailable', 'unavailable'])
})
