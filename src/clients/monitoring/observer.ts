import type { Message } from '../../base/message/message.ts'
import type { QoS } from '../../base/message/topic.ts'

/** Events for the host program. An event without a listener costs nothing. */
export interface Observer {
  connected?(client: { id: string; username: string | undefined; tenant: string | undefined; remote: string }): void
  disconnected?(client: { id: string; reason: string }): void
  subscribed?(clientId: string, filter: string, qos: QoS): void
  unsubscribed?(clientId: string, filter: string): void
  published?(message: Message, clientId: string): void
  /** The will of this client was published. Not an event of `createBroker`. */
  willPublished?(message: Message, clientId: string): void
  lost?(reason: string, clientId: string, topic: string, isDeadLetter: boolean): void
}
