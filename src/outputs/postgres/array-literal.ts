import { Buffer } from 'node:buffer'
import type { Cell } from './values.ts'

/** The rows as the text of an array of two dimensions, in UTF-8. */
export function arrayLiteral(rows: readonly (readonly Cell[])[]): Buffer {
  return Buffer.from(`{${rows.map((row) => `{${row.map(elementOf).join()}}`).join()}}`)
}

function elementOf(cell: Cell): string {
  if (cell === null) return 'NULL'
  if (!/["\\]/.test(cell)) return `"${cell}"`
  // A pattern would be slow for a text with millions of escapes.
  const bytes = Buffer.from(cell)
  const escaped = Buffer.allocUnsafe(2 * bytes.length)
  let end = 0
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]!
    if (byte === 0x22 || byte === 0x5c) escaped[end++] = 0x5c
    escaped[end++] = byte
  }
  return `"${escaped.toString('utf8', 0, end)}"`
}
