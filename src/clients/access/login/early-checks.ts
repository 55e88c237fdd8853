import { backOff } from '../../../base/util/back-off.ts'
import { type Attempt, passwordOf } from './attempt.ts'
import { FallingCount, RunningChecks, setLatest } from './counts.ts'

/** More than one, so that further connections with the same password are not refused an early check. */
const passwordsPerDevice = 2
/** Failed early checks of one address and user, however many client ids a guesser knows. */
export const earlyFailures = { max: 256, periodMs: 60_000 }
const pause = { firstMs: 1000, maxMs: 3_600_000 }
/** At least the number of known devices, so that failures of other ids do not push an entry out. */
const maxEntries = 30_000

/** A device whose early check has failed. */
interface Failed {
  readonly count: number
  readonly secret: string
  /** It gets no early check before this time, so a guesser gains little from a device that logs in often. */
  readonly untilMs: number
  /** It has logged in since, or has repeated its first wrong password, which a device with an old password does. */
  isCleared: boolean
}

/**
 * Decides whether a device that has logged in before is checked although its line is closed. Anybody can use its client id,
 * so a failure ends this right until the device has logged in again.
 */
export class EarlyChecks {
  /** By device. */
  readonly #failed = new Map<string, Failed>()
  /** By pair of address and user. */
  readonly #failures = new Map<string, FallingCount>()
  readonly #ofDevices = new RunningChecks()
  readonly #ofPairs = new RunningChecks()

  /** @returns false if the attempt must wait for its turn; otherwise `end` must follow */
  begin(attempt: Attempt, nowMs: number): boolean {
    const { pair, device } = attempt
    if (!this.#isTrusted(attempt, nowMs) || this.#ofDevices.count(device) >= passwordsPerDevice) return false
    if (this.#ofPairs.count(pair) + (this.#failures.get(pair)?.at(nowMs) ?? 0) >= earlyFailures.max) return false
    this.#ofDevices.begin(device, passwordOf(attempt))
    this.#ofPairs.begin(pair, passwordOf(attempt))
    return true
  }

  end(attempt: Attempt): void {
    this.#ofDevices.end(attempt.device, passwordOf(attempt))
    this.#ofPairs.end(attempt.pair, passwordOf(attempt))
  }

  /** An early check has failed. */
  failed({ pair, device, secret }: Attempt, nowMs: number): void {
    const count = (this.#failed.get(device)?.count ?? 0) + 1
    const untilMs = nowMs + backOff(pause.firstMs, pause.maxMs, count - 1)
    setLatest(this.#failed, device, { count, secret, untilMs, isCleared: false }, maxEntries)
    const failures = this.#failures.get(pair) ?? new FallingCount(earlyFailures.periodMs)
    failures.add(1, nowMs)
    setLatest(this.#failures, pair, failures, maxEntries)
  }

  /** The device has logged in, early or in its turn. */
  succeeded({ device }: Attempt): void {
    const failed = this.#failed.get(device)
    if (failed) failed.isCleared = true
  }

  #isTrusted({ kind, device, secret }: Attempt, nowMs: number): boolean {
    const failed = this.#failed.get(device)
    if (!failed) return true
    const isRepeated = kind === 'password' && secret === failed.secret
    if (isRepeated && failed.count === 1) failed.isCleared = true
    return !isRepeated && failed.isCleared && nowMs >= failed.untilMs
  }
}
