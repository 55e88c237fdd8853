// Rows and position commit together, and only if the stored position is still the one that this sink has seen. So neither a
// second writer nor a commit whose answer was lost inserts a message twice.

import type pg from 'pg'
import type { Clock } from '../../host.ts'
import { type PostgresAccess, PostgresPrimary, type PrimaryConnection } from '../../platform/postgres/primary.ts'
import { convert, type Splitter } from '../each.ts'
import type { Expression } from '../expression.ts'
import { type Batch, type OpenResult, type OutputRecord, type Position, type SendResult, type Sink } from '../sink.ts'
import { elementShape } from './default-table.ts'
import { failureOf, isCausedByContent, reasonOf } from './failures.ts'
import { insertRows } from './insert.ts'
import { movePosition, placeOf, positionsName, readPosition } from './positions.ts'
import { copyLine, CopyRows } from './rows.ts'
import { partitionKey, prepareTable, type TargetTable } from './table.ts'
import { inUpsertOrder, upsertRow } from './upsert.ts'
import { type ColumnType, defaultShape, type RowShape, shapeOf } from './values.ts'

export interface PostgresSinkSettings extends PostgresAccess {
  /** Of the output. */
  readonly name: string
  /** The name of the table, after that of its schema if one is given. */
  readonly table: readonly string[]
  /** Undefined: those of the default table. */
  readonly columns: ReadonlyMap<string, Expression> | undefined
  readonly each?: Splitter | undefined
  readonly skipsConflicts: boolean
  readonly updatesConflicts?: boolean
}

const batchCharacters = 2 ** 20
/** How long the server may be silent. The time to send a batch over a slow link is added. */
const silenceMs = 30_000
const slowLinkCharactersPerMs = 32
/** A dump can be restored without ending the connection. An idle output looks for that so often. */
const checkMs = 10_000
const anyType: ColumnType = { kind: 'other', isArray: false }

/** The time from `open` to `close`. */
interface SinkSession {
  readonly primary: PostgresPrimary
  readonly connection: PrimaryConnection
  readonly stream: string
  table: TargetTable | undefined
  position: Position | undefined
  /** Settles when all batches are answered. */
  answered: Promise<void>
  unanswered: number
  failures: number
  readonly stopChecks: () => void
}

export class PostgresSink implements Sink {
  /** The next batch is built while the database works. */
  readonly window = 2
  readonly #settings: PostgresSinkSettings
  readonly #clock: Clock
  readonly #shape: RowShape
  #session: SinkSession | undefined = undefined

  constructor(settings: PostgresSinkSettings, clock: Clock) {
    this.#settings = settings
    this.#clock = clock
    this.#shape = settings.columns ? shapeOf(settings.columns) : settings.each ? elementShape : defaultShape
  }

  open(done: (result: OpenResult) => void, lost: (why: string) => void, stream: string): void {
    let primary: PostgresPrimary
    try {
      primary = new PostgresPrimary(this.#settings, this.#clock, ({ client }) => {
        client.once('end', () => {
          // A batch that is not answered reports the failure itself.
          if (this.#session === session && session.table && session.unanswered === 0)
            lost('the connection to the database has ended')
        })
        return Promise.resolve()
      })
    } catch (error) {
      // Variables such as PGSSLMODE are part of the URL.
      return done({ type: 'blocked', why: `to ${(error as Error).message}` })
    }
    const session: SinkSession = {
      ...{ primary, connection: primary.connection(), stream, table: undefined, position: undefined },
      ...{ answered: Promise.resolve(), unanswered: 0, failures: 0 },
      stopChecks: this.#clock.every(checkMs, () => this.#check(session, lost)),
    }
    this.#session = session
    void session.connection
      .run(({ client }) => this.#inspect(client, stream), silenceMs)
      .then((found): OpenResult => {
        Object.assign(session, found)
        return { type: 'open', place: placeOf(primary.url, found.table.positions), position: found.position }
      }, failureOf)
      .then((result) => this.#session === session && done(result))
  }

  batch(): Batch {
    const shape = this.#shape
    const { each } = this.#settings
    const table = this.#session?.table
    const types = table?.types ?? shape.columns.map(() => anyType)
    const rows = new CopyRows()
    const part = (record: OutputRecord): string => {
      const row = shape.row(record, types)
      return copyLine(table?.key ? upsertRow(row, record, table, table.key) : row)
    }
    return {
      get isFull() {
        return rows.characters >= batchCharacters
      },
      add: (record) =>
        convert(record, {
          each,
          part,
          sizeOf: (line) => line.length,
          keep: (lines) => inUpsertOrder(lines, record, table?.key).forEach((line) => rows.add(line)),
        }),
      send: (end, done) => this.#send(rows, end, silenceMs + rows.characters / slowLinkCharactersPerMs, done),
      preview: () =>
        rows
          .cells()
          .map((row) => JSON.stringify(Object.fromEntries(shape.columns.map(({ name }, at) => [name, row[at]])))),
    }
  }

  close(): void {
    this.#session?.stopChecks()
    void this.#session?.primary.close()
    this.#session = undefined
  }

  #check(session: SinkSession, lost: (why: string) => void): void {
    const { table, stream, connection } = session
    if (table === undefined || session.unanswered > 0) return
    const isUnchanged = async (client: pg.Client): Promise<boolean> =>
      isSamePosition(await readPosition(client, table.positions, this.#settings.name, stream), session.position)
    void connection
      .run(({ client }) => isUnchanged(client), silenceMs)
      .then((isSame) => (isSame ? undefined : 'the position in the database has changed'), reasonOf)
      .then((why) => why !== undefined && this.#session === session && lost(why))
  }

  #send(rows: CopyRows, end: Position, limitMs: number, done: (result: SendResult) => void): void {
    const session = this.#session!
    const { failures, connection } = session
    session.unanswered++
    session.answered = session.answered.then(async () => {
      const isSkipped = session.failures !== failures
      const result: SendResult = isSkipped
        ? { type: 'retry', why: 'an earlier batch has failed' }
        : await connection.run(({ client }) => this.#commit(client, session, rows, end), limitMs).catch(failureOf)
      session.unanswered--
      if (!isSkipped && result.type !== 'confirmed') session.failures++
      if (this.#session === session) done(result)
    })
  }

  async #commit(client: pg.Client, session: SinkSession, rows: CopyRows, end: Position): Promise<SendResult> {
    const { name, skipsConflicts } = this.#settings
    const table = session.table!
    const last = movePosition(table.positions, name, session.position, end)
    try {
      await insertRows(client, { table, rows, skipsConflicts, last })
      session.position = end
      return { type: 'confirmed' }
    } catch (error) {
      if (!isCausedByContent(error)) throw error
      await client.query('rollback')
      // Good rows also fail if they are there already, or if the table was altered.
      const now = await this.#inspect(client, session.stream)
      if (error.table === positionsName || !isSamePosition(now.position, session.position))
        return { type: 'retry', why: 'the position in the database has changed', isBroken: true }
      if (JSON.stringify(now.table) !== JSON.stringify(table))
        return { type: 'retry', why: `the table ${table.name} has changed`, isBroken: true }
      const why = reasonOf(error)
      if (await this.#lacksPartition(client, table, error))
        return { type: 'blocked', why, summary: `a partition is missing (SQLSTATE ${error.code})` }
      return { type: 'rejected', why }
    }
  }

  /** Whether a partition is missing that any message would need, such as that for a new month. */
  async #lacksPartition(client: pg.Client, { columns }: TargetTable, error: pg.DatabaseError): Promise<boolean> {
    if (error.routine !== 'ExecFindPartition') return false
    const key = await partitionKey(client, error.schema ?? '', error.table ?? '')
    return this.#shape.columns.every(({ isArrivalTime }, at) => isArrivalTime || !key.includes(columns[at]!))
  }

  async #inspect(client: pg.Client, stream: string): Promise<{ table: TargetTable; position: Position | undefined }> {
    const table = await prepareTable(
      client,
      this.#settings.table,
      this.#shape,
      this.#settings.updatesConflicts === true,
    )
    return { table, position: await readPosition(client, table.positions, this.#settings.name, stream) }
  }
}

function isSamePosition(one: Position | undefined, other: Position | undefined): boolean {
  return one?.generation === other?.generation && one?.offset === other?.offset && one?.atMs === other?.atMs
}
