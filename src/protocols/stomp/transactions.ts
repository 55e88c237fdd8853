import type { ReceiptTaker } from '../amqp/model/confirms.ts'
import type { QueueModel } from '../amqp/model/model.ts'
import { Transaction } from '../amqp/model/transaction.ts'
import { AmqpError } from '../amqp/wire/errors.ts'
import { ownText } from '../../base/message/own-text.ts'
import type { StompConnection } from './connection.ts'
import { protocolError, requiredHeader, type StompFrame } from './frames.ts'

type AckStep = (confirmed?: () => void) => void

interface OpenTransaction {
  readonly messages: Transaction
  readonly taker: ReceiptTaker
  readonly acks: AckStep[]
  /** The memory of the transaction without its messages. */
  bytes: number
}

const transactionBytes = 1024
const ackBytes = 256

/** The open transactions of one connection. Its methods throw `MqttError`. */
export class Transactions {
  readonly #client: StompConnection
  readonly #model: QueueModel
  readonly #open = new Map<string, OpenTransaction>()

  constructor(client: StompConnection, model: QueueModel) {
    this.#client = client
    this.#model = model
  }

  begin(frame: StompFrame): void {
    const name = requiredHeader(frame, 'transaction')
    if (this.#open.has(name)) throw protocolError(`the transaction '${name}' has already begun`)
    const messages = new Transaction(this.#client, this.#model, 0)
    // The receipt of a refused message has the reason, too.
    const taker: ReceiptTaker = { receipt: (why) => messages.receipt(why), refused: () => {} }
    const open = { messages, taker, acks: [], bytes: 0 }
    this.#open.set(ownText(name), open)
    this.#count(open, transactionBytes + 2 * name.length)
  }

  /** The transaction that the frame is to become a part of. */
  named(frame: StompFrame): OpenTransaction {
    this.#checkMemory()
    return this.#find(frame)
  }

  addAck(frame: StompFrame, step: AckStep): void {
    const open = this.#find(frame)
    open.acks.push(step)
    this.#count(open, ackBytes)
  }

  /** The acknowledgements come last, so that a crash can repeat a job, but cannot lose its result. */
  commit(frame: StompFrame, done: () => void): void {
    const { messages, acks } = this.#find(frame)
    const acknowledge = (): void => {
      let left = acks.length + 1
      const confirmed = (): void => void (--left === 0 && done())
      this.abort(frame)
      for (const step of acks) step(confirmed)
      confirmed()
    }
    this.#client.ask<void>((answer) => messages.commit(answer), acknowledge)
  }

  abort(frame: StompFrame): void {
    this.#free(this.#find(frame))
    this.#open.delete(frame.headers.get('transaction')!)
  }

  closed(): void {
    for (const open of this.#open.values()) this.#free(open)
    this.#open.clear()
  }

  #find(frame: StompFrame): OpenTransaction {
    const name = requiredHeader(frame, 'transaction')
    const open = this.#open.get(name)
    if (open === undefined) throw protocolError(`the transaction '${name}' has not begun`)
    return open
  }

  #count(open: OpenTransaction, bytes: number): void {
    open.bytes += bytes
    this.#client.countIncoming(bytes)
    this.#checkMemory()
  }

  /** The rest of the memory for input is for the other clients. */
  #checkMemory(): void {
    const maxBytes = Math.floor(this.#model.broker.parts.turn.input.maxBytes / 2)
    if (this.#client.incomingBytes > maxBytes)
      throw new AmqpError('resourceError', `open transactions must not exceed ${maxBytes} bytes: commit more often`)
  }

  #free({ messages, bytes }: OpenTransaction): void {
    messages.closed()
    this.#client.countIncoming(-bytes)
  }
}
