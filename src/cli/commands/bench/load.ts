import { pingFrame } from './frames.ts'
import type { BenchSender } from './sender.ts'
import { type BenchCounters, nowUs } from './counters.ts'

/** Most messages of one publisher in one turn of the event loop: brokers read 64 KiB at a time. */
const perTurn = 500

/**
 * Publishes `messages` from each sender, as fast as windows and sockets let it.
 * With QoS 0, which has no acknowledgements, the window of all publishers limits the undelivered messages, so that the result
 * shows what the broker delivers, not what it buffers.
 */
export class WindowedLoad {
  readonly #left: number[]
  #scheduled = false
  #first = 0

  constructor(
    readonly senders: readonly BenchSender[],
    messages: number,
    /** How many subscribers get each message. */
    readonly deliveries: number,
    readonly counters: BenchCounters,
  ) {
    this.#left = senders.map(() => messages)
  }

  /** A window may have opened, or a socket drained. @param sender the one that has received acknowledgements */
  readonly wake = (sender?: BenchSender): void => {
    if (sender && sender.batch.qos > 0) return void this.#send(sender)

    if (this.#scheduled) return
    this.#scheduled = true
    setImmediate(this.#turn)
  }

  readonly #turn = (): void => {
    this.#scheduled = false
    let space = this.#space()
    const count = this.senders.length
    for (let i = 0; i < count && space > 0; i++) {
      const at = (this.#first + i) % count
      space -= this.#send(this.senders[at]!, space)
    }
    this.#first = (this.#first + 1) % count
  }

  /** @returns how many messages it wrote. */
  #send(sender: BenchSender, space = Number.POSITIVE_INFINITY): number {
    const left = this.#left[sender.index]!
    if (left === 0) return 0
    const written = sender.send(Math.min(left, perTurn, space))
    this.#left[sender.index] = left - written
    // Without subscribers, PINGRESP shows that the broker has read all earlier packets.
    if (written === left && this.deliveries === 0) sender.socket.write(pingFrame)
    return written
  }

  #space(): number {
    const { deliveries, counters, senders } = this
    const { batch, window } = senders[0]!
    if (batch.qos > 0 || deliveries === 0) return Number.POSITIVE_INFINITY
    return window * senders.length - (counters.sent - Math.floor(counters.received / deliveries))
  }
}

/**
 * Publishes at a constant rate, even if the broker is too slow. Messages contain the time at which they were due, so that
 * waiting for a slow broker counts as latency. It polls without timers, which are up to a millisecond late.
 */
export class ConstantRateLoad {
  #sent = 0
  #running = false

  constructor(
    readonly senders: readonly BenchSender[],
    readonly messages: number,
    readonly perSecond: number,
  ) {}

  readonly wake = (): void => {
    if (this.#running) return
    this.#running = true
    const startUs = nowUs()
    const intervalUs = 1e6 / this.perSecond
    const turn = (): void => {
      const turnUs = nowUs()
      for (let dueUs; this.#sent < this.messages; this.#sent++) {
        dueUs = startUs + this.#sent * intervalUs
        if (dueUs > turnUs || this.senders[this.#sent % this.senders.length]!.send(1, dueUs) === 0) break
      }
      if (this.#running) setImmediate(turn)
    }
    turn()
  }

  stop(): void {
    this.#running = false
  }
}
