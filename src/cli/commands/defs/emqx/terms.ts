import { characterFault } from '../../../../base/platform/text/typed-text.ts'

// Reads the Erlang terms of an acl.conf, each of which ends with a period. Strings and binaries both become `text`.

export type Term = { readonly line: number; readonly column: number } & (
  | { readonly kind: 'atom' | 'text' | 'integer'; readonly value: string; readonly items?: undefined }
  | { readonly kind: 'tuple' | 'list'; readonly items: readonly Term[]; readonly value?: undefined }
)

export type Position = Pick<Term, 'line' | 'column'>

/** A mistake in the file. */
export class TermError extends Error {
  constructor(
    readonly at: Position,
    message: string,
  ) {
    super(message)
  }
}

const maxDepth = 32
// The escape sequences of Erlang. A backslash before any other character is dropped.
const escapes = new Map(
  Object.entries({ b: '\b', d: '\x7f', e: '\x1b', f: '\f', n: '\n', r: '\r', s: ' ', t: '\t', v: '\v' }),
)

/** @param text with LF as the line ending. @throws TermError */
export function parseTerms(text: string): Term[] {
  return new TermReader(text).all()
}

class TermReader {
  readonly #text: string
  #at = 0
  #line = 1
  #lineStart = 0

  constructor(text: string) {
    this.#text = text
  }

  all(): Term[] {
    const terms: Term[] = []
    while (this.#peek() !== undefined) {
      const term = this.#term(0)
      const end = this.#position
      if (!this.#take('.')) throw this.#unexpected('a period after the rule', end)
      terms.push(term)
    }
    return terms
  }

  #term(depth: number): Term {
    const first = this.#peek()
    const at = this.#position
    if (depth > maxDepth) throw new TermError(at, `brackets are nested more than ${maxDepth} levels deep`)
    if (this.#take('{')) return { ...at, kind: 'tuple', items: this.#items('}', depth) }
    if (this.#take('[')) return { ...at, kind: 'list', items: this.#items(']', depth) }
    if (first === "'") return { ...at, kind: 'atom', value: this.#quoted("'") }
    if (first === '"') return { ...at, kind: 'text', value: this.#strings() }
    if (this.#take('<<')) {
      const value = this.#strings()
      this.#take('/utf8')
      if (!this.#take('>>')) throw this.#unexpected('">>"')
      return { ...at, kind: 'text', value }
    }
    const word = this.#match(/[a-z][\w@]*|\d+/y)
    if (word !== undefined) return { ...at, kind: /^\d/.test(word) ? 'integer' : 'atom', value: word }
    throw this.#unexpected(depth === 0 ? 'a rule, such as {allow, all}.' : 'a value')
  }

  #items(close: string, depth: number): Term[] {
    const items: Term[] = []
    if (this.#take(close)) return items
    do items.push(this.#term(depth + 1))
    while (this.#take(','))
    if (!this.#take(close)) throw this.#unexpected(`"," or "${close}"`)
    return items
  }

  /** Erlang joins adjacent strings. */
  #strings(): string {
    let value = ''
    while (this.#peek() === '"') value += this.#quoted('"')
    return value
  }

  #quoted(quote: string): string {
    const start = this.#position
    let value = ''
    for (this.#at++; this.#text[this.#at] !== quote;) {
      const character = this.#text[this.#at++]
      // Erlang allows a line break here, but no name or topic has one, and the error should name this line.
      if (character === undefined || character === '\n') throw new TermError(start, `the closing ${quote} is missing`)
      value += character === '\\' ? this.#escaped() : character
    }
    this.#at++
    return value
  }

  #escaped(): string {
    const at = this.#position
    const code = this.#match(/[0-7]{1,3}|x[\da-fA-F]{2}|x\{[\da-fA-F]{1,6}\}|\^[@-_a-z]|[^x^\n]/y) ?? ''
    if (/^[^0-7]$/s.test(code)) return escapes.get(code) ?? code
    if (code.startsWith('^')) return String.fromCharCode(code.charCodeAt(1) & 31)
    const point = code.startsWith('x') ? parseInt(code.replace(/[x{}]/g, ''), 16) : parseInt(code, 8)
    if (point <= 0x10ffff && (point < 0xd800 || point > 0xdfff)) return String.fromCodePoint(point)
    throw new TermError(at, 'invalid escape sequence; write \\\\ for a backslash')
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at
    const found = pattern.exec(this.#text)?.[0]
    this.#at += found?.length ?? 0
    return found
  }

  #take(token: string): boolean {
    this.#peek()
    if (!this.#text.startsWith(token, this.#at)) return false
    this.#at += token.length
    return true
  }

  /** Skips comments and white space, which in Erlang includes the no-break space. */
  #peek(): string | undefined {
    for (let blank; (blank = this.#match(/[ \t\r\f\v\u00a0]+|%[^\n]*|\n/y)) !== undefined;)
      if (blank === '\n') [this.#line, this.#lineStart] = [this.#line + 1, this.#at]
    return this.#text[this.#at]
  }

  get #position(): Position {
    return { line: this.#line, column: this.#at - this.#lineStart + 1 }
  }

  #unexpected(expected: string, at = this.#position): TermError {
    const next = this.#peek()
    if (next === undefined) return new TermError(at, `expected ${expected}, but the file ends`)
    const hint = next === '#' ? 'comments begin with %' : characterFault(next)
    const found = JSON.stringify(this.#match(/\w{1,40}/y) ?? next)
    return new TermError(at, `expected ${expected}, but found ${found}${hint ? `; ${hint}` : ''}`)
  }
}
