import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import type { Certificates } from '../support/certificates.ts'
import { freePort, Program } from '../support/program.ts'
import { databaseFolder } from './server.ts'

export interface Mariadb {
  readonly port: number
  readonly socket: string
  /** Runs statements as the administrator. */
  readonly query: (text: string) => string
  readonly kill: () => Promise<void>
  /** After `kill`. */
  readonly start: (certificates?: Certificates) => Promise<void>
}

/** Starts an empty MariaDB on loopback, which ends with the test. */
export async function startMariadb(): Promise<Mariadb> {
  const folder = databaseFolder()
  const [data, socket, port] = [join(folder, 'data'), join(folder, 'socket'), await freePort()]
  const own = ['--no-defaults', `--datadir=${data}`, `--user=${userInfo().username}`]
  const small = ['--innodb-log-file-size=4M', '--innodb-buffer-pool-size=8M']
  mkdirSync(data)
  execFileSync(
    '/usr/bin/mariadb-install-db',
    [...own, ...small, '--auth-root-authentication-method=normal', '--skip-test-db'],
    {
      stdio: 'pipe',
    },
  )
  let server: Program
  const start = async (certificates?: Certificates): Promise<void> => {
    const tls = (['cert', 'key'] as const).flatMap((name) => {
      if (certificates) writeFileSync(join(folder, name), certificates[name])
      return certificates ? [`--ssl-${name}=${join(folder, name)}`] : []
    })
    const listen = ['--bind-address=127.0.0.1', `--port=${port}`, `--socket=${socket}`, '--skip-name-resolve']
    server = new Program('/usr/sbin/mariadbd', [...own, ...small, ...listen, ...tls])
    await server.err.until('ready for connections')
  }
  await start()
  const client = ['--no-defaults', `--socket=${socket}`, '--user=root', '--batch', '--skip-column-names']
  return {
    port,
    socket,
    query: (text) => execFileSync('/usr/bin/mariadb', client, { input: text, encoding: 'utf8' }).trim(),
    kill: () => server.kill(),
    start,
  }
}
