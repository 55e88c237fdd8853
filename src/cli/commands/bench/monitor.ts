export type RunEnd = 'done' | 'stalled' | 'timeout'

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
      let latestUs = this.nowUs()
      const end = (ending: RunEnd): void => {
        clearInterval(timer)
        this.#check = () => {}
        resolve(ending)
      }
      const poll = (): void => {
        const nowUs = this.nowUs()
        if (isDone()) return end('done')
        if (nowUs > this.#deadlineUs) return end('timeout')
        const now = progress()
        if (now !== latest) [latest, latestUs] = [now, nowUs]
        else if (nowUs - latestUs > settleSeconds * 1e6) end('stalled')
      }
      const timer = setInterval(poll, 50)
      this.#check = () => {
        if (isDone()) end('done')
      }
      poll()
    })
  }
}
