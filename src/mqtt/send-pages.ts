import { PacketCopy } from './packet-copy.ts'

export const largePageBytes = 64 * 1024

/** The sizes of pages, and how many free ones are kept. A message to a whole fleet needs a page for each client. */
const kinds = [
  { bytes: 256, kept: 16_384 },
  { bytes: 2 * 1024, kept: 2048 },
  { bytes: 8 * 1024, kept: 1024 },
  { bytes: largePageBytes, kept: 256 },
] as const

/** A pool of the pages in which packets are encoded. */
export class SendPages {
  readonly #free = kinds.map(({ bytes, kept }) => ({ bytes, kept, pages: [] as Uint8Array[] }))
  /** Bytes of the pages in use. */
  lentBytes = 0
  readonly copy = new PacketCopy()

  /** @param bytes at most those of the largest page */
  take(bytes: number): Uint8Array {
    const free = this.#freeOf(bytes)
    this.lentBytes += free.bytes
    return free.pages.pop() ?? Buffer.allocUnsafeSlow(free.bytes)
  }

  release(page: Uint8Array): void {
    const { bytes, kept, pages } = this.#freeOf(page.length)
    this.lentBytes -= bytes
    this.copy.endRun()
    if (pages.length < kept) pages.push(page)
  }

  #freeOf(bytes: number) {
    let at = 0
    while (at < kinds.length - 1 && this.#free[at]!.bytes < bytes) at++
    return this.#free[at]!
  }
}
