import { escapeControlsInLines } from './control-characters.ts'

// CSV files that the commands and the dashboard write. csv-stringify does not escape a formula after a space, and it leaves `'=1`
// as it is, so an import could not tell that password from an escaped `=1`.

/** A record of RFC 4180. Text that a spreadsheet would run as a formula gets `'` in front, and so does such text that has one. */
export function csvRecord(cells: readonly string[], lineEnd = '\r\n'): string {
  const fields = cells.map((text) => {
    const isFormula = /^'*(\s*[=+\-@＝＋－＠]|\t)/.test(text) && !/^-(\d+(\.\d+)?(e[+-]?\d+)?)?$/.test(text)
    // Spreadsheets may also split at semicolons and tabs.
    if (!isFormula && !/[",;\t\r\n]/.test(text)) return text
    return `"${isFormula ? "'" : ''}${text.replaceAll('"', '""')}"`
  })
  return `${fields.join(',')}${lineEnd}`
}

/** `csvRecord` with escaped control characters, because the text can end up in a terminal. */
export function csvLine(cells: readonly (string | number | boolean)[]): string {
  return csvRecord(cells.map((value) => String(value).replace(/[^\r]+|\r(?!\n)/g, escapeControlsInLines)))
}

/** Excel needs a byte order mark to read UTF-8. Many scripts do not expect one, so ASCII gets none. */
export function withByteOrderMark(text: string): string {
  return /\P{ASCII}/u.test(text) ? `\ufeff${text}` : text
}

export interface UserWithPassword {
  readonly name: string
  readonly password: string
  readonly tenant?: string | undefined
  readonly groups?: readonly string[] | undefined
}

/** The file with the generated passwords of an import, which can be imported itself. @param lineEnd that of the platform */
export function passwordsCsv(users: readonly UserWithPassword[], lineEnd: string): string {
  const columns = (['name', 'password', 'tenant', 'groups'] as const).filter((key) => users.some((user) => user[key]))
  const text = [columns, ...users.map((user) => columns.map((key) => String(user[key] ?? '')))]
    .map((cells) => csvRecord(cells, lineEnd))
    .join('')
  return withByteOrderMark(text)
}
