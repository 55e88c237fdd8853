import type { Codec } from '../../../store/tables/table.ts'
import {
  block,
  converted,
  f64,
  list,
  remainingBytes,
  struct,
  text,
  u8,
  type ValueOf,
  variants,
  varint,
} from '../wire/fields.ts'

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

/** `storeMs` is the time of the sender's store. The `MovableState` of the kind reads the items. */
const batchFields = struct({ id: text, from: text, kind: u8, storeMs: f64, items: remainingBytes })

export const transferCall = variants({
  offer: [0, batchFields],
  deliver: [1, batchFields],
  isOpen: [2, struct({ id: text })],
  closed: [3, struct({ id: text, from: text })],
})

export type BatchCall = Extract<ValueOf<typeof transferCall>, { type: 'offer' | 'deliver' }>

// The numbers are on the wire.
export const TransferAnswer = { yes: 0, no: 1, draining: 2, storeFull: 3, overLimit: 4, unreadable: 5 } as const

export const batchCodec: Codec<TransferBatch> = converted(
  struct({ id: text, to: text, kind: u8, count: varint, keys: list(text), bytes: block }),
  (batch) => ({ ...batch, keys: [...batch.keys] }),
  (row) => ({ ...row, keys: new Set(row.keys), bytes: Buffer.from(row.bytes) }),
)
