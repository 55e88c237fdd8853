import { assert } from '../../base/message/reason.ts'
import type { PlannedDraft } from './planned-draft.ts'
import type { BatchEnd, OpenResult, Position, PositionQuery, SendResult, Sink } from '../sink.ts'

/** A sink from `open` to `close`, with the batches that wait for its answers. After `close`, the callbacks of the sink are ignored. */
export class SinkConnection {
  /** The batches without an answer, the oldest first. */
  readonly sent: PlannedDraft[] = []
  /** When the last batch was sent. The duration of a batch matters only while no other batch is under way. */
  sentMs = 0
  #isClosed = false

  constructor(readonly sink: Sink) {}

  open(stream: string, query: PositionQuery, done: (result: OpenResult) => void, lost: (why: string) => void): void {
    this.sink.open(this.#whileOpen(done), this.#whileOpen(lost), stream, query)
  }

  /** A probe that only searches for an accepted message is a dry run, if the sink offers that. */
  send(draft: PlannedDraft, coverage: BatchEnd['coverage'], nowMs: number, done: (result: SendResult) => void): void {
    const { batch, probe } = draft
    assert(probe === undefined || this.sent.length === 0, 'a probe is sent alone')
    this.sent.push(draft)
    this.sentMs = nowMs
    draft.batchEnd = draft.end.offset
    if (probe?.type === 'far' && batch.test !== undefined) batch.test(this.#whileOpen(done))
    else batch.send({ ...draft.end, ...(coverage && { coverage }) }, this.#whileOpen(done))
  }

  /** See `Sink.fence`. */
  fence(position: Position, done: (result: SendResult) => void): void {
    assert(this.sink.fence !== undefined, 'only a sink that stores its position has unconfirmed batches')
    if (!this.#isClosed) this.sink.fence(position, this.#whileOpen(done))
  }

  close(): void {
    this.#isClosed = true
    this.sink.close()
  }

  #whileOpen<T>(callback: (value: T) => void): (value: T) => void {
    return (value) => {
      if (!this.#isClosed) callback(value)
    }
  }
}
