import { Buffer } from 'node:buffer'
import type { Cell } from './values.ts'

/** The rows as the text of an array of two dimensions, in UTF-8. */
export function arrayLiteral(rows: readonly (readonly Cell[])[]): Buffer {
  const pieces: Uint8Array[] = []
  let text = '{'
  for (const [number, row] of rows.entries()) {
    text += number === 0 ? '{' : ',{'
    for (const [at, cell] of row.entries()) {
      if (at > 0) text += ','
      if (cell === null || !/["\\]/.test(cell)) text += cell === null ? 'NULL' : `"${cell}"`
      else {
        pieces.push(Buffer.from(`${text}"`), escaped(Buffer.from(cell)))
        text = '"'
      }
    }
    text += '}'
  }
  return Buffer.concat([...pieces, Buffer.from(`${text}}`)])
}

/** A pattern would be slow for a text with millions of escapes. */
function escaped(bytes: Buffer): Buffer {
  const result = Buffer.allocUnsafe(2 * bytes.length)
  let end = 0
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]!
    if (byte === 0x22 || byte === 0x5c) result[end++] = 0x5c
    result[end++] = byte
  }
  return result.subarray(0, end)
}
