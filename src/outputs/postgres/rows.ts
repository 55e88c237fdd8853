import { Buffer } from 'node:buffer'
import { RecordError } from '../sink.ts'
import type { Cell } from './values.ts'

/** Text is moved out of the heap at this size. Keeping a whole batch there makes garbage collection a third of the work. */
const pieceCharacters = 8192
/** With its escapes, a row must fit into a string of V8. */
const rowCharacters = 250 * 2 ** 20

const special = /[\\\n\r\t]/
const specials = new RegExp(special, 'g')
const escaped: Readonly<Record<string, string>> = { '\\': '\\\\', '\n': '\\n', '\r': '\\r', '\t': '\\t' }
const unescaped = Object.fromEntries(Object.entries(escaped).map(([character, escape]) => [escape, character]))

/** @throws RecordError */
export function copyLine(row: readonly Cell[]): string {
  let line = ''
  for (let at = 0; at < row.length; at++) {
    const cell = row[at] ?? null
    if (line.length + (cell?.length ?? 0) > rowCharacters)
      throw new RecordError('the row is larger than 250 MiB as text')
    line += cell === null ? '\\N' : special.test(cell) ? cell.replace(specials, (one) => escaped[one]!) : cell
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
    this.characters += line.length
    this.#text += line
    if (this.#text.length < pieceCharacters) return
    this.#pieces.push(Buffer.from(this.#text))
    this.#text = ''
  }

  bytes(): Buffer {
    return Buffer.concat([...this.#pieces, Buffer.from(this.#text)])
  }

  cells(): Cell[][] {
    const lines = this.bytes().toString().split('\n').slice(0, -1)
    return lines.map((line) => line.split('\t').map(cellOf))
  }
}

function cellOf(text: string): Cell {
  if (!text.includes('\\')) return text
  return text === '\\N' ? null : text.replace(/\\./g, (escape) => unescaped[escape]!)
}
