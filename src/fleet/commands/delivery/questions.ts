import type { Clock } from '../../../base/host.ts'
import type { Progress, Recipient } from '../command.ts'
import type { Commands } from '../commands.ts'
import { answerWaitMs, isDelivered, isLate } from '../outcomes.ts'
import type { ClientSenders } from './client-senders.ts'

/** A message that a command takes as its answer. */
export interface Answer {
  readonly payload: Uint8Array
  /** Why it is no success, whichever question it belongs to. */
  readonly reason: 'error-answer' | 'nameless-client' | undefined
  /** It is only a progress report. */
  readonly isReport: boolean
  /** A command with another answer topic or another `answerIf` would have taken it too. */
  readonly isDoubtful: boolean
  /** A bridge has repeated the retained message. That may have met `answerIf` before the command, so it identifies nothing. */
  readonly mayBeCopy?: boolean
}

type Connection = Pick<ClientSenders, 'isBridge' | 'connectedMs'>

interface Outstanding {
  readonly recipient: Recipient
  readonly progress: Progress
}

/**
 * The commands of a device with the same answer topic and `answerIf`. It decides which of them an answer belongs to. All that it
 * needs of earlier connections is in the outcomes, so the rules also hold after a restart and on another node.
 *
 * 1. An answer that identifies its question, by correlation data or `answerIf`, counts from the first sending until `lastAnswerMs`.
 * 2. Another message counts if the device has the question. It is ambiguous if it `mayBeOlder` than the question.
 * 3. A message that fits several questions goes to the one that was sent last. It is ambiguous, and so is the answer that each of the
 *    others gets later. A device may answer both copies of a repeated question, which therefore still fits after its first answer.
 */
export class Questions {
  readonly #commands: Commands
  readonly #clock: Pick<Clock, 'wall'>
  readonly #connection: Connection
  /** By the id of the command. */
  readonly #unasked = new Map<string, Recipient>()
  /** In the order of their sending. */
  readonly #asked = new Map<string, Recipient>()
  readonly #repeated = new Set<string>()
  /** The Unix time of the first answer to a repeated question, while a second one may come. */
  #firstAnswerMs = -Infinity
  /** If that message was not the answer, the real one may go to the next question. */
  #tookOldMessage = false

  constructor(commands: Commands, clock: Pick<Clock, 'wall'>, connection: Connection) {
    this.#connection = connection
    this.#commands = commands
    this.#clock = clock
  }

  add(recipient: Recipient): void {
    const { id } = recipient.command
    // A question that was cancelled before its sending waits again after a resume.
    if (recipient.command.control?.restarts.length) this.#forget(id)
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
  get mayGetSecondAnswer(): boolean {
    return this.#repeated.size > 0 || this.#tookOldMessage || this.#expectsSecondAnswer
  }

  /** Whether no answer can come any more. */
  isDone(): boolean {
    this.#followOutcomes()
    for (const [id, recipient] of this.#asked) {
      if (this.#mayGetAnswer(recipient, this.#commands.progressOf(recipient))) return false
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
  answerById(recipient: Recipient, { payload, reason }: Answer): void {
    this.#commands.answered(recipient, payload, reason)
    this.#forget(recipient.command.id)
  }

  /** The broker has rejected or cannot read a message that may be an answer. */
  rejected(): void {
    for (const { recipient } of this.#outstanding()) this.#commands.mark(recipient, 'isRejected')
  }

  /** An answer without a taker is the second one to a repeated question. */
  dropAnswer(): void {
    this.#firstAnswerMs = -Infinity
  }

  /** The question that an answer without correlation data goes to. */
  takerOf(isInFlight: (recipient: Recipient) => boolean, mayBeCopy: boolean): Recipient | undefined {
    const takers = this.#outstanding().filter((one) => {
      const { recipient, progress } = one
      if (recipient.command.answerIf !== undefined && !mayBeCopy) return true
      if (progress.result !== 'open' && !this.#competes(one)) return false
      // An unacknowledged copy of an earlier connection may never have arrived.
      return isDelivered(progress) || progress.reason === 'no-answer' || isInFlight(recipient)
    })
    return (takers.findLast((one) => this.#competes(one)) ?? takers.at(-1))?.recipient
  }

  /**
   * A client that connects may first send what it has kept. The backlog of a bridge can also follow its PUBACK, and nothing shows when
   * it has sent its last copy of a retained message.
   */
  mayBeOlder(taker: Recipient, { mayBeCopy }: Answer): boolean {
    const connection = this.#connection
    if (mayBeCopy) return true
    if (taker.command.answerIf !== undefined) return false
    if (!this.#commands.existedBefore(taker.command, connection.connectedMs)) return false
    return this.#commands.progressOf(taker).state !== 'acknowledged' || connection.isBridge || this.#tookOldMessage
  }

  /** Takes an answer without correlation data. */
  answer(taker: Recipient, answer: Answer): void {
    const { payload, reason, isDoubtful } = answer
    const commands = this.#commands
    const { id } = taker.command
    const others = this.#outstanding().filter(({ recipient }) => recipient.command.id !== id)
    const mayBeOlder = this.mayBeOlder(taker, answer)
    const isAmbiguous =
      mayBeOlder ||
      isDoubtful ||
      commands.progressOf(taker).isContested ||
      this.#expectsSecondAnswer ||
      others.some((one) => this.#competes(one))
    commands.answered(taker, payload, isAmbiguous ? 'ambiguous-answer' : reason)
    this.#tookOldMessage ||= mayBeOlder
    for (const { recipient } of others) commands.mark(recipient, 'isContested')
    if (this.#repeated.has(id)) this.#firstAnswerMs = this.#clock.wall()
    this.#forget(id)
  }

  get #expectsSecondAnswer(): boolean {
    return this.#clock.wall() < this.#firstAnswerMs + answerWaitMs
  }

  /** A question that was cancelled or has failed must not make the answers to later ones ambiguous until it expires. */
  #competes({ recipient, progress }: Outstanding): boolean {
    const endMs = progress.result === 'open' ? (recipient.command.cancelledMs ?? Infinity) : progress.atMs
    return this.#clock.wall() < endMs + answerWaitMs
  }

  #mayGetAnswer({ command }: Recipient, progress: Progress): boolean {
    return progress.result === 'open' || isLate(progress, command, this.#clock.wall())
  }

  #outstanding(): Outstanding[] {
    this.#followOutcomes()
    const found: Outstanding[] = []
    for (const [id, recipient] of this.#asked) {
      const progress = this.#commands.progressOf(recipient)
      if (this.#mayGetAnswer(recipient, progress)) found.push({ recipient, progress })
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
