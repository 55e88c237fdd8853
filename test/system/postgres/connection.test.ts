import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { Clock } from '../../../src/base/host.ts'
import { nodeHost } from '../../../src/base/platform/host.ts'
import { PostgresPrimary, type PrimaryConnection } from '../../../src/base/platform/postgres/primary.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { Program } from '../../support/program.ts'
import { Link } from './link.ts'
import { binaries, startPostgres } from './server.ts'

const { clock } = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
const users = ['scram', 'clear', 'encrypted', 'unencrypted']
  .map((user) => `create user ${user} password 'secret'`)
  .join(';')
const usesTls = 'select ssl::text from pg_stat_ssl where pid = pg_backend_pid()'

/** Without `every`, calls have no time limit. */
function connect(url: string, every: Clock['every'] = () => () => {}): PrimaryConnection {
  const primary = new PostgresPrimary({ url }, { ...clock, every }, async () => {})
  onTestFinished(() => primary.close())
  return primary.connection()
}

/** Whether the connection uses TLS, or why there is none. */
function outcome(url: string): Promise<string> {
  return connect(url)
    .run(({ client }) => client.query<{ ssl: string }>(usesTls))
    .then(
      ({ rows }) => rows[0]!.ssl,
      (error: Error) => `refused: ${error.message}`,
    )
}

test('a URL connects, encrypts and fails as it does with psql', async () => {
  const [tls, plain] = await Promise.all([startPostgres(await makeCertificates()), startPostgres()])
  for (const { query } of [tls, plain]) await query(users)
  const at = (user: string, query: string, { port } = tls) =>
    `postgres://${user}:secret@127.0.0.1:${port}/postgres?${query}`
  const urls = [
    ...['', 'sslmode=disable', 'sslmode=allow', 'sslmode=require', 'sslmode=verify-ca'].flatMap((mode) => [
      ...['scram', 'encrypted', 'unencrypted'].map((user) => at(user, mode)),
      at('scram', mode, plain),
    ]),
    ...['godwit', 'scram', 'clear', 'unencrypted'].map((user) => at(user, 'channel_binding=require')),
    at('scram', 'channel_binding=require', plain),
    at('scram', 'channel_binding=disable'),
    at('scram', `host=${tls.folder}&sslmode=require`),
    `postgres://scram@${encodeURIComponent(tls.folder)}:${tls.port}/postgres`,
  ]
  for (const url of urls) {
    const { code, out } = await new Program(join(binaries, 'psql'), [url, '-XwAtc', usesTls], {}).ended()
    expect.soft((await outcome(url)).split(':')[0], url).toBe(code === 0 ? out.trim() : 'refused')
  }
})

test('a server that may be on another machine is verified by default, and the error gives the remedy', async () => {
  const [tls, plain] = await Promise.all([startPostgres(await makeCertificates()), startPostgres()])
  // This spelling reaches loopback, but does not count as it.
  const at = ({ port }: typeof tls, query = '') => outcome(`postgres://godwit@127.1:${port}/postgres?${query}`)
  expect(await at(plain)).toMatch(/^refused: .*add sslmode=disable/)
  expect(await at(tls)).toMatch(/^refused: .*Add sslrootcert=FILE .*sslmode=require/)
  expect([await at(plain, 'sslmode=disable'), await at(tls, 'sslmode=require')].join()).not.toContain('refused')
})

test('a method that the URL forbids gets no password', async () => {
  const { port, query } = await startPostgres()
  await query(users)
  const link = await Link.to(port)
  link.records = true
  for (const [user, parameter, wanted] of [
    ['clear', 'channel_binding=require', 'without channel binding'],
    ['clear', 'require_auth=scram-sha-256,md5', 'method password, which require_auth'],
    ['clear', 'require_auth=!password', 'method password, which require_auth'],
    ['godwit', 'require_auth=!none', 'method none, which require_auth'],
    ['scram', 'require_auth=none', 'method scram-sha-256, which require_auth'],
    ['scram', 'require_auth=scram-sha-256', 'false'],
    ['godwit', 'require_auth=!password', 'false'],
  ])
    expect(await outcome(`postgres://${user}:secret@${link.address}/postgres?${parameter}`)).toContain(wanted)
  expect(link.sent).not.toContain('secret')
  await outcome(`postgres://clear:secret@${link.address}/postgres?require_auth=password`)
  expect(link.sent).toContain('secret')
})

test('the time limit counts only silence, and connect_timeout sets that of the log-in', async () => {
  const { url, port } = await startPostgres()
  const timers = new Set<() => void>()
  const every: Clock['every'] = (_ms, tick) => {
    timers.add(tick)
    return () => void timers.delete(tick)
  }
  const pass = (seconds: number) => {
    for (let tick = 0; tick < 4 * seconds; tick++) for (const timer of timers) timer()
  }
  let parts = 0
  await connect(url, every).run(async ({ client }) => {
    for (; parts < 10; parts++) {
      await client.query('select 1')
      pass(2)
    }
  })
  expect(parts).toBe(10)

  const link = await Link.to(port)
  link.cut()
  link.records = true
  const silent = connect(`postgres://godwit@${link.address}/postgres?connect_timeout=30`, every).run(async () => {})
  await expect.poll(() => link.sent).not.toBe('')
  pass(29)
  expect(await Promise.race([silent, new Promise((resolve) => setImmediate(resolve, 'waits'))])).toBe('waits')
  pass(1)
  await expect(silent).rejects.toThrow('no response within 30 s')
})
