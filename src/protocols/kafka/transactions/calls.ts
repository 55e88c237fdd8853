import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  array,
  boolean,
  number,
  objectWith,
  type ObjectWith,
  optional,
  string,
  type TypeOf,
  unionByType,
} from '../../../coordination/port/wire/shapes.ts'
import type { Store } from '../../../store/port.ts'
import { unlessOutage } from '../../../store/replica-outage.ts'
import { errorCodeShape } from '../error-code-shape.ts'
import { ErrorCode } from '../wire/errors.ts'

/** A transactional id. Each owner has its own, so nobody can fence the producer of another user. */
export type OwnedId = ObjectWith<typeof ownedId>
const ownedId = { owner: string, id: string }

export type Producer = ObjectWith<typeof producer>
const producer = { producerId: number, epoch: number }

/** `number` grows with each transaction of the id. */
export type TransactionName = ObjectWith<typeof transactionName>
const transactionName = { ...ownedId, ...producer, number }

/** `fence` is an abort that the producer has not asked for. */
export type Outcome = 'commit' | 'abort' | 'fence'

/** The addresses of the partitions that get records, and of those in which a group gets an offset. */
export type Places = ObjectWith<typeof places>
const places = { partitions: array(string), offsetPartitions: array(string) }

export type ParticipantCall = TypeOf<typeof toParticipant> & { readonly type: 'join' | Outcome }
const toParticipant = objectWith({ ...transactionName, ...places, timeoutMs: number })

export type TransactionCall = TypeOf<typeof request>
const request = unionByType('refused', {
  /** The producer id is -1, unless a running producer asks for its next epoch. */
  init: objectWith({ ...ownedId, ...producer, timeoutMs: number }),
  /** A call that may begin a transaction has the account of its log-in. */
  add: objectWith({ ...ownedId, ...producer, ...places, mayBegin: boolean, account: optional(string) }),
  end: objectWith({ ...ownedId, ...producer, commits: boolean }),
  /** A participant asks whether the coordinator will end the transaction. If not, the error is `invalidTxnState`. */
  check: objectWith({ ...transactionName, holdsBackDevices: boolean }),
  join: toParticipant,
  commit: toParticipant,
  abort: toParticipant,
  fence: toParticipant,
})

export type CoordinatorCall = Exclude<TransactionCall, ParticipantCall>
export type CallTo<Type> = Extract<CoordinatorCall, { type: Type }>

export type CallResult = TypeOf<typeof response>
const response = objectWith({
  error: errorCodeShape,
  /** The reason for the log, because the responses have no field for it. */
  why: optional(string),
  /** For `init`. */
  producer: optional(objectWith(producer)),
  /** For `add`: the number of the transaction. */
  number: optional(number),
  /** For a `ParticipantCall`: the addresses at which it is durable. */
  done: optional(array(string)),
})

export type Answer = (result: CallResult) => void

export const transactionCall: JsonCall<TransactionCall, CallResult> = { request, response }

export function isForParticipant(call: TransactionCall): call is ParticipantCall {
  return call.type === 'join' || call.type === 'commit' || call.type === 'abort' || call.type === 'fence'
}

/** Clients repeat the request, which may have taken effect. */
export const unavailable: CallResult = { error: ErrorCode.coordinatorNotAvailable }

/** Also for a call that has changed nothing, because its result may follow from a change that is not durable yet. */
export function answerWhenDurable(store: Store, answer: Answer, result: CallResult): void {
  const stored = (): void => answer(result)
  store.whenDurable(
    store.sync(),
    unlessOutage(store, stored, () => answer(unavailable)),
  )
}
