import type { Message } from '../../mqtt/message.ts'
import type { Timed } from '../../sessions/wheel.ts'
import type { Lsn } from '../../store/port.ts'
import { Receipts } from '../receipts.ts'
import type { StoredContext } from '../../services/stored/stored-messages.ts'

/** Stored as JSON in the record of the session. */
export interface TransactionState {
  readonly scope: string
  readonly id: string
  /** The session key of the producer. */
  readonly client: string
  readonly phase: 'open' | 'publishing' | 'committed' | 'aborted'
  /** Empty: the producer is not asked. */
  readonly checkTopic: string
  /** On whose behalf the checks are published: a `StoredPublisher` as JSON. */
  readonly checkPublisher?: string | undefined
  /** Checks since the last message. */
  readonly checks: number
  /** From the commit on: the number of half messages, which are those that were added before the commit. */
  readonly messages: number
  /** A message came through another node. */
  readonly isRelayed: boolean
  /** A QoS 2 message may have been added twice. */
  readonly needsCount: boolean
}

export const sessionPrefix = '\0tx/'

/**
 * One transaction, as an internal session. Each published message adds a receipt to its queue, so a start knows where to
 * continue:
 *
 *   half 0 · half 1 · half 2 · receipt 0 · receipt 1          messages = 3, next = 5: half 2 is not published yet
 */
export class Transaction extends Receipts implements Timed {
  dueMs = Infinity
  tick = -1
  /** Its part of `limits.transactionBytesTotal`. */
  countedBytes = 0
  readonly #timedOut: (transaction: Transaction) => void

  constructor(
    readonly key: string,
    public current: TransactionState,
    context: StoredContext,
    timedOut: (transaction: Transaction) => void,
  ) {
    super(sessionPrefix + key, context)
    this.#timedOut = timedOut
  }

  due(): void {
    this.#timedOut(this)
  }

  change(changes: Partial<TransactionState>): Lsn {
    this.current = { ...this.current, ...changes }
    return this.save(JSON.stringify(this.current))
  }

  /** True: the caller must complete the store's record. */
  add(message: Message, publisher: string | undefined): boolean {
    message.persistent = this.context.store.hasDisk
    return this.addMessage(message, 0, publisher)
  }

  /** Whether the last half message has the same topic and payload. */
  endsWith(message: Message): boolean {
    const last = this.message(this.next - 1)
    return last?.topic.name === message.topic.name && Buffer.compare(last.payload(), message.payload()) === 0
  }
}
