import { chmodSync, chownSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import type { Certificates } from '../support/certificates.ts'
import { freePort, Program } from '../support/program.ts'

const versions = '/usr/lib/postgresql'
export const binaries = join(versions, String(Math.max(...readdirSync(versions).map(Number))), 'bin')

export interface Postgres {
  /** Needs no password. Users other than `godwit` need one. */
  readonly url: string
  readonly port: number
  readonly query: (text: string) => Promise<Record<string, unknown>[]>
}

/** A folder that the user of the database can write. It is removed when the test ends. */
export function databaseFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-postgres-'))
  chmodSync(folder, 0o1777)
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 10 }))
  return folder
}

/** PostgreSQL refuses to run as root. */
export function unprivileged(command: string, args: readonly string[], cwd: string): Program {
  if (process.getuid!() !== 0) return new Program(command, args, { cwd })
  const user = ['--reuid=postgres', '--regid=postgres', '--clear-groups']
  return new Program('setpriv', [...user, command, ...args], { cwd, env: { HOME: cwd } })
}

export async function query(port: number, text: string): Promise<Record<string, unknown>[]> {
  const client = new pg.Client({ host: '127.0.0.1', port, user: 'godwit', database: 'postgres' })
  await client.on('error', () => {}).connect()
  try {
    return (await client.query<Record<string, unknown>>(text)).rows
  } finally {
    await client.end()
  }
}

/** @returns the flags for the server */
function enableTls(data: string, { cert, key }: Certificates): string[] {
  const { uid, gid } = statSync(data)
  writeFileSync(join(data, 'server.crt'), cert)
  writeFileSync(join(data, 'server.key'), key, { mode: 0o600 })
  chownSync(join(data, 'server.key'), uid, gid)
  return ['-c', 'ssl=on']
}

/** Starts an empty PostgreSQL on loopback, which ends with the test. */
export async function startPostgres(certificates?: Certificates): Promise<Postgres> {
  const folder = databaseFolder()
  const options = ['-D', 'data', '-U', 'godwit', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync']
  expect(await unprivileged(join(binaries, 'initdb'), options, folder).ended()).toMatchObject({ code: 0, err: '' })
  const access = 'host all godwit 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n'
  writeFileSync(join(folder, 'data/pg_hba.conf'), access)
  const port = await freePort()
  const listen = ['-h', '127.0.0.1', '-p', String(port), '-k', '']
  const tls = certificates ? enableTls(join(folder, 'data'), certificates) : []
  const server = unprivileged(join(binaries, 'postgres'), ['-D', 'data', ...listen, ...tls], folder)
  onTestFinished(async () => {
    // Unlike SIGKILL, this releases the shared memory.
    server.signal('SIGQUIT')
    await server.code
  })
  await server.err.until('ready to accept connections')
  return { url: `postgres://godwit@127.0.0.1:${port}/postgres`, port, query: (text) => query(port, text) }
}
