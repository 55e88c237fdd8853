import { Buffer } from 'node:buffer'
import { copyOfText } from '../../payloads/expressions/payload-text.ts'
import { RecordError } from '../../payloads/expressions/record.ts'
import type { Cell } from './values.ts'
import type { Steps } from '../../base/util/steps.ts'

/** Text is moved out of the heap at this size. Keeping a whole batch there makes garbage collection a third of the work. */
const pieceCharacters = 8192
const groupBytes = 65_536
const stepBytes = 16_384
/** With its escapes, a row must fit into a string of V8. */
const rowCharacters = 250 * 2 ** 20

const special = /[\\\n\r\t]/

function escape(text: string): string {
  if (!special.test(text)) return text
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('\r', '\\r').replaceAll('\t', '\\t')
}

/** @throws RecordError */
export function copyLine(row: readonly Cell[]): string {
  let line = ''
  for (let at = 0; at < row.length; at++) {
    const cell = row[at] ?? null
    if (line.length + (cell?.length ?? 0) > rowCharacters)
      throw new RecordError('the row is larger than 250 MiB as text')
    line += cell === null ? '\\N' : escape(cell)
    line += at === row.length - 1 ? '\n' : '\t'
  }
  return line
}

/** The rows of a batch, in the text format of COPY. */
export class CopyRows {
  characters = 0
  readonly #pieces: Buffer[] = []
  #text = ''

  /** @param line from `copyLine` */
  add(line: string): void {
    const long = line.length < pieceCharacters ? undefined : Buffer.from(line)
    this.characters += line.length
    if (long === undefined) {
      this.#text += copyOfText(line)
      if (this.#text.length < pieceCharacters) return
    }
    if (this.#text !== '') this.#pieces.push(Buffer.from(this.#text))
    if (long !== undefined) this.#pieces.push(long)
    this.#text = ''
  }

  bytes(): Buffer {
    return Buffer.concat([...this.#pieces, Buffer.from(this.#text)])
  }

  cells(): Steps<Cell[][]> {
    return takeCells(this.bytes())
  }

  /** The cells in groups of rows, which are small unless a row is large. */
  *groups(): Generator<Steps<Cell[][]>> {
    const pieces = this.#text === '' ? this.#pieces : [...this.#pieces, Buffer.from(this.#text)]
    for (let at = 0; at < pieces.length;) {
      const start = at
      for (let bytes = 0; at < pieces.length && bytes < groupBytes; at++) bytes += pieces[at]!.length
      yield takeCells(Buffer.concat(pieces.slice(start, at)))
    }
  }
}

/** Removes the escapes in place, because a pattern is slow for a text that has millions of them. */
function* takeCells(bytes: Buffer): Steps<Cell[][]> {
  const rows: Cell[][] = []
  let row: Cell[] = []
  let isNull = false
  for (let at = 0, start = 0, end = 0, count = 1; at < bytes.length; at++, count++) {
    if (count % stepBytes === 0) yield
    const byte = bytes[at]!
    if (byte === 0x5c) {
      const letter = bytes[++at]!
      isNull = letter === 0x4e
      bytes[end++] = letter === 0x6e ? 0x0a : letter === 0x72 ? 0x0d : letter === 0x74 ? 0x09 : letter
    } else if (byte !== 0x09 && byte !== 0x0a) bytes[end++] = byte
    else {
      row.push(isNull ? null : bytes.toString('utf8', start, end))
      start = end
      isNull = false
      if (byte === 0x09) continue
      rows.push(row)
      row = []
    }
  }
  return rows
}
