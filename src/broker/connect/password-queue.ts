import type { PasswordTurn } from '../../clients/access/identity.ts'
import { BusyError } from '../../base/host.ts'
import type { Watchdog } from '../../clients/limits/watchdog.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { Timer } from '../../sessions/wheel.ts'
import type { Applicant } from '../../clients/connections/client.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'

export interface PasswordQueueParts extends Pick<BrokerServices, 'host' | 'clock' | 'limits' | 'wheel'> {
  readonly watchdogs: ReadonlyMap<Applicant, Watchdog>
}

/** A log-in with a password. */
export interface PasswordAttempt {
  readonly client: Applicant
  readonly address: string
  /** See `LogInDelays.groupOf` and `Attempt.secret`. */
  readonly group: string
  readonly secret: string
  /** What is kept of its CONNECT. */
  readonly packetBytes: number
}

interface Waiter {
  readonly attempt: PasswordAttempt
  readonly begin: () => void
  readonly refuse: (error: Error) => void
  bytes: number
  /** The waiting time up to here does not count towards the time limit for CONNECT. */
  excusedUntilMs: number
}

/** Checks at the same time. At most this number begin in one turn, so connected clients are served in between. */
export const checksAtOnce = 32
/** Memory of a waiting connection without its packets. */
const connectionBytes = { plain: 4096, tls: 32_768 }
const reviewMs = 1000
const maxUnchecked = 100_000

/**
 * Log-ins that wait for the hash of their password. After a restart a fleet needs minutes of hashing, and its clients
 * wait here instead of being refused. Addresses take turns, so one that guesses passwords delays the others little.
 *
 *   192.0.2.1  ● ● ● ● ● ● ─┐
 *   192.0.2.2  ●           ─┼─▶ 32 checks at once ─▶ `PasswordHasher`
 *   192.0.2.3  ● ●         ─┘
 *
 * All share `limits.bytesBeforeConnectTotal`. At that limit the address with the most log-ins loses one.
 */
export class PasswordQueue {
  readonly #parts: PasswordQueueParts
  readonly #throttle: LogThrottle
  readonly #timer = new Timer((nowMs) => this.#review(nowMs))
  readonly #waiters = new Map<Applicant, Waiter>()
  /** By address, in the order of their next turn. */
  readonly #lines = new Map<string, Set<Waiter>>()
  #longest = new Set<Waiter>()
  /**
   * Groups with a password that has not been checked, and that password. They may not use the cache: a guesser would
   * take each missing answer for a wrong password, and leave before the failure is counted.
   */
  readonly #unchecked = new Map<string, string>()
  #bytes = 0
  #checks = 0
  #isScheduled = false

  constructor(parts: PasswordQueueParts) {
    this.#parts = parts
    this.#throttle = new LogThrottle(parts.clock)
  }

  turnOf(attempt: PasswordAttempt): PasswordTurn {
    return {
      mayUseCache: () => this.#unchecked.size === 0 || !this.#unchecked.has(attempt.group),
      take: (check) =>
        this.#waiters.size === 0 && this.#checks < checksAtOnce
          ? this.#run(attempt, check)
          : new Promise((resolve, refuse) => this.#add(attempt, () => resolve(this.#run(attempt, check)), refuse)),
    }
  }

  /** The connection is closed. */
  forget(client: Applicant): void {
    const waiter = this.#waiters.get(client)
    if (waiter) this.#refuse(waiter, clientLeft)
  }

  async #run(attempt: PasswordAttempt, check: () => Promise<boolean>): Promise<boolean> {
    this.#checks++
    try {
      const isRight = await check()
      if (this.#unchecked.get(attempt.group) === attempt.secret) this.#unchecked.delete(attempt.group)
      return isRight
    } finally {
      this.#checks--
      this.#schedule()
    }
  }

  #add(attempt: PasswordAttempt, begin: () => void, refuse: (error: Error) => void): void {
    const { client, address, group, secret } = attempt
    const { clock, limits, wheel } = this.#parts
    if (!this.#unchecked.has(group)) this.#unchecked.set(group, secret)
    if (this.#unchecked.size > maxUnchecked) this.#unchecked.delete(first(this.#unchecked.keys()))
    if (hasLeft(client)) return refuse(clientLeft)
    const line = this.#lines.get(address) ?? new Set()
    const bytes = bytesOf(attempt)
    while (this.#bytes + bytes > limits.bytesBeforeConnectTotal) {
      if (this.#longest.size <= line.size + 1) return refuse(queueFull)
      this.#refuse(first(this.#longest), queueFull)
    }
    const nowMs = clock.now()
    const waiter = { attempt, begin, refuse, bytes, excusedUntilMs: nowMs }
    this.#bytes += bytes
    this.#waiters.set(client, waiter)
    this.#lines.set(address, line.add(waiter))
    if (line.size > this.#longest.size) this.#longest = line
    client.endedWhileHeld = () => {
      if (hasLeft(client)) this.forget(client)
    }
    this.#excuse(waiter, nowMs)
    if (this.#timer.dueMs === Infinity) wheel.schedule(this.#timer, nowMs + reviewMs)
    this.#schedule()
  }

  #remove(waiter: Waiter): void {
    const { client, address } = waiter.attempt
    const line = this.#lines.get(address)!
    line.delete(waiter)
    if (line.size === 0) this.#lines.delete(address)
    this.#waiters.delete(client)
    this.#bytes -= waiter.bytes
    client.endedWhileHeld = undefined
  }

  #refuse(waiter: Waiter, error: BusyError): void {
    this.#remove(waiter)
    waiter.refuse(error)
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiters.size === 0 || this.#checks >= checksAtOnce) return
    this.#isScheduled = true
    this.#parts.clock.endOfTurn(this.#serve)
  }

  readonly #serve = (): void => {
    this.#isScheduled = false
    for (let free = checksAtOnce - this.#checks; free > 0 && this.#waiters.size > 0; free--) {
      const [address, line] = first(this.#lines)
      const waiter = first(line)
      this.#lines.delete(address)
      this.#lines.set(address, line)
      this.#remove(waiter)
      waiter.begin()
    }
    this.#schedule()
  }

  /** Counts the bytes that the clients have sent meanwhile, and keeps their connections open. */
  #review(nowMs: number): void {
    const { host, limits, wheel } = this.#parts
    for (const waiter of this.#waiters.values()) {
      const more = bytesOf(waiter.attempt) - waiter.bytes
      waiter.bytes += more
      this.#bytes += more
      if (more > 0 && this.#bytes > limits.bytesBeforeConnectTotal) this.#refuse(waiter, queueFull)
      else this.#excuse(waiter, nowMs)
    }
    for (const line of this.#lines.values()) if (line.size > this.#longest.size) this.#longest = line
    const waiting = this.#waiters.size
    wheel.schedule(this.#timer, waiting === 0 ? Infinity : nowMs + reviewMs)
    if (waiting > 0)
      this.#throttle.log('', () =>
        host.log.warn(
          { waiting, addresses: this.#lines.size },
          'authentication attempts are waiting for password verification',
        ),
      )
  }

  /** Until after the next review, which may be late. */
  #excuse(waiter: Waiter, nowMs: number): void {
    const untilMs = nowMs + 2 * reviewMs
    this.#parts.watchdogs.get(waiter.attempt.client)?.extendConnectTime(untilMs - waiter.excusedUntilMs)
    waiter.excusedUntilMs = untilMs
  }
}

/** Nothing depends on its log-in any more. Packets that it has sent after CONNECT would still be handled. */
function hasLeft(client: Applicant): boolean {
  return client.state === 'closed' || (client.ended && client.unreadBytes === 0)
}

function bytesOf({ client, packetBytes }: PasswordAttempt): number {
  const { protocol } = client.transport
  return connectionBytes[protocol === 'tls' || protocol === 'wss' ? 'tls' : 'plain'] + packetBytes + client.unreadBytes
}

function first<T>(items: Iterable<T>): T {
  const [item] = items
  return item!
}

export const clientLeft = new BusyError('the client has left')
const queueFull = new BusyError('pending password verifications have reached limits.bytesBeforeConnectTotal')
