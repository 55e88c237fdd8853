import { RecordWriter } from '../../store/records/codec.ts'
import { writeBody } from '../../store/records/message.ts'
import type { Destination } from '../destination.ts'
import { offsetPageCodec } from '../log/offset-set.ts'
import { segmentOffsets } from '../log/segment-content.ts'
import type { MoveStep, Removal } from './frames.ts'
import { batchBytes, windowBatches } from './protocol.ts'
import type { Steps } from '../../base/util/steps.ts'

const removalsPerFrame = 4096
const rowsPerFrame = 256

/**
 * Sends the logs of a destination to another node, in rounds. A message never changes, so the copy stays equal to the logs
 * if it also gets the removals.
 *
 *   [ sent: removals follow ] [ this round ] [ appended since the round began ]
 */
export class LogCopy {
  /** The round contains the messages before these offsets, by log. */
  ends: readonly number[] = []
  readonly #destination: Destination
  readonly #send: (step: MoveStep, rest?: RecordWriter) => void
  readonly #sendRemovalsSoon: () => void
  readonly #resumeSoon: () => void
  /** The first offset that is not in a batch, by log. */
  readonly #offsets: number[] = []
  readonly #removals: Removal[] = []
  /** Batches that are not durable on the other node. */
  #unconfirmed = 0
  /** The batch that is partly read. */
  #batch: Steps<void> | undefined = undefined

  /** @param resume must call `sendMore`, unless the move has ended */
  constructor(destination: Destination, send: (step: MoveStep, rest?: RecordWriter) => void, resume: () => void) {
    this.#resumeSoon = destination.context.tasks.create(resume)
    this.#destination = destination
    this.#send = send
    this.#sendRemovalsSoon = destination.context.tasks.create(() => this.#sendRemovals())
  }

  /** The offsets of the round that are not sent yet. */
  get left(): number {
    return this.ends.reduce((sum, end, at) => sum + Math.max(0, end - this.#offsets[at]!), 0)
  }

  /** The other node has stored the whole round. */
  get isConfirmed(): boolean {
    return this.left === 0 && this.#unconfirmed === 0
  }

  /** Visits all segments. */
  unsentBytes(): number {
    return this.#destination.logs.reduce((sum, log, at) => sum + log.sizeFrom(this.#offsets[at] ?? 0).bytes, 0)
  }

  /** The round ends with the messages that the logs have now. */
  beginRound(): void {
    const { logs } = this.#destination
    this.ends = logs.map(({ end }) => end)
    for (const [at, log] of logs.entries()) {
      this.#offsets[at] ??= 0
      log.onRemoval = (from, end, bytes) => this.#removed(at, from, end, bytes)
    }
  }

  /** The other node has stored a batch, or is ready for the first one. */
  confirm(): void {
    this.#unconfirmed = Math.max(0, this.#unconfirmed - 1)
  }

  /** Each call waits for the disk once at most, so that clients are served in between. */
  sendMore(): void {
    for (const [log, end] of this.ends.entries())
      while (this.#offsets[log]! < end && this.#unconfirmed < windowBatches) {
        this.#batch ??= this.#sendBatch(log, end)
        if (this.#batch.next().done !== true) return this.#resumeSoon()
        this.#batch = undefined
        this.#sendRemovals()
      }
  }

  /** Sends the last removals. */
  close(): void {
    this.#sendRemovals()
    for (const log of this.#destination.logs) log.onRemoval = undefined
  }

  /** Call it after the last round, when no transaction can change. */
  sendTransactions(): void {
    const { rows = [], pages = [] } = this.#destination.transactions?.stored ?? {}
    for (let at = 0; at < rows.length; at += rowsPerFrame)
      this.#send({ type: 'transactions', rows: rows.slice(at, at + rowsPerFrame), pageKeys: [] })
    for (let at = 0; at < pages.length; at += rowsPerFrame) {
      const some = pages.slice(at, at + rowsPerFrame)
      const writer = new RecordWriter(4096)
      for (const [, page] of some) offsetPageCodec.write(writer, page)
      this.#send({ type: 'transactions', rows: [], pageKeys: some.map(([key]) => key) }, writer)
    }
  }

  /** Sends the next messages of a log that fit into one segment. */
  *#sendBatch(at: number, end: number): Steps<void> {
    const log = this.#destination.logs[at]!
    const nowMs = this.#destination.context.clock.now()
    const batch = new RecordWriter(4096)
    let offset = log.seek(this.#offsets[at]!)
    for (; offset < end && batch.at < batchBytes; offset = log.seek(offset + 1)) {
      if (log.needsDisk(offset)) {
        this.#offsets[at] = offset
        yield
        if (!log.has(offset)) continue
      }
      const entry = log.read(offset, true)
      if (entry === undefined) continue
      end = Math.min(end, offset + segmentOffsets)
      batch.varint(offset)
      batch.f64(entry.atMs)
      writeBody(batch, entry.message, -nowMs)
    }
    this.#offsets[at] = offset
    if (batch.at === 0) return
    this.#unconfirmed++
    this.#send({ type: 'batch', log: at }, batch)
  }

  /** Neighbouring ranges are joined, because the other node must read the segments at the ends of each. */
  #removed(log: number, from: number, end: number, bytes: number): void {
    if (from >= this.#offsets[log]!) return
    const last = this.#removals.at(-1)
    const follows = bytes === 0 && last?.bytes === 0 && last.log === log && last.end <= from
    if (follows && this.#destination.logs[log]!.seek(last.end) >= from) last.end = end
    else this.#removals.push({ log, from, end, bytes })
    this.#sendRemovalsSoon()
  }

  #sendRemovals(): void {
    // A removal must not arrive before its message.
    if (this.#batch !== undefined) return
    while (this.#removals.length > 0)
      this.#send({ type: 'removed', removals: this.#removals.splice(0, removalsPerFrame) })
  }
}
