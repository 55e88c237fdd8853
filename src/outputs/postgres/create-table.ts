import pg from 'pg'
import { type ColumnDefinition, extraColumn } from './alter-table.ts'
import type { RowShape } from './values.ts'

/**
 * The SQL that creates the table of an output. For an output with `columns`, it adds the extra column and an index on the time.
 * @param table quoted
 * @param columns those of the shape, with their types
 * @param key the columns of the primary key, as SQL
 */
export function creationStatement(
  table: string,
  shape: RowShape,
  columns: readonly ColumnDefinition[],
  key: readonly string[],
): string {
  const all = shape.stored ? [...columns, { name: extraColumn, definition: 'jsonb' }] : columns
  const parts = all.map(({ name, definition }) => `${pg.escapeIdentifier(name)} ${definition}`)
  if (key.length > 0) parts.push(`primary key (${key.join(', ')})`)
  const creation = `create table ${table} (${parts.join(', ')})`
  const time = timeColumn(shape, columns)
  return time === undefined || time === key[0] ? creation : `${creation}; create index on ${table} (${time})`
}

/** Quoted. Undefined: the table has none, or is the default table, whose types are fixed. */
function timeColumn(shape: RowShape, columns: readonly ColumnDefinition[]): string | undefined {
  const times = columns.filter(
    ({ definition }, at) => definition === 'timestamptz' && shape.columns[at]!.expression !== undefined,
  )
  const arrival = shape.columns.find(({ isArrivalTime }) => isArrivalTime)?.name
  const time = times.find(({ name }) => name === 'time') ?? times.find(({ name }) => name === arrival) ?? times[0]
  return time && pg.escapeIdentifier(time.name)
}
