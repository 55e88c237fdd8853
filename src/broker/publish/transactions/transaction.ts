import { fingerprint } from '../../../base/platform/fingerprint.ts'
import type { Message } from '../../../base/message/message.ts'
import {
  boolean,
  number,
  objectWith,
  oneOf,
  optional,
  string,
  type TypeOf,
} from '../../../coordination/port/wire/shapes.ts'
import type { Timed } from '../../../sessions/wheel.ts'
import type { Lsn } from '../../../store/port.ts'
import type { Table } from '../../../store/tables/table.ts'
import { type StoredContext, StoredMessages } from '../../../sessions/stored/stored-messages.ts'
import { internalQueues } from '../../../sessions/stored/stored-sessions.ts'
import { assert } from '../../../base/message/reason.ts'

/** A row of the table `transactions`. */
export type TransactionState = TypeOf<typeof stateShape>
export const stateShape = objectWith({
  scope: string,
  id: string,
  /** The session key of the producer. */
  client: string,
  phase: oneOf('open', 'publishing'),
  /** Empty: the producer is not asked. */
  checkTopic: string,
  /** On whose behalf the checks are published: a `StoredPublisher` as JSON. */
  checkPublisher: optional(string),
  /** Checks since the last message. */
  checks: number,
  /** From the commit on: the number of half messages, which are those that were added before the commit. */
  messages: number,
  /** Half messages that the commit has published, so that a start knows where to continue. */
  published: number,
  /** A message came through another node. */
  isRelayed: boolean,
  /** A QoS 2 message may have been added twice. */
  needsCount: boolean,
})

export const sessionPrefix = internalQueues.transaction.prefix
/** How long the outcome of an ended transaction is kept. */
export const outcomeSeconds = 24 * 3600
export const maxOutcomes = 100_000

/** A transaction that has not ended: its state, and the queue of its half messages. */
export class Transaction extends StoredMessages implements Timed {
  dueMs = Infinity
  tick = -1
  /** Its part of `limits.transactionBytesTotal`. */
  countedBytes = 0
  /** Frees the bytes in buffers that it holds from its commit until it is published. */
  releaseReservation: (() => void) | undefined = undefined
  /** Answers to its commit, which wait until it is published. */
  readonly answers: (() => void)[] = []
  readonly #states: Table<TransactionState>
  readonly #timedOut: (transaction: Transaction) => void

  constructor(
    readonly key: string,
    public current: TransactionState,
    states: Table<TransactionState>,
    context: StoredContext,
    timedOut: (transaction: Transaction) => void,
  ) {
    super(sessionPrefix + key, context)
    this.#states = states
    this.#timedOut = timedOut
  }

  due(): void {
    this.#timedOut(this)
  }

  change(changes: Partial<TransactionState>): Lsn {
    this.current = { ...this.current, ...changes }
    return this.#states.set(this.key, this.current)
  }

  /** True: the caller must complete the store's record. */
  add(message: Message, publisher: string | undefined): boolean {
    assert(this.current.phase === 'open', 'a committed transaction takes no messages')
    message.persistent = this.context.store.hasDisk
    return this.addMessage(message, 0, publisher)
  }

  /** Whether the last half message has the same topic and payload. */
  endsWith(message: Message): boolean {
    const last = this.message(this.next - 1)
    return last?.topic.name === message.topic.name && Buffer.compare(last.payload(), message.payload()) === 0
  }
}

/** The response topic stays in memory, as a string of up to two bytes for each character. */
export function checkTopicBytes({ checkTopic }: Pick<TransactionState, 'checkTopic'>): number {
  return 2 * checkTopic.length
}

export function keyOf({ scope, id }: { readonly scope: string; readonly id: string }): string {
  return fingerprint(`${scope}\0${id}`)
}
