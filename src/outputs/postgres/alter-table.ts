// The dashboard shows the same statement that the broker runs, so this file imports nothing.

/** If a table has this column with the type `jsonb`, it gets the fields that no other column takes. */
export const extraColumn = 'godwit_extra'

export interface ColumnDefinition {
  readonly name: string
  /** The type, as SQL. */
  readonly definition: string
}

/** It has `if not exists`, because another session may add the same column at the same time. @param table quoted */
export function addColumnsStatement(table: string, columns: readonly ColumnDefinition[]): string {
  const parts = columns.map(
    ({ name, definition }) => `add column if not exists "${name.replaceAll('"', '""')}" ${definition}`,
  )
  return `alter table ${table} ${parts.join(', ')}`
}
