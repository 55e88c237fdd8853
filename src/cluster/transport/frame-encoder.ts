import type { ByteStream } from '../../host.ts'
import { RecordWriter } from '../../store/records/codec.ts'

const pageBytes = 64 * 1024
/** A page with less free space is sent before the next frame begins. This avoids moving most frames to a larger page. */
const minFreeBytes = 4 * 1024
const maxFreePages = 64

/** Page buffers that all links share. */
export class FramePagePool {
  readonly #free: Buffer[] = []

  take(): Buffer {
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(pageBytes)
  }

  /** Larger pages, which were made for large frames, are not kept. */
  release(page: Buffer): void {
    if (page.length === pageBytes && this.#free.length < maxFreePages) this.#free.push(page)
  }
}

/**
 * Encodes the frames of one link directly into the pages that are sent.
 *
 *   page:  frame · frame · length type body…  ▶ a frame that exceeds the page moves to a larger one; the frames before it are sent
 *
 * A page is sent when it is full, and at the end of a turn. While the stream has not taken earlier data, only full pages are sent.
 */
export class LinkFrameEncoder {
  /** Bytes that were given to the stream, and that it has not taken yet. */
  unsentBytes = 0
  readonly #stream: ByteStream
  readonly #pages: FramePagePool
  readonly #writer = new RecordWriter(0)
  /** Page and length of each write that has not ended, oldest first. */
  readonly #writtenPages: (Buffer | undefined)[] = []
  readonly #writtenBytes: number[] = []
  #page: Buffer | undefined = undefined
  /** Where the current frame begins in the page. */
  #frameAt = 0
  /** `flush` was called while the stream had unsent bytes. */
  #isFlushPending = false
  #isClosed = false

  constructor(stream: ByteStream, pages: FramePagePool) {
    this.#stream = stream
    this.#pages = pages
  }

  /** Bytes here and in the stream. */
  get pendingBytes(): number {
    return this.unsentBytes + (this.#page === undefined ? 0 : this.#writer.at)
  }

  /** Sends a frame that is already encoded, before all others. */
  raw(bytes: Uint8Array): void {
    this.#write(bytes, undefined)
  }

  /** Begins a frame. Write its body, and call `end`. */
  begin(type: number): RecordWriter {
    const writer = this.#writer
    if (this.#page !== undefined && writer.at + minFreeBytes > this.#page.length) this.#writePage()
    if (this.#page === undefined) {
      this.#page = writer.buffer = this.#pages.take()
      writer.clear()
    }
    // If the writer has to grow, it copies only the bytes from `keep` on: the current frame.
    this.#frameAt = writer.keep = writer.at
    writer.u32(0)
    writer.u8(type)
    writer.start = writer.at
    return writer
  }

  /** Ends the frame. Returns its size, including the length. */
  end(): number {
    const writer = this.#writer
    const { buffer, keep, at } = writer
    if (buffer !== this.#page) this.#movedTo(buffer)
    writer.setU32(keep, at - keep - 4)
    return at - keep
  }

  /** Sends the current page at the end of a turn, or when the stream has taken earlier data. */
  flush(): void {
    this.#isFlushPending = this.unsentBytes > 0
    if (!this.#isFlushPending) this.#writePage()
  }

  /** Sends everything, and closes the stream in order. */
  finish(): void {
    this.#writePage()
    this.#isClosed = true
    this.#stream.end()
  }

  /** Discards everything: the stream is closed. */
  close(): void {
    this.#isClosed = true
    if (this.#page) this.#pages.release(this.#page)
    this.#page = undefined
  }

  /** The current frame has moved to a larger page: sends the frames before it. */
  #movedTo(larger: Buffer): void {
    const page = this.#page!
    this.#page = larger
    if (this.#frameAt > 0) this.#write(page.subarray(0, this.#frameAt), page)
    else this.#pages.release(page)
  }

  #writePage(): void {
    const page = this.#page
    if (page === undefined) return
    this.#page = undefined
    this.#write(page.subarray(0, this.#writer.at), page)
  }

  #write(bytes: Uint8Array, page: Buffer | undefined): void {
    if (this.#isClosed) return
    this.unsentBytes += bytes.length
    this.#writtenPages.push(page)
    this.#writtenBytes.push(bytes.length)
    this.#stream.write(bytes, this.#written)
  }

  // Writes end in order, so one callback serves all of them.
  readonly #written = (): void => {
    const page = this.#writtenPages.shift()
    this.unsentBytes -= this.#writtenBytes.shift() ?? 0
    if (page) this.#pages.release(page)
    if (this.unsentBytes === 0 && this.#isFlushPending) this.flush()
  }
}
