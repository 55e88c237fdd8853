import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import type { Host } from '../../../src/base/host.ts'
import { nodeHost } from '../../../src/base/platform/host.ts'
import type { Chunk, Claim, Commit, Copy, CopyFile, CopyState, Done } from '../../../src/store/replica/database.ts'
import { type DatabaseWarning, PostgresDatabase, type PostgresSettings } from '../../../src/store/replica/postgres.ts'
import { createTables } from '../../../src/store/replica/postgres-sql.ts'
import { call, promiseOf } from '../../../src/store/replica/procedure.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { temporary } from '../../support/program.ts'
import { Link } from './link.ts'
import { type Postgres, query as queryAt, startPooler, startPostgres } from './server.ts'

const host = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
/** Its calls have no time limit, which a busy machine could exceed. */
const patientHost: Host = { ...host, clock: { ...host.clock, every: () => () => {} } }
const owner = { node: 'a', holder: 'h', folder: 'f', address: '', storeId: 2 ** 32 - 1, format: 3, failsOver: true }
const ask = <T>(start: (done: Done<T>) => void): Promise<T> => promiseOf(call(start))

function open(url: string, settings: Partial<PostgresSettings> = {}, on = patientHost) {
  const database = new PostgresDatabase({ url, schema: 'godwit', ...settings }, on)
  onTestFinished(() => database.close())
  return {
    close: () => database.close(),
    list: () => ask<readonly CopyState[]>((done) => database.list(done)),
    read: () => ask<Copy | undefined>((done) => database.read('a', done)),
    warnings: () => ask<readonly DatabaseWarning[]>((done) => database.warnings(done)),
    recall: (holder: string) => ask<void>((done) => database.recall('a', holder, done)),
    remove: () => ask<boolean>((done) => database.remove('a', done)),
    chunks: (file: string, after = 0) =>
      ask<readonly (Chunk & { commit: number })[]>((done) => database.chunks('a', file, after, done)),
    claim: (epoch: number, more: Partial<Claim> = {}) =>
      ask<Copy | undefined>((done) =>
        database.claim({ ...owner, epoch, standIn: undefined, leaseMs: 0, ...more }, done),
      ),
    commit: (commit: number, more: Partial<Commit> = {}) =>
      ask<boolean>((done) =>
        database.commit({ ...owner, epoch: 1, commit, leaseMs: 0, isCurrent: true, ...more }, done),
      ),
  }
}

function written(file: string, position = 0, bytes: Uint8Array = Uint8Array.of(0, 255)) {
  const changed = [{ id: file, name: `log/${file}`, size: position + bytes.length }]
  return { chunk: { file, position, bytes }, publish: { changed, removed: [], synced: 2 ** 50 } }
}

async function setStandbys({ query }: Postgres, names: string): Promise<void> {
  await query(`alter system set synchronous_standby_names = '${names}'`)
  await query('select pg_reload_conf()')
  await expect.poll(() => query('show synchronous_standby_names')).toEqual([{ synchronous_standby_names: names }])
  // The checkpointer is the process that applies the setting.
  await query('checkpoint')
}

test('nodes that start together create the tables, and one of their claims succeeds', async () => {
  const { url, query } = await startPostgres()
  const nodes = Array.from({ length: 6 }, () => open(url, { schema: `Two "words", it's` }))
  for (const epoch of [0, 1])
    expect((await Promise.all(nodes.map(({ claim }) => claim(epoch)))).filter(Boolean)).toMatchObject([
      { ...owner, epoch: epoch + 1, commit: 0, standIn: undefined, isCurrent: false, files: [] },
    ])
  expect(await open(url).list()).toEqual([])
  expect(await query(`select distinct attstorage from pg_attribute where attname = 'bytes'`)).toEqual([
    { attstorage: 'e' },
  ])
})

test('only the next commit of the holder is applied, and a stand-in needs a current copy without a lease', async () => {
  const { claim, commit, read, chunks } = open((await startPostgres()).url)
  const standIn = { standIn: 'b', holder: 'other' }
  expect(await claim(0, standIn)).toBeUndefined()
  await claim(0)
  expect(await claim(1, standIn)).toBeUndefined()
  for (let time = 0; time < 2; time++) expect(await commit(1, { ...written('x'), leaseMs: 600_000 })).toBe(true)
  const publish = { ...written('y').publish, removed: ['x'] }
  for (const wrong of [{ commit: 0 }, { commit: 3 }, { epoch: 2 }, { holder: 'other' }, { node: 'b' }])
    expect(await commit(2, { ...written('x'), publish, ...wrong })).toBe(false)
  expect(await claim(1, standIn)).toBeUndefined()
  await commit(2)
  expect(await claim(1, standIn)).toMatchObject({ ...standIn, epoch: 2, commit: 2, isCurrent: true, synced: 2 ** 50 })
  expect(await commit(3, written('y'))).toBe(false)
  expect((await read())!.files).toEqual(written('x').publish.changed)
  expect(await chunks('x')).toEqual([{ commit: 1, position: 0, bytes: Buffer.of(0, 255) }])
})

test('a stand-in claims before the end of the lease only at the last commit of a holder that has no connection', async () => {
  const { url } = await startPostgres()
  const [holder, other] = [open(url), open(url)]
  const claimAt = (commit: number) =>
    other.claim(1, { standIn: 'b', holder: 'other', finalCommit: { holder: 'h', commit } })
  await holder.claim(0)
  await holder.commit(1, { leaseMs: 600_000 })
  expect(await other.list()).toMatchObject([{ isConnected: true, isClosed: false }])
  expect(await claimAt(1)).toBeUndefined()
  await holder.close()
  await expect.poll(other.list).toMatchObject([{ isConnected: false }])
  expect(await claimAt(0)).toBeUndefined()
  expect(await claimAt(1)).toMatchObject({ epoch: 2, isConnected: true })
})

test('a copy is closed until the next claim, which need not wait for the lease', async () => {
  const { claim, commit, list } = open((await startPostgres()).url)
  const history = [{ id: 'h', folder: 'f', from: 0, isClosed: true }]
  await claim(0)
  await commit(1, { leaseMs: 600_000, publish: { changed: [], removed: [], synced: 0, history } })
  expect(await list()).toMatchObject([{ isConnected: true, isClosed: true }])
  const standIn = { standIn: 'b', holder: 'other', finalCommit: { holder: 'h', commit: 1 } }
  expect(await claim(1, standIn)).toMatchObject({ epoch: 2, isClosed: false })
})

test('a recall changes only the running outputs of the holder, and outlasts its commits', async () => {
  const { claim, commit, recall, read } = open((await startPostgres()).url)
  const first = { id: 'first', folder: 'f', from: 0 }
  const publish = { changed: [], removed: [], synced: 0 }
  let commits = 0
  await claim(0)
  for (const [holder, outputs, expected] of [
    ['h', undefined, undefined],
    ['first', 'running', 'running'],
    ['h', 'running', 'recalled'],
    ['h', 'settled', 'settled'],
  ] as const) {
    await commit(++commits, { publish: { ...publish, history: [first, { ...first, id: 'h', outputs }] } })
    await recall(holder)
    expect(await commit(++commits, { publish })).toBe(true)
    expect((await read())!.history).toEqual([first, { ...first, id: 'h', outputs: expected }])
  }
})

test('chunks are read in parts, and deleted when they are not published or their file is removed', async () => {
  const { url, query } = await startPostgres()
  const stored = () => query('select file, commit::int from godwit.replica_chunks order by 2')
  const first = open(url)
  const bytes = randomBytes(2 ** 21)
  await first.claim(0)
  for (const at of [0, 1, 2]) await first.commit(at + 1, written('large', at * bytes.length, bytes))
  await first.commit(4, written('kept'))
  expect((await first.chunks('large')).map((chunk) => bytes.equals(chunk.bytes))).toEqual([true, true])
  expect((await first.chunks('large', 2)).map(({ commit }) => commit)).toEqual([3])
  await first.commit(5, { publish: { changed: [], removed: ['large'], synced: 0 } })
  await first.close()
  expect(await stored()).toHaveLength(4)

  const { claim, commit, chunks, remove, list } = open(url)
  await commit(6, { chunk: written('kept', 2).chunk })
  await commit(7, { chunk: written('new').chunk })
  expect(await chunks('kept', 4)).toEqual([])
  await claim(1)
  await commit(8, { epoch: 2 })
  await expect.poll(() => query('table godwit.replica_removed')).toEqual([])
  expect(await stored()).toEqual([{ file: 'kept', commit: 4 }])
  await commit(9, { epoch: 2, ...written('last'), publish: { ...written('last').publish, removed: ['kept'] } })
  await expect.poll(stored).toEqual([{ file: 'last', commit: 9 }])

  await claim(0, { node: 'b' })
  expect([await remove(), await remove(), await stored(), await list()]).toMatchObject([
    true,
    false,
    [],
    [{ node: 'b' }],
  ])
})

test('commits and their repetitions wait for the standby, and a claim sees the commit for which it has waited', async () => {
  const server = await startPostgres()
  const waiting = (event: string, column = 'pid') =>
    expect
      .poll(() => server.query(`select ${column} from pg_stat_activity where wait_event = '${event}'`))
      .toHaveLength(1)
  await server.query('alter role godwit set synchronous_commit = local')
  const { claim, commit } = open(server.url)
  await claim(0)
  await setStandbys(server, 'absent')
  for (let time = 0; time < 2; time++)
    await Promise.all([
      expect(commit(1, written('x'))).rejects.toThrow('the wait for the synchronous standby was cancelled'),
      waiting('SyncRep', 'pg_cancel_backend(pid)'),
    ])
  const committed = commit(2, written('y'))
  await waiting('SyncRep')
  const claimed = open(server.url).claim(1)
  await waiting('transactionid')
  await server.query('alter system reset synchronous_standby_names')
  await server.query('select pg_reload_conf()')
  expect([await committed, await claimed]).toMatchObject([true, { commit: 2, files: [{ id: 'x' }, { id: 'y' }] }])
})

test('a cut link is left for another host, and a read-only server is not used', async () => {
  const { port, url } = await startPostgres()
  const [one, two] = [await Link.to(port), await Link.to(port)]
  const { claim, commit } = open(`postgres://godwit@${one.address},${two.address}/postgres`, {}, host)
  one.cut()
  await claim(0)
  one.restore()
  two.cut()
  await expect(commit(1)).rejects.toThrow('no response within')
  expect(await commit(1)).toBe(true)
  await expect(open(`${url}?options=-c%20default_transaction_read_only%3Don`).list()).rejects.toThrow('read-only')
})

test('a user needs only a schema, and no message has the password', async () => {
  const { port, query } = await startPostgres()
  const password = 'se cret/@%+ä'
  await query(`create user app password '${password}'; create schema godwit authorization app`)
  const url = (user: string): string => `postgres://${user}@127.0.0.1:${port}/postgres`
  expect(await open(url('app'), { password }).list()).toEqual([])
  expect(await open(url(`app:${encodeURIComponent(password)}`)).list()).toEqual([])
  await expect(open(url('app:secret')).list()).rejects.toThrow(
    /^[\d.:]+ password authentication failed for user "app"$/,
  )
  let current = password
  const { list } = open(url('app'), { password: 'unused', readPassword: () => current })
  await list()
  await query(
    "alter user app password 'new'; select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'",
  )
  current = 'new'
  await expect.poll(list).toEqual([])
  expect(() => open(url(`app:${password}`))).toThrow(/^replica.url must be a URL like (?!.*cret)/)
})

test('sslmode checks the certificate and the host as psql does', async () => {
  const certificates = await makeCertificates()
  const { port, query } = await startPostgres(certificates)
  const root = join(temporary(), 'root.pem')
  writeFileSync(root, certificates.cert)
  const trusted = `sslrootcert=${encodeURIComponent(root)}`
  const list = (host: string, mode: string) => open(`postgres://godwit@${host}:${port}/postgres?sslmode=${mode}`).list()
  await list('127.0.0.1', 'require')
  await list('127.0.0.1', `verify-full&${trusted}`)
  await list('localhost', `verify-ca&${trusted}`)
  expect(await query('select from pg_stat_ssl where ssl')).toHaveLength(3)
  await expect(list('127.0.0.1', 'verify-full')).rejects.toThrow(/self.signed/)
  await expect(list('localhost', `verify-full&${trusted}`)).rejects.toThrow('does not match')
  await expect(list('127.0.0.1', 'verify-full&sslrootcert=missing.pem')).rejects.toThrow('missing.pem')
})

test('two schemas stay apart behind a pooler in transaction mode, and its session is unchanged', async () => {
  const port = await startPooler(await startPostgres())
  const settings = () =>
    queryAt(
      port,
      'select name, setting from pg_settings where source = $$session$$ and name <> $$application_name$$ union all select name, statement from pg_prepared_statements',
    )
  const brokers = ['east', 'west'].map((schema) => ({
    schema,
    ...open(`postgres://godwit@127.0.0.1:${port}/postgres`, { schema }),
  }))
  await Promise.all(brokers.map(({ claim }) => claim(0)))
  for (const number of [1, 2])
    for (const { schema, commit } of brokers) expect(await commit(number, written(schema))).toBe(true)
  for (const { schema, read } of brokers) expect((await read())!.files).toEqual(written(schema).publish.changed)
  expect(await settings()).toEqual([])
})

test('two primaries are an error, also behind one address, and a failover is not', async () => {
  const [one, two] = await Promise.all([startPostgres(), startPostgres()])
  const both = open(`postgres://godwit@127.0.0.1:${one.port},127.0.0.1:${two.port}/postgres`)
  await expect(both.list()).rejects.toThrow('there are two primaries')
  expect(await one.query("select from pg_namespace where nspname = 'godwit'")).toEqual([])

  const link = await Link.to(one.port)
  const { claim, commit, list } = open(`postgres://godwit@${link.address}/postgres`)
  await claim(0)
  link.target = two.port
  for (let time = 0; time < 2; time++) await expect(list()).rejects.toThrow('there are two primaries')
  expect(await commit(1)).toBe(true)
  link.cut()
  link.restore()
  await expect.poll(list).toEqual([])
  expect(await commit(2)).toBe(false)
})

test('a server that restarts behind a pooler is no second primary', async () => {
  const server = await startPostgres()
  const { claim, commit, list, remove } = open(`postgres://godwit@127.0.0.1:${await startPooler(server)}/postgres`)
  await claim(0)
  await server.stop()
  await server.start()
  expect(await commit(1)).toBe(true)
  expect(await list()).toMatchObject([{ node: 'a' }])
  expect(await commit(2)).toBe(true)
  expect(await remove()).toBe(true)
})

test('a commit reads no more pages after thousands of commits under an open snapshot', { tags: ['full'] }, async () => {
  const { url, port, query } = await startPostgres()
  await query('alter system set fsync = off')
  await query('select pg_reload_conf()')
  const { claim, commit, read } = open(url)
  await claim(0)
  await commit(1, written('x'))
  await query('analyze')
  const report = new pg.Client({ host: '127.0.0.1', port, user: 'godwit', database: 'postgres' }).on('error', () => {})
  await report.connect()
  await report.query('begin isolation level repeatable read; select 1')
  const pagesOf = async (number: number): Promise<number> => {
    const { changed } = written('x', number).publish
    const call = `godwit.replica_commit('a', 1, 'h', ${number}, 0, true, 0, null, '${JSON.stringify(changed)}', '{}', 'x', ${number}, 'ab')`
    // The second call shows the cost without that of filling the caches of a new session.
    const plans = await query(
      `do $$begin perform ${call}; end$$; explain (analyze, buffers, format json) select ${call}`,
    )
    const [{ Plan }] = plans[0]!['QUERY PLAN'] as [{ Plan: Record<string, number> }]
    return Plan['Shared Hit Blocks']!
  }
  const first = await pagesOf(2)
  for (let number = 3; number < 3000; number++) await commit(number, written('x', number))
  expect(await pagesOf(3000)).toBeLessThan(first + 15)
  expect(await read()).toMatchObject({ commit: 3000, files: [{ size: 3002 }] })
})

test('the list of files is right after any sequence of changes, and after a claim', async () => {
  const { claim, commit, read } = open((await startPostgres()).url)
  const random = new SimulationRandom(1)
  const files = new Map<string, CopyFile>()
  let { epoch } = (await claim(0))!
  for (let number = 1; number < 200; number++) {
    const ids = ['a', 'b', 'c', 'd'].filter(() => random.chance(0.4)).map((id) => `${id}${Math.floor(number / 40)}`)
    const changed = ids.map((id) => ({
      id,
      name: random.pick(['log/', 'log/', 'log/0', 'index/']) + id,
      size: random.below(99),
    }))
    const removed = [...files.keys()].filter((id) => !ids.includes(id) && random.chance(0.1))
    for (const file of changed) files.set(file.id, file)
    for (const id of removed) files.delete(id)
    await commit(number, { epoch, publish: { changed, removed, synced: number } })
    const copy = (await (random.chance(0.1) ? claim(epoch++) : read()))!
    expect([new Map(copy.files.map((file) => [file.id, file])), copy.synced]).toEqual([files, number])
  }
})

test('tables without heads are extended, and a claim that knows only those tables gets the last commit', async () => {
  const { url, query } = await startPostgres()
  const earlierVersion = `set search_path = godwit; ${createTables};
    insert into replica_copies values ('a', 1, 'old', 'f', null, '', 1, 3, true, now(), true, 7, 7, 2);
    insert into replica_files values ('a', 'x', 'log/x', 2); insert into replica_chunks values ('a', 'x', 7, 0, 'ab')`
  await query(`create schema godwit; ${earlierVersion}`)
  const { claim, commit, read, chunks } = open(url)
  const old = { commit: 7, synced: 2, history: undefined, files: [{ id: 'x', size: 2 }] }
  expect([await claim(1), await chunks('x')]).toMatchObject([old, [{ commit: 7 }]])
  const history = [{ id: 'h', folder: 'f', from: 2 }]
  await commit(8, { epoch: 2, publish: { ...written('x', 2).publish, history } })
  expect(await claim(2)).toMatchObject({ history })
  await commit(9, { epoch: 3, ...written('x', 4) })
  await commit(10, { epoch: 3, ...written('x', 6), leaseMs: 600_000 })
  const takeOver = () =>
    query(
      `update godwit.replica_copies set epoch = 4, stand_in = 'b' where lease_end <= clock_timestamp() returning last_commit::int, published::int, history`,
    )
  await expect(takeOver()).rejects.toThrow('has not ended')
  await commit(11, { epoch: 3 })
  expect(await takeOver()).toEqual([{ last_commit: 11, published: 10, history: null }])
  expect(await query('select size::int from godwit.replica_files')).toEqual([{ size: 8 }])

  await commit(12, { epoch: 4 })
  const tables = ['copies', 'files', 'removed', 'chunks'].map((name) => `godwit.replica_${name}`)
  await query(`drop table ${tables.join()}; ${earlierVersion}`)
  await expect(commit(13, { epoch: 4 })).rejects.toThrow('history')
  expect([await commit(13, { epoch: 4 }), await read()]).toMatchObject([false, old])
})

test('warns about fsync=off and about a missing synchronous standby', async () => {
  const server = await startPostgres()
  const { warnings } = open(server.url)
  const messages = async () => (await warnings()).map(({ message }) => message)
  expect(await messages()).toEqual([expect.stringContaining('no synchronous standby')])
  await server.query('alter system set fsync = off')
  await setStandbys(server, 'other')
  await expect.poll(messages).toEqual([expect.stringContaining('fsync=off')])
})
