// Finds the bad messages of a batch that has failed, in a transaction that is rolled back. So no row overtakes another, and the dead
// letters are durable before the position moves past them.
//
//   each message alone ─▶ a witness: a message that the table takes ─▶ the failed ones again ─▶ those that fail again are bad
//
// With `onConflict`, a row with a stored key fires other triggers than a new one. So the trial also notes how each row was written.

import pg from 'pg'
import type { SliceClock } from '../../util/steps.ts'
import { acrossTurns, joinList, once } from '../../expressions/pausable.ts'
import { arrayLiteral } from './array-literal.ts'
import { isCausedByContent, passingCodes } from './failures.ts'
import { begin } from './insert.ts'
import type { TargetTable } from './table.ts'
import { upsertClause, variableOf } from './upsert.ts'
import type { Cell } from './values.ts'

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
  /** The column whose type has refused the value. */
  readonly column: string | undefined
  /** What the row was about to do. */
  readonly write: number
  /** What a witness must have done; 0 if any will do. */
  readonly neededWrite: number
}

interface TrialRun {
  readonly faults: RowFault[]
  /** For each message that the table has taken. */
  readonly writes: number[]
}

export interface TrialResult {
  /** All that have failed at first. */
  readonly faults: readonly RowFault[]
  readonly bad: readonly RowFault[]
  /** No message was at hand that could show whether the table takes any. */
  readonly lacksWitness: boolean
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
]

/** The context of an error begins with the statement that has failed. Without this mark, it is one of a trigger or another function. */
const ownMark = '/* godwit */'
const duplicate = /^(23505|23P01)$/
/** These are checked before a duplicate key is found. Foreign keys and some triggers come later. */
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
   * @param neededWrite of the fault that needs a witness
   */
  findGood(messages: readonly MessageRows[], neededWrite: number): Promise<MessageRows | RowFault | undefined> {
    return this.#rolledBack(async () => {
      const { faults, writes } = await this.#insert(messages, neededWrite)
      const isFound = writes.some((write) => includes(write, neededWrite))
      return isFound ? messages[faults.length + writes.length - 1] : faults[0]
    })
  }

  /** @param known a message that the table has taken before; the witness if the batch has none */
  findBad(messages: readonly MessageRows[], known: MessageRows | undefined): Promise<TrialResult> {
    return this.#rolledBack(async () => {
      const { faults, writes } = await this.#insert(messages)
      const failed = new Set(faults.map(({ message }) => message))
      const good = messages.findLast((message) => !failed.has(message))
      const witness = good ?? known
      if (faults.length === 0) return { faults, bad: [], lacksWitness: false }
      const repeated = witness && (await this.#insert([witness]))
      const refusal = repeated?.faults[0]
      const written = good ? writes.reduce((all, write) => all | write) : (repeated?.writes[0] ?? 0)
      const isDuplicate = refusal !== undefined && (await this.#isDuplicate(refusal))
      const isTaken = witness !== undefined && refusal === undefined
      const isLater = witness !== undefined && witness.offset > messages.at(-1)!.offset
      const firstGood = messages.find((message) => !failed.has(message))
      const certain: RowFault[] = []
      const accused: MessageRows[] = []
      for (const fault of faults) {
        const { code = '' } = fault.error
        const { offset } = fault.message
        const isEarly = fault.column !== undefined || beforeDuplicate.test(code)
        const isComparable = includes(written, fault.neededWrite)
        // A type or a constraint has refused it between two rows that it has taken, so a second attempt would only cost time.
        if (good && firstGood!.offset < offset && offset < good.offset && isEarly && isComparable) {
          certain.push(fault)
          continue
        }
        // An earlier message shows less: a trigger may lack the table for a new month. And with `onConflict`, it meets its own row.
        const isAlike = includes(written, fault.write) || !(this.#table.hasAfterInsert || code === '23503')
        const isProved =
          good !== undefined
            ? (isTaken || isDuplicate) && isComparable
            : (isTaken &&
                isComparable &&
                (isLater || isEarly || code === '42501' || (isAlike && isOfContent(fault)))) ||
              (isDuplicate && isEarly)
        if (isProved || (await this.#isDuplicate(fault))) accused.push(fault.message)
      }
      const again = accused.length === 0 ? [] : (await this.#insert(accused)).faults
      const bad = [...certain, ...again].sort((one, other) => one.message.offset - other.message.offset)
      return { faults, bad, lacksWitness: witness === undefined }
    })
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
    const all = await acrossTurns(this.#clock, () => joinList(messages, encoded))
    // DO takes no parameters. With Base64, a character that the database lacks fails only its own message.
    await client.query(`select set_config('godwit.rows', $1, true) is null`, [all])
    const statements = `do ${pg.escapeLiteral(this.#block(lastWrite))}; ${selectFaults}`
    const [, { rows }] = (await client.query(statements)) as unknown as [unknown, pg.QueryResult<{ faults: Buffer }>]
    const [faults, writes] = JSON.parse(rows[0]!.faults.toString()) as [ReportedFault[], number[]]
    return { faults: faults.map((fault) => this.#faultOf(fault, messages)), writes }
  }

  #faultOf(reported: ReportedFault, messages: readonly MessageRows[]): RowFault {
    const [at, column, code, text, schema, table, constraint, write, isInFunction] = reported
    const { columns, key, hasAfterInsert } = this.#table
    const error = Object.assign(new pg.DatabaseError(text, 0, 'error'), { code, schema, table, constraint, where: '' })
    const mayBeOwnTrigger = column === null && isInFunction && (write === updates || hasAfterInsert)
    // A table of latest values may get no new key for years, so any written row counts against an error that names the content.
    const needsSame = mayBeOwnTrigger && (key ? !isCausedByContent(error) : this.#skipsConflicts)
    const name = column === null ? undefined : columns[column]!.slice(1, -1).replaceAll('""', '"')
    return { message: messages[at]!, error, column: name, write, neededWrite: needsSame ? write : 0 }
  }

  /** Statements that write the row in the variables. `found` then tells whether it was written. */
  #write(): string {
    const { name, columns, key, takesCopy } = this.#table
    // COPY writes identity columns too.
    const overriding = takesCopy && !key && !this.#skipsConflicts ? 'overriding system value' : ''
    const insert = `insert ${ownMark} into ${name} as stored (${columns.join()}) ${overriding}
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
            set ${ownMark} constraints all immediate; set constraints all deferred;
            godwit_writes := array_append(godwit_writes, godwit_written);
            ${lastWrite === undefined ? '' : `exit when godwit_written & ${lastWrite} = ${lastWrite};`}
          exception when others or assert_failure then
            if sqlstate ~ '${passingCodes.source}' then raise; end if;
            get stacked diagnostics godwit_schema = schema_name, godwit_table = table_name, godwit_name = constraint_name,
              godwit_context = pg_exception_context;
            godwit_faults := array_append(godwit_faults,
              json_build_array(godwit_at, godwit_column, sqlstate, left(sqlerrm, 301), godwit_schema, godwit_table, godwit_name,
                godwit_write, strpos(split_part(godwit_context, chr(10), 1), '${ownMark}') = 0));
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

function encoded({ rows }: MessageRows): string {
  const bytes = arrayLiteral(rows)
  return once(bytes.length, () => bytes.toString('base64'))
}
