import type { BridgeLink } from './link.ts'

/** A round trip with more messages may be part of a backlog that is sent unevenly. */
const maxRoomPackets = 20

/**
 * Finds out that the remote broker has nothing more to send: all its messages were acknowledged before a PINGREQ, and no other one
 * has arrived by the PINGRESP.
 */
export class Lull {
  /** Whether all incoming messages are acknowledged. */
  isSettled = (): boolean => true
  /** Whether incoming messages wait for a recipient. */
  isBlocked = (): boolean => false
  /** Calls of `interrupted` so far. */
  packets = 0
  /** The time of the last PINGREQ that has found fewer messages in flight than an earlier one, so that none waited for the window. */
  hadRoomMs = -Infinity
  #packetsAtPing = 0
  #mostInFlight = 0
  readonly #link: BridgeLink
  /** The number of the last PINGREQ of `reached`; 0: none. */
  #ping = 0
  #pingedMs = -Infinity
  #answered = 0

  constructor(link: BridgeLink) {
    this.#link = link
  }

  /** A packet has arrived that may be part of a backlog. */
  interrupted(): void {
    this.packets++
  }

  pinged(count: number): void {
    this.#answered = count
    if (count !== this.#ping) return
    const inFlight = this.packets - this.#packetsAtPing
    if (inFlight < Math.min(this.#mostInFlight, maxRoomPackets)) this.hadRoomMs = this.#pingedMs
    this.#mostInFlight = Math.max(this.#mostInFlight, inFlight)
  }

  /** Whether there was a lull at `sinceMs` or later. Call it until it is true: it sends the PINGREQ. */
  reached(sinceMs: number, nowMs: number): boolean {
    if (this.packets === this.#packetsAtPing && this.#pingedMs >= sinceMs) return this.#answered >= this.#ping
    if (nowMs < sinceMs || this.#answered < this.#link.pings || !this.isSettled()) return false
    this.#link.ping()
    this.#ping = this.#link.pings
    this.#pingedMs = nowMs
    this.#packetsAtPing = this.packets
    return false
  }
}
