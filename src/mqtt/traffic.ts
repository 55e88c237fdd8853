/** Counts the packets and bytes of connections. */
export class Traffic {
  /** PUBLISH packets. */
  messagesIn = 0
  messagesOut = 0
  /** All other packets. */
  othersIn = 0
  othersOut = 0
  bytesIn = 0
  bytesOut = 0

  get packetsIn(): number {
    return this.messagesIn + this.othersIn
  }

  get packetsOut(): number {
    return this.messagesOut + this.othersOut
  }

  add(other: Traffic): void {
    this.messagesIn += other.messagesIn
    this.messagesOut += other.messagesOut
    this.othersIn += other.othersIn
    this.othersOut += other.othersOut
    this.bytesIn += other.bytesIn
    this.bytesOut += other.bytesOut
  }
}
