import type pg from 'pg'
import { copyFrom } from '../../base/platform/postgres/copy.ts'
import { inSlices, type SliceClock } from '../../base/util/steps.ts'
import { arrayLiteral } from './array-literal.ts'
import { throwWithContext } from './failures.ts'
import type { CopyRows } from './rows.ts'
import type { TargetTable } from './table.ts'
import { inputOf, upsertRows } from './upsert.ts'
import type { Cell } from './values.ts'

// With synchronous_commit=off, a crash of the database would lose confirmed rows. Other values are the administrator's choice.
// The time limits keep abandoned sessions from accumulating behind a lock, and from holding one.
export const begin = `begin; set local lock_timeout = '10s'; set local idle_in_transaction_session_timeout = '30s';
  set local array_nulls = on;
  select set_config('synchronous_commit', 'on', true) where current_setting('synchronous_commit') = 'off'`

/** The protocol counts them in 16 bits, and some poolers take that as signed. */
const mostParameters = 32_767

interface RowInsertion {
  readonly table: TargetTable
  readonly rows: CopyRows
  readonly skipsConflicts: boolean
  /** The last statement of the transaction. It is sent with COMMIT, so a client that hangs never holds its locks. */
  readonly last: string
  readonly clock: SliceClock
}

/** Inserts the rows in one transaction. After an error, the caller rolls back. */
export async function insertRows(client: pg.Client, insertion: RowInsertion): Promise<void> {
  const { table, rows, skipsConflicts, last, clock } = insertion
  const target = `${table.name} (${table.columns.join()})`
  if (table.takesCopy && !skipsConflicts && !table.key)
    return copyFrom(client, `${begin}; copy ${target} from stdin; ${last}; commit`, rows.bytes())
  await client.query(begin)
  for (const group of rows.groups()) {
    const cells = await inSlices(group, clock)
    if (table.key) await upsertRows(client, table, table.key, await inSlices(arrayLiteral(cells), clock))
    else await insertCells(client, table, cells, skipsConflicts)
  }
  await client.query(`${last}; commit`)
}

export async function insertCells(
  client: pg.Client,
  table: TargetTable,
  cells: Cell[][],
  skipsConflicts: boolean,
): Promise<void> {
  const step = Math.floor(mostParameters / cells[0]!.length)
  for (let at = 0; at < cells.length; at += step) {
    const part = cells.slice(at, at + step)
    let count = 0
    const values = part.map((row) => `(${row.map((_, column) => inputOf(table, column, `$${++count}`)).join()})`).join()
    const insert = `insert into ${table.name} (${table.columns.join()}) values ${values}`
    await client
      .query(skipsConflicts ? `${insert} on conflict do nothing` : insert, part.flat())
      .catch(throwWithContext)
  }
}
