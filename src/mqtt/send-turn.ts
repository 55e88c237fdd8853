import { SendPages } from './send-pages.ts'
import { Traffic } from './traffic.ts'

/** A `SendBuffer` with data to send. */
interface DirtyBuffer {
  readonly answerBytes: number
  flush(isIdle: boolean): void
}

/** A turn with more outputs postpones them, because each write takes about 10 µs. */
const maxWritesAtOnce = 1024
/** Half of the sockets that a turn reads, so that publishers do not wait behind the acknowledgements. A larger fleet gets more. */
const writesOf = (postponed: readonly DirtyBuffer[]): number => Math.max(128, postponed.length >> 6)
/** While the pages in use have more, nothing is postponed. */
const maxPostponedBytes = 4 * 1024 * 1024
const noOutputs: readonly DirtyBuffer[] = []

/**
 * The clients that have data to send. They are flushed together at the end of the turn, with one write each.
 *
 * The writes of a message to a whole fleet are spread over several turns. Other clients are served between them, and the messages
 * that arrive meanwhile join the writes that still wait. An answer, such as PUBACK, is not postponed.
 */
export class SendTurn {
  readonly pages = new SendPages()
  /** Memory is low, so clients count as congested earlier. */
  lowMemory = false
  /** The `inputBytes` of all clients. `makeSpace` closes clients until they are below the limit. */
  readonly input = { bytes: 0, maxBytes: Infinity, makeSpace: (): void => {} }
  /** The QoS 0 messages that wait for congested clients; see `SendBuffer.addToBacklog`. */
  readonly backlog = { bytes: 0, maxBytes: Infinity }
  /** Bytes of full pages and large payloads that wait for the end of the turn. */
  gatheredBytes = 0
  readonly traffic = new Traffic()
  #dirty: DirtyBuffer[] = []
  /** Buffers of earlier turns, oldest first. */
  readonly #postponed: DirtyBuffer[] = []
  #scheduled = false
  readonly #endOfTurn: (run: () => void) => void
  readonly #flush = () => {
    this.#scheduled = false
    this.flush(true)
  }

  constructor(endOfTurn: (run: () => void) => void) {
    this.#endOfTurn = endOfTurn
  }

  /** Adds an output to those that are flushed at the end of the turn. It may still be empty. */
  add(output: DirtyBuffer): void {
    // Sending to many thousands of clients would use a page for each, so the first ones are flushed early.
    if (this.pages.lentBytes > 64 * 1024 * 1024) this.flush()
    this.#dirty.push(output)
    this.#schedule()
  }

  /** @param isIdle no message is being handled, so outputs may call `drained` at once, and some may wait for the next turn */
  flush(isIdle = false): void {
    const dirty = this.#dirty
    this.#dirty = []
    const mayPostpone = isIdle && !this.lowMemory && this.pages.lentBytes < maxPostponedBytes
    const postponed = this.#postponed
    const due = postponed.length === 0 ? noOutputs : postponed.splice(0, mayPostpone ? writesOf(postponed) : Infinity)
    const postpones = mayPostpone && dirty.length > maxWritesAtOnce
    for (const output of dirty) {
      if (postpones && output.answerBytes === 0) postponed.push(output)
      else output.flush(isIdle)
    }
    for (const output of due) output.flush(isIdle)
    if (this.#postponed.length > 0) this.#schedule()
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#endOfTurn(this.#flush)
  }
}
