import type { SendBuffer } from '../../../mqtt/send-buffer.ts'
import type { Timed, TimingWheel } from '../../../sessions/wheel.ts'

/** Sends a heartbeat twice in each interval, also to a client that is held. */
export class Heartbeats implements Timed {
  dueMs = Infinity
  tick = -1
  #output: SendBuffer | undefined
  readonly #frame: Uint8Array
  readonly #everyMs: number
  readonly #wheel: TimingWheel

  constructor(output: SendBuffer, frame: Uint8Array, intervalSeconds: number, wheel: TimingWheel, nowMs: number) {
    this.#output = output
    this.#frame = frame
    this.#everyMs = intervalSeconds * 500
    this.#wheel = wheel
    wheel.schedule(this, nowMs + this.#everyMs)
  }

  /** The wheel refers to this object until its slot comes; the connection can be freed now. */
  stop(): void {
    this.#output = undefined
  }

  due(nowMs: number): void {
    if (this.#output === undefined) return
    if (this.#output.waitingBytes === 0) this.#output.frame(this.#frame)
    this.#wheel.schedule(this, nowMs + this.#everyMs)
  }
}
