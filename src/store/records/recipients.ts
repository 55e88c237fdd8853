import { CorruptRecordError, RecordReader, type RecordWriter } from './codec.ts'
import { recipientFlags } from './records.ts'

// The recipients and the trailer of a message record. `message.ts` describes the format.

const Recipient = { ids: 1, filter: 2, wide: 32, arrival: 64, annotation: 128 } as const
const Trailer = { retains: 1, publisher: 2, blocks: 4 } as const
const blockRecipients = 64

/** Writes the recipients of a message, and then the trailer of its record. */
export class RecipientWriter {
  /** Recipients of the current record. */
  count = 0
  /** Session number of the previous recipient in the block. */
  #before = 0
  /** Recipients in the current block. */
  #inBlock = 0
  /** Offset of the last recipient's flags in the record. */
  #flagsAt = 0
  /** Offsets of all blocks except the first. */
  readonly #blocks: number[] = []

  /** Begins a new record. */
  reset(): void {
    this.count = this.#before = this.#inBlock = 0
    // Setting the length is slow, and most messages have one block.
    if (this.#blocks.length > 0) this.#blocks.length = 0
  }

  /** @param wide writes all bits of `seq`, because they do not follow from the previous message of the queue */
  write(
    writer: RecordWriter,
    session: number,
    seq: number,
    flags: number,
    wide: boolean,
    ids: readonly number[] | undefined,
    filter: string | undefined,
  ): void {
    if (this.#inBlock === blockRecipients) {
      this.#blocks.push(writer.length)
      this.#before = this.#inBlock = 0
    }
    this.#inBlock++
    this.count++
    const delta = session - this.#before
    this.#before = session
    writer.varint(delta >= 0 ? delta * 2 : delta * -2 - 1)
    this.#flagsAt = writer.length
    writer.u8(
      (flags & recipientFlags) |
        (ids === undefined ? 0 : Recipient.ids) |
        (filter === undefined ? 0 : Recipient.filter) |
        (wide ? Recipient.wide : 0),
    )
    writer.u16(seq % 0x1_0000)
    if (wide) writer.varint(Math.floor(seq / 0x1_0000))
    if (ids !== undefined) {
      writer.varint(ids.length)
      for (let i = 0; i < ids.length; i++) writer.varint(ids[i]!)
    }
    if (filter !== undefined) writer.text(filter)
  }

  /** Adds to the last recipient. @param arrivalMs 0: none */
  addDetails(writer: RecordWriter, arrivalMs: number, annotation: string | undefined): void {
    const flags = (arrivalMs > 0 ? Recipient.arrival : 0) | (annotation === undefined ? 0 : Recipient.annotation)
    writer.buffer[writer.start + this.#flagsAt]! |= flags
    if (arrivalMs > 0) writer.varint(arrivalMs)
    if (annotation !== undefined) writer.text(annotation)
  }

  /** @param publisher 0: there is no QoS 2 packet id */
  trailer(writer: RecordWriter, retains: boolean, publisher: number, packetId: number): void {
    const blocks = this.#blocks
    for (let i = 0; i < blocks.length; i++) writer.u32(blocks[i]!)
    if (blocks.length > 0) writer.u32(blocks.length)
    if (publisher !== 0) {
      writer.f64(publisher)
      writer.u16(packetId)
    }
    writer.u8(
      (retains ? Trailer.retains : 0) |
        (publisher === 0 ? 0 : Trailer.publisher) |
        (blocks.length === 0 ? 0 : Trailer.blocks),
    )
  }
}

/** Reads the trailer of a message record, and then one recipient at a time. */
export class RecipientReader {
  /** The message replaces the retained message of its topic. */
  retains = false
  /** Session of the publisher, which used the QoS 2 `packetId`; 0: none. */
  publisher = 0
  packetId = 0
  // The recipient that `next` has read.
  session = 0
  flags = 0
  /** The low 16 bits of its number in the queue, or all bits if `wide` is set. */
  seq = 0
  wide = false
  arrivalMs = 0
  #idsAt = -1
  #filterAt = -1
  #annotationAt = -1
  readonly #reader = new RecordReader()
  /** Reads single fields, so that `#reader` stays at the next recipient. */
  readonly #fields = new RecordReader()
  // The positions of the record, its first recipient and its trailer, which begins with the list of blocks.
  #start = 0
  #firstAt = 0
  #trailerAt = 0
  /** The length of the list of blocks. */
  #blocks = 0
  #inBlock = 0
  /** The block in which `find` was successful last. */
  #lastBlock = 0

  /**
   * Begins to read a record.
   * @returns where its trailer begins
   * @throws CorruptRecordError
   */
  readTrailer(bytes: Uint8Array, start: number, end: number): number {
    let at = end - 1
    const back = (count: number) => {
      at -= count
      if (at < start) throw new CorruptRecordError('a message record is too short for its trailer')
      return this.#reader.over(bytes, at, end)
    }
    const flags = back(0).u8()
    this.#start = start
    this.retains = (flags & Trailer.retains) !== 0
    this.publisher = this.packetId = this.#blocks = this.#lastBlock = 0
    if (flags & Trailer.publisher) {
      const reader = back(10)
      this.publisher = reader.f64()
      this.packetId = reader.u16()
    }
    if (flags & Trailer.blocks) {
      this.#blocks = back(4).u32()
      back(this.#blocks * 4)
    }
    this.#reader.over(bytes, start, at)
    return (this.#trailerAt = at)
  }

  /** Call it after `readTrailer`, with the end of the body. */
  startAt(at: number): void {
    this.#reader.at = this.#firstAt = at
    this.session = this.#inBlock = 0
  }

  /** Reads the next recipient; false: there is none. @throws CorruptRecordError */
  next(): boolean {
    const reader = this.#reader
    if (reader.at >= this.#trailerAt) return false
    if (this.#inBlock === blockRecipients) this.session = this.#inBlock = 0
    this.#inBlock++
    const delta = reader.varint()
    this.session += delta % 2 === 0 ? delta / 2 : (delta + 1) / -2
    const flags = reader.u8()
    this.flags = flags & recipientFlags
    this.wide = (flags & Recipient.wide) !== 0
    this.seq = reader.u16()
    if (this.wide) this.seq += reader.varint() * 0x1_0000
    this.#idsAt = flags & Recipient.ids ? reader.at : -1
    if (flags & Recipient.ids) for (let left = reader.varint(); left > 0; left--) reader.varint()
    this.#filterAt = flags & Recipient.filter ? this.#skipText() : -1
    this.arrivalMs = flags & Recipient.arrival ? reader.varint() : 0
    this.#annotationAt = flags & Recipient.annotation ? this.#skipText() : -1
    return true
  }

  /**
   * Reads the recipient that is message `seq` of a session's queue.
   * @param hint the block that is tried first
   * @returns its block; -1: there is no such recipient
   * @throws CorruptRecordError
   */
  find(session: number, seq: number, hint: number): number {
    const count = this.#blocks + 1
    if (hint < count && this.#findIn(hint, session, seq)) return hint
    // The recipients of a message often read it one after the other, in the order of the record.
    for (let i = 0, block = this.#lastBlock; i < count; i++, block++) {
      if (block >= count) block = 0
      if (this.#findIn(block, session, seq)) return (this.#lastBlock = block)
    }
    return -1
  }

  /** Subscription ids of the recipient, in a new array. */
  ids(): number[] | undefined {
    if (this.#idsAt < 0) return undefined
    const reader = this.#fieldAt(this.#idsAt)
    const ids = new Array<number>(reader.varint())
    for (let i = 0; i < ids.length; i++) ids[i] = reader.varint()
    return ids
  }

  /** The shared subscription of the recipient. */
  filter(): string | undefined {
    return this.#filterAt < 0 ? undefined : this.#fieldAt(this.#filterAt).text()
  }

  annotation(): string | undefined {
    return this.#annotationAt < 0 ? undefined : this.#fieldAt(this.#annotationAt).text()
  }

  #findIn(block: number, session: number, seq: number): boolean {
    this.#reader.at = block === 0 ? this.#firstAt : this.#start + this.#blockStart(block)
    this.session = this.#inBlock = 0
    for (let left = blockRecipients; left > 0 && this.next(); left--)
      if (this.session === session && this.seq % 0x1_0000 === seq % 0x1_0000) return true
    return false
  }

  #blockStart(block: number): number {
    return this.#reader.buffer.readUInt32LE(this.#trailerAt + (block - 1) * 4)
  }

  #fieldAt(at: number): RecordReader {
    return this.#fields.over(this.#reader.buffer, at, this.#trailerAt)
  }

  /** Skips a text, and returns its position. */
  #skipText(): number {
    const { at } = this.#reader
    this.#reader.skipBlock()
    return at
  }
}
