import type { Message } from './message.ts'

/** Limits the rate of one client. */
export interface Allowance {
  /** Called for each PUBLISH. False: the rate is exceeded, and the message is refused. */
  admits(message: Message): boolean
  /** Counts the filters of a SUBSCRIBE or UNSUBSCRIBE. They are never refused, but may pause the client. */
  charge(filters: readonly string[]): void
  /** Counts a batch in the same way. One that is larger than the burst would be refused for ever. */
  spend(messages: number, bytes: number): void
  end(): void
}
