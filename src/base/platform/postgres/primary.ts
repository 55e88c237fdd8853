// Connections to the one server of a URL that accepts writes. They keep no state in the session, so a pooler in transaction
// mode can be in between.

import type { Socket } from 'node:net'
import pg from 'pg'
import type { Clock } from '../../host.ts'
import { throwWithConnectGrant } from './grants.ts'
import { logIn } from './login.ts'
import { parsePostgresUrl, type PostgresServer, type PostgresUrl } from './url.ts'

export interface PostgresAccess {
  readonly url: string
  /** Overrides the one in the URL. */
  readonly password?: string | undefined
  /** Overrides `password`. It is called for each new connection. */
  readonly readPassword?: (() => string) | undefined
}

export interface PostgresSession {
  readonly client: pg.Client
  /** A statement outside of a transaction has this isolation level. */
  readonly isReadCommitted: boolean
  /** No pooler is in between, so the session of the server ends with this connection, and may keep state. */
  readonly isDirect: boolean
}

interface PrimarySession extends PostgresSession {
  readonly name: string
  /** Tells servers apart, whatever address leads to them. */
  readonly identity: string
}

type SessionWork<T> = (session: PostgresSession) => Promise<T>

const tickMs = 250
/** How long a server may be silent. */
const silenceMs = { least: 3000, most: 48_000 }
/** After a primary has answered, the other servers get this time to show that they are primaries, too. */
const secondPrimaryMs = 500

const inspect = `
  select current_setting('transaction_read_only') = 'off' as "isPrimary", pg_backend_pid() as pid,
    current_setting('transaction_isolation') = 'read committed' as "isReadCommitted",
    extract(epoch from pg_postmaster_start_time())::text as identity`
/** Sessions behind a cut link must neither keep their locks nor accumulate. */
const keepAlive = 'set tcp_keepalives_idle = 2; set tcp_keepalives_interval = 1; set tcp_keepalives_count = 3'

/** No server of the URL has given a connection that accepts writes. */
export class NoPrimaryError extends Error {}

/** A server has accepted the connection, and does not answer in time. */
export class SilentServerError extends Error {}

/** A group of connections that all lead to the same primary. */
export class PostgresPrimary {
  readonly url: PostgresUrl
  readonly #access: PostgresAccess
  readonly #connections: PrimaryConnection[] = []
  #identity: string | undefined = undefined
  /** No connection has failed since the last one was opened. */
  #isTrusted = false

  /** @param prepare runs on each new connection @throws PostgresUrlError */
  constructor(
    access: PostgresAccess,
    readonly clock: Clock,
    readonly prepare: SessionWork<void>,
  ) {
    this.url = parsePostgresUrl(access.url, process.env)
    this.#access = access
  }

  get password(): string | undefined {
    return this.#access.readPassword?.() ?? this.#access.password ?? this.url.password
  }

  /** It connects at its first call. */
  connection(): PrimaryConnection {
    this.#connections.push(new PrimaryConnection(this))
    return this.#connections.at(-1)!
  }

  /** Calls that have not ended fail. */
  async close(): Promise<void> {
    await Promise.all(this.#connections.map((connection) => connection.close()))
  }

  isKnown({ identity }: Pick<PrimarySession, 'identity'>): boolean {
    return identity === this.#identity
  }

  /** Behind a pooler, a connection survives the restart or replacement of its server. Here it fails, which ends the trust. */
  async recheck(): Promise<void> {
    const open = this.#isTrusted ? this.#connections.find((connection) => connection.isOpen) : undefined
    const check: SessionWork<void> = async ({ client }) => {
      const { rows } = await client.query<{ identity: string }>(inspect)
      if (!this.isKnown(rows[0]!)) throw new Error('the connection leads to another server')
    }
    await open?.run(check).catch(() => {})
  }

  /** Closes the connections to an earlier primary. @throws if that one still works */
  adopt(session: PrimarySession): void {
    if (!this.isKnown(session)) {
      if (this.#isTrusted) throw twoPrimaries(`${session.name} and the server of the other connections`)
      for (const connection of this.#connections) connection.drop()
    }
    this.#identity = session.identity
    this.#isTrusted = true
  }

  /** A connection has failed, so there may be a new primary. */
  distrust(): void {
    this.#isTrusted = false
  }
}

/** Runs one call at a time. After any error, the next call looks for the primary again. */
export class PrimaryConnection {
  readonly #primary: PostgresPrimary
  /** Also those that are connecting. */
  readonly #clients = new Set<pg.Client>()
  #session: PrimarySession | undefined = undefined
  #last: Promise<unknown> = Promise.resolve()
  /** Grows while calls exceed it, because the progress of bytes that the system is sending is not visible. */
  #limitMs = silenceMs.least
  #connectMs = silenceMs.least
  #isClosed = false

  constructor(primary: PostgresPrimary) {
    this.#primary = primary
  }

  get isOpen(): boolean {
    return this.#session !== undefined
  }

  /** An error closes the connection, which rolls back. @param limitMs how long the server may be silent */
  run<T>(work: SessionWork<T>, limitMs?: number): Promise<T> {
    const result = this.#last.then(() => this.#run(work, limitMs ?? this.#limitMs))
    this.#last = result.catch(() => this.#fail())
    return result
  }

  async close(): Promise<void> {
    this.#isClosed = true
    void this.#session?.client.end()
    this.#fail()
    await this.#last
  }

  /** Closes the open connection. It does not wait for the server, which may be unreachable. */
  drop(): void {
    this.#session?.client.connection.stream.destroy()
    this.#session = undefined
  }

  async #run<T>(work: SessionWork<T>, limitMs: number): Promise<T> {
    if (this.#isClosed) throw new Error('the connection to the database is closed')
    const { clock } = this.#primary
    const session = this.#session ?? (await this.#open())
    const startMs = clock.now()
    try {
      return await this.#watch(session.client, work(session), limitMs)
    } finally {
      this.#limitMs = limitAfter(clock.now() - startMs)
    }
  }

  async #open(): Promise<PrimarySession> {
    const session = await this.#findPrimary()
    const { client } = session
    this.#closeClients(client)
    if (!this.#primary.isKnown(session)) await this.#primary.recheck()
    this.#primary.adopt(session)
    this.#session = session
    client.on('error', () => this.#session === session && this.#fail())
    await this.#watch(client, this.#primary.prepare(session), this.#connectMs)
    return session
  }

  /** Asks all servers at once, so that those that do not answer cost little time. */
  async #findPrimary(): Promise<PrimarySession> {
    const { url, password, clock } = this.#primary
    const found: PrimarySession[] = []
    const attempts = url.servers.map(async (server) => found.push(await this.#connect(server, password)))
    await Promise.any(attempts).catch((error: AggregateError) => {
      const reasons = (error.errors as NodeJS.ErrnoException[]).map(
        ({ message, code }, at) => `${nameOf(url.servers[at]!)}: ${message || code}`,
      )
      throw new NoPrimaryError(reasons.join('; '), { cause: error })
    })
    const first = found[0]!
    if (this.#primary.isKnown(first)) return first
    let stop = (): void => {}
    const waited = new Promise<void>((resolve) => (stop = clock.every(secondPrimaryMs, resolve)))
    await Promise.race([Promise.allSettled(attempts), waited]).finally(stop)
    const second = found.find(({ identity }) => identity !== first.identity)
    if (second) throw twoPrimaries([first.name, second.name].sort().join(' and '))
    return first
  }

  async #connect(server: PostgresServer, password: string | undefined): Promise<PrimarySession> {
    const { url, clock } = this.#primary
    const { parameters } = url
    const seconds = Number(parameters.connect_timeout)
    // As in libpq, 0 means no limit, and 1 means 2.
    const givenMs = seconds > 0 ? Math.max(2, seconds) * 1000 : Infinity
    const limitMs = Number.isNaN(seconds) ? this.#connectMs : givenMs
    const watch = <T>(client: pg.Client, work: Promise<T>): Promise<T> => {
      const startMs = clock.now()
      this.#clients.add(client)
      return this.#watch(client, work, limitMs).catch((error: unknown) => {
        // With several servers, a silent one is usual during a failover, which a longer limit would delay.
        if (url.servers.length === 1) this.#connectMs = limitAfter(clock.now() - startMs)
        throw error
      })
    }
    const isWanted = (one: pg.Client): boolean => this.#clients.has(one)
    const client = await logIn({ server, parameters, password, watch, isWanted }).catch((error: unknown) =>
      throwWithConnectGrant(error, parameters.user, parameters.dbname),
    )
    client.setTypeParser(pg.types.builtins.INT8, Number)
    type Inspected = Omit<PrimarySession, 'client' | 'name' | 'isDirect'> & { isPrimary: boolean; pid: number }
    const { isPrimary, pid, ...facts } = (await watch(client, client.query<Inspected>(inspect))).rows[0]!
    if (!isPrimary) throw new Error('it is a standby, or read-only')
    // A pooler announces a process id of its own.
    const isDirect = pid === (client as { processID?: number }).processID
    if (isDirect) await watch(client, client.query(keepAlive))
    return { client, name: nameOf(server), isDirect, ...facts }
  }

  /** Rejects when the server is silent for too long, or when a commit is only on the primary. */
  #watch<T>(client: pg.Client, work: Promise<T>, limitMs: number): Promise<T> {
    const received = (): number => (client.connection.stream as Socket).bytesRead
    let stop: () => void
    return new Promise<T>((resolve, reject) => {
      // Unlike the time, ticks do not count while this process is blocked.
      let ticks = 0
      let bytes = received()
      stop = this.#primary.clock.every(tickMs, () => {
        ticks = received() === bytes ? ticks + 1 : 0
        bytes = received()
        if (ticks * tickMs < limitMs) return
        const message = `no response within ${Math.round(limitMs / 1000)} s`
        reject((client.connection.stream as Socket).connecting ? new Error(message) : new SilentServerError(message))
      })
      // This warning has no code of its own, and its text and severity are translated.
      client.on('notice', ({ file }) => {
        if (file === 'syncrep.c') reject(new Error('the wait for the synchronous standby was cancelled'))
      })
      work.then(resolve, reject)
    }).finally(() => {
      stop()
      client.removeAllListeners('notice')
    })
  }

  #fail(): void {
    if (this.#session) this.#primary.distrust()
    this.#session = undefined
    this.#closeClients()
  }

  #closeClients(except?: pg.Client): void {
    for (const client of this.#clients)
      if (client !== except && this.#clients.delete(client)) client.connection.stream.destroy()
  }
}

function limitAfter(tookMs: number): number {
  return Math.min(Math.max(silenceMs.least, 2 * tookMs), silenceMs.most)
}

function nameOf({ host, port }: PostgresServer): string {
  return `${host.includes(':') ? `[${host}]` : host || 'local socket'}:${port}`
}

function twoPrimaries(names: string): Error {
  return new Error(`there are two primaries, ${names}: stop one, or remove it from the URL`)
}
