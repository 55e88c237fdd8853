import { checkClient, type Client } from '../../../clients/connections/client.ts'
import { type AmqpError, type Answer, invalid } from '../wire/errors.ts'
import type { QueueModel } from './model.ts'

type Publisher = Client & { countIncoming(bytes: number): void }

/** The memory of a kept message in addition to its body and properties. */
const overheadBytes = 512
/** A commit publishes so many messages, and lets other clients run while it waits for their receipts. */
const messagesPerStep = 1000

/**
 * The uncommitted messages of an AMQP channel or a STOMP transaction. They are published in order at the commit, but not atomically: as in RabbitMQ, a crash or a
 * refusal can leave a part of them.
 */
export class Transaction {
  readonly #client: Publisher
  readonly #context: QueueModel
  /** Each one publishes a message. */
  #sends: (() => void)[] = []
  #bytes = 0
  /** Of `#sends`, so many are published, and so many have their receipts. The latter begins below 0 for those before `tx.select`. */
  #sent = 0
  #received: number
  #refusal: string | undefined = undefined
  /** Undefined: no commit is running. */
  #answer: Answer<void> | undefined = undefined
  #isInStep = false

  /** @param outstanding earlier messages whose receipts are still to come */
  constructor(client: Publisher, context: QueueModel, outstanding: number) {
    this.#client = client
    this.#context = context
    this.#received = -outstanding
  }

  /** @throws AmqpError if the transaction would be too large */
  add(contentBytes: number, send: () => void): void {
    const { input } = this.#context.broker.parts.turn
    const bytes = contentBytes + overheadBytes
    // The rest is for the other clients. One message always fits, because it has arrived.
    const maxBytes = Math.floor(input.maxBytes / 2)
    if (this.#bytes > 0 && this.#bytes + bytes > maxBytes)
      throw invalid(`a transaction must not exceed ${maxBytes} bytes: commit more often`)
    this.#sends.push(send)
    this.#bytes += bytes
    this.#client.countIncoming(bytes)
  }

  /** Answers when all messages are safe. */
  commit(answer: Answer<void>): void {
    const { blocked } = this.#context
    this.#answer = answer
    const waits = this.#sends.length > 0 && blocked.isActive && blocked.hold(this.#client, this.#step)
    if (!waits) this.#step()
  }

  rollback(): void {
    this.#client.countIncoming(-this.#bytes)
    this.#sends = []
    this.#received -= this.#sent
    this.#bytes = this.#sent = 0
  }

  receipt(why: string | undefined): void {
    if (++this.#received < 1) return
    this.#refusal ??= why
    // The next message must not be published in the middle of the release of receipts.
    if (this.#received === this.#sent && !this.#isInStep) this.#stepLater()
  }

  /** The connection is held until a commit has its answer, also if the channel has failed meanwhile. */
  closed(): void {
    this.#finish(undefined)
  }

  readonly #step = (): void => {
    const session = this.#client.session!
    const end = Math.min(this.#sends.length, this.#sent + messagesPerStep)
    if (this.#answer === undefined) return
    if (this.#refusal !== undefined) return this.#finish(invalid(`partial tx completion: ${this.#refusal}`))
    if (this.#sent === end) return this.#finish(undefined)
    this.#isInStep = true
    while (this.#sent < end && this.#answer !== undefined && this.#refusal === undefined) {
      const { published } = session
      this.#sends[this.#sent++]!()
      // A hook has not answered yet, and the next message must not overtake this one.
      if (session.published === published) break
    }
    this.#isInStep = false
    if (this.#received === this.#sent) this.#stepLater()
  }

  #stepLater(): void {
    this.#context.broker.parts.clock.endOfTurn(() => checkClient(this.#client, this.#step))
  }

  #finish(error: AmqpError | undefined): void {
    const answer = this.#answer
    this.#answer = undefined
    this.rollback()
    answer?.(error)
  }
}
