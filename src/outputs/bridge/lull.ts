import type { BridgeLink } from './link.ts'

/**
 * Finds out that the remote broker has nothing more to send: all its messages were acknowledged before a PINGREQ, and no other one
 * has arrived by the PINGRESP.
 */
export class Lull {
  /** Whether all incoming messages are acknowledged. */
  isSettled = (): boolean => true
  /** Whether incoming messages wait for a recipient. */
  isBlocked = (): boolean => false
  readonly #link: BridgeLink
  /** The number of the PINGREQ that is waited for; 0: none. */
  #ping = 0
  #pingedMs = -Infinity
  #answered = 0

  constructor(link: BridgeLink) {
    this.#link = link
  }

  /** A packet has arrived that may be part of a backlog. */
  interrupted(): void {
    this.#ping = 0
  }

  pinged(count: number): void {
    this.#answered = count
  }

  /** Whether there was a lull at `sinceMs` or later. Call it until it is true: it sends the PINGREQ. */
  reached(sinceMs: number, nowMs: number): boolean {
    if (this.#ping > 0 && this.#pingedMs >= sinceMs) return this.#answered >= this.#ping
    if (nowMs < sinceMs || this.#answered < this.#link.pings || !this.isSettled()) return false
    this.#link.ping()
    this.#ping = this.#link.pings
    this.#pingedMs = nowMs
    return false
  }
}
