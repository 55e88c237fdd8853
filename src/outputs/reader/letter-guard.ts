import type { Blocked, Rejection } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'

/** The share of rejected messages is that among about so many of the last ones. */
const recentMessages = 200

/**
 * When nearly all messages are rejected, the cause is probably the setup, and the limit of dead letters would remove them one by one.
 * They wait instead, but only until a later message is good: that shows that the setup works, and it must not be held up.
 */
export class LetterGuard {
  /** A good message follows those before this offset. */
  goodFrom = 0
  /** No message that can be converted waits before this offset. */
  searched = 0
  /** Why messages that cannot be converted wait. Later ones are searched meanwhile. */
  waiting: Blocked | undefined = undefined
  readonly #source: OutputSource
  #recent = { accepted: 0, rejected: 0 }

  constructor(source: OutputSource) {
    this.#source = source
  }

  get isSearching(): boolean {
    return this.waiting !== undefined && this.searched < this.#source.end
  }

  reset(): void {
    this.goodFrom = this.searched = 0
    this.waiting = undefined
    this.#recent = { accepted: 0, rejected: 0 }
  }

  /** Why the messages of a batch that has no good one must not become dead letters now. Undefined: they may. */
  objection(rejections: readonly Rejection[]): Blocked | undefined {
    const recent = this.#recent
    const isMost = recent.rejected + rejections.length > 9 * recent.accepted
    if (!isMost || rejections[0]!.offset < this.goodFrom || !this.#source.displacesLetters(rejections)) return undefined
    const summary = 'nearly all messages are rejected, and there is no room for more dead letters'
    return { type: 'blocked', why: `${summary}: ${rejections[0]!.why}`, summary }
  }

  count(accepted: number, rejected: number): void {
    const recent = this.#recent
    const scale = Math.min(1, recentMessages / (recent.accepted + recent.rejected || 1))
    recent.accepted = recent.accepted * scale + accepted
    recent.rejected = recent.rejected * scale + rejected
  }
}
