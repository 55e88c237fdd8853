import type { Io, OutputStream } from './io.ts'

const terminalMs = 100
const terminalPollMs = 500
const pipeMs = 5000
const eraseLine = '\r\u001b[K'

/** Shows the progress of a long command on stderr: one line that changes on a terminal, else a line every 5 s. */
export class Progress {
  readonly #stderr: OutputStream
  #shownMs = performance.now()
  #isLineOpen = false
  #timer: NodeJS.Timeout | undefined

  constructor({ stderr }: Io) {
    this.#stderr = stderr
  }

  /** @param status called only when the next update is due */
  show(status: () => string): void {
    const nowMs = performance.now()
    if (nowMs - this.#shownMs < (this.#stderr.isTTY ? terminalMs : pipeMs)) return
    this.#shownMs = nowMs
    this.#write(status())
  }

  /** Shows the status at intervals until `end`. @param status returns undefined to skip an update */
  poll(status: () => string | Promise<string | undefined>): void {
    let isWaiting = false
    const update = async (): Promise<void> => {
      if (isWaiting) return
      isWaiting = true
      const text = await status()
      isWaiting = false
      if (text !== undefined && this.#timer) this.#write(text)
    }
    this.#timer = setInterval(() => void update(), this.#stderr.isTTY ? terminalPollMs : pipeMs)
  }

  /** Stops polling, and removes the line from a terminal. */
  end(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
    if (this.#isLineOpen) this.#stderr.write(eraseLine)
    this.#isLineOpen = false
  }

  [Symbol.dispose](): void {
    this.end()
  }

  #write(text: string): void {
    this.#isLineOpen = this.#stderr.isTTY === true
    // A line that wraps could not be erased.
    const width = (this.#stderr.columns || Infinity) - 1
    this.#stderr.write(this.#isLineOpen ? eraseLine + text.slice(0, width) : `${text}\n`)
  }
}
