import type { Message } from '../../base/message/message.ts'
import type { MessageLoss } from '../../sessions/losses.ts'
import { stepShift, stepsPerRun } from '../../base/util/tasks.ts'
import { isBacklogged } from '../../store/port.ts'
import { deadLettersRefused, type QueueDefinition } from '../definition.ts'
import type { Destination } from '../destination.ts'
import type { LetterCause } from '../letter-message.ts'
import { type MessageLog, sizeOf } from '../log/message-log.ts'
import { publishToExchange } from './dead-letter-exchange.ts'

/** Why a queue gives up a message. */
export interface LetterReason {
  readonly loss: MessageLoss
  readonly failures: number
  readonly cause?: LetterCause | undefined
}

/** Consecutive messages of a log with the same reason, so that a whole expired backlog takes no memory. */
interface HeldRun extends LetterReason {
  readonly log: MessageLog
  first: number
  end: number
  messages: number
  bytes: number
}

const retryMs = 1000

/**
 * Passes the messages that a queue gives up to its dead-letter exchange or to the dead letters, and removes them. After a temporary
 * refusal, a message stays in its log and is tried again.
 */
export class QueueLetters {
  /** Messages that the dispatcher has closed, and that are still in their logs. A start gives them to the dispatcher again. */
  readonly held = { messages: 0, bytes: 0 }
  /** Messages have gone to the exchange, and their removal may not be recorded yet. */
  hasPassedOn = false
  readonly #queue: Destination<QueueDefinition>
  /** In the order of their insertion. */
  readonly #runs = new Set<HeldRun>()
  #lastRun: HeldRun | undefined = undefined
  /** Undefined: the last attempt was not refused, or its pause is over. */
  #retryAtMs: number | undefined = undefined
  /** They arrive while their record is being written, so they wait for the end of the turn. */
  readonly #refused: Message[] = []

  constructor(queue: Destination<QueueDefinition>) {
    this.#queue = queue
  }

  /** No further message may go to the exchange now, because it would overtake one that was refused. */
  get isBlocked(): boolean {
    if (this.#queue.definition.deadLetterExchange === undefined) return false
    return this.#retryAtMs !== undefined || this.#runs.size > 0
  }

  /** @returns whether the queue must run, to try again */
  tick(nowMs: number): boolean {
    if (this.#retryAtMs === undefined) return this.#runs.size > 0
    if (nowMs < this.#retryAtMs) return false
    this.#retryAtMs = undefined
    return true
  }

  /** For a message that still waits in its lane. False: it must stay there. */
  tryRemove(log: MessageLog, offset: number, message: Message, reason: LetterReason): boolean {
    return !this.isBlocked && this.#remove(log, offset, message, reason)
  }

  /** For a message that the dispatcher has closed. */
  removeOrHold(log: MessageLog, offset: number, message: Message, reason: LetterReason): void {
    const bytes = sizeOf(message)
    if (this.tryRemove(log, offset, message, reason)) return
    let run = this.#lastRun
    if (run?.log !== log || !this.#runs.has(run) || log.seek(run.end) !== offset || !isSame(run, reason))
      this.#runs.add((run = this.#lastRun = { ...reason, log, first: offset, end: offset, messages: 0, bytes: 0 }))
    run.end = offset + 1
    this.#count(run, 1, bytes)
  }

  /** Makes a dead letter of a message that the full queue does not take. */
  addRefused(message: Message): void {
    if (this.#refused.push(message.keep()) === 1) this.#queue.context.tasks.create(() => this.#passOnRefused())()
  }

  /** Tries the held messages again. @returns true if it has stopped only to let other work run */
  run(): boolean {
    if (this.#retryAtMs !== undefined) return false
    let steps = stepsPerRun
    for (const run of this.#runs) {
      const { log } = run
      while ((run.first = log.seek(run.first)) < run.end) {
        if (steps-- <= 0) return true
        const message = isBacklogged(this.#queue.context.queues.store) ? undefined : log.read(run.first)?.message
        if (message === undefined) return false
        const bytes = sizeOf(message)
        if (!this.#remove(log, run.first, message, run)) return false
        this.#count(run, -1, -bytes)
        steps -= bytes >> stepShift
      }
      this.#forget(run)
    }
    return false
  }

  /** The logs were emptied. */
  clear(): void {
    for (const run of this.#runs) this.#forget(run)
  }

  #passOnRefused(): void {
    const { context, address, definition } = this.#queue
    const target = deadLettersRefused(definition) ? definition.deadLetterExchange : undefined
    for (const message of this.#refused.splice(0)) {
      const failure = target && publishToExchange(context, address, target, message, 'queue-full')
      if (target !== undefined && failure === undefined) continue
      const detail = target && `not sent to the exchange '${target.exchange}': ${failure?.message}`
      this.#queue.lose('queue-full', message, true)
      context.deadLetters.addJob('queue-full', address, message, 0, { detail })
    }
  }

  #forget(run: HeldRun): void {
    this.#count(run, -run.messages, -run.bytes)
    this.#runs.delete(run)
  }

  #count(run: HeldRun, messages: number, bytes: number): void {
    for (const sum of [run, this.held]) {
      sum.messages += messages
      sum.bytes += bytes
    }
  }

  /** The letter is recorded before the removal, so a crash cannot lose both. */
  #remove(log: MessageLog, offset: number, message: Message, reason: LetterReason): boolean {
    if (!this.#passOn(message, reason)) {
      this.#retryAtMs = this.#queue.context.clock.now() + retryMs
      return false
    }
    log.remove(offset, sizeOf(message))
    return true
  }

  #passOn(message: Message, { loss, failures, cause }: LetterReason): boolean {
    const queue = this.#queue
    const { context, address } = queue
    const { deadLetters } = context
    const { deadLetterExchange: target, overflow } = queue.definition
    if (target !== undefined) {
      const refusal = publishToExchange(context, address, target, message, loss)
      if (refusal === undefined) return (this.hasPassedOn = true)
      if (refusal.isTemporary) return false
      cause = { ...cause, detail: `not sent to the exchange '${target.exchange}': ${refusal.message}` }
    }
    // On a full disk, a letter is only in memory. Limits and expiries accept that, because they are what frees the disk.
    const makesSpace = target === undefined && (loss === 'expired' || loss === 'queue-full')
    if (!makesSpace && context.queues.store.full) return false
    const isKept =
      !makesSpace || (loss === 'expired' ? deadLetters.keepsExpired(address, message) : overflow === 'dead-letter')
    queue.lose(loss, message, isKept)
    if (isKept) deadLetters.addJob(loss, address, message, failures, cause)
    return true
  }
}

function isSame(a: LetterReason, b: LetterReason): boolean {
  return (
    a.loss === b.loss &&
    a.failures === b.failures &&
    a.cause?.detail === b.cause?.detail &&
    a.cause?.worker === b.cause?.worker
  )
}
