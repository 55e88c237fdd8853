import { Message } from '../../base/message/message.ts'
import { noOrigin } from '../../base/message/origin.ts'
import type { TopicTable } from '../../base/message/topic.ts'
import type { DeliveryOptions } from '../../sessions/outbox-context.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { writeOrigin } from '../../store/records/origin.ts'
import type { NodeId } from '../transport/peers.ts'
import { DurabilityCode, PublishReader, PublishWriter } from '../forwarding/publish-frame.ts'

// An `entry` frame, one message of a queue that is sent to another node:
//
//   transfer id varint · entry u8 · first node text · [count varint · subscription ids] · message as in a `publish` frame
//
//   entry   the state and the flags of `Entry`, and 0x80 if there are subscription ids
//
// The seq of the message is that in the queue of the session. Of its origin, only `command` is sent.
const withIds = 0x80

export class EntryWriter {
  readonly #self: NodeId
  // Without topic numbers: these belong to a link, but a queue may be sent again from its beginning.
  readonly #publish = new PublishWriter(undefined)

  constructor(self: NodeId) {
    this.#self = self
  }

  write(
    writer: RecordWriter,
    seq: number,
    entry: number,
    message: Message,
    options: DeliveryOptions,
    nowMs: number,
  ): void {
    const { subscriptionIds: ids, shared } = options
    writer.u8((entry & 0x1f) | (ids ? withIds : 0))
    writer.text(message.firstNode ?? this.#self)
    if (ids) {
      writer.list(ids, (id) => writer.varint(id))
    }
    const position = { stream: 0, seq, resendFrom: seq, stored: false }
    const recipients = {
      durabilityCode: DurabilityCode.highest,
      plain: true,
      groups: shared === undefined ? [] : [shared],
      // A frame with QoS 0 has no position.
      isSplit: message.qos === 0,
    }
    this.#publish.write(writer, message, message.qos || 1, false, position, recipients, () => nowMs)
    const { command } = message.origin
    if (command === undefined) return
    writer.text(message.firstNode ?? this.#self)
    writer.varint(message.serial)
    writeOrigin(writer, { ...noOrigin, command })
  }
}

/** The shared subscription of a copy. Copies in memory have the group itself, those from the store its name. */
export function groupOf(options: DeliveryOptions): string | undefined {
  return options.shared ?? (options as { group?: { name: string } }).group?.name
}

export interface TransferredEntry {
  readonly seq: number
  readonly entry: number
  readonly message: Message
  readonly options: DeliveryOptions
  /** The node on which the message was published. */
  readonly origin: NodeId
}

/** @throws WireError, CorruptRecordError */
export function readEntry(reader: RecordReader, self: NodeId, topics: TopicTable, nowMs: number): TransferredEntry {
  const bits = reader.u8()
  const origin = reader.text()
  const ids = bits & withIds ? reader.list(() => reader.varint()) : undefined
  const publish = new PublishReader(origin, noPublisher, topics, true)
  publish.read(reader, () => nowMs)
  const { message, seq, groups } = publish
  if (origin === self) message.firstNode = undefined
  return { seq, entry: bits & 0x1f, message, options: { subscriptionIds: ids, shared: groups[0] }, origin }
}

export const noOptions: DeliveryOptions = { subscriptionIds: undefined, shared: undefined }
const noPublisher = { connection: undefined }

/** Stands for a message of which only the packet id is known. */
export function emptyMessage(topics: TopicTable): Message {
  return new Message(topics.named('-'), 2, false, noBytes)
}

const noBytes = new Uint8Array(0)
