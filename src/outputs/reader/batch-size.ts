import type { Draft } from './draft.ts'

/** Most bad messages of a batch. Their offsets are stored with the progress until the rest of the batch is confirmed. */
const maxNamed = 2500

/** How many messages the next batch may have. It becomes smaller to find a bad message or to suit a slow link, and then grows again. */
export class BatchLimit {
  messages = 0
  /** The configured size. */
  most = 0
  /** The target has judged each message before this offset, so a batch that begins there ends there. */
  judgedEnd = 0
  /** A message before this offset fails, and is not found yet. */
  suspectEnd = 0
  /** The time after which a batch has got no answer. */
  #timeoutMs = Infinity
  #hadRejections = false

  reset(most: number): void {
    this.most = this.messages = most
    this.judgedEnd = this.suspectEnd = 0
    this.#timeoutMs = Infinity
    this.#hadRejections = false
  }

  /** The next batch may fail too, so no other should be under way. */
  get isCareful(): boolean {
    return this.messages < this.most || this.#hadRejections
  }

  /** One of the messages of the batch may be bad. */
  split(draft: Draft): void {
    this.messages = Math.ceil(draft.count / 2)
    this.suspectEnd = draft.end.offset
  }

  timedOut(draft: Draft, elapsedMs: number): void {
    this.messages = Math.ceil(draft.count / 2)
    this.#timeoutMs = elapsedMs
  }

  /** The target has named the bad messages of a batch. */
  judged(draft: Draft, bad: number): void {
    this.messages = Math.min(this.most, this.messages * 2, Math.ceil((draft.count * maxNamed) / bad))
    this.judgedEnd = draft.end.offset
    this.suspectEnd = 0
    this.#hadRejections = true
  }

  confirmed(draft: Draft, elapsedMs: number): void {
    if (draft.first < this.judgedEnd || draft.end.offset < this.suspectEnd) return
    this.#hadRejections = false
    // Twice as many must be in time too.
    if (elapsedMs * 3 * this.messages > this.#timeoutMs * draft.count) return
    this.messages = Math.min(this.messages * 2, this.most)
    if (this.messages === this.most) this.#timeoutMs = Infinity
  }
}
