import { asBuffer } from '../../message/bytes.ts'
import { Message } from '../../message/message.ts'
import { deletionNote, isPartitioned, withBirthNote, withPartitioned } from '../../message/sender-note.ts'
import type { Topic, TopicTable } from '../../message/topic.ts'
import { endOfText } from '../../message/user-properties.ts'
import { baseAddress, partitionOfTopic } from '../address.ts'
import type { PartitionTarget } from './routes.ts'

// Between nodes, the copy of a message for a partition has the private topic of that partition. So forwarding, moves and backlogs treat
// it like any other message. Its real topic is its first user property, whose name is a `PartitionTarget.stamp`.

const nameAt = 1

export function wrap(message: Message, { topic: partition, stamp }: PartitionTarget): Message {
  const { bytes } = message.topic
  const name = stamp()
  const head = Buffer.allocUnsafe(name.length + 5)
  head[0] = 0x26
  head.write(name, head.writeUInt16BE(name.length, nameAt), 'latin1')
  head.writeUInt16BE(bytes.length, head.length - 2)
  const { properties } = message
  return copyOf(
    message,
    partition,
    Buffer.concat(properties ? [head, bytes, properties] : [head, bytes]),
    message.retain && message.payloadLength === 0 ? withBirthNote(message.sender, deletionNote) : message.sender,
  )
}

/** The address of the partition that a message is wrapped for. The note proves that no client of an earlier release has sent it. */
export function wrappedFor({ topic, sender }: Message): string | undefined {
  const address = partitionOfTopic(topic.name)
  return address !== undefined && isPartitioned(sender, baseAddress(address)) ? address : undefined
}

export function stampOf({ properties }: Message): string {
  return asBuffer(properties!).toString('latin1', nameAt + 2, endOfText(properties!, nameAt))
}

export function unwrap(message: Message, topics: TopicTable): Message {
  const block = message.properties!
  const valueAt = endOfText(block, nameAt)
  const end = endOfText(block, valueAt)
  const properties = end < block.length ? block.subarray(end) : undefined
  return copyOf(message, topics.at(block, valueAt + 2, end), properties, withPartitioned(message.sender, []))
}

function copyOf(
  message: Message,
  topic: Topic,
  properties: Uint8Array | undefined,
  sender: string | undefined,
): Message {
  const { qos, source, payloadStart, payloadEnd, expiresAtMs, publisher } = message
  const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
  copy.persistent = message.persistent
  copy.origin = message.origin
  copy.serial = message.serial
  copy.sender = sender
  return copy
}
