// Used in place of the drivers' pools. pg.Pool fails the queries for which the database refuses a further connection (284 of 2,000
// with a limit of three connections), and has no pipelining, so a query takes 1.3 to 2.6 times the CPU time.

import { BusyError, type Clock } from '../../host.ts'
import {
  HandshakeError,
  QueryError,
  type SqlConnection,
  type SqlResult,
  sqlTimeoutMs,
  type SqlValue,
} from './connection.ts'

export const poolLimits = {
  connections: 8,
  /** Queries that wait for a connection, and for how long. */
  waiting: 20_000,
  waitingMs: 5000,
  /** Firewalls forget idle connections without telling either side. */
  idleMs: 30_000,
  /** After the database has refused a further connection, the open ones do the work for this time. */
  limitedMs: 10_000,
  /** The pause after an unfinished handshake doubles from the first value to the second. */
  firstPauseMs: 2000,
  maxPauseMs: 3_600_000,
}
const tickMs = 250

interface Job {
  readonly text: string
  readonly values: readonly SqlValue[]
  readonly queuedMs: number
  readonly resolve: (result: SqlResult) => void
  readonly reject: (error: Error) => void
  isRepeated: boolean
}

interface Slot {
  readonly closer: AbortController
  /** Undefined while it is being opened. */
  connection: SqlConnection | undefined
  readonly jobs: Set<Job>
  /** The start of opening, or the time of the last query or answer. */
  sinceMs: number
}

type Connect = (signal: AbortSignal, ended: () => void) => Promise<SqlConnection>

/** A few connections, which are opened one after another while queries wait, and closed when they are idle. */
export class SqlPool {
  readonly #connect: Connect
  readonly #clock: Pick<Clock, 'every'>
  readonly #slots = new Set<Slot>()
  readonly #urgent: Job[] = []
  readonly #waiting: Job[] = []
  /** The sum of the ticks. Unlike the clock, it stands still while this process is blocked. */
  #nowMs = 0
  #limitedUntilMs = 0
  #pauseMs = 0
  #stopTimer: (() => void) | undefined

  constructor(connect: Connect, clock: Pick<Clock, 'every'>) {
    this.#connect = connect
    this.#clock = clock
  }

  /** The time that should pass between the last attempt to connect and the next one. */
  get pauseMs(): number {
    return this.#pauseMs
  }

  /**
   * Rejects with BusyError if too many queries wait, with QueryError, or with another error if the database is not reachable.
   * @param isUrgent goes before the other queries
   */
  query(text: string, values: readonly SqlValue[], isUrgent = false): Promise<SqlResult> {
    const queue = isUrgent ? this.#urgent : this.#waiting
    if (queue.length >= poolLimits.waiting) return Promise.reject(overloaded)
    return new Promise((resolve, reject) => {
      queue.push({ text, values, queuedMs: this.#nowMs, resolve, reject, isRepeated: false })
      this.#dispatch()
    })
  }

  /** Fails all queries, and closes the connections. A further query opens a new one. */
  close(error = new Error('the connection to the database is closed')): void {
    for (const slot of this.#slots) {
      for (const job of slot.jobs) job.reject(error)
      this.#remove(slot)
    }
    for (const job of [...this.#urgent.splice(0), ...this.#waiting.splice(0)]) job.reject(error)
    this.#limitedUntilMs = 0
  }

  #dispatch(): void {
    let isOpening = false
    for (const slot of this.#slots) {
      isOpening ||= slot.connection === undefined
      if (isIdle(slot)) for (const job of this.#take(slot.connection!)) void this.#run(slot, slot.connection!, job)
    }
    if (isOpening || this.#urgent.length + this.#waiting.length === 0) return
    const size = this.#nowMs < this.#limitedUntilMs ? 1 : poolLimits.connections
    if (this.#slots.size < size) void this.#open()
  }

  /** The next jobs for a connection. It takes several only if that leaves as many for each other one. */
  #take({ pipelineDepth = 1 }: SqlConnection): Job[] {
    const share = Math.ceil((this.#urgent.length + this.#waiting.length) / poolLimits.connections)
    const count = Math.min(pipelineDepth, share)
    const urgent = this.#urgent.splice(0, count)
    return [...urgent, ...this.#waiting.splice(0, count - urgent.length)]
  }

  async #open(): Promise<void> {
    const closer = new AbortController()
    const slot: Slot = { closer, connection: undefined, jobs: new Set(), sinceMs: this.#nowMs }
    this.#slots.add(slot)
    this.#stopTimer ??= this.#clock.every(tickMs, () => this.#tick())
    // Opening and queries report the end of their connection themselves.
    const ended = (): void => void (isIdle(slot) && this.#remove(slot))
    try {
      slot.connection = await this.#connect(slot.closer.signal, ended)
      this.#pauseMs = 0
      slot.sinceMs = this.#nowMs
      this.#dispatch()
    } catch (error) {
      this.#notOpened(slot, error as Error)
    }
  }

  #notOpened(slot: Slot, error: Error): void {
    if (!this.#remove(slot)) return
    const { firstPauseMs, maxPauseMs, limitedMs } = poolLimits
    this.#pauseMs = error instanceof HandshakeError ? Math.min(2 * this.#pauseMs || firstPauseMs, maxPauseMs) : 0
    if (this.#slots.size === 0) this.close(error)
    else this.#limitedUntilMs = this.#nowMs + Math.max(limitedMs, this.#pauseMs)
  }

  async #run(slot: Slot, connection: SqlConnection, job: Job): Promise<void> {
    slot.jobs.add(job)
    slot.sinceMs = this.#nowMs
    try {
      job.resolve(await connection.query(job.text, job.values))
    } catch (error) {
      if (error instanceof QueryError) job.reject(error)
      else if (this.#slots.has(slot)) this.#repeat(slot, error as Error)
    }
    slot.jobs.delete(job)
    slot.sinceMs = this.#nowMs
    if (slot.jobs.size === 0) this.#dispatch()
  }

  /** One lost connection is no outage: the server or a proxy may have closed it just now, and the idle ones with it. */
  #repeat(failed: Slot, error: Error): void {
    const jobs = [...failed.jobs]
    if (jobs.some(({ isRepeated }) => isRepeated)) return this.close(error)
    for (const slot of this.#slots) if (slot === failed || isIdle(slot)) this.#remove(slot)
    for (const job of jobs) job.isRepeated = true
    this.#urgent.unshift(...jobs)
    failed.jobs.clear()
  }

  #tick(): void {
    this.#nowMs += tickMs
    for (const slot of this.#slots) {
      const ageMs = this.#nowMs - slot.sinceMs
      if (ageMs < sqlTimeoutMs) continue
      if (slot.jobs.size > 0) return this.close(silent)
      if (!slot.connection) this.#notOpened(slot, silent)
      else if (ageMs >= poolLimits.idleMs) this.#remove(slot)
    }
    for (const queue of [this.#urgent, this.#waiting]) {
      const recent = queue.findIndex(({ queuedMs }) => this.#nowMs - queuedMs < poolLimits.waitingMs)
      for (const job of queue.splice(0, recent < 0 ? queue.length : recent)) job.reject(overloaded)
    }
  }

  /** @returns false if it was removed before */
  #remove(slot: Slot): boolean {
    if (!this.#slots.delete(slot)) return false
    slot.closer.abort()
    if (this.#slots.size > 0) return true
    this.#stopTimer?.()
    this.#stopTimer = undefined
    return true
  }
}

function isIdle({ connection, jobs }: Slot): boolean {
  return connection !== undefined && jobs.size === 0
}

const overloaded = new BusyError('too many authentication requests are waiting for the database')
const silent = new Error(`no response within ${sqlTimeoutMs / 1000} s`)
