import type { Message } from '../../mqtt/message.ts'
import type { TopicTable } from '../../mqtt/topic.ts'
import { compress, decompress } from '../../platform/compression.ts'
import { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { MessageReader, writeBody } from '../../store/records/message.ts'

//   content   encoding u8 · entries, compressed with deflate if the encoding is 1
//   entry     length of the rest u32 · offset in the segment u16 · arrival time f64 · body, as in records of the store

const Encoding = { plain: 0, deflate: 1 } as const

/** Most offsets of a segment. */
export const segmentOffsets = 4096
/** A segment ends with the message that exceeds this size. */
export const segmentBytes = 256 * 1024
/** Compressing more at once would delay clients. */
const maxCompressedBytes = 2 * segmentBytes

export class SegmentEncoder {
  readonly #writer = new RecordWriter(segmentBytes / 4)

  constructor() {
    this.#writer.u8(Encoding.plain)
  }

  get bytes(): number {
    return this.#writer.at
  }

  /** @param offsetMs `Store.offsetMs` */
  add(index: number, message: Message, atMs: number, offsetMs: number): void {
    const writer = this.#writer
    writer.u32(0)
    const start = writer.at
    writer.u16(index)
    writer.f64(atMs)
    writeBody(writer, message, offsetMs)
    writer.setU32(start - 4, writer.at - start)
  }

  finish(compresses: boolean): Buffer {
    const plain = this.#writer.view()
    if (!compresses || plain.length > maxCompressedBytes) return plain
    const packed = Buffer.concat([Uint8Array.of(Encoding.deflate), compress(plain.subarray(1))])
    return packed.length < plain.length ? packed : plain
  }
}

/** The messages of a segment in memory. */
export class SegmentContent {
  readonly #entries: Buffer
  /** Where the arrival time of each entry is, by its offset in the segment. */
  readonly #positions: Uint32Array
  readonly #reader = new MessageReader()
  /** Entries, including those of messages that were removed since. */
  count = 0

  constructor(content: Uint8Array, offsets: number) {
    const entries = content.subarray(1)
    this.#entries = content[0] === Encoding.deflate ? decompress(entries) : Buffer.from(entries)
    this.#positions = new Uint32Array(offsets)
    for (const reader = new RecordReader().over(this.#entries, 0, this.bytes); reader.left > 0; this.count++) {
      const end = reader.u32() + reader.at
      const index = reader.u16()
      this.#positions[index] = reader.at
      reader.at = end
    }
  }

  get bytes(): number {
    return this.#entries.length
  }

  atMs(index: number): number {
    return this.#entries.readDoubleLE(this.#positions[index])
  }

  message(index: number, topics: TopicTable, offsetMs: number): Message {
    return this.#reader.overBody(this.#entries, this.#positions[index]! + 8, this.bytes).message(topics, offsetMs)
  }
}
