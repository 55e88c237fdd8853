import type { FullRecipient } from '../../../destinations/bindings/full-recipients.ts'
import { assert, type Refusal } from '../../../base/message/reason.ts'
import type { MessageProblem } from '../../../sessions/ledger.ts'
import { LinkedQueue } from '../../../base/util/linked-queue.ts'

/** The publishing side of a channel. */
export interface ReceiptTaker {
  /**
   * For its oldest message without a receipt.
   * @param why undefined: the message is safe
   * @param isAtOwnLimit a queue has reached its own limit, of which only a publisher that has asked for an answer learns
   */
  receipt(why: string | undefined, isAtOwnLimit: boolean): void
  /** The channel's latest message is refused, unless a queue's own limit is the cause. A receipt still follows, unless the message has QoS 0. */
  refused(refusal: Refusal, problem: MessageProblem): void
}

/** Consecutive messages of one channel that wait for their receipts. */
interface Run {
  readonly taker: ReceiptTaker
  /** Why a full queue does not take them. */
  readonly full: string | undefined
  readonly isAtOwnLimit: boolean
  count: number
}

/**
 * Passes the receipts of a connection to its channels. Receipts have the order of the messages, so their ids are only checked, and
 * any number of them can be outstanding.
 */
export class Confirms {
  readonly #runs = new LinkedQueue<Run>()
  #latest: ReceiptTaker | undefined = undefined
  #latestFull: FullRecipient | undefined = undefined
  #nextId = 0
  #awaitedId = 0

  /** Call it before each message. @returns its id for `PublishPort` */
  publishing(taker: ReceiptTaker, hasReceipt: boolean, full?: FullRecipient): number {
    this.#latest = taker
    this.#latestFull = full
    if (!hasReceipt) return 0
    const run = this.#runs.newest
    const isAtOwnLimit = full !== undefined && full.noSpace === undefined
    if (run?.taker === taker && run.full === full?.why && run.isAtOwnLimit === isAtOwnLimit) run.count++
    else this.#runs.add({ taker, full: full?.why, isAtOwnLimit, count: 1 })
    const id = this.#nextId
    this.#nextId = (id + 1) & 0xffff
    return id
  }

  receipt(id: number, reason: number, why = 'the message was rejected'): void {
    const run = this.#runs.oldest
    assert(run !== undefined && id === this.#awaitedId, 'receipts have the order of their messages')
    this.#awaitedId = (id + 1) & 0xffff
    if (--run.count === 0) this.#runs.shift()
    run.taker.receipt(reason < 0x80 ? run.full : why, run.isAtOwnLimit)
  }

  refused(refusal: Refusal, problem: MessageProblem): void {
    const full = this.#latestFull
    if (full?.isRouted !== false || problem !== 'quota-exceeded') this.#latest?.refused(refusal, problem)
    // The port names any one of the full queues.
    else if (full.noSpace !== undefined) this.#latest?.refused(full.noSpace, problem)
  }
}
