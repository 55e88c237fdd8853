import { Message } from '../../message/message.ts'
import { isPartitioned, withPartitioned } from '../../message/sender-note.ts'
import type { Topic, TopicTable } from '../../message/topic.ts'
import { endOfText } from '../../message/user-properties.ts'
import { baseAddress, partitionOfTopic } from '../address.ts'

// Between nodes, the copy of a message for a partition has the private topic of that partition. So forwarding, moves and backlogs treat
// it like any other message. Its real topic is its first user property, which has an empty name.

const valueAt = 3

export function wrap(message: Message, partition: Topic): Message {
  const { bytes } = message.topic
  const head = Uint8Array.of(0x26, 0, 0, bytes.length >> 8, bytes.length & 0xff)
  const { properties } = message
  return copyOf(
    message,
    partition,
    Buffer.concat(properties ? [head, bytes, properties] : [head, bytes]),
    message.sender,
  )
}

/** The address of the partition that a message is wrapped for. The note proves that no client of an earlier release has sent it. */
export function wrappedFor({ topic, sender }: Message): string | undefined {
  const address = partitionOfTopic(topic.name)
  return address !== undefined && isPartitioned(sender, baseAddress(address)) ? address : undefined
}

export function unwrap(message: Message, topics: TopicTable): Message {
  const block = message.properties!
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
