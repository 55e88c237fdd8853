// Rows and position commit together, and only if the stored position is still the one that this sink has seen. So neither a
// second writer nor a commit whose answer was lost inserts a message twice.

import type pg from 'pg'
import { isSameJson } from '../../base/util/compare.ts'
import type { Clock } from '../../base/host.ts'
import type { PostgresAccess } from '../../base/platform/postgres/primary.ts'
import type { SinkContext } from '../definition.ts'
import { convert, type ElementConversion, type Splitter } from '../../payloads/expressions/each.ts'
import type { Expression } from '../../payloads/expressions/expression.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import type { Batch, BatchEnd, OpenResult, Position, PositionQuery, SendResult, Sink } from '../sink.ts'
import type { ProposedTypes } from '../proposal/types.ts'
import type { NewField } from '../new-fields.ts'
import { readCoverage, recordCoverage } from './coverage.ts'
import { failureOf, isCausedByContent, isTooSlow, mayBeOfRow, reasonOf, summaryOf } from './failures.ts'
import { FieldWatcher } from './field-watcher.ts'
import { begin, insertRows } from './insert.ts'
import { type PooledConnection, PostgresPool } from './pool.ts'
import { movePosition, placeOf, positionsAt, positionsName, readPositions } from './positions.ts'
import { checkSchemaUse, type TableUse, throwIfDenied } from './rights.ts'
import { CopyRows } from './rows.ts'
import { lackingPartition } from './partitions.ts'
import { canConflict, prepareTable, type TargetTable } from './table.ts'
import { isOfContent, type MessageRows, rejectionOf, RowTrial } from './trial.ts'
import { inUpsertOrder } from './upsert.ts'
import type { RowShape } from './values.ts'
import { ReplacedFields } from './replaced-fields.ts'
import { losesFields, type RowContent, rowConverter, rowShape } from './row-content.ts'
import { finish, inSlices, type Steps, visitInSteps } from '../../base/util/steps.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'

export interface PostgresSinkSettings extends PostgresAccess {
  /** The name of the output. */
  readonly name: string
  /** The name of the table, after that of its schema if one is given. */
  readonly table: readonly string[]
  /** Undefined: the columns of the default table. */
  readonly columns: ReadonlyMap<string, Expression> | undefined
  readonly each?: Splitter | undefined
  readonly skipsConflicts: boolean
  readonly updatesConflicts?: boolean
}

/** The connections of all partitions of an output on a node. */
const maxConnections = 4
const batchCharacters = 2 ** 20
/** How long the server may be silent. The time to send a batch over a slow link is added. */
const silenceMs = 30_000
const slowLinkCharactersPerMs = 32
/** A dump can be restored without ending the connection. An idle output looks for that so often. */
const checkMs = 10_000
/** A larger message is not kept as `#lastTaken`. */
const maxKeptCharacters = 2 ** 16
const notNullViolation = '23502'
const positionChanged = 'the position in the database has changed'
const unorderedWarning =
  'onConflict: update can keep an older value if the messages of a row are in several partitions. Add a column with the expression time'

/** The time from `open` to `close`. */
interface SinkSession {
  readonly connection: PooledConnection
  readonly stream: string
  table: TargetTable | undefined
  position: Position | undefined
  /** A dump from before a change of the source differs only in these, until the new source has sent a batch. */
  readonly previousStreams: readonly string[]
  previousPositions: readonly Position[]
  /** Settles when all batches are answered. */
  answered: Promise<void>
  unanswered: number
  failures: number
  readonly stopChecks: () => void
}

/** The rows of a batch, and the offset, the number of rows and the time of each message. */
interface BatchRows {
  readonly rows: CopyRows
  readonly offsets: number[]
  readonly counts: number[]
  readonly arrivalsMs: number[]
  /** See `Coverage.replayed`. */
  readonly replayed: [offset: number, atMs: number][]
  /** The last small message. */
  sample: { readonly offset: number; readonly lines: readonly string[] } | undefined
}

export class PostgresSink implements Sink {
  /** The next batch is built while the database works. */
  readonly window = 2
  #keyWarning: string | undefined = undefined
  readonly #pool: PostgresPool
  readonly #buffer: SinkContext['buffer']
  readonly #settings: PostgresSinkSettings
  readonly #clock: Clock
  readonly #shape: RowShape
  /** Undefined: the default table stores whole payloads. */
  readonly #watcher: FieldWatcher | undefined
  readonly #proposeTypes: (() => Promise<ProposedTypes>) | undefined
  #session: SinkSession | undefined = undefined
  #replaced: ReplacedFields | undefined = undefined
  #converter:
    { table: TargetTable | undefined; isPartitioned: boolean; content: ReturnType<typeof rowConverter> } | undefined =
    undefined
  /** The latest message that the table has taken. Trying it again shows whether the table still takes any. */
  #lastTaken: { readonly table: TargetTable; message(): MessageRows } | undefined = undefined
  /** `RowFault.neededWrite` of the first message that has failed since the last commit. */
  #neededWrite = 0
  /** Failures in a row that a trial could not repeat. */
  #unexplained = 0

  /** @param proposeTypes for the SQL in messages */
  constructor(
    settings: PostgresSinkSettings,
    clock: Clock,
    buffer?: SinkContext['buffer'],
    proposeTypes?: () => Promise<ProposedTypes>,
  ) {
    this.#proposeTypes = proposeTypes
    this.#settings = settings
    this.#clock = clock
    this.#shape = rowShapeOf(settings)
    this.#watcher = settings.columns && new FieldWatcher(settings.columns, settings.each?.source, clock)
    this.#buffer = buffer
    // Transactions that update the same rows in different orders would deadlock.
    const newPool = (): PostgresPool =>
      new PostgresPool(settings, clock, settings.updatesConflicts ? 1 : maxConnections)
    this.#pool = buffer?.shared?.pool(newPool) ?? newPool()
  }

  get warning(): string | undefined {
    const key = this.#session?.table?.key
    return key && !key.age?.isArrivalTime && this.#buffer?.isPartitioned() ? unorderedWarning : this.#keyWarning
  }

  newFields(): NewField[] {
    return this.#watcher?.list() ?? []
  }

  continueAfter(previous: Sink): void {
    if (!(previous instanceof PostgresSink) || previous.#watcher === undefined) return
    const placeOfRows = ({ url, table }: PostgresSinkSettings): string => JSON.stringify([url, table])
    if (placeOfRows(previous.#settings) === placeOfRows(this.#settings)) this.#watcher?.continueAfter(previous.#watcher)
  }

  open(
    done: (result: OpenResult) => void,
    lost: (why: string) => void,
    stream: string,
    query: PositionQuery = {},
  ): void {
    const { unsettledPlace, previousStreams = [] } = query
    let connection: PooledConnection
    try {
      connection = this.#pool.acquire(() => {
        // A batch that is not answered reports the failure itself.
        if (this.#session === session && session.table && session.unanswered === 0)
          lost('the database connection has closed')
      })
    } catch (error) {
      // Variables such as PGSSLMODE are part of the URL.
      return done({ type: 'blocked', why: `to ${(error as Error).message}` })
    }
    const session: SinkSession = {
      connection,
      stream,
      table: undefined,
      position: undefined,
      answered: Promise.resolve(),
      unanswered: 0,
      failures: 0,
      previousStreams,
      previousPositions: [],
      stopChecks: this.#clock.every(checkMs, () => this.#check(session, lost)),
    }
    this.#session = session
    void this.#withGrants(session, silenceMs, async (client): Promise<OpenResult> => {
      const own = await this.#prepare(client)
      await this.#checkKey(client, own)
      const isOther = unsettledPlace !== undefined && unsettledPlace !== placeOf(connection.url, own.positions)
      const other = isOther ? await positionsAt(client, connection.url, unsettledPlace) : undefined
      const table = other === undefined ? own : { ...own, positions: other }
      const found = await this.#positions(client, table, session)
      const { name } = this.#settings
      const coverage = query.coverage && (await readCoverage(client, table.positions, name, stream, query.coverage))
      Object.assign(session, found, { table })
      return {
        type: 'open',
        place: placeOf(connection.url, table.positions),
        ...found,
        ...(coverage && { coverage }),
        isUnsettled: other !== undefined,
      }
    })
      .catch(failureOf)
      .then((result) => this.#session === session && done(result))
  }

  batch(): Batch {
    const shape = this.#shape
    const watcher = this.#watcher
    const { each } = this.#settings
    const table = this.#session?.table
    const rows = new CopyRows()
    const batch: BatchRows = { rows, offsets: [], counts: [], arrivalsMs: [], replayed: [], sample: undefined }
    const addRow = (line: string): void => rows.add(line)
    const replaced =
      table && losesFields(table, shape) ? (this.#replaced ??= new ReplacedFields(this.#buffer?.state)) : undefined
    const conversion: ElementConversion<RowContent> = {
      skipsDeletions: true,
      each,
      content: this.#converterFor(table),
      part: (content) => content,
      keep(parts, record) {
        const { offset } = record
        replaced?.check(record, parts)
        const lines = inUpsertOrder(
          parts.map(({ line }) => line),
          record,
          table?.key,
        )
        batch.offsets.push(offset)
        batch.arrivalsMs.push(record.atMs)
        batch.counts.push(lines.length)
        if (record.firstOffset !== undefined) batch.replayed.push([record.firstOffset, record.atMs])
        if (lines.reduce((sum, { length }) => sum + length, 0) <= maxKeptCharacters) batch.sample = { offset, lines }
        return lines.length === 1 ? addRow(lines[0]!) : visitInSteps(lines, lines.length, addRow)
      },
    }
    function* previewInSteps(): Steps<string[]> {
      const texts: string[] = []
      const cells = yield* rows.cells()
      yield* visitInSteps(cells, cells.length, (row) =>
        texts.push(toJson(Object.fromEntries(shape.columns.map(({ name }, at) => [name, row[at]!])))),
      )
      return texts
    }
    return {
      get isFull() {
        return rows.characters >= batchCharacters
      },
      add(record) {
        if (table) watcher?.observe(record, table.name)
        return convert(record, conversion)
      },
      send: (end, done) => this.#run(batch, (client, session) => this.#commit(client, session, batch, end), done),
      test: (done) => this.#run(batch, (client, session) => this.#test(client, session.table!, batch), done),
      preview: () => finish(previewInSteps()),
      previewInSteps,
    }
  }

  /** Making one parses the expressions again, which takes too long for each batch. */
  #converterFor(table: TargetTable | undefined): (record: OutputRecord) => RowContent {
    const { columns, each } = this.#settings
    const isPartitioned = this.#buffer?.isPartitioned() === true
    const known = this.#converter
    if (known && known.table === table && known.isPartitioned === isPartitioned) return known.content
    const content = rowConverter(columns, each?.source, table, isPartitioned)
    this.#converter = { table, isPartitioned, content }
    return content
  }

  fence(position: Position, done: (result: SendResult) => void): void {
    const session = this.#session!
    const move = movePosition(session.table!.positions, this.#settings.name, session.position, position)
    const failed = (error: pg.DatabaseError): SendResult =>
      error.code === notNullViolation ? { type: 'retry', why: positionChanged, isBroken: true } : failureOf(error)
    session.unanswered++
    void this.#withGrants(session, silenceMs, (client) => client.query(`${begin}; ${move}; commit`))
      .then((): SendResult => ({ type: 'confirmed' }), failed)
      .then((result) => this.#session === session && done(result))
  }

  close(): void {
    this.#session?.stopChecks()
    this.#session?.connection.release()
    this.#session = undefined
  }

  #check(session: SinkSession, lost: (why: string) => void): void {
    const { table, connection } = session
    if (table === undefined || session.unanswered > 0) return
    const isUnchanged = async (client: pg.Client): Promise<boolean> => {
      if (this.#keyWarning !== undefined) await this.#checkKey(client, table)
      const { position, previousPositions } = await this.#positions(client, table, session)
      return isSameJson(previousPositions, session.previousPositions) && isSamePosition(position, session.position)
    }
    void connection
      .run(({ client }) => isUnchanged(client), silenceMs)
      .then((isSame) => (isSame ? undefined : positionChanged), reasonOf)
      .then((why) => why !== undefined && this.#session === session && lost(why))
  }

  #run(
    { rows, offsets }: BatchRows,
    work: (client: pg.Client, session: SinkSession) => Promise<SendResult>,
    done: (result: SendResult) => void,
  ): void {
    const session = this.#session!
    const { failures } = session
    const limitMs = silenceMs + rows.characters / slowLinkCharactersPerMs
    const failed = (error: Error): SendResult => ({
      ...failureOf(error),
      ...(isTooSlow(error, offsets.length === 1) && { symptom: 'late' }),
    })
    session.unanswered++
    session.answered = session.answered.then(async () => {
      const isSkipped = session.failures !== failures
      const result: SendResult = isSkipped
        ? { type: 'retry', why: 'an earlier batch has failed' }
        : await this.#withGrants(session, limitMs, (client) => work(client, session)).catch(failed)
      session.unanswered--
      if (!isSkipped && result.type !== 'confirmed') session.failures++
      if (this.#session === session) done(result)
    })
  }

  /** Runs `work` on the connection. If a right is missing, the error has the `grant`. */
  #withGrants<T>(session: SinkSession, limitMs: number, work: (client: pg.Client) => Promise<T>): Promise<T> {
    return session.connection.run(async ({ client }) => {
      try {
        return await work(client)
      } catch (error) {
        await throwIfDenied(client, tableUseOf(this.#settings, session.table), error)
        throw error
      }
    }, limitMs)
  }

  async #commit(client: pg.Client, session: SinkSession, batch: BatchRows, end: BatchEnd): Promise<SendResult> {
    const { name, skipsConflicts } = this.#settings
    const table = session.table!
    const move = movePosition(table.positions, name, session.position, end)
    const coverage =
      end.coverage && recordCoverage(table.positions, name, end, { ...end.coverage, replayed: batch.replayed })
    const last = coverage ? `${move}; ${coverage}` : move
    try {
      await insertRows(client, { table, rows: batch.rows, skipsConflicts, last, clock: this.#clock })
    } catch (error) {
      if (!mayBeOfRow(error)) throw error
      // A missing right for a sequence or an update is reported within a row.
      await throwIfDenied(client, tableUseOf(this.#settings, table), error)
      await client.query('rollback')
      const result = error.table === positionsName ? undefined : await this.#judge(client, table, batch, error)
      // Good rows also fail if they are there already, or if the table was altered.
      const now = await this.#prepare(client)
      const { position } = await this.#positions(client, now, session)
      if (result === undefined || !isSamePosition(position, session.position))
        return { type: 'retry', why: positionChanged, isBroken: true }
      if (!isSameJson(now, table)) return { type: 'retry', why: `the table ${table.name} has changed`, isBroken: true }
      return result
    }
    session.position = end
    this.#unexplained = this.#neededWrite = 0
    const { sample } = batch
    if (sample !== undefined) this.#lastTaken = { table, message: () => messageOf(sample.offset, sample.lines) }
    return { type: 'confirmed' }
  }

  async #test(client: pg.Client, table: TargetTable, batch: BatchRows): Promise<SendResult> {
    const trial = new RowTrial(client, table, this.#settings.skipsConflicts, this.#clock)
    const found = await trial.findGood(await this.#messagesOf(batch), this.#neededWrite)
    if (found === undefined)
      return { type: 'retry', why: 'no later row fires the same triggers as the one that fails', symptom: 'refused' }
    if ('error' in found) return { type: 'retry', ...rejectionOf(found, table, this.#shape), symptom: 'refused' }
    this.#lastTaken = { table, message: () => found }
    return { type: 'confirmed' }
  }

  /** Finds out whether messages have caused an error, and which. */
  async #judge(client: pg.Client, table: TargetTable, batch: BatchRows, error: pg.DatabaseError): Promise<SendResult> {
    const reason = { why: reasonOf(error), summary: summaryOf(error) }
    const messages = await this.#messagesOf(batch)
    const arrivalsMs = new Map(batch.offsets.map((offset, at) => [offset, batch.arrivalsMs[at]!]))
    const target = { client, table, shape: this.#shape, arrivalsMs }
    if (!table.allowsPlpgsql) {
      // No trial is possible, so the code of the error decides, and the output splits the batch.
      const message = { offset: batch.offsets[0]!, rows: messages.flatMap(({ rows }) => rows) }
      const isBad = isCausedByContent(error) && (await lackingPartition(target, [{ error, message }])).size === 0
      return { type: isBad ? 'rejected' : 'blocked', ...reason }
    }
    const known = this.#lastTaken && isSameJson(this.#lastTaken.table, table) ? this.#lastTaken.message() : undefined
    const trial = new RowTrial(client, table, this.#settings.skipsConflicts, this.#clock)
    const { faults, bad, lacksOther } = await trial.findBad(messages, known)
    this.#neededWrite = faults[0]?.neededWrite ?? 0
    const unpartitioned = await lackingPartition(target, faults)
    const named = bad
      .filter(({ message }) => !unpartitioned.has(message))
      .map((fault) => rejectionOf(fault, table, this.#shape))
    if (named.length > 0) return { type: 'rejected', why: named[0]!.why, summary: named[0]!.summary, named }
    const [first] = faults
    if (first === undefined) {
      // The cause has passed, or is in the commit, or needs several rows.
      if (batch.offsets.length > 1) return { type: 'retry', ...reason, symptom: 'refused' }
      if (++this.#unexplained < 5) return { type: 'retry', ...reason }
      return { type: error.code?.startsWith('22') === true ? 'rejected' : 'blocked', ...reason }
    }
    const { why, summary } = rejectionOf(first, table, this.#shape)
    if (unpartitioned.size > 0) {
      const lacking = faults.find(({ message }) => unpartitioned.has(message))!
      return {
        type: 'blocked',
        why: rejectionOf(lacking, table, this.#shape).why,
        summary: `a partition is missing (SQLSTATE ${lacking.error.code})`,
      }
    }
    const isLikelyBad = lacksOther && isOfContent(first) && first.error.code?.startsWith('P0') !== true
    return { type: 'retry', why, summary, symptom: 'refused', isLikelyBad }
  }

  async #messagesOf({ rows, offsets, counts }: BatchRows): Promise<MessageRows[]> {
    const cells = await inSlices(rows.cells(), this.#clock)
    let end = 0
    return offsets.map((offset, at) => ({ offset, rows: cells.slice(end, (end += counts[at]!)) }))
  }

  async #prepare(client: pg.Client): Promise<TargetTable> {
    await checkSchemaUse(client, tableUseOf(this.#settings))
    const { table, skipsConflicts, updatesConflicts } = this.#settings
    const onConflict = updatesConflicts ? 'update' : skipsConflicts ? 'skip' : 'reject'
    return prepareTable(client, table, this.#shape, onConflict, this.#proposeTypes)
  }

  async #checkKey(client: pg.Client, table: TargetTable): Promise<void> {
    const lacksKey = this.#settings.skipsConflicts && !(await canConflict(client, table))
    this.#keyWarning = lacksKey
      ? `onConflict: skip stores duplicate rows, because they violate no unique key. Add one: alter table ${table.name} add unique (…)`
      : undefined
  }

  async #positions(
    client: pg.Client,
    { positions }: TargetTable,
    { stream, previousStreams }: SinkSession,
  ): Promise<Pick<SinkSession, 'position' | 'previousPositions'>> {
    const all = await readPositions(client, positions, this.#settings.name, [stream, ...previousStreams])
    return {
      position: all.find((one) => one.stream === stream),
      previousPositions: all.filter((one) => one.stream !== stream),
    }
  }
}

export function rowShapeOf({ columns, each }: PostgresSinkSettings): RowShape {
  return rowShape(columns, each?.source)
}

export function tableUseOf(settings: PostgresSinkSettings, table?: TargetTable): TableUse {
  const { table: path, updatesConflicts = false } = settings
  return { path, shape: rowShapeOf(settings), updatesConflicts, key: table?.key }
}

function messageOf(offset: number, lines: readonly string[]): MessageRows {
  const rows = new CopyRows()
  for (const line of lines) rows.add(line)
  return { offset, rows: finish(rows.cells()) }
}

function isSamePosition(one: Position | undefined, other: Position | undefined): boolean {
  return one?.generation === other?.generation && one?.offset === other?.offset && one?.atMs === other?.atMs
}
