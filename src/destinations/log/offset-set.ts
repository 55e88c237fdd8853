import { partitionPoint } from '../../base/util/search.ts'
import type { Codec, Table } from '../../store/tables/table.ts'

/** The part of a page from its first member to its last one. */
export interface OffsetPage {
  /** A multiple of 8. */
  readonly first: number
  /** One bit for each offset. */
  readonly bits: Uint8Array
  /** The number of its members. */
  readonly size: number
}

const pageOffsets = 4096

export const offsetPageCodec: Codec<OffsetPage> = {
  write(writer, { first, bits }) {
    writer.varint(first)
    writer.block(bits, 0, bits.length)
  },
  read: (reader) => pageOf(reader.varint(), new Uint8Array(reader.block())),
}

/** A stored set of offsets. It needs about one bit for each offset of its log, however the members alternate with other offsets. */
export class OffsetSet {
  /** In the order of their offsets. */
  readonly #pages: OffsetPage[] = []
  readonly #rows: Table<OffsetPage>

  /** @param key its rows have the keys KEY/PAGE */
  constructor(
    rows: Table<OffsetPage>,
    readonly key: string,
  ) {
    this.#rows = rows
  }

  get pages(): number {
    return this.#pages.length
  }

  get rows(): [key: string, page: OffsetPage][] {
    return this.#pages.map((page) => [this.#keyOf(page), page])
  }

  has(offset: number): boolean {
    const page = this.#pages[this.#indexOf(offset)]
    return page !== undefined && contains(page, offset)
  }

  /** The first member from this offset on; Infinity if there is none. */
  next(offset: number): number {
    for (let at = this.#indexOf(offset); at < this.#pages.length; at++) {
      const page = this.#pages[at]!
      for (offset = Math.max(offset, page.first); offset < endOf(page); offset++)
        if (contains(page, offset)) return offset
    }
    return Infinity
  }

  /** The nearest offset that is no member, from this one on. @param step -1 searches backwards */
  skip(offset: number, step: 1 | -1): number {
    while (this.has(offset)) {
      const page = this.#pages[this.#indexOf(offset)]!
      if (page.size === pageOffsets) offset = step > 0 ? endOf(page) : page.first - 1
      while (contains(page, offset)) offset += step
    }
    return offset
  }

  /** The number of members in [from, end). */
  count(from: number, end: number): number {
    let count = 0
    for (let at = this.#indexOf(from); (this.#pages[at]?.first ?? end) < end; at++) {
      const page = this.#pages[at]!
      const [first, to] = [Math.max(from, page.first), Math.min(end, endOf(page))]
      if (first === page.first && to === endOf(page)) count += page.size
      else for (let offset = first; offset < to; offset++) if (contains(page, offset)) count++
    }
    return count
  }

  /** Adds the offsets [from, end). */
  add(from: number, end: number): void {
    while (from < end) {
      const to = Math.min(end, (numberOf(from) + 1) * pageOffsets)
      const first = from - (from % 8)
      const bits = new Uint8Array(Math.ceil((to - first) / 8)).fill(0xff)
      bits[0]! &= 0xff << (from - first)
      bits[bits.length - 1]! &= 0xff >> (first + 8 * bits.length - to)
      this.addPage({ first, bits, size: to - from })
      from = to
    }
  }

  /** A page that is a row already is not written again. */
  addPage(added: OffsetPage): void {
    const at = this.#indexOf(added.first)
    const known = this.#pages[at]
    const isKnown = known !== undefined && numberOf(known.first) === numberOf(added.first)
    const page = isKnown ? union(known, added) : added
    this.#pages.splice(at, isKnown ? 1 : 0, page)
    const key = this.#keyOf(page)
    if (this.#rows.get(key) !== page) this.#rows.set(key, page)
  }

  hasPagesBefore(end: number): boolean {
    return this.#indexOf(end) > 0
  }

  /** The page of `end` stays. */
  deletePagesBefore(end: number): void {
    for (const page of this.#pages.splice(0, this.#indexOf(end))) this.#rows.delete(this.#keyOf(page))
  }

  /** Index of the page of this offset, or else of the next one. */
  #indexOf(offset: number): number {
    return this.#pages.length === 0 ? 0 : searchPages(this.#pages, numberOf(offset) * pageOffsets)
  }

  #keyOf({ first }: OffsetPage): string {
    return `${this.key}/${numberOf(first)}`
  }
}

/** Not in `OffsetSet`, where the closure would cost an allocation also for an empty set. */
function searchPages(pages: readonly OffsetPage[], first: number): number {
  return partitionPoint(pages.length, (at) => pages[at]!.first < first)
}

function numberOf(offset: number): number {
  return Math.floor(offset / pageOffsets)
}

function endOf({ first, bits }: OffsetPage): number {
  return first + 8 * bits.length
}

function contains({ first, bits }: OffsetPage, offset: number): boolean {
  const index = offset - first
  return index >= 0 && index < 8 * bits.length && (bits[index >> 3]! & (1 << (index & 7))) !== 0
}

function union(one: OffsetPage, other: OffsetPage): OffsetPage {
  const first = Math.min(one.first, other.first)
  const bits = new Uint8Array((Math.max(endOf(one), endOf(other)) - first) / 8)
  bits.set(one.bits, (one.first - first) / 8)
  const start = (other.first - first) / 8
  for (let at = 0; at < other.bits.length; at++) bits[start + at]! |= other.bits[at]!
  return pageOf(first, bits)
}

function pageOf(first: number, bits: Uint8Array): OffsetPage {
  let size = 0
  for (const byte of bits) for (let rest = byte; rest !== 0; rest &= rest - 1) size++
  return { first, bits, size }
}
