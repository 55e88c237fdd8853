import { assert, type Refusal } from '../../message/reason.ts'
import type { MessageProblem } from '../../sessions/ledger.ts'
import { LinkedQueue } from '../../util/linked-queue.ts'

/** The publishing side of a channel. */
export interface ReceiptTaker {
  /** For its oldest message without a receipt. @param why undefined: the message is safe */
  receipt(why: string | undefined): void
  /** The channel's latest message is refused. A receipt still follows, unless the message has QoS 0. */
  refused(refusal: Refusal, problem: MessageProblem): void
}

/** Consecutive messages of one channel that wait for their receipts. */
interface Run {
  readonly taker: ReceiptTaker
  count: number
}

/**
 * Passes the receipts of a connection to its channels. Receipts have the order of the messages, so their ids are only checked, and
 * any number of them can be outstanding.
 */
export class Confirms {
  readonly #runs = new LinkedQueue<Run>()
  #latest: ReceiptTaker | undefined = undefined
  #nextId = 0
  #awaitedId = 0

  /** Call it before each message. @returns its id for `PublishPort` */
  publishing(taker: ReceiptTaker, hasReceipt: boolean): number {
    this.#latest = taker
    if (!hasReceipt) return 0
    const run = this.#runs.newest
    if (run?.taker === taker) run.count++
    else this.#runs.add({ taker, count: 1 })
    const id = this.#nextId
    this.#nextId = (id + 1) & 0xffff
    return id
  }

  receipt(id: number, reason: number, why = 'the message is refused'): void {
    const run = this.#runs.oldest
    assert(run !== undefined && id === this.#awaitedId, 'receipts have the order of their messages')
    this.#awaitedId = (id + 1) & 0xffff
    if (--run.count === 0) this.#runs.shift()
    run.taker.receipt(reason < 0x80 ? undefined : why)
  }

  refused(refusal: Refusal, problem: MessageProblem): void {
    this.#latest?.refused(refusal, problem)
  }
}
