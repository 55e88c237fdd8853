import pg from 'pg'
import type { Host } from '../../base/host.ts'
import { copyOut } from '../../base/platform/postgres/copy-out.ts'
import {
  type PostgresAccess,
  PostgresPrimary,
  type PostgresSession,
  type PrimaryConnection,
} from '../../base/platform/postgres/primary.ts'
import { PostgresUrlError } from '../../base/platform/postgres/url.ts'
import {
  type Chunk,
  type Claim,
  type Commit,
  type Copy,
  type CopyState,
  type Done,
  isLeased,
  type ReplicaDatabase,
  ReplicaError,
} from './database.ts'
import { throwWithGrants } from './postgres-rights.ts'
import * as sql from './postgres-sql.ts'

export interface PostgresSettings extends PostgresAccess {
  readonly schema: string
}

/** A setting with which the database can lose commits. */
export interface DatabaseWarning {
  readonly message: string
  readonly advice: string
}

const noSync: DatabaseWarning = {
  message: 'the database has fsync=off: a power failure there can destroy the replica',
  advice: 'set fsync=on in PostgreSQL',
}
const noStandby: DatabaseWarning = {
  message: 'the database has no synchronous standby: its failover can lose the newest commits',
  advice: 'set synchronous_standby_names, unless the storage of the database is replicated synchronously',
}

type StoredChunk = Chunk & { readonly commit: number }

/** A whole copy is deleted in one transaction. */
const removeMs = 600_000
const cleanRetryMs = 5000

/** The copies in PostgreSQL. Reads and deletions have connections of their own, so that no commit waits for them. */
export class PostgresDatabase implements ReplicaDatabase {
  readonly #host: Host
  /** Quoted. */
  readonly #schema: string
  readonly #schemaName: string
  readonly #primary: PostgresPrimary
  readonly #writer: PrimaryConnection
  readonly #reader: PrimaryConnection
  readonly #cleaner: PrimaryConnection
  /** Nodes that may have chunks of removed files. */
  readonly #toClean = new Set<string>()
  /** The earliest start of the next deletion; Infinity during one. */
  #cleanAtMs = -Infinity
  /** The session of the last claim or commit. */
  #writerSession: PostgresSession | undefined = undefined
  /** The holder for which that session has written. */
  #writerHolder: string | undefined = undefined
  /** Before the first write, it shows whether there is a pooler. */
  #newestSession: PostgresSession | undefined = undefined

  /** Connects at the first call. @throws ReplicaError when the URL is malformed */
  constructor(settings: PostgresSettings, host: Host) {
    this.#host = host
    this.#schema = pg.escapeIdentifier(settings.schema)
    this.#schemaName = settings.schema
    try {
      this.#primary = new PostgresPrimary(settings, host.clock, (session) => this.#prepare(session, settings.schema))
    } catch (error) {
      throw error instanceof PostgresUrlError ? new ReplicaError(`replica.url ${error.message}`) : error
    }
    this.#writer = this.#primary.connection()
    this.#reader = this.#primary.connection()
    this.#cleaner = this.#primary.connection()
  }

  get showsConnection(): boolean {
    return (this.#writerSession ?? this.#newestSession)?.isDirect === true
  }

  list(done: Done<readonly CopyState[]>): void {
    this.#reader
      .run(this.#transaction((client) => client.query<CopyState>(sql.list)))
      .then(({ rows }) => done(undefined, rows.map(withoutNull)), done)
  }

  read(node: string, done: Done<Copy | undefined>): void {
    this.#reader.run(this.#transaction((client) => readCopy(client, node))).then((copy) => done(undefined, copy), done)
  }

  claim(claim: Claim, done: Done<Copy | undefined>): void {
    this.#toClean.add(claim.node)
    const work = this.#transaction((client) => claimCopy(client, claim))
    this.#write(claim.holder, work).then((copy) => done(undefined, copy), done)
  }

  commit({ node, epoch, holder, commit, leaseMs, isCurrent, chunk, publish }: Commit, done: Done<boolean>): void {
    const { changed = [], removed = [], synced, history } = publish ?? {}
    const values = [
      node,
      epoch,
      holder,
      commit,
      leaseMs,
      isCurrent,
      synced,
      history && JSON.stringify(history),
      JSON.stringify(changed),
      removed,
      // The driver would copy the bytes again to make space for a value behind them.
      chunk?.file,
      chunk?.position,
      chunk?.bytes,
    ]
    const apply = (client: pg.Client): Promise<pg.QueryResult<{ isApplied: boolean }>> =>
      client.query(sql.commit(this.#schema), values)
    this.#write(holder, (session) =>
      session.isReadCommitted ? this.#withGrants(session.client, apply) : this.#transaction(apply)(session),
    ).then(({ rows }) => {
      if (removed.length > 0) this.#toClean.add(node)
      if (this.#toClean.has(node) && this.#host.clock.now() >= this.#cleanAtMs) void this.#clean(node)
      done(undefined, rows[0]!.isApplied)
    }, done)
  }

  recall(node: string, holder: string, done: Done<void>): void {
    const work = this.#transaction(async (client) => {
      await client.query(sql.limitIdleTime)
      await client.query(sql.recall, [node, holder])
    })
    this.#writer.run(work).then(() => done(undefined), done)
  }

  chunks(node: string, file: string, after: number, done: Done<readonly StoredChunk[]>): void {
    this.#reader
      .run(this.#transaction((client) => copyOut(client, sql.chunks(node, file, after))))
      .then((rows) => done(undefined, rows.map(chunkOf)), done)
  }

  /** Deletes a copy, even one that is in use. False: there was none. */
  remove(node: string, done: Done<boolean>): void {
    const work = this.#transaction((client) => removeCopy(client, node))
    this.#cleaner.run(work, removeMs).then((existed) => done(undefined, existed), done)
  }

  warnings(done: Done<readonly DatabaseWarning[]>): void {
    this.#reader
      .run(({ client }) => client.query<{ syncs: boolean; hasStandby: boolean }>(sql.durabilitySettings))
      .then(
        ({ rows: [row] }) => done(undefined, [row!.syncs ? [] : noSync, row!.hasStandby ? [] : noStandby].flat()),
        done,
      )
  }

  close(): Promise<void> {
    return this.#primary.close()
  }

  #write<T>(holder: string, work: (session: PostgresSession) => Promise<T>): Promise<T> {
    return this.#writer.run(async (session) => {
      const isShown = session === this.#writerSession && holder === this.#writerHolder
      if (!isShown && session.isDirect) await session.client.query(sql.showConnection, [holder])
      this.#writerSession = session
      this.#writerHolder = holder
      return work(session)
    })
  }

  #transaction<T>(work: (client: pg.Client) => Promise<T>): (session: PostgresSession) => Promise<T> {
    return async ({ client }) => {
      await client.query(sql.begin(this.#schema))
      const result = await this.#withGrants(client, work)
      await client.query('commit')
      return result
    }
  }

  #withGrants<T>(client: pg.Client, work: (client: pg.Client) => Promise<T>): Promise<T> {
    return work(client).catch((error: unknown) => throwWithGrants(client, this.#schemaName, error))
  }

  /** Creates what the schema lacks. */
  async #prepare(session: PostgresSession, name: string): Promise<void> {
    this.#newestSession = session
    const inspect = async (): Promise<Record<string, boolean>> =>
      (await session.client.query<Record<string, boolean>>(sql.inspectSchema, [name])).rows[0]!
    if ((await inspect()).hasHeads) return
    await this.#transaction(async (client) => {
      await client.query(sql.limitIdleTime)
      await client.query(sql.lockSchema, [name])
      await client.query(sql.limitLockTime)
      const { hasSchema, hasTables, hasHeads } = await inspect()
      // "if not exists" would need the right to create schemas even when there is one.
      if (!hasSchema) await client.query(`create schema ${this.#schema}`)
      if (!hasTables) await client.query(sql.createTables)
      if (!hasHeads) await client.query(sql.createHeads(this.#schema))
    })(session)
  }

  /** Deletes the chunks of removed files in short transactions. A table lists the files, so the next holder continues. */
  async #clean(node: string): Promise<void> {
    const query = async <Row extends object>(text: string, ...values: unknown[]): Promise<Row[]> =>
      (await this.#cleaner.run(this.#transaction((client) => client.query<Row>(text, [node, ...values])))).rows
    this.#cleanAtMs = Infinity
    try {
      while (this.#toClean.delete(node))
        for (const { file } of await query<{ file: string }>(sql.removedFiles))
          for (let after: number | null = 0; after !== null;)
            after = (await query<{ last: number | null }>(sql.deleteChunks, file, after))[0]!.last
      this.#cleanAtMs = -Infinity
    } catch (error) {
      this.#toClean.add(node)
      this.#cleanAtMs = this.#host.clock.now() + cleanRetryMs
      this.#host.log.debug({ node, err: (error as Error).message }, 'old replica data will be deleted later')
    }
  }
}

async function claimCopy(client: pg.Client, claim: Claim): Promise<Copy | undefined> {
  const { node, epoch, holder, folder, standIn, address, storeId, format, failsOver, leaseMs } = claim
  const values = [node, epoch, holder, folder, standIn, address, storeId, format, failsOver, leaseMs]
  await client.query(sql.limitIdleTime)
  await client.query(sql.lockCopy, [node])
  // Only statements that begin after the row is locked see the last commit of the previous holder.
  const before = await readCopy(client, node)
  if (standIn !== undefined && !claim.resumes && (!before?.isCurrent || isLeased(before, claim.finalCommit)))
    return undefined
  const text = epoch === 0 ? sql.claimNew : sql.claimExisting
  const [claimed] = (await client.query<{ published: number; commit: number }>(text, values)).rows
  if (claimed === undefined) return undefined
  if (before?.history) await client.query(sql.setHistory, [node, JSON.stringify(before.history)])
  if (claimed.commit > claimed.published) await client.query(sql.dropUnpublished, [node, claimed.published])
  return readCopy(client, node)
}

async function readCopy(client: pg.Client, node: string): Promise<Copy | undefined> {
  const [copy] = (await client.query<Copy>(sql.read, [node])).rows
  return copy && { ...withoutNull(copy), history: copy.history ?? undefined }
}

async function removeCopy(client: pg.Client, node: string): Promise<boolean> {
  const deleteFrom = (table: string): Promise<pg.QueryResult> =>
    client.query(`delete from ${table} where node = $1`, [node])
  if ((await deleteFrom('replica_copies')).rowCount === 0) return false
  for (const table of ['replica_files', 'replica_removed', 'replica_chunks']) await deleteFrom(table)
  return true
}

/** The fields of `sql.chunks`. */
function chunkOf(fields: readonly Buffer[]): StoredChunk {
  const [commit, position, bytes] = fields as [Buffer, Buffer, Buffer]
  return { commit: Number(commit.readBigInt64BE()), position: Number(position.readBigInt64BE()), bytes }
}

function withoutNull<Row extends CopyState>(row: Row): Row {
  return { ...row, standIn: row.standIn ?? undefined }
}
