/** Settles like `promise`, but rejects with the reason of `signal` as soon as that is aborted. */
export async function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise
  const { promise: aborted, reject } = Promise.withResolvers<never>()
  const abort = (): void => reject(signal.reason)
  if (signal.aborted) abort()
  signal.addEventListener('abort', abort)
  try {
    return await Promise.race([aborted, promise])
  } finally {
    signal.removeEventListener('abort', abort)
  }
}

/** @throws the reason of `signal` */
export function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  const timer = setTimeout(resolve, ms)
  return unlessAborted(promise, signal).finally(() => clearTimeout(timer))
}

/**
 * Runs `work` with a signal that is aborted after `ms`, or with `signal`. The timer of `AbortSignal.timeout` would outlive
 * the work, and a busy program would keep thousands of them.
 */
export async function withTimeLimit<T>(
  ms: number,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const limit = new AbortController()
  const timer = setTimeout(() => limit.abort(new Error(`no response within ${ms / 1000} s`)), ms)
  try {
    return await work(anyOf(limit.signal, signal)!)
  } finally {
    clearTimeout(timer)
  }
}

export function anyOf(one: AbortSignal | undefined, other: AbortSignal | undefined): AbortSignal | undefined {
  return one && other ? AbortSignal.any([one, other]) : (one ?? other)
}

/** Runs a limited number of tasks at once. The others wait in order. */
export class TaskSlots {
  #free: number
  readonly #waiting = new Set<() => void>()

  constructor(count: number) {
    this.#free = count
  }

  get isFull(): boolean {
    return this.#free === 0
  }

  /** @throws the reason of `signal` if it is aborted before the task starts */
  async run<T>(signal: AbortSignal | undefined, task: () => Promise<T>): Promise<T> {
    signal?.throwIfAborted()
    if (this.#free > 0) this.#free--
    else await this.#untilFree(signal)
    try {
      return await task()
    } finally {
      this.#release()
    }
  }

  async #untilFree(signal: AbortSignal | undefined): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#waiting.add(resolve)
    try {
      // A signal of its own, because adding a listener to a signal takes time for each one that it has.
      await unlessAborted(promise, signal && AbortSignal.any([signal]))
    } catch (reason) {
      if (!this.#waiting.delete(resolve)) this.#release()
      throw reason
    }
  }

  #release(): void {
    const [next] = this.#waiting
    if (next === undefined) return void this.#free++
    this.#waiting.delete(next)
    next()
  }
}
