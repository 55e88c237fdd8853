import pg from 'pg'
import type { Clock } from '../host.ts'
import { ReplicaError } from './database.ts'
import { createTables, prepareSession } from './postgres-sql.ts'

export interface Server {
  /** Host and port, for messages. */
  readonly name: string
  /** Contains the password. */
  readonly url: string
}

const tickMs = 250
const connectMs = 3000
const callMs = { least: 3000, most: 48_000 }
/** SQLSTATEs: another node has created the tables at the same time. */
const alreadyCreated = new Set(['23505', '42P06', '42P07', '42710'])

/** Splits a URL with several hosts, which the driver does not read. @throws ReplicaError */
export function serversOf(text: string, password: string | undefined): Server[] {
  const [, user = '', hosts = '', rest = ''] =
    /^postgres(?:ql)?:\/\/([^/?#]*@)?([^/?#@]+)([/?][^@]*)?$/i.exec(text) ?? []
  return hosts.split(',').map((name) => {
    const single = `postgres://${user}${name}${rest}`
    if (name === '' || !URL.canParse(single))
      throw new ReplicaError(
        'replica.url must have the form postgres://USER@HOST:PORT/DATABASE, with special characters percent-encoded',
      )
    const url = new URL(single)
    if (password !== undefined) url.searchParams.set('password', password)
    if (name.startsWith('[')) url.searchParams.set('host', url.hostname.slice(1, -1))
    // Gives `sslmode` the meaning that it has for psql.
    url.searchParams.set('uselibpqcompat', 'true')
    return { name, url: url.href }
  })
}

/** A connection to the primary that runs one call at a time. After any fault, the next call looks for the primary again. */
export class PrimaryConnection {
  readonly #servers: readonly Server[]
  readonly #schema: string
  readonly #clock: Clock
  readonly #clients = new Set<pg.Client>()
  #primary: pg.Client | undefined = undefined
  #last: Promise<unknown> = Promise.resolve()
  /** Grows while calls exceed it, so that a large chunk also passes a slow link. */
  #limitMs = callMs.least
  #isClosed = false

  constructor(servers: readonly Server[], schema: string, clock: Clock) {
    this.#servers = servers
    this.#schema = schema
    this.#clock = clock
  }

  run<T>(work: (client: pg.Client) => Promise<T>, limitMs?: number): Promise<T> {
    const result = this.#last.then(() => this.#run(work, limitMs ?? this.#limitMs))
    this.#last = result.catch(() => this.#disconnect())
    return result
  }

  /** Calls that have not ended fail. */
  async close(): Promise<void> {
    this.#isClosed = true
    void this.#primary?.end()
    this.#disconnect()
    await this.#last
  }

  async #run<T>(work: (client: pg.Client) => Promise<T>, limitMs: number): Promise<T> {
    if (this.#isClosed) throw new Error('the connection to the database is closed')
    const client = (this.#primary ??= await this.#findPrimary())
    const startMs = this.#clock.now()
    try {
      return await this.#watch(client, limitMs, work(client))
    } finally {
      this.#limitMs = Math.min(Math.max(callMs.least, 2 * (this.#clock.now() - startMs)), callMs.most)
    }
  }

  /** Asks all servers at once, so that those that do not answer cost no time. */
  async #findPrimary(): Promise<pg.Client> {
    try {
      const primary = await Promise.any(this.#servers.map((server) => this.#connect(server)))
      this.#disconnect(primary)
      return primary
    } catch (fault) {
      const reasons = ((fault as AggregateError).errors as (Error & { code?: string })[]).map(
        ({ message, code }, at) => `${this.#servers[at]!.name}: ${message || code}`,
      )
      throw new Error(reasons.join('; '), { cause: fault })
    }
  }

  async #connect({ url }: Server): Promise<pg.Client> {
    const client = new pg.Client({ connectionString: url, fallback_application_name: 'godwit' })
    this.#clients.add(client)
    client.setTypeParser(pg.types.builtins.INT8, Number)
    client.on('error', () => {
      if (this.#primary === client) this.#disconnect()
    })
    await this.#watch(client, connectMs, this.#prepare(client))
    return client
  }

  async #prepare(client: pg.Client): Promise<void> {
    await client.connect()
    const { rows } = await client.query<Record<string, boolean>>(prepareSession, [this.#schema])
    const { isPrimary, hasSchema, hasTables } = rows[0]!
    if (!isPrimary) throw new Error('it is a standby, or read-only')
    if (hasTables) return
    // "if not exists" would need the right to create schemas even when there is one.
    const createSchema = hasSchema ? '' : `create schema ${pg.escapeIdentifier(this.#schema)};`
    try {
      await client.query(createSchema + createTables)
    } catch (fault) {
      if (!alreadyCreated.has((fault as pg.DatabaseError).code ?? '')) throw fault
    }
  }

  /** Rejects when the work takes too long, or when a commit is only on the primary. */
  #watch<T>(client: pg.Client, limitMs: number, work: Promise<T>): Promise<T> {
    let stop: () => void
    return new Promise<T>((resolve, reject) => {
      // Unlike the time, ticks do not count while this process is blocked.
      let ticks = 0
      stop = this.#clock.every(tickMs, () => {
        if (++ticks * tickMs >= limitMs) reject(new Error(`no answer within ${Math.round(limitMs / 1000)} s`))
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

  /** Does not wait for the servers, which may be unreachable. */
  #disconnect(except?: pg.Client): void {
    this.#primary = undefined
    for (const client of this.#clients)
      if (client !== except && this.#clients.delete(client)) client.connection.stream.destroy()
  }
}
