export type RunEnd = 'done' | 'stalled' | 'timeout'

const pollMs = 50

/** Waits for the end of a run, with a time limit. */
export class RunMonitor {
  readonly #deadlineUs: number
  #check: () => void = () => {}

  constructor(
    readonly nowUs: () => number,
    timeoutSeconds: number,
  ) {
    this.#deadlineUs = nowUs() + timeoutSeconds * 1e6
  }

  /** Checks the end condition. */
  check(): void {
    this.#check()
  }

  /** @param progress a counter of progress; the run has stalled when it does not change for `settleSeconds` */
  until(isDone: () => boolean, progress: () => number, settleSeconds: number): Promise<RunEnd> {
    return new Promise((resolve) => {
      let latest = progress()
      // Counts polls instead of time: after a pause of this process, the timer runs before the answers in the sockets are read.
      let idlePolls = 0
      const end = (ending: RunEnd): void => {
        clearInterval(timer)
        this.#check = () => {}
        resolve(ending)
      }
      const poll = (): void => {
        if (isDone()) return end('done')
        if (this.nowUs() > this.#deadlineUs) return end('timeout')
        const now = progress()
        if (now !== latest) [latest, idlePolls] = [now, 0]
        else if (idlePolls++ * pollMs >= settleSeconds * 1000) end('stalled')
      }
      const timer = setInterval(poll, pollMs)
      this.#check = () => {
        if (isDone()) end('done')
      }
      poll()
    })
  }
}
