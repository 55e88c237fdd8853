import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  array,
  boolean,
  byTag,
  number,
  object,
  oneOf,
  optional,
  string,
} from '../../../coordination/port/wire/shapes.ts'
import { errorCodeShape } from '../error-code-shape.ts'
import type { ErrorCode } from '../wire/errors.ts'

/** A transactional id. Each owner has its own, so nobody can fence the producer of another user. */
export interface OwnedId {
  readonly owner: string
  readonly id: string
}

export interface Producer {
  readonly producerId: number
  readonly epoch: number
}

export interface TransactionName extends OwnedId, Producer {
  /** Grows with each transaction of the id. */
  readonly number: number
}

/** `fence` is an abort that the producer has not asked for. */
export type Outcome = 'commit' | 'abort' | 'fence'

/** The addresses of the partitions that get records, and of those in which a group gets an offset. */
export interface Places {
  readonly partitions: readonly string[]
  readonly offsetPartitions: readonly string[]
}

export type CoordinatorCall =
  /** The producer id is -1, unless a running producer asks for its next epoch. */
  | (OwnedId & Producer & { readonly type: 'init'; readonly timeoutMs: number })
  /** A call that may begin a transaction has the account of its log-in. */
  | (OwnedId &
      Producer &
      Places & { readonly type: 'add'; readonly mayBegin: boolean; readonly account?: string | undefined })
  | (OwnedId & Producer & { readonly type: 'end'; readonly commits: boolean })
  /** A participant asks whether the coordinator will end the transaction. If not, the error is `invalidTxnState`. */
  | (TransactionName & { readonly type: 'check'; readonly holdsBackDevices: boolean })

export interface ParticipantCall extends TransactionName, Places {
  readonly type: 'join' | Outcome
  readonly timeoutMs: number
}

export type TransactionCall = CoordinatorCall | ParticipantCall
export type CallTo<Type> = Extract<CoordinatorCall, { type: Type }>

export interface CallResult {
  readonly error: ErrorCode
  /** The reason for the log, because the responses have no field for it. */
  readonly why?: string | undefined
  /** For `init`. */
  readonly producer?: Producer | undefined
  /** For `add`: the number of the transaction. */
  readonly number?: number | undefined
  /** For a `ParticipantCall`: the addresses at which it is durable. */
  readonly done?: readonly string[] | undefined
}

export type Answer = (result: CallResult) => void

const producer = { producerId: number, epoch: number }
const caller = { owner: string, id: string, ...producer }
const places = { partitions: array(string), offsetPartitions: array(string) }
const toParticipant = object<ParticipantCall>({
  ...caller,
  ...places,
  type: oneOf('join', 'commit', 'abort', 'fence'),
  number,
  timeoutMs: number,
})

export const transactionCall: JsonCall<TransactionCall, CallResult> = {
  request: byTag<TransactionCall, 'type'>('type', 'refused', {
    init: object<CallTo<'init'>>({ ...caller, type: oneOf('init'), timeoutMs: number }),
    add: object<CallTo<'add'>>({
      ...caller,
      ...places,
      type: oneOf('add'),
      mayBegin: boolean,
      account: optional(string),
    }),
    end: object<CallTo<'end'>>({ ...caller, type: oneOf('end'), commits: boolean }),
    check: object<CallTo<'check'>>({ ...caller, type: oneOf('check'), number, holdsBackDevices: boolean }),
    join: toParticipant,
    commit: toParticipant,
    abort: toParticipant,
    fence: toParticipant,
  }),
  response: object<CallResult>({
    error: errorCodeShape,
    why: optional(string),
    producer: optional(object<Producer>(producer)),
    number: optional(number),
    done: optional(array(string)),
  }),
}

export function isForParticipant(call: TransactionCall): call is ParticipantCall {
  return call.type === 'join' || call.type === 'commit' || call.type === 'abort' || call.type === 'fence'
}
