import { backOff } from '../../../base/util/back-off.ts'
import { type Attempt, passwordOf } from './attempt.ts'
import { FallingCount, RunningChecks, setLatest } from './counts.ts'

const firstDelayMs = 250
const maxDelayMs = 30_000
/** Different passwords of one line that are checked at the same time. Each counted guess halves it. */
export const passwordsAtOnce = 16
const guesses = { max: passwordsAtOnce, periodMs: 300_000 }
/** Guesses that are taken back because they were repeated. A guesser can repeat too, so their number is limited. */
export const refunds = { max: 32, periodMs: 600_000 }
const maxDenied = 20_000

interface Line {
  readonly guesses: FallingCount
  readonly refunds: FallingCount
  lastGuessMs: number
  /** No check begins before this time. */
  openMs: number
}

/** An `Attempt.secret` that was denied. */
interface Denied {
  /** The last device that was denied, its denials in a row, and the time of the last one. */
  device: string
  count: number
  atMs: number
  /** It still counts as a guess of its line. */
  isCounted: boolean
}

/**
 * Slows down the guessing of passwords. The attempts of one address and user form a line. Each new wrong password closes
 * the line: for 0.25 s at first, and twice as long after each further one, up to 30 s. A guess is forgotten every five
 * minutes. A success changes nothing, because honest clients can share the line with a guesser.
 *
 * A device with an old password repeats it. That is no new guess, so it delays only the device itself. It still waits
 * while the line is closed: otherwise a guesser could find the denied passwords of others without being counted.
 *
 *   arrived() ─▶ wait ─▶ lineOf() ─▶ wait until closedMs() is 0 ─▶ begin() ─▶ end(), and failed() or succeeded()
 */
export class Backoff {
  readonly #maxLines: number
  /** In the order of their last guess. */
  readonly #lines = new Map<string, Line>()
  readonly #denied = new Map<string, Denied>()
  readonly #checks = new RunningChecks()
  /** Lines that were forgotten early because there were too many. */
  dropped = 0

  constructor(maxLines = 100_000) {
    this.#maxLines = maxLines
  }

  get size(): number {
    return this.#lines.size
  }

  /** Registers an attempt. @returns its own delay in milliseconds, if its password was denied before */
  arrived({ kind, pair, device, secret }: Attempt, nowMs: number): number {
    const denied = this.#denied.get(secret)
    if (!denied || denied.count === 0 || kind === 'proof') return 0
    if (denied.isCounted && this.#refund(pair, nowMs)) denied.isCounted = false
    // The password may be right, and denied only for the other client id.
    return Math.max(0, denied.atMs + delayMs(denied.device === device ? denied.count : 1) - nowMs)
  }

  /**
   * A repeated password cannot be recognised by its proof. So devices whose proof has failed have a second line.
   * @returns undefined if the attempt needs no line
   */
  lineOf({ kind, pair, secret }: Attempt): string | undefined {
    if (kind === 'unguessable') return undefined
    return kind === 'proof' && this.#denied.get(secret)?.count ? secondLine(pair) : pair
  }

  /** The time until the next check may begin; Infinity: until another check has ended. */
  closedMs(key: string, nowMs: number): number {
    const line = this.#lines.get(key)
    if (line && line.openMs > nowMs) return line.openMs - nowMs
    const atOnce = Math.max(1, passwordsAtOnce >> (line?.guesses.at(nowMs) ?? 0))
    return this.#checks.count(key) < atOnce ? 0 : Infinity
  }

  begin(key: string, attempt: Attempt): void {
    this.#checks.begin(key, passwordOf(attempt))
  }

  end(key: string, attempt: Attempt): void {
    this.#checks.end(key, passwordOf(attempt))
  }

  /** @param key the line of the attempt */
  failed(key: string | undefined, { kind, pair, device, secret }: Attempt, nowMs: number): void {
    const before = this.#denied.get(secret)
    const count = before?.device === device ? before.count + 1 : 1
    const isCounted = before?.isCounted ?? kind === 'password'
    setLatest(this.#denied, secret, { device, count, atMs: nowMs, isCounted }, maxDenied)
    if (key === pair && (kind === 'proof' || !before)) this.#countGuess(pair, nowMs)
    if (kind === 'proof') this.#countGuess(secondLine(pair), nowMs)
  }

  /** The entry stays, so a password that is right for some devices and denied for others counts only once. */
  succeeded({ secret }: Attempt): void {
    const denied = this.#denied.get(secret)
    if (denied) denied.count = 0
  }

  #countGuess(key: string, nowMs: number): void {
    const line = this.#lines.get(key) ?? newLine()
    if (line.guesses.at(nowMs) < guesses.max) line.guesses.add(1, nowMs)
    line.lastGuessMs = nowMs
    line.openMs = nowMs + delayMs(line.guesses.at(nowMs))
    this.#forget(nowMs)
    if (setLatest(this.#lines, key, line, this.#maxLines)) this.dropped++
  }

  #refund(key: string, nowMs: number): boolean {
    const line = this.#lines.get(key)
    if (!line || line.guesses.at(nowMs) === 0) return true
    if (line.refunds.at(nowMs) >= refunds.max) return false
    line.refunds.add(1, nowMs)
    line.guesses.add(-1, nowMs)
    line.openMs = Math.min(line.openMs, line.lastGuessMs + delayMs(line.guesses.at(nowMs)))
    return true
  }

  // Removing up to two per guess takes little time, and still makes the table shrink.
  #forget(nowMs: number): void {
    for (let removed = 0; removed < 2; removed++) {
      const [oldest] = this.#lines
      if (!oldest || oldest[1].guesses.at(nowMs) + oldest[1].refunds.at(nowMs) > 0) return
      this.#lines.delete(oldest[0])
    }
  }
}

function newLine(): Line {
  return {
    guesses: new FallingCount(guesses.periodMs),
    refunds: new FallingCount(refunds.periodMs),
    lastGuessMs: 0,
    openMs: 0,
  }
}

function secondLine(pair: string): string {
  return `${pair}\0again`
}

function delayMs(count: number): number {
  return count === 0 ? 0 : backOff(firstDelayMs, maxDelayMs, count - 1)
}
