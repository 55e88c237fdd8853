/** Nine digits reach beyond the year 5000, and are a valid `Date`. */
const maxTimeDigits = 9

/** Reads the fields of a row, which row.ts describes. */
export class RowReader {
  at: number
  readonly #text: string

  constructor(text: string, at: number) {
    this.#text = text
    this.at = at
  }

  text(): string {
    const start = this.at
    this.skipPart()
    return this.#text.slice(start, this.at - 1)
  }

  time(): number {
    const text = this.#text
    const end = Math.min(text.length, this.at + maxTimeDigits)
    let at = this.at
    let ms = 0
    for (; at < end; at++) {
      const code = text.charCodeAt(at)
      if (code < 0x30) break
      ms = ms * 36 + Math.min(35, code < 0x61 ? code - 0x30 : code - 0x57)
    }
    this.at = at + 1
    return ms
  }

  flag(): boolean {
    const start = this.at
    this.skipPart()
    return this.at - 1 > start
  }

  skipEmptyField(): boolean {
    const isEmpty = this.at >= this.#text.length || this.#text.charCodeAt(this.at) === 1
    if (isEmpty) this.at++
    return isEmpty
  }

  /** Whether the next part is this text. The reader moves past the part. */
  matches(wanted: string): boolean {
    const start = this.at
    this.skipPart()
    return this.at - 1 - start === wanted.length && this.#text.startsWith(wanted, start)
  }

  skipPart(): void {
    const text = this.#text
    let end = this.at
    while (end < text.length && !isSeparator(text.charCodeAt(end))) end++
    this.at = end + 1
  }

  skipField(): void {
    if (this.at < this.#text.length && this.#text.charCodeAt(this.at) === 1) this.at++
    else this.at = this.#text.indexOf('\u0001', this.at) + 1 || this.#text.length + 1
  }

  list<T>(read: (reader: RowReader) => T): T[] {
    return this.skipEmptyField() ? [] : this.rest(read, [read(this)])
  }

  /** Whether the field has another part. */
  get hasPart(): boolean {
    return this.at <= this.#text.length && this.#text.charCodeAt(this.at - 1) === 2
  }

  /** The items up to the end of the field. */
  rest<T>(read: (reader: RowReader) => T, items: T[] = []): T[] {
    while (this.hasPart) items.push(read(this))
    return items
  }
}

function isSeparator(code: number): boolean {
  return code === 1 || code === 2
}
