import { itemsPerStep, type Steps } from '../../base/util/steps.ts'

type ArrayElement = string | null

const charactersPerStep = 16_384

const escape = (text: string): string => text.replaceAll('\\', '\\\\').replaceAll('"', '\\"')

/** An element of an array. */
export const quoted = (cell: ArrayElement): string => (cell === null ? 'NULL' : `"${escape(cell)}"`)

/** The rows as the text of an array of two dimensions, in UTF-8. */
export function* arrayLiteral(rows: readonly (readonly ArrayElement[])[]): Steps<Buffer> {
  const lines: string[] = []
  for (const row of rows) {
    const cells: string[] = []
    for (const cell of row)
      cells.push(cell !== null && cell.length > charactersPerStep ? yield* quotedInSteps(cell) : quoted(cell))
    if (lines.push(`{${cells.join()}}`) % itemsPerStep === 0) yield
  }
  return Buffer.from(`{${lines.join()}}`)
}

function* quotedInSteps(cell: string): Steps<string> {
  const pieces: string[] = []
  for (let at = 0; at < cell.length; at += charactersPerStep) {
    pieces.push(escape(cell.slice(at, at + charactersPerStep)))
    yield
  }
  return `"${pieces.join('')}"`
}
