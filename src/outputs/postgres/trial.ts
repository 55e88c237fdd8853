// Finds the bad messages of a batch that has failed, in a transaction that is rolled back. So no row overtakes another, and the dead
// letters are durable before the position moves past them.
//
// The rule is that of `Suspect`. This file decides which accepted row is comparable with a failed one.
//
//   each message alone ─▶ a message that the table takes ─▶ the failed messages again
//
// With `onConflict`, a row with a stored key fires other triggers than a new one. So the trial also records how each row was written.

import pg from 'pg'
import { inSlices, type SliceClock, type Steps } from '../../base/util/steps.ts'
import { proofs, Suspect } from '../bad-message.ts'
import type { Rejection } from '../sink.ts'
import { arrayLiteral } from './array-literal.ts'
import { conversionText, typeOfCell } from './conversion-text.ts'
import { isCausedByContent, passingCodes, reasonOf, summaryOf } from './failures.ts'
import { begin } from './insert.ts'
import type { TargetTable } from './table.ts'
import { upsertClause, variableOf } from './upsert.ts'
import type { Cell, RowShape } from './values.ts'

export interface MessageRows {
  readonly offset: number
  readonly rows: readonly (readonly Cell[])[]
}

/** Bits for what the rows of a message have done. A row that was left out has none. */
const inserts = 1
const updates = 2

export interface RowFault {
  readonly message: MessageRows
  readonly error: pg.DatabaseError
  /** The position of the column whose type has refused the value. */
  readonly column: number | undefined
  /** The start of that value. */
  readonly cell: Cell
  /** What the row was about to do. */
  readonly write: number
  /** What an accepted message must have done to be comparable; 0 if any will do. */
  readonly neededWrite: number
}

interface TrialRun {
  readonly faults: RowFault[]
  /** What the rows have done, for each message that the table has taken. */
  readonly writes: number[]
}

export interface TrialResult {
  /** All messages that have failed at first. */
  readonly faults: readonly RowFault[]
  readonly bad: readonly RowFault[]
  /** No message was at hand that could show whether the table takes any. */
  readonly lacksOther: boolean
}

type ReportedFault = [
  at: number,
  column: number | null,
  code: string,
  text: string,
  schema: string,
  table: string,
  name: string,
  write: number,
  isInFunction: boolean,
  cell: Cell,
]

/** The context of an error begins with the statement that has failed. Without this comment in it, the statement is one of a trigger or another function. */
const ownComment = '/* godwit */'
const duplicate = /^(23505|23P01)$/
/** The causes of these error codes are checked before a duplicate key is found. Foreign keys and some triggers come later. */
const beforeDuplicate = /^(22|23502|23514|23505|23P01|54)/
const keyColumns = `select attname from pg_index join pg_attribute on attrelid = indrelid and attnum = any (indkey)
  where indexrelid = to_regclass(format('%I.%I', $1::text, $2::text)) and indexprs is null`
/** As bytes: with SQL_ASCII, the text of an error may have a part of a character, which the server refuses to send. */
const selectFaults = `select convert_to(current_setting('godwit.faults'),
  case getdatabaseencoding() when 'SQL_ASCII' then 'SQL_ASCII' else 'UTF8' end) as faults`

export class RowTrial {
  readonly #client: pg.Client
  readonly #table: TargetTable
  readonly #skipsConflicts: boolean
  readonly #clock: SliceClock

  constructor(client: pg.Client, table: TargetTable, skipsConflicts: boolean, clock: SliceClock) {
    this.#clock = clock
    this.#client = client
    this.#table = table
    this.#skipsConflicts = skipsConflicts
  }

  /**
   * The first message that the table takes, or else the first fault, if there is one.
   * @param neededWrite of the fault with which the message is compared
   */
  findGood(messages: readonly MessageRows[], neededWrite: number): Promise<MessageRows | RowFault | undefined> {
    return this.#rolledBack(async () => {
      const { faults, writes } = await this.#insert(messages, neededWrite)
      const isFound = writes.some((write) => includes(write, neededWrite))
      return isFound ? messages[faults.length + writes.length - 1] : faults[0]
    })
  }

  /** @param known a message that the table has taken before. It is tried if the batch has no good message */
  findBad(messages: readonly MessageRows[], known: MessageRows | undefined): Promise<TrialResult> {
    return this.#rolledBack(async () => {
      const run = await this.#insert(messages)
      const { faults } = run
      if (faults.length === 0) return { faults, bad: [], lacksOther: false }
      const { takesOthers, lacksOther } = await this.#tryOther(messages, run, known)
      const suspects = new Map<MessageRows, Suspect>()
      const bad: RowFault[] = []
      for (let failed = faults; failed.length > 0;) {
        const again: MessageRows[] = []
        for (const fault of failed) {
          const suspect = suspects.getOrInsertComputed(fault.message, () => new Suspect())
          if (suspect.failed(proofs.refusal, this.#clock.now()) === 'bad') bad.push(fault)
          else if (takesOthers(fault) || (await this.#isDuplicate(fault))) {
            suspect.otherAccepted()
            again.push(fault.message)
          }
        }
        failed = again.length === 0 ? [] : (await this.#insert(again)).faults
      }
      return { faults, bad, lacksOther }
    })
  }

  /** Writes a good message after the failed ones. `takesOthers` tells whether the table has taken a row that is comparable with a fault. */
  async #tryOther(
    messages: readonly MessageRows[],
    { faults, writes }: TrialRun,
    known: MessageRows | undefined,
  ): Promise<{ takesOthers: (fault: RowFault) => boolean; lacksOther: boolean }> {
    const failed = new Set(faults.map(({ message }) => message))
    const good = messages.filter((message) => !failed.has(message))
    const other = good.at(-1) ?? known
    if (other === undefined) return { takesOthers: () => false, lacksOther: true }
    const [firstGood] = good
    const repeated = await this.#insert([other])
    const [refusal] = repeated.faults
    const isTaken = refusal === undefined
    const isDuplicate = !isTaken && (await this.#isDuplicate(refusal))
    const written = (firstGood ? writes : repeated.writes).reduce((all, write) => all | write, 0)
    const isLater = messages.every(({ offset }) => offset < other.offset)
    const takesOthers = (fault: RowFault): boolean => {
      const { code = '' } = fault.error
      const { offset } = fault.message
      const isEarly = fault.column !== undefined || beforeDuplicate.test(code)
      const isComparable = includes(written, fault.neededWrite)
      if (firstGood !== undefined) {
        const isBetweenGood = firstGood.offset < offset && offset < other.offset
        return isComparable && (isTaken || isDuplicate || (isEarly && isBetweenGood))
      }
      // An earlier message shows less: a trigger may lack the table for a new month. And with `onConflict`, it meets its own row.
      if (!isTaken) return isDuplicate && isEarly
      const isAlike = includes(written, fault.write) || !(this.#table.hasAfterInsert || code === '23503')
      return isComparable && (isLater || isEarly || code === '42501' || (isAlike && isOfContent(fault)))
    }
    return { takesOthers, lacksOther: false }
  }

  readonly #ownKeys = new Map<string, boolean>()

  /** The table has taken another row with the key of this message. Not so if a sequence gives the key, and is behind. */
  async #isDuplicate({ error: { code = '', schema, constraint } }: RowFault): Promise<boolean> {
    if (!duplicate.test(code)) return false
    const name = `${schema}.${constraint}`
    if (!this.#ownKeys.has(name)) {
      const { rows } = await this.#client.query<{ attname: string }>(keyColumns, [schema, constraint])
      const isFilled = ({ attname }: { attname: string }): boolean =>
        this.#table.columns.includes(pg.escapeIdentifier(attname))
      this.#ownKeys.set(name, rows.length === 0 || rows.some(isFilled))
    }
    return this.#ownKeys.get(name)!
  }

  /** After an error, the connection is closed. */
  async #rolledBack<T>(work: () => Promise<T>): Promise<T> {
    await this.#client.query(`${begin}; set constraints all deferred`)
    const result = await work()
    await this.#client.query('rollback')
    return result
  }

  /** @param lastWrite it stops after the first message that has done this */
  async #insert(messages: readonly MessageRows[], lastWrite?: number): Promise<TrialRun> {
    const client = this.#client
    const all = await inSlices(encoded(messages), this.#clock)
    // DO takes no parameters. With Base64, a character that the database lacks fails only its own message.
    await client.query(`select set_config('godwit.rows', $1, true) is null`, [all])
    const statements = `do ${pg.escapeLiteral(this.#block(lastWrite))}; ${selectFaults}`
    const [, { rows }] = (await client.query(statements)) as unknown as [unknown, pg.QueryResult<{ faults: Buffer }>]
    const [faults, writes] = JSON.parse(rows[0]!.faults.toString()) as [ReportedFault[], number[]]
    return { faults: faults.map((fault) => this.#faultOf(fault, messages)), writes }
  }

  #faultOf(reported: ReportedFault, messages: readonly MessageRows[]): RowFault {
    const [at, column, code, text, schema, table, constraint, write, isInFunction, cell] = reported
    const { key, hasAfterInsert } = this.#table
    const error = Object.assign(new pg.DatabaseError(text, 0, 'error'), { code, schema, table, constraint, where: '' })
    const mayBeOwnTrigger = column === null && isInFunction && (write === updates || hasAfterInsert)
    // A table of latest values may get no new key for years, so any written row counts against an error that names the content.
    const needsSame = mayBeOwnTrigger && (key ? !isCausedByContent(error) : this.#skipsConflicts)
    return {
      message: messages[at]!,
      error,
      column: column ?? undefined,
      cell,
      write,
      neededWrite: needsSame ? write : 0,
    }
  }

  /** Statements that write the row in the variables. `found` then tells whether it was written. */
  #write(): string {
    const { name, columns, key, takesCopy } = this.#table
    // COPY writes identity columns too.
    const overriding = takesCopy && !key && !this.#skipsConflicts ? 'overriding system value' : ''
    const insert = `insert ${ownComment} into ${name} as stored (${columns.join()}) ${overriding}
      values (${columns.map((_, at) => `godwit_${at}`).join()})`
    if (!key) return `${insert} ${this.#skipsConflicts ? 'on conflict do nothing' : ''};`
    // An error does not tell whether the row was new. The exception undoes what triggers have done in the first attempt.
    return `begin
        ${insert} on conflict (${key.columns.map((at) => columns[at]).join()}) do nothing;
        if not found then raise sqlstate 'GW001'; end if;
      exception when sqlstate 'GW001' then
        godwit_write := ${updates};
        ${insert} ${upsertClause(this.#table, key)};
      end;`
  }

  #block(lastWrite: number | undefined): string {
    const { columns } = this.#table
    // Nested, so that the handler knows the column.
    const variables = columns.map((_, at) => `godwit_column := ${at}; declare ${variableOf(this.#table, at)} begin`)
    return `#variable_conflict use_column
      declare godwit_message text; godwit_row text[]; godwit_at int := 0; godwit_column int; godwit_faults json[] := '{}';
        godwit_schema text; godwit_table text; godwit_name text; godwit_context text;
        godwit_write int; godwit_written int; godwit_writes int[] := '{}';
      begin
        foreach godwit_message in array string_to_array(current_setting('godwit.rows'), ',') loop
          begin
            godwit_column := null; godwit_write := ${inserts}; godwit_written := 0;
            foreach godwit_row slice 1 in array convert_from(decode(godwit_message, 'base64'), 'UTF8')::text[] loop
              godwit_write := ${inserts};
              ${variables.join(' ')}
              godwit_column := null;
              ${this.#write()}
              if found then godwit_written := godwit_written | godwit_write; end if;
              ${'end; '.repeat(columns.length)}
            end loop;
            -- As at a commit, deferred constraints are checked after the triggers of all rows.
            set ${ownComment} constraints all immediate; set constraints all deferred;
            godwit_writes := array_append(godwit_writes, godwit_written);
            ${lastWrite === undefined ? '' : `exit when godwit_written & ${lastWrite} = ${lastWrite};`}
          exception when others or assert_failure then
            if sqlstate ~ '${passingCodes.source}' then raise; end if;
            get stacked diagnostics godwit_schema = schema_name, godwit_table = table_name, godwit_name = constraint_name,
              godwit_context = pg_exception_context;
            godwit_faults := array_append(godwit_faults,
              json_build_array(godwit_at, godwit_column, sqlstate, left(sqlerrm, 301), godwit_schema, godwit_table, godwit_name,
                godwit_write, strpos(split_part(godwit_context, chr(10), 1), '${ownComment}') = 0,
                left(godwit_row[godwit_column + 1], 300)));
          end;
          godwit_at := godwit_at + 1;
        end loop;
        perform set_config('godwit.faults', json_build_array(godwit_faults, godwit_writes)::text, true);
      end`
  }
}

const includes = (writes: number, needed: number): boolean => (writes & needed) === needed

/** A hint only: a constraint or a trigger can refuse all rows. */
export function isOfContent({ error, column }: RowFault): boolean {
  return column !== undefined || isCausedByContent(error)
}

/** PostgreSQL names only the type that has refused a value. This adds the column, its expression and the type of the value. */
export function rejectionOf(
  { message, error, column, cell }: RowFault,
  table: TargetTable,
  shape: RowShape,
): Rejection {
  const { offset } = message
  const filled = column === undefined ? undefined : shape.columns[column]
  const type = column === undefined ? undefined : table.types[column]
  if (filled === undefined || type?.typeName === undefined)
    return { offset, why: reasonOf(error), summary: summaryOf(error) }
  const valueType = cell === null ? 'null' : typeOfCell(cell, type.isArray)
  const conversion = conversionText(filled.expression?.source ?? filled.name, valueType, type.typeName)
  const text = `column ${filled.name}: ${conversion}`
  return { offset, why: `${text}: ${reasonOf(error)}`, summary: `${text} (SQLSTATE ${error.code})` }
}

function* encoded(messages: readonly MessageRows[]): Steps<string> {
  const texts: string[] = []
  for (const { rows } of messages) {
    texts.push((yield* arrayLiteral(rows)).toString('base64'))
    yield
  }
  return texts.join()
}
