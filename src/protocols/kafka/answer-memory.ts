import type { BrokerParts } from '../../broker/parts.ts'
import type { Client } from '../../clients/connections/client.ts'
import { progressOf } from '../../clients/limits/watchdog.ts'
import { Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import type { SendBuffer } from '../../mqtt/send-buffer.ts'
import { largeMessageBytes, MemoryAccount } from '../../sessions/message-memory.ts'

type ConsumingClient = Client & { readonly output: SendBuffer }

/** A consumer keeps its place in the line, or the memory that it has got there, for this time after an answer. */
const nextFetchMs = 1000
/** The default time after which Kafka's clients give up a request. */
const stalledMs = 30_000

/**
 * What the answers to one consumer use of the broker's `MessageMemory`. Answers below `largeMessageBytes` need none of it.
 *
 *   waits in line ─▶ reserved, while a Fetch reads ─▶ held, until the socket has taken the answer
 */
export class AnswerMemory {
  readonly #client: ConsumingClient
  readonly #now: () => number
  readonly #account: MemoryAccount
  /** Set while a Fetch is open. */
  #onReserved: (() => void) | undefined = undefined
  #reservedBytes = 0
  /** Where `#reservedBytes` count. */
  #reservedLine: MemoryAccount['line']
  #answeredMs = 0
  #progress = 0
  #progressMs: number

  constructor(client: ConsumingClient, owner: string, { sessions, now }: Pick<BrokerParts, 'sessions' | 'now'>) {
    this.#client = client
    this.#now = now
    this.#progressMs = now()
    this.#account = new MemoryAccount(sessions.messageMemory, owner, (bytes) => {
      this.#grant(bytes)
      this.#onReserved?.()
    })
    this.#reservedLine = this.#account.line
  }

  /** Whether it has memory that other consumers wait for. */
  get delaysOthers(): boolean {
    const { memory, line, heldBytes } = this.#account
    return heldBytes + this.#reservedBytes > 0 && memory.isContendedBy(line)
  }

  /** @param onReserved called when a `reserve` that has failed would succeed */
  beginFetch(onReserved: () => void): void {
    this.#onReserved = onReserved
  }

  endFetch(): void {
    this.#onReserved = undefined
    this.#answeredMs = this.#now()
  }

  /** Whether the next answer may have this size. After false, the consumer waits in line. */
  reserve(bytes: number): boolean {
    if (bytes < largeMessageBytes || bytes <= this.#reservedBytes) return true
    const isAdmitted = this.#account.admits(bytes)
    if (isAdmitted) this.#grant(bytes)
    return isAdmitted
  }

  /** Frees what is reserved beyond this size. Not while a log is read, because other recipients then read at once. */
  keepOnly(bytes: number): void {
    const keptBytes = bytes < largeMessageBytes ? 0 : bytes
    if (keptBytes >= this.#reservedBytes) return
    this.#setReserved(keptBytes)
    this.#account.memory.wake()
  }

  /** Counts an answer that the connection's output has got, in place of its reservation. */
  sent(bytes: number): void {
    if (bytes < largeMessageBytes) return
    this.#account.holdCopy(bytes, this.#client.output.lastWrite)
    this.keepOnly(0)
  }

  drained(): void {
    this.#account.reached(this.#client.output.writes)
  }

  tick(nowMs: number): void {
    const client = this.#client
    if (this.#onReserved === undefined && nowMs >= this.#answeredMs + nextFetchMs) {
      this.#account.stopWaiting()
      this.keepOnly(0)
    }
    const progress = progressOf(client)
    if (client.output.unsentBytes === 0 || progress !== this.#progress) this.#progressMs = nowMs
    this.#progress = progress
    if (nowMs < this.#progressMs + stalledMs || !this.delaysOthers) return
    const why = `the client has not read its response for ${stalledMs / 1000} seconds, and other clients are waiting for the memory`
    client.close(Reason.quotaExceeded, why, { remedy: remedies.memory })
    // Only this frees the unsent bytes.
    client.destroy()
  }

  close(): void {
    this.#account.close()
    this.keepOnly(0)
  }

  #grant(bytes: number): void {
    if (bytes > this.#reservedBytes) this.#setReserved(bytes)
    // A larger reservation stays in its own line.
    else this.#account.line = this.#reservedLine
  }

  #setReserved(bytes: number): void {
    const { memory, line } = this.#account
    memory.count(this.#reservedLine, -this.#reservedBytes)
    memory.count(line, bytes)
    this.#reservedLine = line
    this.#reservedBytes = bytes
  }
}
