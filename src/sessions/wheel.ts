/** A deadline in a `TimingWheel`. */
export interface Timed {
  /** Monotonic milliseconds; Infinity: no deadline. */
  dueMs: number
  /** The tick whose slot holds the item; -1 when none does. Only the wheel uses it. */
  tick: number
  /** The wheel need not visit it in each turn. Such an item must be cancelled with `cancel`, or it stays in memory until it is due. */
  readonly waitsLong?: boolean
  due(nowMs: number): void
}

/** A deadline that calls a function. */
export class Timer implements Timed {
  dueMs = Infinity
  tick = -1
  #run: ((nowMs: number) => void) | undefined

  constructor(run: (nowMs: number) => void) {
    this.#run = run
  }

  due(nowMs: number): void {
    this.#run?.(nowMs)
  }

  /** Cancels it for good. The wheel refers to it until its slot comes, but the function can be freed now. */
  discard(): void {
    this.dueMs = Infinity
    this.#run = undefined
  }
}

const turnTicks = 512
/** About 19 days. It keeps ticks small integers. */
const maxWaitTicks = 2 ** 24

interface Slot {
  items: Timed[]
  /** Entries of items that were cancelled, or moved to an earlier slot. */
  unused: number
}

/**
 * A timing wheel: one timer for thousands of deadlines.
 *
 * An item is in the slot of its deadline's tick, which is 100 ms. A deadline more than one turn (51 s) away is in the last
 * slot of the turn, and is scheduled again from there. An item that `waitsLong` is in a slot shortly before its deadline
 * instead. Example, at tick 1000:
 *
 *   [1026] … [1511] … [8992]
 *     A        B        C           A: due at tick 1026, B and C: due at tick 8999, and C waits long
 *
 * Moving a deadline to a later time only changes `dueMs`: the item is found in its old slot and moved on.
 */
export class TimingWheel {
  readonly resolutionMs = 100
  /** By tick. */
  readonly #slots = new Map<number, Slot>()
  #tick: number
  /** The next slot has deadlines of earlier ticks, as after a start or a long pause. */
  #hasOverdue = false

  constructor(nowMs: number) {
    this.#tick = Math.floor(nowMs / this.resolutionMs)
  }

  /** Calls `item.due` at `atMs` or up to two ticks later. Replaces the item's previous deadline. */
  schedule(item: Timed, atMs: number): void {
    item.dueMs = atMs
    if (atMs === Infinity) return
    if (atMs < (this.#tick - 1) * this.resolutionMs) this.#hasOverdue = true
    const wanted = Math.max(Math.ceil(atMs / this.resolutionMs), this.#tick + 1)
    const tick = wanted < this.#tick + turnTicks ? wanted : this.#tickBefore(item, wanted)
    if (item.tick > this.#tick && item.tick <= tick) return
    const before = item.tick
    item.tick = tick
    const slot = this.#slots.get(tick)
    if (slot === undefined) this.#slots.set(tick, { items: [item], unused: 0 })
    else slot.items.push(item)
    this.#countUnused(before)
  }

  /** Calls `run` at `atMs` or up to two ticks later. */
  at(atMs: number, run: (nowMs: number) => void): Timer {
    const timer = new Timer(run)
    this.schedule(timer, atMs)
    return timer
  }

  cancel(item: Timed): void {
    item.dueMs = Infinity
    this.#countUnused(item.tick)
  }

  /** Calls `due` of all items whose deadline is at or before `nowMs`. Deadlines of different ticks keep their order. */
  advance(nowMs: number): void {
    const until = Math.floor(nowMs / this.resolutionMs)
    // After a long pause of the process, each slot is visited once, not once for each missed turn.
    if (until - this.#tick > turnTicks) this.#skipTo(until - turnTicks)
    while (this.#tick < until) {
      const tick = ++this.#tick
      const slot = this.#slots.get(tick)
      if (this.#hasOverdue) slot?.items.sort((a, b) => a.dueMs - b.dueMs || 0)
      this.#hasOverdue = false
      if (slot === undefined) continue
      this.#slots.delete(tick)
      for (const item of slot.items) {
        // An item that was scheduled again for an earlier tick is also in its old slot, where it is skipped.
        if (item.tick !== tick) continue
        item.tick = -1
        const { dueMs } = item
        if (dueMs > nowMs) this.schedule(item, dueMs)
        else if (tick < until && dueMs > tick * this.resolutionMs) {
          // A deadline that was moved to a later tick must not overtake those in between.
          this.schedule(item, Math.min(dueMs, until * this.resolutionMs))
          item.dueMs = dueMs
        } else item.due(nowMs)
      }
    }
  }

  /** The tick at which to visit an item that is due after this turn. */
  #tickBefore({ waitsLong }: Timed, wanted: number): number {
    if (waitsLong !== true) return this.#tick + turnTicks - 1
    const distance = Math.min(wanted - this.#tick, maxWaitTicks)
    // Distant deadlines share slots, so that there are only some thousands.
    const step = 1 << Math.floor(Math.log2(distance / turnTicks))
    const tick = this.#tick + distance
    return tick - (tick % step)
  }

  /** An unused entry keeps its item in memory, such as an ended session, so they may only be an eighth of a slot. */
  #countUnused(tick: number): void {
    const slot = this.#slots.get(tick)
    if (slot === undefined || ++slot.unused * 8 < slot.items.length) return
    slot.unused = 0
    for (const item of slot.items) if (item.tick === tick && item.dueMs === Infinity) item.tick = -1
    slot.items = slot.items.filter((item) => item.tick === tick)
    if (slot.items.length === 0) this.#slots.delete(tick)
  }

  #skipTo(tick: number): void {
    const skipped = [...this.#slots].filter(([at]) => at <= tick)
    const moved = skipped.flatMap(([, { items }]) => items)
    for (const [at] of skipped) this.#slots.delete(at)
    this.#tick = tick
    for (const item of moved) {
      const dueMs = item.dueMs
      if (item.tick < 0 || item.tick > tick) continue
      item.tick = -1
      this.schedule(item, dueMs)
    }
  }
}
