import { Message } from '../base/message/message.ts'
import { noOrigin } from '../base/message/origin.ts'
import { type StoredContext, StoredMessages } from '../sessions/stored/stored-messages.ts'
import { internalQueues } from '../sessions/stored/stored-sessions.ts'
import type { RecoveredSession } from '../store/port.ts'
import { hasOwnCopy } from './partitions/envelope.ts'

/** U+0000 is not allowed in filters. */
const separator = '\0'

/** Accepted messages that wait on this node until a node has their queue or stream. */
export class UnplacedMessages extends StoredMessages {
  readonly address: string
  /** New messages are added while one before this number waits, so that they do not overtake it. */
  orderedEnd = 0
  /** The filters of its destination, as last known. They are needed after a stream has ceased to be pending, so each message has them as its annotation. */
  filters: readonly string[] = []
  /** Nothing is sent before this time. */
  retryMs = 0
  /** When its messages become dead letters. Undefined: a node has the destination, or will create it. */
  endMs: number | undefined = undefined

  constructor(address: string, context: StoredContext) {
    super(internalQueues.backlog.prefix + address, context)
    this.address = address
  }

  /** @returns true when the message was added to the store's record, which the caller must then complete */
  add(message: Message): boolean {
    return this.addMessage(message, 0, this.filters.join(separator) || undefined)
  }

  /** The restored messages stay before all new ones. */
  resume(recovered: RecoveredSession): void {
    this.restore(recovered)
    this.orderedEnd = this.next
    this.filters = this.copyOf(this.next - 1, true)?.annotation?.split(separator) ?? []
  }

  /** May wait for the disk. Undefined: it is damaged. */
  oldest(): Message | undefined {
    const message = this.message(this.head)
    if (message === undefined) return undefined
    const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs } = message
    // The retained message was set when it was published.
    const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs)
    copy.origin = message.retain ? { ...message.origin, wasRetained: true } : message.origin
    // This is the copy for which the destination has ignored the message itself.
    if (hasOwnCopy(this.address, message)) copy.origin = { ...copy.origin, partitioned: noOrigin.partitioned }
    copy.firstNode = message.firstNode
    copy.serial = message.serial
    return copy
  }
}
