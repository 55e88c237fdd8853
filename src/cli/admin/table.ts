import type { Command } from 'commander'
import type { Io } from '../io.ts'
import { countText, table } from '../store/text.ts'
import { escapeControls } from '../terminal.ts'

/** Output flags. */
export interface ShowFlags {
  readonly json?: true
  /** Commander's name for `--no-headers`. */
  readonly headers: boolean
}

export function showFlags(command: Command): Command {
  return command.option('--json', 'print JSON').option('--no-headers', 'print no column names')
}

export interface Column<Row> {
  readonly head: string
  /** Value for pipes. */
  readonly plain: (row: Row) => string | number | boolean
  /** Text for terminals, if it is different. */
  readonly shown?: (row: Row) => string
  /** Aligned to the right, for numbers. */
  readonly right?: true
}

/** A column of numbers. @param text the number on a terminal */
export function numbers<Row>(head: string, plain: (row: Row) => number, text = countText): Column<Row> {
  return { head, plain, shown: (row) => text(plain(row)), right: true }
}

/** A table on a terminal; in a pipe a line for each row, with tabs. */
export function rowsText<Row>(rows: readonly Row[], columns: readonly Column<Row>[], flags: ShowFlags, io: Io): string {
  const heads = columns.map(({ head }) => head)
  if (io.stdout.isTTY) {
    const cells = rows.map((row) => columns.map(({ plain, shown }) => escapeControls(String((shown ?? plain)(row)))))
    const right = new Set(columns.flatMap((column, at) => (column.right ? [at] : [])))
    return table(flags.headers ? [heads, ...cells] : cells, right)
  }
  const lines = rows.map((row) => columns.map(({ plain }) => escapeControls(String(plain(row)))))
  return (flags.headers ? [heads, ...lines] : lines).map((line) => `${line.join('\t')}\n`).join('')
}
