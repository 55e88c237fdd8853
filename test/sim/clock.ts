import type { Clock } from '../../src/base/host.ts'
import type { SimulationRandom } from './random.ts'

interface Event {
  readonly atMs: number
  /** Orders events of the same time. */
  readonly tie: number
  /** A periodic timer; it does not count as pending activity. */
  readonly background: boolean
  run: (() => void) | undefined
}

/**
 * The clock and event queue of a simulation. The time stands still while an event runs, then jumps to the next one.
 *
 *   event queue: a binary heap, ordered by (time, random tie-breaker)
 */
export class SimulatedClock implements Clock {
  /** The number of events that have run. It gives all events a total order. */
  seq = 0
  /** A factor for the period of `every`; values above 1 shorten simulations of long idle times. */
  lazy = 1
  /** The timers of `every` are never late, so their times do not depend on other events. */
  isPunctual = false
  /** The total adjustment of the wall clock. */
  setMs = 0
  #nowMs: number
  #busy = 0
  readonly #random: SimulationRandom
  readonly #heap: Event[] = []

  constructor(random: SimulationRandom) {
    this.#random = random
    this.#nowMs = 1000 + random.between(0, 1e6)
  }

  now(): number {
    return this.#nowMs
  }

  wall(): number {
    return 1_700_000_000_000 + this.#nowMs + this.setMs
  }

  /** Whether any event other than periodic timers is pending. */
  get busy(): boolean {
    return this.#busy > 0
  }

  /** Runs `run` at `atMs`, or now if that has passed. Returns a function that cancels it. */
  at(atMs: number, run: () => void, background = false): () => void {
    const event: Event = { atMs, tie: this.#random.below(0x1_0000_0000), background, run }
    if (!background) this.#busy++
    this.#push(event)
    return () => {
      if (event.run && !background) this.#busy--
      event.run = undefined
    }
  }

  after(delayMs: number, run: () => void, background = false): () => void {
    return this.at(this.#nowMs + delayMs, run, background)
  }

  every(periodMs: number, tick: () => void): () => void {
    let callOff: () => void
    // Like `setInterval` of Node.js: late at times, and missed ticks are skipped.
    const next = () => {
      const lateMs = !this.isPunctual && this.#random.chance(0.1) ? this.#random.between(0, 5) : 0
      callOff = this.after(periodMs * this.lazy + lateMs, run, true)
    }
    const run = () => {
      next()
      tick()
    }
    next()
    return () => callOff()
  }

  endOfTurn(run: () => void): void {
    this.after(this.#random.chance(0.3) ? this.#random.between(0, 0.5) : 0, run)
  }

  /** Advances the time without running events, as if the process had been stopped. */
  stall(ms: number): void {
    this.#nowMs += ms
  }

  /** Runs the next event. Returns false if there is none. */
  step(): boolean {
    for (let event = this.#pop(); event; event = this.#pop()) {
      const { run } = event
      if (!run) continue
      event.run = undefined
      if (!event.background) this.#busy--
      if (event.atMs > this.#nowMs) this.#nowMs = event.atMs
      this.seq++
      run()
      return true
    }
    return false
  }

  /** The time of the next event; Infinity if there is none. */
  get nextMs(): number {
    while (this.#heap.length > 0 && !this.#heap[0]!.run) this.#pop()
    return this.#heap[0]?.atMs ?? Infinity
  }

  #push(event: Event): void {
    const heap = this.#heap
    let at = heap.length
    while (at > 0) {
      const parent = (at - 1) >>> 1
      if (!before(event, heap[parent]!)) break
      heap[at] = heap[parent]!
      at = parent
    }
    heap[at] = event
  }

  #pop(): Event | undefined {
    const heap = this.#heap
    const first = heap[0]
    const last = heap.pop()
    if (first === undefined || last === undefined || heap.length === 0) return first
    let at = 0
    for (let child = 1; child < heap.length; child = at * 2 + 1) {
      if (child + 1 < heap.length && before(heap[child + 1]!, heap[child]!)) child++
      if (!before(heap[child]!, last)) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = last
    return first
  }
}

function before(a: Event, b: Event): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.tie < b.tie)
}
