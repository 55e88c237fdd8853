// `onConflict: update`. One INSERT cannot change a row twice, and only PostgreSQL knows which keys are equal, such as 7 and 07. So a
// loop in the server writes the rows one by one, in their order.

import pg from 'pg'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import { TableSetupError } from './failures.ts'
import type { TargetTable } from './table.ts'
import type { RowShape } from './values.ts'

/** The numbers are positions in `TargetTable.columns`. */
export interface UpsertKey {
  readonly columns: readonly number[]
  /** Each NULL would be a key of its own. */
  readonly refusesNull: boolean
  /** The column that tells whether a stored row is newer than a replayed dead letter, or than a message of another partition. */
  readonly age: { readonly column: number; readonly isArrivalTime: boolean } | undefined
}

interface CatalogKey {
  readonly names: string[]
  readonly isPrimary: boolean
  readonly equatesNulls: boolean
}

// ON CONFLICT cannot use a deferrable constraint. `indnullsnotdistinct` exists from version 15 on.
const catalogKeys = `
  select indisprimary as "isPrimary", coalesce((to_jsonb(i) ->> 'indnullsnotdistinct')::boolean, false) as "equatesNulls",
    array(select attname::text from pg_attribute
      where attrelid = indrelid and attnum = any ((indkey::int2[])[0:indnkeyatts - 1]) order by attnum) as names
  from pg_index i
  where indrelid = $1::regclass and indisunique and indisvalid and indimmediate and indpred is null and indexprs is null
  order by indexrelid`

/** The primary key if the output fills it, or else the only unique key that it fills. @throws TableSetupError */
export async function findKey(client: pg.Client, table: TargetTable, shape: RowShape): Promise<UpsertKey> {
  const { rows } = await client.query<CatalogKey>(catalogKeys, [table.name])
  const placesOf = ({ names }: CatalogKey): number[] =>
    names.map((name) => table.columns.indexOf(pg.escapeIdentifier(name)))
  const filled = rows.filter((key) => !placesOf(key).includes(-1))
  const distinct = [...new Set(filled.map(({ names }) => `(${names.join(', ')})`))]
  const key = filled.find(({ isPrimary }) => isPrimary) ?? (distinct.length === 1 ? filled[0] : undefined)
  if (key === undefined)
    throw new TableSetupError(
      distinct.length > 1
        ? `onConflict: update cannot choose among the keys ${distinct.join(' and ')} of ${table.name}: make one the primary key`
        : `onConflict: update needs a primary key or unique constraint of ${table.name} on some of the columns ` +
            `${table.columns.join(', ')}, neither partial nor deferrable. Add one: alter table ${table.name} add unique (…)`,
    )
  const columns = placesOf(key)
  const others = [...table.columns.keys()].filter((at) => !columns.includes(at) && !table.types[at]!.isArray)
  const arrival = others.find((at) => shape.columns[at]?.isArrivalTime)
  const times = others.filter((at) => table.types[at]!.kind === 'time')
  const column = arrival ?? (times.length === 1 ? times[0] : undefined)
  const age = column === undefined ? undefined : { column, isArrivalTime: column === arrival }
  return { columns, refusesNull: !key.equatesNulls, age }
}

/** The rows of one message. Of replayed rows with one key and arrival time, the first that is written stays. */
export function inUpsertOrder(lines: string[], record: OutputRecord, key: UpsertKey | undefined): string[] {
  return key?.age?.isArrivalTime && record.firstOffset !== undefined ? lines.toReversed() : lines
}

/** The expression for a column's text. Only COPY itself reads 5 as minutes for `interval minute`; a cast reads seconds and rounds. */
export function inputOf({ intervalModifiers, types }: TargetTable, at: number, text: string): string {
  if (intervalModifiers[at] === null) return text
  const input = `(${text}::text::cstring, 'interval'::regtype, ${intervalModifiers[at]})`
  return types[at]!.isArray ? `array_in${input}::text::interval[]` : `interval_in${input}`
}

/** Declares the variable `godwit_AT` with the value of a column from the array `godwit_row`. */
export function variableOf(table: TargetTable, at: number): string {
  const { quotedName, columns, composites } = table
  // Unlike a cast, an assignment refuses a text that is too long. But PL/pgSQL assigns no text to a variable of a composite type.
  const cast = composites[at] === null ? '' : `::${composites[at]}`
  return `godwit_${at} ${quotedName}.${columns[at]}%type := ${inputOf(table, at, `godwit_row[${at + 1}]`)}${cast};`
}

/** For an INSERT with the alias `stored`, in a block with the array `godwit_row` from `upsertRow`. */
export function upsertClause({ columns }: TargetTable, key: UpsertKey): string {
  const changes = columns.flatMap((column, at) => (key.columns.includes(at) ? [] : `${column} = excluded.${column}`))
  // Other messages are not compared, because a clock may have been set back.
  const age = key.age && columns[key.age.column]!
  const isNewer = `stored.${age} is null or stored.${age} ${key.age?.isArrivalTime ? '<' : '<='} excluded.${age}`
  const order = `godwit_row[${columns.length + 1}]`
  const isTied = `${order} = 'partitioned' and stored.${age} = excluded.${age}`
  const condition = age === undefined ? '' : `where ${order} is null or ${isNewer} or (${isTied})`
  return `on conflict (${key.columns.map((at) => columns[at]).join()})
    do ${changes.length === 0 ? 'nothing' : `update set ${changes.join()} ${condition}`}`
}

/** @param rows the array literal of rows from `upsertRow` */
export async function upsertRows(client: pg.Client, table: TargetTable, key: UpsertKey, rows: Buffer): Promise<void> {
  const { name, columns } = table
  const variables = columns.map((_, at) => variableOf(table, at))
  const block = `declare godwit_row text[]; begin
    foreach godwit_row slice 1 in array current_setting('godwit.rows')::text[] loop
      declare ${variables.join(' ')} begin
        insert into ${name} as stored (${columns.join()}) values (${columns.map((_, at) => `godwit_${at}`).join()})
        ${upsertClause(table, key)};
      end;
    end loop; end`
  // DO takes no parameters.
  await client.query(`select set_config('godwit.rows', $1, true) is null`, [rows])
  await client.query(`do ${pg.escapeLiteral(`#variable_conflict use_column\n${block}`)}`)
}
