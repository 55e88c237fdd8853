const pageBits = 10
const perPage = 1 << pageBits
const inPage = perPage - 1
const freedPage = new Int32Array(0)

/**
 * Stores records of a few 32-bit integers in typed arrays, and numbers them from 1.
 *
 *   id = page << 10 | place         page:  [ record 0: field 0 … │ record 1: field 0 … │ … 1,024 records ]
 *
 * It grows by one page and never copies, so no call is slow (a JavaScript Map of a million entries takes 50 ms to
 * rehash), and the garbage collector has no objects to trace. Pages without records are freed.
 */
export class RecordPages {
  /** Freed pages keep their number and are `freedPage`. */
  readonly #pages: Int32Array[] = []
  /** Most recently freed record of each page; 0: none. Field 0 of a freed record is the next one. */
  readonly #free: number[] = []
  /** Number of places of each page that were used at least once. */
  readonly #used: number[] = []
  readonly #allocated: number[] = []
  /** Invariant: contains exactly the pages that have a free place. */
  readonly #pagesWithSpace: number[] = []
  /** One empty page is kept, so that adding and removing one record does not allocate and free its page each time. */
  #emptyPage = -1
  readonly #width: number

  constructor(width: number) {
    this.#width = width
  }

  get(id: number, field: number): number {
    return this.#pages[id >>> pageBits]![(id & inPage) * this.#width + field]!
  }

  set(id: number, field: number, value: number): void {
    this.#pages[id >>> pageBits]![(id & inPage) * this.#width + field] = value
  }

  add(id: number, field: number, change: number): number {
    const value = this.get(id, field) + change
    this.set(id, field, value)
    return value
  }

  /** False: the record and all others of its page are free, and their fields cannot be read. */
  hasPageOf(id: number): boolean {
    return (this.#pages[id >>> pageBits] ?? freedPage) !== freedPage
  }

  /** Returns a new record whose fields are 0. */
  allocate(): number {
    if (this.#pagesWithSpace.length === 0) this.#pagesWithSpace.push(this.#pages.push(freedPage) - 1)
    const page = this.#pagesWithSpace[this.#pagesWithSpace.length - 1]!
    if (this.#pages[page] === freedPage) this.#prepare(page)
    if (this.#emptyPage === page) this.#emptyPage = -1
    let id = this.#free[page]!
    if (id === 0) id = (page << pageBits) | this.#used[page]!++
    else {
      this.#free[page] = this.get(id, 0)
      for (let field = 0; field < this.#width; field++) this.set(id, field, 0)
    }
    this.#allocated[page]!++
    if (this.#free[page] === 0 && this.#used[page] === perPage) this.#pagesWithSpace.pop()
    return id
  }

  free(id: number): void {
    const page = id >>> pageBits
    if (this.#free[page] === 0 && this.#used[page] === perPage) this.#pagesWithSpace.push(page)
    this.set(id, 0, this.#free[page]!)
    this.#free[page] = id
    if (--this.#allocated[page]! > 0) return
    if (this.#emptyPage < 0) this.#emptyPage = page
    else this.#pages[page] = freedPage
  }

  /** Memory of all pages, including free places. */
  get bytes(): number {
    let bytes = 0
    for (const page of this.#pages) bytes += page.byteLength
    return bytes
  }

  #prepare(page: number): void {
    this.#pages[page] = new Int32Array(perPage * this.#width)
    this.#free[page] = 0
    this.#allocated[page] = 0
    this.#used[page] = page === 0 ? 1 : 0
  }
}
