// How a message or an element becomes a row in the text format of COPY.

import type { Expression } from '../../payloads/expressions/expression.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { portable } from '../../payloads/formats/portable.ts'
import { elementShape } from './default-table.ts'
import { extraCell, hasOnlyOtherFields } from './extra-column.ts'
import { noteNewFields } from './field-watcher.ts'
import { type FieldLayout, layoutOf } from './replaced-fields.ts'
import { copyLine } from './rows.ts'
import { type StoredFields, storedFields } from './stored-fields.ts'
import type { TargetTable } from './table.ts'
import type { UpsertKey } from './upsert.ts'
import { type Cell, type ColumnType, defaultShape, type RowShape, shapeOf } from './values.ts'

type Columns = ReadonlyMap<string, Expression>

/** The properties of a table that decide its rows. */
type RowTable = Pick<TargetTable, 'columns' | 'types' | 'key' | 'hasExtra' | 'isUnicode'>

export interface RowContent {
  readonly line: string
  /** Without the extra column, which has its own limits, and must not make a message too large. */
  readonly bytes: number
  /** For `ReplacedFields`. */
  readonly layout?: FieldLayout | undefined
}

const noFieldStored =
  'the payload has none of the fields that the columns read, so the row would lose its data. Correct columns, add the jsonb column godwit_extra, or skip such messages with when'
const anyType: ColumnType = { kind: 'unknown', isArray: false }

/** @param columns undefined: those of the default table @param each the expression whose elements become rows */
export function rowShape(columns: Columns | undefined, each: string | undefined): RowShape {
  return columns ? shapeOf(columns, each) : each === undefined ? defaultShape : elementShape
}

/** Whether the table would lose the value of a renamed field. */
export function losesFields({ hasExtra }: RowTable, { stored, needed = [] }: RowShape): boolean {
  return !hasExtra && stored !== undefined && needed.length > 0
}

/** @param table undefined in a preview */
export const rowConverter = portable(
  'rowConverter',
  (columns: Columns | undefined, each: string | undefined, table: RowTable | undefined, isPartitioned: boolean) => {
    const shape = rowShape(columns, each)
    const sources = Array.from(columns?.values() ?? [], ({ source }) => source)
    const watched: StoredFields = storedFields(sources, each)
    const types = table?.types ?? shape.columns.map(() => anyType)
    const stored = table?.hasExtra ? shape.stored : undefined
    // A table with a key has only the latest values, which the next message repairs.
    const unkept = table && !table.hasExtra && !table.key ? shape.stored : undefined
    const needed = table && losesFields(table, shape) ? shape.needed : undefined
    return (record: OutputRecord): RowContent => {
      const row = shape.row(record, types)
      if (record.note) noteNewFields(record, watched)
      if (unkept && shape.lacksPayload?.(row) === true && hasOnlyOtherFields(record, unkept))
        throw new RecordError(noFieldStored)
      const layout = needed && layoutOf(record, row, needed, watched)
      const extra = table && stored ? extraCell(record, stored, table.isUnicode) : null
      if (stored) row.push(extra)
      const line = copyLine(table?.key ? upsertRow(row, record, table, table.key, isPartitioned) : row)
      return { line, bytes: line.length - (extra === null ? 0 : copyLine([extra]).length), layout }
    }
  },
)

/** Appends a cell that tells why the message may be older than the stored row, if it can be. @throws RecordError */
function upsertRow(row: Cell[], record: OutputRecord, table: RowTable, key: UpsertKey, isPartitioned: boolean): Cell[] {
  const empty = key.refusesNull ? key.columns.find((at) => row[at] === null) : undefined
  if (empty !== undefined) throw new RecordError(`column ${table.columns[empty]} is part of the key, but has no value`)
  if (record.firstOffset !== undefined) return [...row, 'replayed']
  // With a time from the payload, one wrong value could keep out all later messages.
  return [...row, isPartitioned && key.age?.isArrivalTime ? 'partitioned' : null]
}
