import type pg from 'pg'
import type { Host } from '../host.ts'
import type { Chunk, Claim, Commit, Copy, CopyState, Done, ReplicaDatabase } from './database.ts'
import { PrimaryConnection, serversOf } from './postgres-connection.ts'
import * as sql from './postgres-sql.ts'

export interface PostgresSettings {
  readonly url: string
  readonly password?: string | undefined
  readonly schema: string
}

type StoredChunk = Chunk & { readonly commit: number }

/** A whole copy is deleted in one transaction. */
const removeMs = 600_000
const cleanRetryMs = 5000

/** The copies in PostgreSQL. Reads and deletions have connections of their own, so that no commit waits for them. */
export class PostgresDatabase implements ReplicaDatabase {
  readonly #host: Host
  readonly #writer: PrimaryConnection
  readonly #reader: PrimaryConnection
  readonly #cleaner: PrimaryConnection
  /** Nodes that may have chunks of removed files. */
  readonly #toClean = new Set<string>()
  /** The earliest start of the next deletion; Infinity during one. */
  #cleanAtMs = -Infinity

  /** Connects at the first call. @throws ReplicaError when the URL is malformed */
  constructor({ url, password, schema }: PostgresSettings, host: Host) {
    const servers = serversOf(url, password)
    this.#host = host
    this.#writer = new PrimaryConnection(servers, schema, host.clock)
    this.#reader = new PrimaryConnection(servers, schema, host.clock)
    this.#cleaner = new PrimaryConnection(servers, schema, host.clock)
  }

  list(done: Done<readonly CopyState[]>): void {
    this.#reader
      .run((client) => client.query<CopyState>(sql.list))
      .then(({ rows }) => done(undefined, rows.map(withoutNull)), done)
  }

  read(node: string, done: Done<Copy | undefined>): void {
    this.#reader.run((client) => readCopy(client, node)).then((copy) => done(undefined, copy), done)
  }

  claim(claim: Claim, done: Done<Copy | undefined>): void {
    this.#toClean.add(claim.node)
    this.#writer.run(transaction((client) => claimCopy(client, claim))).then((copy) => done(undefined, copy), done)
  }

  commit({ node, epoch, holder, commit, leaseMs, isCurrent, chunk, publish }: Commit, done: Done<boolean>): void {
    const { changed = [], removed = [], synced } = publish ?? {}
    const values = [
      ...[node, epoch, holder, commit, leaseMs, isCurrent],
      ...[synced, JSON.stringify(changed), removed],
      // The driver would copy the bytes again to make room for a value behind them.
      ...[chunk?.file, chunk?.position, chunk?.bytes],
    ]
    this.#writer
      .run((client) => client.query({ name: 'commit', text: sql.commit, values }))
      .then(({ rowCount }) => {
        if (removed.length > 0) this.#toClean.add(node)
        if (this.#toClean.has(node) && this.#host.clock.now() >= this.#cleanAtMs) void this.#clean(node)
        done(undefined, rowCount === 1)
      }, done)
  }

  chunks(node: string, file: string, after: number, done: Done<readonly StoredChunk[]>): void {
    this.#reader
      .run((client) => client.query<StoredChunk>(sql.chunks, [node, file, after]))
      .then(({ rows }) => done(undefined, rows), done)
  }

  /** Deletes a copy, even one that is in use. False: there was none. */
  remove(node: string, done: Done<boolean>): void {
    const work = transaction((client) => removeCopy(client, node))
    this.#cleaner.run(work, removeMs).then((existed) => done(undefined, existed), done)
  }

  async close(): Promise<void> {
    await Promise.all([this.#writer.close(), this.#reader.close(), this.#cleaner.close()])
  }

  /** Deletes the chunks of removed files in short transactions. A table lists the files, so the next holder continues. */
  async #clean(node: string): Promise<void> {
    const query = async <Row extends object>(text: string, ...values: unknown[]): Promise<Row[]> =>
      (await this.#cleaner.run((client) => client.query<Row>(text, [node, ...values]))).rows
    this.#cleanAtMs = Infinity
    try {
      while (this.#toClean.delete(node))
        for (const { file } of await query<{ file: string }>(sql.removedFiles))
          for (let after: number | null = 0; after !== null;)
            after = (await query<{ last: number | null }>(sql.deleteChunks, file, after))[0]!.last
      this.#cleanAtMs = -Infinity
    } catch (fault) {
      this.#toClean.add(node)
      this.#cleanAtMs = this.#host.clock.now() + cleanRetryMs
      this.#host.log.debug({ node, err: (fault as Error).message }, 'old data of the replica is deleted later')
    }
  }
}

/** A fault closes the connection, which rolls back. */
function transaction<T>(work: (client: pg.Client) => Promise<T>): typeof work {
  return async (client) => {
    await client.query('begin')
    const result = await work(client)
    await client.query('commit')
    return result
  }
}

async function claimCopy(client: pg.Client, claim: Claim): Promise<Copy | undefined> {
  const { node, epoch, holder, folder, standIn, address, storeId, format, failsOver, leaseMs } = claim
  const values = [node, epoch, holder, folder, standIn, address, storeId, format, failsOver, leaseMs]
  const text = epoch === 0 ? sql.claimNew : sql.claimExisting
  const [claimed] = (await client.query<{ published: number; commit: number }>(text, values)).rows
  if (claimed === undefined) return undefined
  // Only statements that begin after the row is locked see the last commit of the previous holder.
  if (claimed.commit > claimed.published) await client.query(sql.dropUnpublished, [node, claimed.published])
  return readCopy(client, node)
}

async function readCopy(client: pg.Client, node: string): Promise<Copy | undefined> {
  return (await client.query<Copy>(sql.read, [node])).rows.map(withoutNull)[0]
}

async function removeCopy(client: pg.Client, node: string): Promise<boolean> {
  const deleteFrom = (table: string): Promise<pg.QueryResult> =>
    client.query(`delete from ${table} where node = $1`, [node])
  if ((await deleteFrom('replica_copies')).rowCount === 0) return false
  for (const table of ['replica_files', 'replica_removed', 'replica_chunks']) await deleteFrom(table)
  return true
}

function withoutNull<Row extends CopyState>(row: Row): Row {
  return { ...row, standIn: row.standIn ?? undefined }
}
