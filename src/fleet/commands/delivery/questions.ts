import type { Clock } from '../../../base/host.ts'
import type { OpenRecipients, Progress, Recipient } from '../command.ts'
import { answerWaitMs, isDelivered, isLate } from '../outcomes.ts'

/** A message that a command takes as its answer. */
export interface Answer {
  readonly payload: Uint8Array
  /** It does not meet `succeedsIf`. */
  readonly isError: boolean
  /** A command with another answer topic or another `answerIf` would have taken it too, or it may be an old copy. */
  readonly isDoubtful: boolean
}

interface Outstanding {
  readonly recipient: Recipient
  readonly progress: Progress
}

/**
 * The commands of a device with the same answer topic and `answerIf`. It decides which of them an answer belongs to. All that it
 * needs of earlier connections is in the outcomes, so the rules also hold after a restart and on another node.
 *
 * 1. A question is outstanding from its sending until its answer, or until `answerWaitMs` after its expiry or cancellation.
 * 2. An answer with correlation data belongs to the question that it names.
 * 3. Another answer goes to the question that was sent last. If other questions are outstanding, it is ambiguous, and so is
 *    the answer that each of those gets later.
 * 4. A device may answer both copies of a repeated question, which therefore stays outstanding for `answerWaitMs` after its answer.
 */
export class Questions {
  readonly #commands: OpenRecipients
  readonly #clock: Pick<Clock, 'wall'>
  /** By the id of the command. */
  readonly #unasked = new Map<string, Recipient>()
  /** In the order of their sending. */
  readonly #asked = new Map<string, Recipient>()
  readonly #repeated = new Set<string>()
  /** The Unix time of the first answer to a repeated question, while a second one may come. */
  #firstAnswerMs = -Infinity

  constructor(commands: OpenRecipients, clock: Pick<Clock, 'wall'>) {
    this.#commands = commands
    this.#clock = clock
  }

  add(recipient: Recipient): void {
    const { id } = recipient.command
    if (!this.#asked.has(id)) this.#unasked.set(id, recipient)
  }

  /** Forgets the questions for which this is false. */
  keep(isKept: (id: string) => boolean): void {
    for (const questions of [this.#unasked, this.#asked])
      for (const id of questions.keys()) if (!isKept(id)) this.#forget(id)
  }

  /** The question was sent, by this connection or another one. */
  asked(recipient: Recipient, isRepeat = false): void {
    const { id } = recipient.command
    this.#unasked.delete(id)
    this.#asked.set(id, recipient)
    if (isRepeat) this.#repeated.add(id)
  }

  /** Whether a second answer may come, which the outcomes do not tell. */
  get hasRepeats(): boolean {
    return this.#repeated.size > 0 || this.#expectsSecondAnswer
  }

  /** Whether no answer can come any more. */
  isDone(): boolean {
    this.#followOutcomes()
    for (const [id, recipient] of this.#asked) {
      if (this.#mayGetAnswer(this.#commands.progressOf(recipient))) return false
      this.#forget(id)
    }
    return this.#unasked.size === 0 && !this.#expectsSecondAnswer
  }

  /** The Unix time until which a question waits for earlier answers. It keeps half of its own time for its own answer. */
  waitsUntilMs({ command }: Recipient): number {
    const lastMs = this.#outstanding().reduce((ms, { progress }) => Math.max(ms, progress.atMs), this.#firstAnswerMs)
    return Math.min(lastMs + answerWaitMs, (Math.max(lastMs, command.createdMs) + command.expiresMs) / 2)
  }

  /** Correlation data proves the delivery, also if this node has not heard of it yet. */
  withId(id: string): Recipient | undefined {
    return this.#asked.get(id) ?? this.#unasked.get(id)
  }

  /** Takes an answer with correlation data. */
  answerById(recipient: Recipient, { payload, isError }: Answer): void {
    this.#commands.answered(recipient, payload, isError ? 'error-answer' : undefined)
    this.#forget(recipient.command.id)
  }

  /** An answer without a taker is the second one to a repeated question. */
  dropAnswer(): void {
    this.#firstAnswerMs = -Infinity
  }

  /**
   * The question that an answer without correlation data goes to.
   * @param isInFlight an unacknowledged copy of an earlier connection may never have arrived, and takes no answer
   */
  takerOf(isInFlight: (recipient: Recipient) => boolean): Recipient | undefined {
    const takers = this.#outstanding().filter(
      ({ recipient, progress }) => isDelivered(progress) || progress.reason === 'no-answer' || isInFlight(recipient),
    )
    return (takers.findLast((one) => this.#competes(one)) ?? takers.at(-1))?.recipient
  }

  /** Takes an answer without correlation data. */
  answer(taker: Recipient, { payload, isError, isDoubtful }: Answer): void {
    const commands = this.#commands
    const { id } = taker.command
    const others = this.#outstanding().filter(({ recipient }) => recipient.command.id !== id)
    const isAmbiguous =
      isDoubtful ||
      commands.progressOf(taker).isContested ||
      this.#expectsSecondAnswer ||
      others.some((one) => this.#competes(one))
    commands.answered(taker, payload, isError ? 'error-answer' : isAmbiguous ? 'ambiguous-answer' : undefined)
    for (const { recipient } of others) commands.mark(recipient, 'isContested')
    if (this.#repeated.has(id)) this.#firstAnswerMs = this.#clock.wall()
    this.#forget(id)
  }

  get #expectsSecondAnswer(): boolean {
    return this.#clock.wall() < this.#firstAnswerMs + answerWaitMs
  }

  /** A cancelled question that the device has acknowledged stays open, but must not make answers ambiguous until it expires. */
  #competes({ recipient }: Outstanding): boolean {
    return this.#clock.wall() < (recipient.command.cancelledMs ?? Infinity) + answerWaitMs
  }

  #mayGetAnswer(progress: Progress): boolean {
    return progress.result === 'open' || isLate(progress, this.#clock.wall())
  }

  #outstanding(): Outstanding[] {
    this.#followOutcomes()
    const found: Outstanding[] = []
    for (const [id, recipient] of this.#asked) {
      const progress = this.#commands.progressOf(recipient)
      if (this.#mayGetAnswer(progress)) found.push({ recipient, progress })
      else this.#forget(id)
    }
    return found
  }

  /** This node may learn late that another one has sent the next questions. */
  #followOutcomes(): void {
    for (const recipient of this.#unasked.values()) {
      if (this.#commands.progressOf(recipient).state === 'waiting') return
      this.asked(recipient)
    }
  }

  #forget(id: string): void {
    this.#unasked.delete(id)
    this.#asked.delete(id)
    this.#repeated.delete(id)
  }
}
