import type { ReaderRow } from '../stream/reader-table.ts'

/** Up to format 9, a row of `known-readers` or `group-starts` is only its value. Such a row loses against every later change. */
export function rowWithoutTime(value: number | undefined): ReaderRow {
  return { value, changedMs: 0, node: '' }
}
