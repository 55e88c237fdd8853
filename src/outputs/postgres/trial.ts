// Finds the bad messages of a batch that has failed, in a transaction that is rolled back. So no row overtakes another, and the dead
// letters are durable before the position moves past them.
//
//   each message alone ─▶ a witness: a message that the table takes ─▶ the failed ones again ─▶ those that fail again are bad

import pg from 'pg'
import { acrossTurns, joinList, once, type TurnClock } from '../pausable.ts'
import { arrayLiteral } from './array-literal.ts'
import { isCausedByContent, passingCodes } from './failures.ts'
import { begin } from './insert.ts'
import type { TargetTable } from './table.ts'
import { upsertClause } from './upsert.ts'
import type { Cell } from './values.ts'

export interface MessageRows {
  readonly offset: number
  readonly rows: readonly (readonly Cell[])[]
}

export interface RowFault {
  readonly message: MessageRows
  readonly error: pg.DatabaseError
  /** The column whose type has refused the value. */
  readonly column: string | undefined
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
]

const duplicate = /^(23505|23P01)$/
/** These are checked before a duplicate key is found. Foreign keys and some triggers come later. */
const beforeDuplicate = /^(22|23502|23514|23505|23P01|54)/
const keyColumns = `select attname from pg_index join pg_attribute on attrelid = indrelid and attnum = any (indkey)
  where indexrelid = to_regclass(format('%I.%I', $1::text, $2::text)) and indexprs is null`

export class RowTrial {
  readonly #client: pg.Client
  readonly #table: TargetTable
  readonly #skipsConflicts: boolean
  readonly #clock: TurnClock | undefined

  constructor(client: pg.Client, table: TargetTable, skipsConflicts: boolean, clock?: TurnClock) {
    this.#clock = clock
    this.#client = client
    this.#table = table
    this.#skipsConflicts = skipsConflicts
  }

  /** The first message that the table takes, or else the first fault. */
  findGood(messages: readonly MessageRows[]): Promise<MessageRows | RowFault> {
    return this.#rolledBack(async () => {
      const faults = await this.#insert(messages, true)
      return messages[faults.length] ?? faults[0]!
    })
  }

  /** @param known a message that the table has taken before; the witness if the batch has none */
  findBad(messages: readonly MessageRows[], known: MessageRows | undefined): Promise<TrialResult> {
    return this.#rolledBack(async () => {
      const faults = await this.#insert(messages, false)
      const failed = new Set(faults.map(({ message }) => message))
      const good = messages.findLast((message) => !failed.has(message))
      const witness = good ?? known
      if (faults.length === 0) return { faults, bad: [], lacksWitness: false }
      const [refusal] = witness === undefined ? [] : await this.#insert([witness], false)
      const isDuplicate = refusal !== undefined && (await this.#isDuplicate(refusal))
      const isTaken = witness !== undefined && refusal === undefined
      const isLater = witness !== undefined && witness.offset > messages.at(-1)!.offset
      const firstGood = messages.find((message) => !failed.has(message))
      const certain: RowFault[] = []
      const accused: MessageRows[] = []
      for (const fault of faults) {
        const { code = '' } = fault.error
        const { offset } = fault.message
        // A type or a constraint has refused it between two rows that it has taken, so a second attempt would only cost time.
        if (
          good &&
          firstGood!.offset < offset &&
          offset < good.offset &&
          (fault.column !== undefined || beforeDuplicate.test(code))
        ) {
          certain.push(fault)
          continue
        }
        // An earlier message shows less: a trigger may lack the table for a new month.
        const isProved =
          good !== undefined
            ? isTaken || isDuplicate
            : (isTaken && (isLater || isOfContent(fault) || code === '42501')) ||
              (isDuplicate && (fault.column !== undefined || beforeDuplicate.test(code)))
        if (isProved || (await this.#isDuplicate(fault))) accused.push(fault.message)
      }
      const again = accused.length === 0 ? [] : await this.#insert(accused, false)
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
    await this.#client.query(`${begin}; set constraints all immediate`)
    const result = await work()
    await this.#client.query('rollback')
    return result
  }

  async #insert(messages: readonly MessageRows[], stopsAtGood: boolean): Promise<RowFault[]> {
    const client = this.#client
    const all = await acrossTurns(this.#clock, () => joinList(messages, encoded))
    // DO takes no parameters. With Base64, a character that the database lacks fails only its own message.
    await client.query(`select set_config('godwit.rows', $1, true) is null`, [all])
    const statements = `do ${pg.escapeLiteral(this.#block(stopsAtGood))}; select current_setting('godwit.faults') as faults`
    const [, { rows }] = (await client.query(statements)) as unknown as [unknown, pg.QueryResult<{ faults: string }>]
    return (JSON.parse(rows[0]!.faults) as ReportedFault[]).map(
      ([at, column, code, text, schema, table, constraint]) => ({
        message: messages[at]!,
        error: Object.assign(new pg.DatabaseError(text, 0, 'error'), { code, schema, table, constraint, where: '' }),
        column: column === null ? undefined : this.#table.columns[column]!.slice(1, -1).replaceAll('""', '"'),
      }),
    )
  }

  #block(stopsAtGood: boolean): string {
    const { name, columns, key, takesCopy } = this.#table
    const conflict = key ? upsertClause(this.#table, key) : this.#skipsConflicts ? 'on conflict do nothing' : ''
    // COPY writes identity columns too.
    const overriding = takesCopy && conflict === '' ? 'overriding system value' : ''
    // Nested, so that the handler knows the column. Unlike a cast, an assignment refuses a text that is too long.
    const variables = columns.map(
      (column, at) =>
        `godwit_column := ${at}; declare godwit_${at} ${name}.${column}%type := godwit_row[${at + 1}]; begin`,
    )
    return `#variable_conflict use_column
      declare godwit_message text; godwit_row text[]; godwit_at int := 0; godwit_column int; godwit_faults json[] := '{}';
        godwit_schema text; godwit_table text; godwit_name text;
      begin
        foreach godwit_message in array string_to_array(current_setting('godwit.rows'), ',') loop
          begin
            godwit_column := null;
            foreach godwit_row slice 1 in array convert_from(decode(godwit_message, 'base64'), 'UTF8')::text[] loop
              ${variables.join(' ')}
              godwit_column := null;
              insert into ${name} as stored (${columns.join()}) ${overriding}
                values (${columns.map((_, at) => `godwit_${at}`).join()}) ${conflict};
              ${'end; '.repeat(columns.length)}
            end loop;
            exit when ${stopsAtGood};
          exception when others or assert_failure then
            if sqlstate ~ '${passingCodes.source}' then raise; end if;
            get stacked diagnostics godwit_schema = schema_name, godwit_table = table_name, godwit_name = constraint_name;
            godwit_faults := array_append(godwit_faults,
              json_build_array(godwit_at, godwit_column, sqlstate, left(sqlerrm, 301), godwit_schema, godwit_table, godwit_name));
          end;
          godwit_at := godwit_at + 1;
        end loop;
        perform set_config('godwit.faults', array_to_json(godwit_faults)::text, true);
      end`
  }
}

/** A hint only: a constraint or a trigger can refuse all rows. */
export function isOfContent({ error, column }: RowFault): boolean {
  return column !== undefined || isCausedByContent(error)
}

function encoded({ rows }: MessageRows): string {
  const bytes = arrayLiteral(rows)
  return once(bytes.length, () => bytes.toString('base64'))
}
