import type { SinkContext } from '../definition.ts'
import type { FailureReason } from '../sink.ts'
import { deferredBits } from '../source/deferred-offsets.ts'

/** Which part of which message. */
export interface PartPlace {
  readonly offset: number
  /** A store that was restored from a backup has other messages at the same offsets. */
  readonly atMs: number
  /** The index of the element; 0 without one. */
  readonly index: number
}

/** A message whose parts up to `index` have their answers. */
interface AnsweredMessage extends PartPlace {
  readonly rejection?: FailureReason | undefined
}

interface StoredAnswers {
  readonly scope: string
  readonly messages: readonly AnsweredMessage[]
}

const stateKey = 'answered'

/** The parts of unfinished batches that the target has judged. The next attempt leaves them out, which keeps their order. */
export class AnsweredParts {
  readonly #buffer: SinkContext['buffer']
  #scope: string | undefined = undefined
  #messages = new Map<number, AnsweredMessage>()

  constructor(buffer: SinkContext['buffer']) {
    this.#buffer = buffer
  }

  /** Before each attempt. @param scope answers from another one do not count, such as those before a rewind */
  begin(scope: string): void {
    if (scope !== this.#scope) {
      const stored = this.#scope === undefined ? this.#buffer?.state.get<StoredAnswers>(stateKey) : undefined
      this.#messages = new Map(stored?.scope === scope ? stored.messages.map((one) => [one.offset, one]) : [])
      this.#scope = scope
    }
  }

  has(part: PartPlace): boolean {
    return part.index <= (this.#of(part)?.index ?? -1)
  }

  /** The first rejection of a message stays. */
  add(part: PartPlace, rejection?: FailureReason): void {
    const { offset, atMs, index } = part
    this.#messages.set(offset, { offset, atMs, index, rejection: this.#of(part)?.rejection ?? rejection })
  }

  /** Forgets a message whose batch is done. @returns its rejection */
  take(part: PartPlace): FailureReason | undefined {
    const rejection = this.#of(part)?.rejection
    this.#messages.delete(part.offset)
    return rejection
  }

  /** For the sink that follows a reload, a restart or a move. */
  save(): void {
    if (this.#buffer?.mayRun() !== true) return
    const { offset: first, stream } = this.#buffer.progress
    const deferred = deferredBits(this.#buffer.state, stream)
    for (const offset of this.#messages.keys())
      if (offset < first && !deferred.has(offset)) this.#messages.delete(offset)
    const messages = [...this.#messages.values()]
    this.#buffer.state.set(stateKey, messages.length === 0 ? undefined : { scope: this.#scope, messages })
  }

  #of({ offset, atMs }: PartPlace): AnsweredMessage | undefined {
    const known = this.#messages.get(offset)
    return known?.atMs === atMs ? known : undefined
  }
}
