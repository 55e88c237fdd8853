import { type Command, Option } from 'commander'
import { csvLine } from '../../admin/api/csv-text.ts'
import type { Io } from './io.ts'
import { table, widthOf } from './table.ts'
import { countText, escapeControls } from './text.ts'

/** Output flags. */
export interface ShowFlags {
  readonly json?: true
  readonly csv?: true
  /** Commander's name for `--no-headers`. */
  readonly headers: boolean
}

export function showFlags(command: Command): Command {
  return command.option('--json', 'print JSON').addOption(csvOption()).option('--no-headers', 'print no column names')
}

export function csvOption(): Option {
  return new Option('--csv', 'print CSV, for spreadsheets').conflicts('json')
}

/** Whether the output is for a person to read. */
export function isForScreen({ json, csv }: Omit<ShowFlags, 'headers'>, { stdout }: Io): boolean {
  return stdout.isTTY === true && !json && !csv
}

/** The name of a node for a person to read. A broker without a cluster reports the name `alone`. */
export function nodeText(node: string): string {
  return node === 'alone' ? 'this node' : escapeControls(node)
}

/** The name of a field stands for a column with its value: `tokenFile` has the head `TOKEN FILE`. */
export type Column<Row> = (keyof Row & string) | ColumnFormat<Row>

export function formatOf<Row>(column: Column<Row>): ColumnFormat<Row> {
  if (typeof column !== 'string') return column
  const plain = (row: Row): string => (row[column] ?? '') as string
  const head = column.replace(/[A-Z]/g, ' $&').toUpperCase()
  return column === 'node' ? { head, plain, shown: (row) => nodeText(plain(row)) } : { head, plain }
}

interface ColumnFormat<Row> {
  readonly head: string
  /** Value for pipes. */
  readonly plain: (row: Row) => string | number | boolean
  /** Text for terminals, if it is different. */
  readonly shown?: (row: Row) => string
  /** Aligned to the right, for numbers. */
  readonly right?: true
  /** Cut instead of wrapped when it is too long for the terminal. */
  readonly cut?: true
  /** Its words are never cut or split. */
  readonly whole?: true
}

/** A column of numbers, with `-` for a row without one. @param text the number on a terminal */
export function numbers<Row>(head: string, value: (row: Row) => number | undefined, text = countText): Column<Row> {
  const shown = (row: Row): string => (value(row) === undefined ? '-' : text(value(row)!))
  return { head, plain: (row) => value(row) ?? '-', shown, right: true }
}

/** A column of texts from clients, which a terminal shows shortened. */
export function shortened<Row>(head: string, text: (row: Row) => string | undefined): Column<Row> {
  return { head, plain: (row) => text(row) ?? '-', cut: true }
}

/** A column of IDs or names, which people copy from the terminal into the next command. */
export function identifiers<Row>(head: string, text: (row: Row) => string | undefined): Column<Row> {
  return { head, plain: (row) => text(row) ?? '-', whole: true }
}

/** Prints a line of JSON for each row, or `rowsText`. */
export function printRows<Row extends object>(
  rows: readonly Row[],
  columns: readonly Column<Row>[],
  flags: ShowFlags,
  io: Io,
): void {
  io.stdout.write(flags.json ? jsonLines(rows) : rowsText(rows, columns, flags, io))
}

/** Prints an answer of the admin API, which already has the version of its format. */
export function printJson(io: Io, answer: object): void {
  io.stdout.write(jsonLine(answer))
}

/** Prints a line of JSON with the version of the format. */
export function printRecord(io: Io, fields: object): void {
  io.stdout.write(jsonLines([fields]))
}

/** Items as NDJSON, each with the version of the format. */
export function jsonLines(items: readonly object[]): string {
  return items.map((item) => jsonLine({ schemaVersion: 1, ...item })).join('')
}

/** `JSON.stringify` leaves C1 controls as they are. The escapes are valid in JSON. */
export function jsonLine(value: object): string {
  return `${escapeControls(JSON.stringify(value))}\n`
}

/** A table on a terminal; in a pipe a line for each row, with tabs; or CSV. */
export function rowsText<Row>(rows: readonly Row[], given: readonly Column<Row>[], flags: ShowFlags, io: Io): string {
  const columns = given.map(formatOf)
  const heads = columns.map(({ head }) => head)
  if (flags.csv) {
    // A missing number is an empty cell, so that the column can be summed.
    const records = rows.map((row) =>
      columns.map(({ plain, right }) => (right && plain(row) === '-' ? '' : plain(row))),
    )
    return (flags.headers ? [heads, ...records] : records).map(csvLine).join('')
  }
  if (io.stdout.isTTY) {
    const cells = rows.map((row) => columns.map(({ plain, shown }) => escapeControls(String((shown ?? plain)(row)))))
    const having = (key: 'right' | 'cut' | 'whole'): Set<number> =>
      new Set(columns.flatMap((one, at) => (one[key] ? [at] : [])))
    const format = {
      width: widthOf(io.stdout),
      hasHeads: flags.headers,
      right: having('right'),
      cut: having('cut'),
      whole: having('whole'),
    }
    return table(flags.headers ? [heads, ...cells] : cells, format)
  }
  const lines = rows.map((row) => columns.map(({ plain }) => escapeControls(String(plain(row)))))
  return (flags.headers ? [heads, ...lines] : lines).map((line) => `${line.join('\t')}\n`).join('')
}

/** For rows that are a name and its value. The items of a list are separated by spaces. */
export function pairColumns(nameHead = '', valueHead = ''): Column<readonly [string, unknown]>[] {
  const plain = ([, value]: readonly [string, unknown]): string => [value].flat().join(' ')
  return [
    { head: nameHead, plain: ([name]) => name },
    { head: valueHead, plain, shown: (row) => (row[0] === 'node' ? nodeText(plain(row)) : plain(row)) },
  ]
}

export type FieldRow = readonly [field: string, value: string | undefined]

/** Prints a line for each field that has a value. */
export function printFields(io: Io, fields: readonly (readonly [field: string, value: unknown])[]): void {
  const rows = fields.filter(([, value]) => value !== undefined)
  io.stdout.write(rowsText(rows, pairColumns(), { headers: false }, io))
}
