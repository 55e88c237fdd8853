import { RecordPages } from '../../routing/record-pages.ts'

const textsPerPage = 1024

/** Many short texts in few strings, so that the garbage collector has little to trace. They are numbered from 1. */
export class PackedTexts {
  readonly #pages: string[] = []
  /** End of each text in its page. */
  readonly #ends = new RecordPages(1)
  /** Texts of the last page, which are joined when it is full. */
  #unjoined = ['']
  #unjoinedLength = 0

  add(text: string): number {
    const id = this.#ends.allocate()
    this.#unjoinedLength += text.length
    this.#ends.set(id, 0, this.#unjoinedLength)
    if (this.#unjoined.push(text) === textsPerPage) {
      this.#pages.push(this.#unjoined.join(''))
      this.#unjoined = []
      this.#unjoinedLength = 0
    }
    return id
  }

  get(id: number): string {
    const at = id % textsPerPage
    const page = this.#pages[(id - at) / textsPerPage]
    if (page === undefined) return this.#unjoined[at]!
    return page.slice(at === 0 ? 0 : this.#ends.get(id - 1, 0), this.#ends.get(id, 0))
  }
}
