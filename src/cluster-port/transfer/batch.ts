import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { Codec } from '../../store/tables/table.ts'

/** Items of one kind on their way to another node. */
export interface TransferBatch {
  readonly id: string
  /** The receiver. For a batch that the receiver holds: the sender. */
  readonly to: string
  readonly kind: number
  readonly count: number
  /** The keys of the items that have one. */
  readonly keys: ReadonlySet<string>
  readonly bytes: Uint8Array
}

// The numbers are on the wire.
export const TransferCall = { offer: 0, deliver: 1, isOpen: 2, closed: 3 } as const
export const TransferAnswer = { yes: 0, no: 1, draining: 2, storeFull: 3, overLimit: 4, unreadable: 5 } as const

export const batchCodec: Codec<TransferBatch> = {
  write(writer: RecordWriter, { id, to, kind, count, keys, bytes }: TransferBatch): void {
    writer.text(id)
    writer.text(to)
    writer.u8(kind)
    writer.varint(count)
    writer.varint(keys.size)
    for (const key of keys) writer.text(key)
    writer.block(bytes, 0, bytes.length)
  },
  read: (reader: RecordReader): TransferBatch => ({
    id: reader.text(),
    to: reader.text(),
    kind: reader.u8(),
    count: reader.varint(),
    keys: new Set(reader.list(() => reader.text())),
    bytes: Buffer.from(reader.block()),
  }),
}
