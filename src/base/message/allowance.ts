import type { Message } from './message.ts'

/** Limits the rate of one client. */
export interface Allowance {
  /** Called for each PUBLISH. False: the rate is exceeded, and the message is refused. */
  admits(message: Message): boolean
  /** Counts the filters of a SUBSCRIBE or UNSUBSCRIBE. They are never refused, but may pause the client. */
  charge(filters: readonly string[]): void
  /** Counts a batch, which may be larger than the burst. The protocol must take no further one while `hasLoan`. */
  lend(messages: number, bytes: number): void
  /** Its user has sent batches above the rate, on this connection or another one. */
  hasLoan(): boolean
  /**
   * Before a takeover: lets a paused client's last packets through.
   * @param then called later, when the connection has closed or its time is up
   */
  finish(then: () => void): void
  /** The client has been paused for its rate, and `finish` has not been called. */
  readonly canFinish: boolean
  end(): void
}
