import type { Clock, Host } from '../../base/host.ts'
import { backOff } from '../../base/util/back-off.ts'
import type { Blocked, Retry, Sink } from '../sink.ts'

const firstDelayMs = 100
const maxDelayMs = 30_000
/** A blocked output tries again too, because the cause may be removed in the target. */
const firstBlockedDelayMs = 5000
/** A failure after this time without one begins a new back-off. */
const stableMs = 10_000
/** A target that has refused so many attempts in a row refuses all messages. */
const refusalsUntilBlocked = 5
/** After so many failures in a row, the cause may be something that the sink has cached. */
const failuresUntilFreshStart = 3
const logIntervalMs = 60_000

/** Calls a function once, after a delay. */
export class OneShotTimer {
  #cancel: (() => void) | undefined = undefined
  readonly #clock: Clock
  readonly #then: () => void

  constructor(clock: Clock, then: () => void) {
    this.#clock = clock
    this.#then = then
  }

  get isRunning(): boolean {
    return this.#cancel !== undefined
  }

  start(delayMs: number): void {
    this.stop()
    this.#cancel = this.#clock.every(Math.max(1, Math.ceil(delayMs)), () => {
      this.stop()
      this.#then()
    })
  }

  stop(): void {
    this.#cancel?.()
    this.#cancel = undefined
  }
}

/** The failures of an output: the current problem, the back-off and the log. */
export class Attempts {
  /** The last failure, until the target works again. */
  failure: Retry | Blocked | undefined = undefined
  failures = 0
  #inRow = 0
  /** Refusals in a row. Unlike the back-off, this count outlasts a request to try again at once. */
  #refusals = 0
  /** Failures since the last fresh start, or since the target has judged a batch. */
  #fruitless = 0
  #sinceMs = 0
  #recoveredMs = 0
  readonly #loggedMs = { retry: -Infinity, blocked: -Infinity }
  #isRecoveryDue = false
  /** The sink whose failures are counted. */
  #sink: Sink | undefined = undefined
  readonly #host: Host
  readonly #delay: OneShotTimer

  /** @param wake called at the end of a back-off */
  constructor(host: Host, wake: () => void) {
    this.#host = host
    this.#delay = new OneShotTimer(host.clock, wake)
  }

  /** The next attempt is not due yet. */
  get isWaiting(): boolean {
    return this.#delay.isRunning
  }

  get failingMs(): number {
    return this.failure === undefined ? 0 : this.#host.clock.now() - this.#sinceMs
  }

  /** Begins the back-off. */
  failed(failure: Retry | Blocked): void {
    const { clock, random } = this.#host
    if (this.failure === undefined) {
      this.#sinceMs = clock.now()
      if (this.#sinceMs - this.#recoveredMs > stableMs) this.#inRow = this.#refusals = this.#fruitless = 0
    }
    if (failure.type === 'retry' && failure.isWorking === true) this.#inRow = this.#refusals = this.#fruitless = 0
    if (failure.isLocal !== true) this.#fruitless++
    const refusesAll = failure.symptom === 'refused' && ++this.#refusals >= refusalsUntilBlocked
    this.failure = refusesAll ? { ...failure, type: 'blocked' } : failure
    this.failures++
    this.#log(this.failure)
    const isBlocked = failure.type === 'blocked'
    const grownMs = backOff(isBlocked ? firstBlockedDelayMs : firstDelayMs, maxDelayMs, this.#inRow)
    const longestMs = Math.min(grownMs, failure.maxDelayMs ?? Infinity)
    // Otherwise one failure of another kind would cause the longest pause, just when the target has returned.
    if (longestMs === grownMs) this.#inRow++
    const delayMs = longestMs - random.below(longestMs / 2)
    this.wait(isBlocked ? delayMs : Math.max(delayMs, failure.afterMs ?? 0))
  }

  /** True once after several failures in a row: the sink must connect again, and without its cached state. */
  takeFreshStart(): boolean {
    if (this.#fruitless < failuresUntilFreshStart) return false
    this.#fruitless = 0
    return true
  }

  wait(delayMs: number): void {
    this.#delay.start(delayMs)
  }

  /** The target is connected. The back-off goes on if it disconnects again soon. */
  recovered(): void {
    if (this.failure === undefined) return
    if (this.#isRecoveryDue) this.#host.log.info({}, 'the output has recovered')
    this.#isRecoveryDue = false
    this.failure = undefined
    this.#recoveredMs = this.#host.clock.now()
  }

  /** The target has judged a batch. */
  succeeded(): void {
    this.recovered()
    this.#refusals = this.#fruitless = 0
    this.endBackOff()
  }

  /** Earlier failures say nothing about another sink. A pause does not remove the cause of a block. @param sink undefined: a pause */
  continueWith(sink: Sink | undefined): void {
    const isOther = sink !== undefined && sink !== this.#sink
    if (isOther) this.#refusals = 0
    if (isOther || this.failure?.type !== 'blocked') this.failure = undefined
    this.#sink = sink ?? this.#sink
  }

  endBackOff(): void {
    this.#inRow = 0
    this.#delay.stop()
  }

  #log({ type, why }: Retry | Blocked): void {
    const { clock, log } = this.#host
    if (clock.now() - this.#loggedMs[type] < logIntervalMs) return
    this.#loggedMs[type] = clock.now()
    this.#isRecoveryDue = true
    if (type === 'blocked') log.error({ reason: why }, 'the output is blocked; its messages stay queued')
    else log.warn({ reason: why }, 'the output failed; retrying')
  }
}
