import type { Clock } from '../host.ts'

/** Long work that can be interrupted at each `yield`, about every millisecond. */
export type Steps<T> = Generator<void, T, void>

/** Steps that may also yield a promise. The next step can make no progress before it resolves. */
export type WaitingSteps<T> = Generator<Promise<void> | void, T, void>

/** Runs jobs on another thread. */
export interface JobWorker {
  /** @returns the results of the job; undefined if no thread is available @throws Error if the job fills the thread's heap */
  run(request: unknown): WaitingSteps<Iterable<unknown> | undefined>
}

/** Number of lines or entries between two `yield`s. */
export const itemsPerStep = 64

/** The lines of a text that is given in pieces. */
export function* linesOf(pieces: Iterable<string>): Generator<string, void, void> {
  let line = ''
  for (const piece of pieces) {
    let start = 0
    for (let end = piece.indexOf('\n'); end >= 0; end = piece.indexOf('\n', start)) {
      yield line + piece.slice(start, end)
      line = ''
      start = end + 1
    }
    line += piece.slice(start)
  }
  yield line
}

/** Visits a collection that may change between the steps. It ends after `size` items, even if the collection keeps growing. */
export function* visitInSteps<T>(items: Iterable<T>, size: number, visit: (item: T) => void): Steps<void> {
  let left = size
  for (const item of items) {
    if (left-- === 0) return
    visit(item)
    if (left > 0 && left % itemsPerStep === 0) yield
  }
}

/** Runs all steps at once. */
export function finish<T>(steps: Steps<T>): T {
  for (;;) {
    const { done, value } = steps.next()
    if (done) return value
  }
}

export type SliceClock = Pick<Clock, 'now' | 'endOfTurn'>

/** Time that long work takes in each turn of the event loop. */
const defaultSliceMs = 2
/** For work that clients are waiting for, such as a start: it gets most of the time also on a busy node. */
export const urgentSliceMs = 50

/** Divides long work into slices, so that clients are served in between. */
export class Slices {
  readonly #clock: SliceClock
  readonly #stepsPerCheck: number
  readonly #sliceMs: number
  #untilMs: number
  #steps = 0

  /** @param stepsPerCheck steps between two readings of the clock */
  constructor(clock: SliceClock, stepsPerCheck = 32, sliceMs = defaultSliceMs) {
    this.#clock = clock
    this.#stepsPerCheck = stepsPerCheck
    this.#sliceMs = sliceMs
    this.#untilMs = clock.now() + sliceMs
  }

  /** Counts a step of the work. True: the slice is over, and `next` must be awaited. */
  isOver(): boolean {
    return ++this.#steps % this.#stepsPerCheck === 0 && this.#clock.now() >= this.#untilMs
  }

  /** Resolves in the next turn. */
  async next(): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.endOfTurn(resolve))
    this.#untilMs = this.#clock.now() + this.#sliceMs
  }
}

/** Runs the steps in `Slices`. */
export async function inSlices<T>(
  steps: Iterator<Promise<void> | void, T>,
  clock: SliceClock,
  sliceMs?: number,
): Promise<T> {
  const slices = new Slices(clock, 1, sliceMs)
  for (;;) {
    const { done, value } = steps.next()
    if (done) return value
    if (value instanceof Promise) await value
    if (slices.isOver()) await slices.next()
  }
}

/** @returns a function that runs work after all earlier work has ended, also if that has failed */
export function serial(): <T>(work: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve()
  return (work) => {
    const done = last.then(work)
    last = done.catch(() => {})
    return done
  }
}

/** Entries that are sorted or merged in one step. */
const entriesPerStep = 2048

/** A merge sort, because `Array.sort` cannot pause. */
export function* sortInSteps<Entry>(entries: Entry[], order: (a: Entry, b: Entry) => number): Steps<Entry[]> {
  yield
  if (entries.length <= entriesPerStep) return entries.sort(order)
  const half = entries.length >> 1
  const a = yield* sortInSteps(entries.slice(0, half), order)
  const b = yield* sortInSteps(entries.slice(half), order)
  for (let i = 0, j = 0, at = 0; at < entries.length; at++) {
    if (at % entriesPerStep === 0) yield
    entries[at] = j === b.length || (i < a.length && order(a[i]!, b[j]!) <= 0) ? a[i++]! : b[j++]!
  }
  return entries
}
