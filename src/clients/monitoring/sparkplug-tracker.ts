import type { Message } from '../../base/message/message.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { Client } from '../connections/client.ts'

/**
 * Sparkplug data can only be decoded in sequence with its birth, so the broker reports each message that is out of sequence.
 * The fleet implements this, and receives the routed messages through `PublisherOrigins`.
 */
export interface SparkplugTracker {
  /** Sparkplug is configured, so clients may not publish its certificates. */
  readonly isOn: boolean
  /** The message is about to be published, but was sent earlier. */
  setLate(message: Message): void
  /** The message is about to be published, and has the DUP flag. */
  setDuplicate(message: Message): void
  /** A message is rejected or kept for later. @param from undefined: a producer inside the broker */
  withheld(from: Client | undefined, topic: Topic): void
}
