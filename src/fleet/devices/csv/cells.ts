// What spreadsheets and exporting programs do to the text of a cell.

export interface CsvCell {
  readonly text: string
  readonly isQuoted: boolean
}

export interface CsvRow {
  /** A row with a line break in a cell has more lines. */
  readonly line: number
  readonly cells: readonly CsvCell[]
}

export const missingValue = 'represents a missing value: clear the cell'

/** Without the apostrophe that `csvRecord` puts before a formula. */
export function cellValue(text: string): string {
  return withoutTextFormula(text).replace(/^'(?='*(\s*[=+\-@＝＋－＠]|\t))/, '')
}

/** Programs export `="007"`, so that a spreadsheet keeps the zeros. */
export function withoutTextFormula(text: string): string {
  return /^="([^"]*)"$/.exec(text)?.[1] ?? text
}

/** What a spreadsheet or an editor has made of a value, so that it cannot be restored. */
export function damageOf(text: string): string | undefined {
  if (/^([(<[]?null[)>\]]?|\\N)$/i.test(text)) return missingValue
  const remedy = 'format the column as text, and enter the values again'
  if (/^-?\d+([.,]\d+)?e[+-]\d{2,3}$/i.test(text)) return `is a number that a spreadsheet has rounded: ${remedy}`
  if (/^(#(N\/A|NAME\?|(REF|VALUE|NUM|NULL|DIV\/0)!|#{2,})|Err:\d{3})$/.test(text))
    return `is a spreadsheet error value: ${remedy}`
  return text.includes('\ufffd') ? 'has a character that was lost in a conversion: enter it again' : undefined
}
