import { json } from '../../coordination/port/wire/fields.ts'
import {
  array,
  boolean,
  byType,
  number,
  object,
  oneOf,
  optional,
  record,
  type Shape,
  string,
  tuple,
} from '../../coordination/port/wire/shapes.ts'
import { bindingShape, type ExchangeBinding } from '../bindings/binding.ts'
import type { StoredState } from '../life/codec.ts'
import type { ArrivalPeriod } from '../log/arrival-times.ts'
import { both, definitionShape, offsetRanges, originShape, quantity, storedField } from '../shapes.ts'
import { transactionOffsetsShape } from '../stream/pending-offsets.ts'
import type {
  FailureRow,
  FormerFilter,
  OffsetCommit,
  OutputPeriod,
  OutputRestore,
  OutputRow,
  PartCopies,
  ProducerRow,
  StoredOffset,
  TransactionRow,
} from '../tables.ts'
import type { LastSerials } from './last-serials.ts'

// `protocol.ts` shows the order of the steps.

export type MoveStep =
  | {
      readonly type: 'offer'
      readonly state: StoredState
      /** The number of its logs. */
      readonly logs: number
      readonly bytes: number
      readonly needsDisk: boolean
      readonly isDrain: boolean
      /** Asks for a copy before the cut. */
      readonly copiesFirst?: boolean | undefined
      /** Undefined: it has none. */
      readonly bindings?: readonly ExchangeBinding[] | undefined
    }
  | { readonly type: 'cut'; readonly marks: LastSerials['rows'] }
  /** Followed by messages: offset varint · arrival time f64 · body as in the store, with the expiry as the time left */
  | { readonly type: 'batch'; readonly log: number }
  | { readonly type: 'removed'; readonly removals: readonly Removal[] }
  /** Followed by an `OffsetPage` for each key. Only for a stream that has had Kafka transactions. */
  | { readonly type: 'transactions'; readonly rows: readonly TransactionRow[]; readonly pageKeys: readonly string[] }
  | {
      readonly type: 'end'
      /** The next offset of each log. */
      readonly ends: readonly number[]
      readonly rows: MovedRows
      readonly periods: readonly ArrivalPeriod[] | undefined
    }
  | { readonly type: 'refused'; readonly why: string }
  | { readonly type: 'holding' }
  | { readonly type: 'next' }
  | { readonly type: 'complete' }
  | { readonly type: 'commit' }
  | { readonly type: 'done' }
  | { readonly type: 'abort' }

/** The messages [from, end) of a log were removed after they were sent. */
export interface Removal {
  readonly log: number
  readonly from: number
  end: number
  /** The size of a single message, which then need not be read; else 0. */
  readonly bytes: number
}

/** The rows of a destination in the tables with these names. */
export interface MovedRows {
  readonly offsets: readonly (readonly [string, StoredOffset])[]
  readonly failures: readonly (readonly [string, FailureRow])[]
  readonly outputs: readonly (readonly [string, OutputRow])[]
  /** Undefined: there are none. */
  readonly producers?: readonly (readonly [string, ProducerRow])[]
}

/** A part that is in a move already is not offered. */
const absent = oneOf(undefined)

const state = object<StoredState>({
  definition: definitionShape('queue', 'stream', 'buffer'),
  origin: originShape,
  owner: optional(string),
  createdSeconds: storedField(quantity),
  isRetired: storedField(boolean),
  isSuperseded: optional(oneOf(true)),
  isRestored: optional(oneOf(true)),
  id: optional(string),
  generation: optional(number),
  first: optional(number),
  gaps: optional(offsetRanges),
  passedOn: optional(array(number)),
  unusedMs: optional(number),
  trimmedTo: optional(quantity),
  staleBefore: optional(quantity),
  copies: optional(object<PartCopies>({ next: record(number), end: number, messages: number, bytes: number })),
  lastMove: optional(string),
  firstOffsets: optional(array(number)),
  layoutRevision: optional(number),
  formerFilters: optional(array(object<FormerFilter>({ filter: string, done: array(string) }))),
  lineage: optional(string),
  runs: optional(array(object({ first: number, id: string }))),
  arrival: absent,
  departure: absent,
})

const commit = object<OffsetCommit>({
  epoch: quantity,
  metadata: storedField(string),
  ahead: optional(quantity),
  transactions: optional(transactionOffsetsShape),
})

const offset = object<StoredOffset>({
  offset: quantity,
  commit: optional(commit),
  copyId: optional(string),
  keepSeconds: optional(quantity),
  unusedMs: optional(number),
  birth: optional(quantity),
  owner: optional(string),
})

const outputPeriod = object<OutputPeriod>({
  generation: number,
  place: string,
  from: quantity,
  to: optional(quantity),
  refill: array(tuple<[number, number]>(quantity, quantity)),
})

const output = object<OutputRow>({
  offset: quantity,
  atMs: storedField(quantity),
  sent: storedField(quantity),
  generation: storedField(number),
  periods: optional(array(outputPeriod)),
  rewind: optional(
    object<NonNullable<OutputRow['rewind']>>({ generation: number, from: optional(quantity), end: quantity }),
  ),
  restore: optional(object<OutputRestore>({ generation: number, end: number, nextGeneration: number })),
  isSending: optional(boolean),
  deferred: optional(object({ from: quantity, count: quantity })),
  isPaused: storedField(boolean),
  rejected: storedField(array(number)),
  dropped: storedField(number),
})

const producer = object<ProducerRow>({
  owner: string,
  epoch: number,
  batches: array(tuple<[number, number, number]>(number, number, number)),
})

const transaction = object<TransactionRow>({
  owner: string,
  producer: string,
  epoch: number,
  number,
  open: optional(object({ id: string, timeoutMs: number, sinceMs: number })),
  isFenced: optional(boolean),
})

const arrivalPeriod = object<ArrivalPeriod>({
  first: quantity,
  leadMs: quantity,
  correctionMs: quantity,
  sinceMs: quantity,
  isAssumed: optional(oneOf(true)),
})

function byKey<Row>(row: Shape<Row>): Shape<[string, Row][]> {
  return array(tuple<[string, Row]>(string, row))
}

const rows = object<MovedRows>({
  offsets: byKey(offset),
  failures: byKey(array(tuple<[number, number]>(number, number))),
  outputs: byKey(output),
  producers: optional(byKey(producer)),
})

const noFields = object({})

/** The beginning of each frame of a move. */
export const moveFrame = json(
  both(
    object({ address: string, id: string }),
    byType<MoveStep>({
      offer: object({
        state,
        logs: number,
        bytes: number,
        needsDisk: boolean,
        isDrain: boolean,
        copiesFirst: optional(boolean),
        bindings: optional(array(bindingShape)),
      }),
      cut: object({ marks: byKey(array(number)) }),
      batch: object({ log: number }),
      removed: object({ removals: array(object<Removal>({ log: number, from: number, end: number, bytes: number })) }),
      transactions: object({ rows: array(transaction), pageKeys: array(string) }),
      end: object({ ends: array(number), rows, periods: optional(array(arrivalPeriod)) }),
      refused: object({ why: string }),
      holding: noFields,
      next: noFields,
      complete: noFields,
      commit: noFields,
      done: noFields,
      abort: noFields,
    }),
  ),
)
