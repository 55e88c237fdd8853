import { type Attempt, Attempts, type Claim } from '../../clients/access/login/attempt.ts'
import { Backoff } from '../../clients/access/login/backoff.ts'
import { EarlyChecks } from '../../clients/access/login/early-checks.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { certificateOf } from '../../clients/connections/certificate-facts.ts'
import { addressOf, type Applicant, holdUntilAnswered, type Client } from '../../clients/connections/client.ts'
import type { Bytes } from '../../base/host.ts'
import type { Watchdog } from '../../clients/limits/watchdog.ts'
import { Timer } from '../../sessions/wheel.ts'
import { KnownDevices, type KnownDevicesParts } from './known-devices.ts'

export interface LogInDelaysParts extends KnownDevicesParts, Pick<BrokerServices, 'host'> {
  readonly watchdogs: ReadonlyMap<Applicant, Watchdog>
}

export interface DelayCounts {
  /** Attempts that had to wait since the start because of earlier failures, and those that wait now. */
  readonly waited: number
  readonly waiting: number
  /** Pairs of address and user with failed attempts, and those that were dropped because there were too many. */
  readonly failing: number
  readonly forgotten: number
}

/** `due`: the time has passed. `left`: the client has disconnected. */
type WaitEnd = 'turn' | 'due' | 'left'

/** An attempt from its arrival to its answer. */
interface Pending {
  readonly client: Applicant
  readonly attempt: Attempt
  /** Refuses the client because it cannot wait. */
  readonly refuseAsBusy: (why: string) => void
  line: string | undefined
  /** When it is refused if it has not had its turn. Undefined: it has not found its line closed. */
  deadlineMs: number | undefined
  /** When its turn came, and when its check began. */
  turnMs: number | undefined
  checkMs: number
  /** Its early check is running. */
  isEarly: boolean
  /** The answer to its check comes even if the client disconnects. */
  outlivesClient: boolean
  /** Defined while the client is held here. */
  endWait: ((end: WaitEnd) => void) | undefined
}

interface WaitingLine {
  readonly waiters: Set<Pending>
  readonly timer: Timer
}

const maxWaiting = 10_000
/** Enough for the longest delay, and for that of one guess ahead in the line. */
export const maxWaitMs = 65_000
const checksPerTurn = 32

/**
 * Holds log-ins for as long as `Backoff` requires. A known device is checked at once, and keeps its place in the line
 * meanwhile. If it is denied, it learns that in its turn, so the time does not reveal which devices and users exist.
 *
 *   begin() ─▶ own delay ─▶ line ─┬─▶ turn ─▶ check ─────┬─▶ succeeded(), failed() or abandoned()
 *                                 └─▶ known: early check ┘
 */
export class LogInDelays {
  readonly #parts: LogInDelaysParts
  readonly #attempts: Attempts
  readonly #known: KnownDevices
  readonly #backoff = new Backoff()
  readonly #early = new EarlyChecks()
  readonly #pending = new Map<Applicant, Pending>()
  readonly #lines = new Map<string, WaitingLine>()
  #waited = 0
  #waiting = 0

  constructor(parts: LogInDelaysParts) {
    this.#parts = parts
    this.#attempts = new Attempts(parts.host.random)
    this.#known = new KnownDevices(parts)
  }

  get counts(): DelayCounts {
    const { size: failing, dropped: forgotten } = this.#backoff
    return { waited: this.#waited, waiting: this.#waiting, failing, forgotten }
  }

  attemptOf(client: Client, user: string, clientId: string, password: Claim['password']): Attempt {
    const certificate = certificateOf(client.transport)
    return this.#attempts.of({
      address: addressOf(client),
      authName: client.listener.authName,
      user,
      clientId,
      password,
      certificate: certificate?.fingerprint ?? certificate?.subject,
    })
  }

  /** An HTTP request shares neither its line nor its device with a client, so its failures hold no client. */
  attemptOfRequest(address: string, user: string, password: Bytes): Attempt {
    return this.#attempts.of({ address: `http ${address}`, authName: '\0', user, clientId: '', password })
  }

  /** Equal for attempts that may delay each other. */
  groupOf({ pair, device }: Attempt): string {
    return this.#known.has(device) ? `${pair}\0${device}` : pair
  }

  /** Calls `check` when the attempt may be checked. */
  begin(client: Applicant, attempt: Attempt, check: () => void, refuseAsBusy: (why: string) => void): void {
    const nowMs = this.#parts.clock.now()
    const pending: Pending = {
      client,
      attempt,
      refuseAsBusy,
      line: undefined,
      deadlineMs: undefined,
      turnMs: undefined,
      checkMs: nowMs,
      isEarly: false,
      outlivesClient: false,
      endWait: undefined,
    }
    this.#pending.set(client, pending)
    const ownMs = this.#backoff.arrived(attempt, nowMs)
    // A repeated password shortens the delay of its line.
    this.#wake(attempt.pair)
    if (ownMs === 0) return this.#enterLine(pending, check)
    if (!this.#mayWait(pending)) return
    this.#wait(pending, nowMs + ownMs, (end) => (end === 'left' ? this.#end(pending) : this.#enterLine(pending, check)))
  }

  /** Passes on the result of a check that continues when the client disconnects, so that a wrong guess is counted. */
  whenChecked<T>(client: Applicant, check: T | Promise<T>, answer: (result: T) => void): void {
    if (!(check instanceof Promise)) return answer(check)
    const pending = this.#pending.get(client)
    if (pending) pending.outlivesClient = true
    void check.then((result) => {
      if (pending) pending.outlivesClient = false
      answer(result)
      if (client.state === 'closed') this.forget(client)
    })
  }

  /** @param isDevice later attempts with its user and client id may be checked early */
  succeeded(client: Applicant, isDevice = true): void {
    const pending = this.#pending.get(client)
    if (!pending) return
    const { attempt } = pending
    this.#backoff.succeeded(attempt)
    this.#early.succeeded(attempt)
    if (isDevice && attempt.kind !== 'unguessable') this.#known.loggedIn(attempt.device)
    this.#end(pending)
  }

  /** Calls `refuse` when the client may learn that it is denied. */
  failed(client: Applicant, refuse: () => void): void {
    const pending = this.#pending.get(client)
    if (!pending) return refuse()
    const nowMs = this.#parts.clock.now()
    if (pending.isEarly) this.#early.failed(pending.attempt, nowMs)
    this.#endEarlyCheck(pending)
    const finish = (): void => {
      if (pending.turnMs !== undefined) this.#backoff.failed(pending.line, pending.attempt, this.#parts.clock.now())
      this.#end(pending)
      refuse()
    }
    const { deadlineMs } = pending
    if (deadlineMs === undefined || client.state === 'closed' || client.ended) return finish()
    // With or without an early check, the denial comes at the first tick after the turn and the duration of the check.
    const durationMs = nowMs - pending.checkMs
    const afterTurn = (): void => {
      if (pending.turnMs === undefined || durationMs === 0) finish()
      else this.#wait(pending, pending.turnMs + durationMs, finish)
    }
    if (pending.turnMs !== undefined) afterTurn()
    else if (this.#mayWait(pending)) this.#waitForTurn(pending, deadlineMs, afterTurn, finish)
  }

  /** The check has ended, and says nothing about the password. */
  abandoned(client: Applicant): void {
    const pending = this.#pending.get(client)
    if (pending) this.#end(pending)
  }

  /** The connection is closed. */
  forget(client: Applicant): void {
    const pending = this.#pending.get(client)
    if (pending?.endWait) pending.endWait('left')
    else if (pending && !pending.outlivesClient) this.#end(pending)
  }

  #enterLine(pending: Pending, check: () => void): void {
    const { attempt } = pending
    const nowMs = this.#parts.clock.now()
    const line = this.#backoff.lineOf(attempt)
    const beginCheck = (): void => {
      pending.checkMs = this.#parts.clock.now()
      check()
    }
    pending.line = line
    if (line === undefined || (!this.#lines.has(line) && this.#backoff.closedMs(line, nowMs) === 0)) {
      this.#giveTurn(pending, nowMs)
      return beginCheck()
    }
    pending.deadlineMs = nowMs + maxWaitMs
    const waiting = this.#lines.getOrInsertComputed(line, () => ({
      waiters: new Set(),
      timer: new Timer(() => this.#serve(line)),
    }))
    waiting.waiters.add(pending)
    if (waiting.waiters.size === 1) this.#wake(line)
    pending.isEarly = this.#known.has(attempt.device) && this.#early.begin(attempt, nowMs)
    if (pending.isEarly) beginCheck()
    else if (this.#mayWait(pending))
      this.#waitForTurn(pending, pending.deadlineMs, beginCheck, () => this.#end(pending))
  }

  #giveTurn(pending: Pending, nowMs: number): void {
    pending.turnMs = nowMs
    if (pending.line !== undefined) this.#backoff.begin(pending.line, pending.attempt)
  }

  #wake(line: string): void {
    if (this.#lines.has(line)) this.#parts.clock.endOfTurn(() => this.#serve(line))
  }

  #serve(line: string): void {
    const { clock, wheel } = this.#parts
    const waiting = this.#lines.get(line)
    if (!waiting) return
    let served = 0
    for (const pending of waiting.waiters) {
      const nowMs = clock.now()
      const closedMs = this.#backoff.closedMs(line, nowMs)
      if (closedMs > 0) return wheel.schedule(waiting.timer, nowMs + closedMs)
      if (served++ === checksPerTurn) return this.#wake(line)
      this.#leaveLine(pending, line)
      this.#giveTurn(pending, nowMs)
      pending.endWait?.('turn')
    }
  }

  #leaveLine(pending: Pending, line: string): void {
    const waiting = this.#lines.get(line)
    if (!waiting?.waiters.delete(pending) || waiting.waiters.size > 0) return
    waiting.timer.discard()
    this.#lines.delete(line)
  }

  #endEarlyCheck(pending: Pending): void {
    if (pending.isEarly) this.#early.end(pending.attempt)
    pending.isEarly = false
  }

  #end(pending: Pending): void {
    const { client, attempt, line } = pending
    if (!this.#pending.delete(client) || line === undefined) return
    this.#endEarlyCheck(pending)
    if (pending.turnMs === undefined) return this.#leaveLine(pending, line)
    this.#backoff.end(line, attempt)
    this.#wake(line)
  }

  /** Refuses the client if too many wait. */
  #mayWait(pending: Pending): boolean {
    if (this.#waiting >= maxWaiting) {
      this.#giveUp(pending, 'too many authentication attempts are pending')
      return false
    }
    this.#waited++
    return true
  }

  #waitForTurn(pending: Pending, deadlineMs: number, onTurn: () => void, onLeft: () => void): void {
    this.#wait(pending, deadlineMs, (end) => {
      if (end === 'turn') onTurn()
      else if (end === 'left') onLeft()
      else this.#giveUp(pending, 'throttled after repeated wrong passwords for this user from this address')
    })
  }

  #giveUp(pending: Pending, why: string): void {
    this.#end(pending)
    pending.refuseAsBusy(why)
  }

  /** Holds the client until `untilMs` at most. The wait does not count towards the time limit for CONNECT. */
  #wait(pending: Pending, untilMs: number, then: (end: WaitEnd) => void): void {
    const { client } = pending
    const { wheel, clock, watchdogs } = this.#parts
    const ask = (answer: (end: WaitEnd) => void): void => {
      const timer = wheel.at(untilMs, () => pending.endWait?.('due'))
      watchdogs.get(client)?.extendConnectTime(untilMs - clock.now())
      this.#waiting++
      client.endedWhileHeld = () => pending.endWait?.('left')
      pending.endWait = (end) => {
        timer.discard()
        watchdogs.get(client)?.extendConnectTime(clock.now() - untilMs)
        this.#waiting--
        client.endedWhileHeld = undefined
        pending.endWait = undefined
        answer(end)
      }
    }
    holdUntilAnswered(client, ask, then)
  }
}
