import type { Clock } from '../host.ts'

/** A client whose packets can be delayed. */
export interface PacedClient {
  /** Handles the waiting packets, until none is left or `mustWait` stops it again. */
  release(): void
}

/** Steps between two reads of the clock, within the time of a turn and after it. 64 are less than 0.1 ms of usual work. */
const stepsPerClockRead = { within: 64, over: 8 }
/** A closed connection counts as this many steps. */
const stepsPerEnd = 16
/** Time per turn for packets as they arrive: when no client is waiting, and when some are. */
const readMs = { alone: 8, withWaiting: 4 }
/** Limits of the time per turn for waiting clients. */
const waitingMs = { least: 8, most: 100 }
/** Within these limits they get this share of the time of the other work. A fixed time would starve them when turns are long. */
const waitingShare = 1 / 4
/** Time that each client gets in any case. Most chunks take less; dividing them would reduce the throughput. */
const sliceMs = 2

/**
 * Shares the time of the event loop between clients, so that a client that sends much does not delay the others.
 *
 *   one turn:  1. Packets are handled as they arrive, for 8 ms (4 ms while clients are waiting).
 *                 After that, each client gets 2 ms, and the rest of its chunk waits.
 *              2. The outputs are flushed.
 *              3. Waiting clients get 2 ms each in rotation, for 8 ms, or for a quarter of the rest of a long turn.
 *
 * The packets of one client stay in order.
 */
export class Pace {
  /** Steps until the clock is read again. A packet is one step, and so is each copy of a message. */
  steps = stepsPerClockRead.within
  readonly #clock: Clock
  readonly #flush: () => void
  /** In the order in which they continue, with what is released then. */
  readonly #waiting = new Map<PacedClient, PacedClient>()
  /** Whether a turn has used up its steps or clients are waiting, so that `#serveWaiting` is scheduled. */
  #active = false
  /** No client has to wait before this time. Not an integer at first, as V8 would discard optimized code when that changes. */
  #untilMs = -Infinity
  /** When the work began that waiting clients have had to wait for. */
  #otherSinceMs = -Infinity

  /** @param flush sends the data in the outputs */
  constructor(clock: Clock, flush: () => void) {
    this.#clock = clock
    this.#flush = flush
  }

  /**
   * Call it when `steps` is used up. True: the client must stop. `release` is called when it may continue.
   * @param sinceMs when the client's chunk began to be handled
   * @param work released in the place of the client, if it stops in the middle of a packet
   */
  mustWait(client: PacedClient, sinceMs: number, work = client): boolean {
    return this.#isOverdue(client, work, sinceMs, sliceMs)
  }

  /**
   * As `mustWait`, for a closed connection: ending its session and publishing its will takes time, and thousands may
   * close at once.
   */
  endMustWait(client: PacedClient): boolean {
    this.steps -= stepsPerEnd
    return this.steps < 0 && this.#isOverdue(client, client, this.#clock.now(), 0)
  }

  /** As `mustWait`, before work that is not divided and may take longer than a client's slice. */
  longMustWait(client: PacedClient, work: PacedClient): boolean {
    return this.#isOverdue(client, work, this.#clock.now(), 0)
  }

  #isOverdue(client: PacedClient, work: PacedClient, sinceMs: number, minMs: number): boolean {
    const nowMs = this.#clock.now()
    if (!this.#active) {
      this.#active = true
      this.#otherSinceMs = nowMs
      this.#untilMs = sinceMs + readMs.alone
      this.#clock.endOfTurn(this.#serveWaiting)
    }
    const isOver = nowMs >= this.#untilMs
    this.steps = isOver ? stepsPerClockRead.over : stepsPerClockRead.within
    if (!isOver || nowMs - sinceMs < minMs) return false
    this.#waiting.set(client, work)
    return true
  }

  /** Handles everything that waits for this client now. */
  runNow(client: PacedClient): void {
    const work = this.#waiting.get(client)
    if (work === undefined) return
    this.#waiting.delete(client)
    const untilMs = this.#untilMs
    this.#untilMs = Infinity
    work.release()
    this.#untilMs = untilMs
  }

  /** Handles everything that waits, for all clients, before the broker stops. */
  runAll(): void {
    for (const client of this.#waiting.keys()) this.runNow(client)
  }

  readonly #serveWaiting = (): void => {
    const sharedMs = (this.#clock.now() - this.#otherSinceMs) * waitingShare
    // Send what other clients have caused before the long work begins.
    this.#flush()
    const endMs = this.#clock.now() + Math.min(Math.max(waitingMs.least, sharedMs), waitingMs.most)
    this.#untilMs = 0
    for (const [client, work] of this.#waiting) {
      this.#waiting.delete(client)
      // If it is stopped again, it goes to the end of the queue.
      work.release()
      if (this.#clock.now() >= endMs) break
    }
    this.#active = this.#waiting.size > 0
    if (!this.#active) return
    this.#otherSinceMs = this.#clock.now()
    this.#untilMs = this.#otherSinceMs + readMs.withWaiting
    this.#clock.endOfTurn(this.#serveWaiting)
  }
}
