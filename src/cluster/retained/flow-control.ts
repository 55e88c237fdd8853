import type { Message } from '../../base/message/message.ts'
import { clearingMessage } from '../../retain/tombstones.ts'
import { writeBody } from '../../store/records/message.ts'
import type { NodeId } from '../transport/peers.ts'
import { type LinkReceipt, retainedFrames } from './frames.ts'
import type { RetainedCounts, RetainedOptions } from './options.ts'
import { FrameType, WireError } from '../transport/wire.ts'

/** Changes are not sent while more bytes of messages are unconfirmed. */
const windowBytes = 1024 * 1024
/** The same for differences that a comparison found. The receiver may get all of it in one turn, and needs about 15 ms for it. */
const repairBytes = 256 * 1024
/** Handled bytes are confirmed in steps of this size, so that a single change needs no answer. It must be below both limits. */
const reportBytes = repairBytes / 8
/** Limits for one node and turn: less than a millisecond. */
const turnBytes = 128 * 1024
const turnMessages = 128
const maxBatches = 64

/** Topics whose messages are sent to a node. `then` is called after the last one. */
export interface RetainedBatch {
  readonly names: readonly string[]
  at: number
  readonly then: () => void
}

/** Sends and confirms the `retained` frames of one link, and limits the unconfirmed ones. */
export class RetainedFlowControl {
  /** A change was not sent because the window was full: a comparison is necessary. */
  hasSkipped = false
  #closed = false
  /** Bytes of messages to the node: sent, and confirmed by it. */
  #sentBytes = 0
  #confirmedBytes = 0
  /** Bytes of messages from the node: handled here, and last reported to it. */
  #handledBytes = 0
  #reportedBytes = 0
  #refusedBytes = 0
  readonly #batches: RetainedBatch[] = []
  #isPumpScheduled = false
  readonly #node: NodeId
  readonly #options: RetainedOptions
  readonly #counts: RetainedCounts
  readonly #undurable: Pick<ReadonlySet<string>, 'has'>

  /** @param undurable topics that a batch leaves out, because their message is replicated when it is durable */
  constructor(
    node: NodeId,
    options: RetainedOptions,
    counts: RetainedCounts,
    undurable: Pick<ReadonlySet<string>, 'has'>,
  ) {
    this.#undurable = undurable
    this.#node = node
    this.#options = options
    this.#counts = counts
  }

  close(): void {
    this.#closed = true
  }

  // ── sending ──────────────────────────────────────────────────────────────────────────────────────────────────

  get sentBytes(): number {
    return this.#sentBytes
  }

  get hasSpace(): boolean {
    return this.#sentBytes - this.#confirmedBytes <= windowBytes
  }

  send(message: Message): void {
    const { peers, clock } = this.#options
    const writer = peers.begin(this.#node, FrameType.retained)
    if (writer === undefined) return
    writeBody(writer, message, -clock.now())
    peers.end()
    this.#sentBytes += message.bytes
  }

  /** The node reports the bytes that it has handled since the link came up. @throws WireError */
  applied(bytes: number): void {
    if (bytes < this.#confirmedBytes || bytes > this.#sentBytes)
      throw new WireError('confirmed more bytes than were sent, or less than before')
    this.#confirmedBytes = bytes
    this.#pump()
  }

  /** Sends the current messages of these topics as the window allows, and then calls `then`. @throws WireError */
  enqueue(names: readonly string[], then: () => void): RetainedBatch {
    if (this.#batches.length === maxBatches) throw new WireError('too many requests for retained messages')
    const batch = { names, at: 0, then }
    this.#batches.push(batch)
    this.#pump()
    return batch
  }

  #pump(): void {
    if (this.#isPumpScheduled) return
    const before = this.#sentBytes
    let messages = 0
    for (let batch = this.#batches[0]; batch !== undefined; batch = this.#batches[0]) {
      for (; batch.at < batch.names.length; batch.at++) {
        if (this.#sentBytes - this.#confirmedBytes > repairBytes) return
        if (this.#sentBytes - before > turnBytes || messages++ >= turnMessages) return this.#pumpLater()
        const message = this.#current(batch.names[batch.at]!)
        if (message?.stamp === undefined || this.#undurable.has(message.topic.name)) continue
        this.#counts.repaired++
        this.send(message)
      }
      this.#batches.shift()
      batch.then()
    }
  }

  #pumpLater(): void {
    this.#isPumpScheduled = true
    this.#options.clock.endOfTurn(() => {
      this.#isPumpScheduled = false
      if (!this.#closed) this.#pump()
    })
  }

  /** The message of a topic. A tombstone is sent as an empty message. */
  #current(name: string): Message | undefined {
    const { retained, topics } = this.#options
    const tombstone = retained.tombstone(name)
    return tombstone ? clearingMessage(topics.named(name), tombstone.stamp) : retained.get(name)
  }

  // ── receiving ────────────────────────────────────────────────────────────────────────────────────────────────

  get receipt(): LinkReceipt {
    return { handled: this.#handledBytes, refused: this.#refusedBytes }
  }

  /** A message of the node was handled here. */
  handled(message: Message, hadSpace: boolean): void {
    this.#handledBytes += message.bytes
    if (!hadSpace) this.#refusedBytes = this.#handledBytes
    this.sendApplied()
  }

  /** Confirms the handled bytes, unless the disk is behind: then the node has to wait. */
  sendApplied(): void {
    if (this.#closed || this.#handledBytes - this.#reportedBytes < reportBytes || this.#options.store.behind) return
    if (retainedFrames.applied.send(this.#options.peers, this.#node, this.#handledBytes))
      this.#reportedBytes = this.#handledBytes
  }
}
