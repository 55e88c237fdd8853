import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { Host } from '../../src/host.ts'
import { nodeHost } from '../../src/platform/host.ts'
import type { Chunk, Claim, Commit, Copy, CopyState, Done } from '../../src/replica/database.ts'
import { PostgresDatabase, type PostgresSettings } from '../../src/replica/postgres.ts'
import { call, promiseOf } from '../../src/replica/procedure.ts'
import { makeCertificates } from '../support/certificates.ts'
import { temporary } from '../support/program.ts'
import { Link } from './link.ts'
import { type Postgres, startPostgres } from './server.ts'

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
  await expect(commit(1)).rejects.toThrow('no answer within')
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
