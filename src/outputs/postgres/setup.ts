// Checks or creates the table of an output that does not run yet, or adds its missing columns, on a connection of its own.

import pg from 'pg'
import type { Clock } from '../../base/host.ts'
import { PostgresPrimary } from '../../base/platform/postgres/primary.ts'
import { type TableReport, type TableRequest, TableRequestError } from './table-setup.ts'
import { planAddition } from './add-columns.ts'
import type { ColumnDefinition } from './alter-table.ts'
import { creationStatement } from './create-table.ts'
import { defaultKey } from './default-table.ts'
import { reasonOf, TableSetupError } from './failures.ts'
import { checkSchemaUse, ownerProblem, throwIfDenied } from './rights.ts'
import { type PostgresSinkSettings, rowShapeOf, tableUseOf } from './sink.ts'
import { accessProblem, typeProblem } from './table-check.ts'
import { existingTable } from './table.ts'
import { findKey } from './upsert.ts'
import type { RowShape } from './values.ts'

/** Also for a URL that sets no limit for connecting. */
const limitMs = 10_000
const begin = `begin; set local lock_timeout = '2s'; set local statement_timeout = '5s';
  set local idle_in_transaction_session_timeout = '10s'`
/** Another session may have created the table meanwhile. */
const nameIsTaken = /^(23505|42P07|42710)$/
const selectColumns = `select attname as name, format_type(atttypid, atttypmod) as type from pg_attribute
  where attrelid = coalesce(to_regclass($1), to_regclass(lower($1))) and attnum > 0 and not attisdropped order by attnum`

/** See `SetUpTable`. */
export async function setUpTable(
  settings: PostgresSinkSettings,
  request: TableRequest,
  clock: Clock,
): Promise<TableReport> {
  const shape = rowShapeOf(settings)
  const name = settings.table.map(pg.escapeIdentifier).join('.')
  const statement = creationStatement(name, shape, definitionsOf(shape, request), keyOf(settings, shape, request))
  const use = tableUseOf(settings)
  const work = async (client: pg.Client): Promise<TableReport> => {
    const read = async () => (await client.query<TableReport['columns'][number]>(selectColumns, [name])).rows
    await client.query(begin)
    await checkSchemaUse(client, use)
    const isMissing = (await read()).length === 0
    if (isMissing && !request.creates) return { exists: false, columns: [], statement }
    const create = async (): Promise<boolean> => {
      await client.query('savepoint creation')
      try {
        await client.query(statement)
        return true
      } catch (error) {
        await throwIfDenied(client, use, error)
        if (!(error instanceof pg.DatabaseError) || !nameIsTaken.test(error.code ?? '')) throw error
        await client.query('rollback to creation')
        if ((await read()).length === 0) throw error
        return false
      }
    }
    const isCreated = isMissing && (await create())
    const found = await read()
    // Without `columns`, a table that lacks those of the default table was made for something else.
    const addition = settings.columns && (await planAddition(client, name, definitionsOf(shape, request), found))
    if (addition) {
      const denial = await ownerProblem(client, addition.table, addition.statement)
      if (denial !== undefined) return { exists: true, columns: found, problem: denial }
      if (!request.addColumns) {
        const problem = await problemOf(client, name, settings, shape, found)
        const { missingColumns, statement } = addition
        return { exists: true, columns: found, problem, missingColumns, statement }
      }
      await client.query(addition.statement)
    }
    const columns = addition ? await read() : found
    const report = { exists: true, columns, problem: await problemOf(client, name, settings, shape, columns) }
    // A table that the output cannot use would stand in the way of the next attempt.
    if (isCreated && report.problem !== undefined) throw new Error(`nothing was created: ${report.problem}`)
    if (addition && report.problem !== undefined) throw new Error(`no column was added: ${report.problem}`)
    await client.query('commit')
    return report
  }
  const primary = new PostgresPrimary(settings, clock, () => Promise.resolve())
  let isLate = false
  const stop = clock.every(limitMs, () => {
    isLate = true
    void primary.close()
  })
  try {
    return await primary.connection().run(({ client }) => work(client), limitMs)
  } catch (error) {
    throw new Error(isLate ? `no response within ${limitMs / 1000} s` : reasonOf(error as Error), { cause: error })
  } finally {
    stop()
    await primary.close()
  }
}

function definitionsOf(shape: RowShape, { types = {} }: TableRequest): ColumnDefinition[] {
  const given = new Map(Object.entries(types))
  return shape.columns.map(({ name, definition }) => ({ name, definition: given.get(name) ?? definition }))
}

/** The columns of the primary key, as SQL. @throws TableRequestError */
function keyOf(settings: PostgresSinkSettings, shape: RowShape, request: TableRequest): string[] {
  const { types = {}, key = [] } = request
  for (const [field, names] of Object.entries({ types: Object.keys(types), key })) {
    const unknown = names.find((name) => !shape.columns.some((column) => column.name === name))
    if (unknown !== undefined) throw new TableRequestError(`${field}: ${JSON.stringify(unknown)} is not in columns`)
  }
  const fallback = settings.updatesConflicts ? defaultKey(shape) : undefined
  return key.length === 0 && fallback !== undefined ? [fallback] : key.map(pg.escapeIdentifier)
}

async function problemOf(
  client: pg.Client,
  name: string,
  settings: PostgresSinkSettings,
  shape: RowShape,
  columns: TableReport['columns'],
): Promise<string | undefined> {
  const { updatesConflicts = false, skipsConflicts } = settings
  try {
    const table = await existingTable(client, name, shape)
    const keyed = updatesConflicts ? { ...table, key: await findKey(client, table, shape) } : table
    return (await accessProblem(client, keyed, tableUseOf(settings), skipsConflicts)) ?? typeProblem(shape, columns)
  } catch (error) {
    if (error instanceof TableSetupError) return error.message
    throw error
  }
}
