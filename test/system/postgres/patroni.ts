import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { freePort, Program } from '../../support/program.ts'
import { binaries, databaseFolder, query, unprivileged } from './server.ts'

const patience = { timeout: 120_000, interval: 200 }

/** Three PostgreSQL servers with a synchronous standby. They end with the test. */
export class Patroni {
  readonly ports: number[] = []
  readonly #folder = databaseFolder()
  /** By port, which is also the name of the member. */
  readonly #kills = new Map<number, () => Promise<void>>()
  #etcd = ''

  async start(): Promise<void> {
    await this.#startEtcd()
    for (let count = 0; count < 3; count++) {
      const port = await freePort()
      this.ports.push(port)
      const config = configOf(join(this.#folder, `${port}`), port, await freePort(), this.#etcd)
      writeFileSync(join(this.#folder, `${port}.yaml`), JSON.stringify(config))
      this.#startMember(port)
    }
    await this.#primary()
  }

  /** Resolves when another member is the primary. The old one then starts again. */
  async killPrimary(atTheSameTime: () => Promise<void>): Promise<void> {
    const port = await this.#primary()
    await Promise.all([this.#kills.get(port)!(), atTheSameTime()])
    // Instead of waiting for their expiry. A short one would also cause failovers on a busy machine.
    for (const key of [`members/${port}`, 'leader']) await this.#key(key, 'DELETE')
    await expect.poll(() => this.#key('leader'), patience).toBeDefined()
    this.#startMember(port)
  }

  /** Waits until both standbys follow the primary, and Patroni may promote one. */
  async #primary(): Promise<number> {
    let port = 0
    const isReady = async (): Promise<boolean> => {
      const sync = JSON.parse((await this.#key('sync')) ?? '{}') as { leader?: string; sync_standby?: string }
      port = Number(sync.leader)
      if (!this.ports.includes(port)) return false
      const standbys = await query(port, `select * from pg_stat_replication where state = 'streaming'`)
      const synchronous = standbys.find((standby) => standby.sync_state === 'sync')
      return standbys.length === 2 && synchronous !== undefined && synchronous.application_name === sync.sync_standby
    }
    await expect.poll(isReady, patience).toBe(true)
    return port
  }

  async #key(name: string, method = 'GET'): Promise<string | undefined> {
    const answer = await fetch(`${this.#etcd}/v2/keys/service/test/${name}`, { method })
    return ((await answer.json()) as { node?: { value?: string } }).node?.value
  }

  async #startEtcd(): Promise<void> {
    const clients = (this.#etcd = `http://127.0.0.1:${await freePort()}`)
    const peers = `http://127.0.0.1:${await freePort()}`
    const args = [
      `--listen-client-urls=${clients}`,
      `--advertise-client-urls=${clients}`,
      '--enable-v2',
      `--listen-peer-urls=${peers}`,
      `--initial-advertise-peer-urls=${peers}`,
      `--initial-cluster=default=${peers}`,
    ]
    const etcd = new Program('etcd', args, { cwd: this.#folder, env: { ETCD_UNSUPPORTED_ARCH: process.arch } })
    await etcd.err.until('ready to serve client requests')
  }

  #startMember(port: number): void {
    this.#kills.set(port, startPatroni(this.#folder, `${port}`))
  }
}

/** Starts a member with the file `NAME.yaml` and the data directory `NAME`. @returns a function that kills it and its server */
export function startPatroni(folder: string, name: string): () => Promise<void> {
  const patroni = unprivileged('patroni', [`${name}.yaml`], folder)
  // The server outlives Patroni. This shell ends it without a checkpoint when its input closes, also if the test is killed.
  const script = `read -r _; read -r pid <${name}/postmaster.pid && kill -QUIT "\${pid#-}"`
  const guard = spawn('sh', ['-c', script], {
    cwd: folder,
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  })
  const ended = once(guard, 'exit')
  const kill = async (): Promise<void> => {
    if (guard.stdin.writableEnded) return
    patroni.signal('SIGKILL')
    guard.stdin.end()
    await Promise.all([ended, patroni.code])
  }
  // A server that is starting has no process id file yet, so Patroni itself stops it.
  onTestFinished(async () => {
    if (guard.stdin.writableEnded) return
    patroni.signal('SIGTERM')
    guard.stdin.end()
    await Promise.all([ended, patroni.code])
  })
  return kill
}

function configOf(data: string, port: number, apiPort: number, etcd: string): object {
  const at = (port: number): object => ({ listen: `127.0.0.1:${port}`, connect_address: `127.0.0.1:${port}` })
  const parameters = { unix_socket_directories: '', wal_keep_size: '512MB', wal_retrieve_retry_interval: '200ms' }
  return {
    scope: 'test',
    name: `${port}`,
    restapi: at(apiPort),
    etcd: { url: etcd },
    watchdog: { mode: 'off' },
    bootstrap: {
      dcs: {
        loop_wait: 1,
        maximum_lag_on_failover: 2 ** 30,
        synchronous_mode: true,
        synchronous_mode_strict: true,
        postgresql: { use_pg_rewind: true, use_slots: false, parameters },
      },
      initdb: ['no-locale', 'no-sync', { encoding: 'UTF8' }],
    },
    postgresql: {
      ...at(port),
      data_dir: data,
      bin_dir: binaries,
      pgpass: `${data}.pgpass`,
      basebackup: ['no-sync', { checkpoint: 'fast' }],
      remove_data_directory_on_rewind_failure: true,
      authentication: { superuser: { username: 'godwit' }, replication: { username: 'standby' } },
      pg_hba: ['host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust'],
    },
  }
}
