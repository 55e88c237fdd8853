import { copyInto, RepeatedCopy } from '../base/message/bytes.ts'

/** So many adjacent packets are copied one by one, because the packets of most clients go to different subscribers. */
const singleCopies = 2
/** A copy ahead has this many times the bytes of its run so far, which limits what is copied in vain. */
const aheadFactor = 8

/**
 * Copies forwarded packets from received chunks to pages. Adjacent packets often go to the same page, and one large copy takes hardly
 * longer than a small one. So the bytes behind such a run are copied ahead, into the free part of the page.
 *
 *   chunk   │ p1 │ p2 │ p3 │ p4 │ p5 │ …
 *   page    │ p1 │ p2 │ p3 ┊ p4 ┊ p5 ┊        p4 and p5 need no copy if they follow, and are overwritten otherwise
 */
export class PacketCopy {
  readonly #single = new RepeatedCopy()
  #page: Uint8Array | undefined = undefined
  #chunk: Uint8Array | undefined = undefined
  /** Where the run ends in the page and in the chunk. */
  #pageEnd = 0
  #chunkEnd = 0
  #packets = 0
  /** The page has the bytes of the chunk up to here. */
  #copiedEnd = 0

  /** @param at the start of the page's free part, all of which may be overwritten */
  into(page: Uint8Array, at: number, chunk: Uint8Array, start: number, end: number): void {
    const continuesRun =
      at === this.#pageEnd && start === this.#chunkEnd && page === this.#page && chunk === this.#chunk
    this.#packets = continuesRun ? this.#packets + 1 : 1
    this.#pageEnd = at + end - start
    this.#chunkEnd = end
    if (!continuesRun || end > this.#copiedEnd) this.#copy(page, at, chunk, start, end)
  }

  /** Call it when a page is released, because its next user overwrites the bytes that were copied ahead. */
  endRun(): void {
    this.#page = this.#chunk = undefined
  }

  #copy(page: Uint8Array, at: number, chunk: Uint8Array, start: number, end: number): void {
    this.#page = page
    this.#chunk = chunk
    this.#copiedEnd = end
    if (this.#packets <= singleCopies) return this.#single.into(page, at, chunk, start, end)
    const bytes = Math.min((end - start) * this.#packets * aheadFactor, chunk.length - start, page.length - at)
    copyInto(page, at, chunk, start, (this.#copiedEnd = start + bytes))
  }
}
