import type { MqttError } from '../../base/message/reason.ts'
import type { Channel } from '../../coordination/port/channel.ts'
import { type Attachment, type AttachRequest, attachRequestShape, type Consumer, Outcome } from '../consumer.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { flag, json, struct, text, trailing, u8, varint } from '../../coordination/port/wire/fields.ts'

/**
 * Frames between the node of a consumer and the node of its destination: type u8 · number of the attachment varint · fields.
 * When their link ends, all attachments end. The frames for each message are written by hand; `frameFields` declares the others.
 */
export const Frame = {
  // To the destination.
  attach: 1,
  /** tag varint · outcome u8 · a confirmation is wanted u8 · [error of the client text] */
  settle: 2,
  cancel: 3,
  close: 4,
  extend: 5,
  behind: 6,
  /** tag of a message that no longer waits at the consumer's node varint. Only for large ones, except with `isAmqp` */
  taken: 8,
  /** The consumer gives back the messages that it has not taken, and wants none until `resume` */
  pause: 10,
  resume: 11,
  prefetch: 12,
  pull: 13,
  // To the consumer.
  attached: 16,
  refused: 17,
  /** tag varint · offset varint · body as in the store, with the expiry as the time left */
  deliver: 18,
  /** tag varint · accepted u8 */
  confirmed: 19,
  detached: 20,
  paused: 21,
  /** Follows the first messages after `resume` */
  resumed: 22,
  /** As `deliver`, and before the body: redelivered u8 · failures varint · remaining varint */
  deliverWithFacts: 23,
  empty: 24,
} as const

/** `takenTag` is the tag of the last message that the consumer has taken. */
export const frameFields = {
  attach: json(attachRequestShape),
  close: struct({ takenTag: varint, hasCrashed: flag }),
  extend: struct({ seconds: varint }),
  prefetch: struct({ prefetch: varint }),
  behind: struct({ isBehind: flag }),
  pause: struct({ takenTag: varint }),
  /** A warning without a stream follows an empty `streamId`. */
  attached: struct({ offset: varint, streamId: trailing(text, undefined), warning: trailing(text, undefined) }),
  refused: struct({ reason: u8, message: text }),
  detached: struct({ why: u8 }),
}

export type SendFrame = (type: number, fields?: (writer: RecordWriter) => void) => boolean

export function frameSender(channel: Channel, node: string, id: number): SendFrame {
  return (type, fields) =>
    channel.send(node, (writer) => {
      writer.u8(type)
      writer.varint(id)
      fields?.(writer)
    })
}

/** For a message that has not reached the client of a consumer that leaves. An AMQP client would see it as redelivered. */
export function untakenOutcome({ isAmqp }: AttachRequest): Outcome {
  return isAmqp === true ? Outcome.unsent : Outcome.returned
}

/** Reads a field at the end of a frame that the sender may leave out. */
export function optionalText(reader: RecordReader): string | undefined {
  return (reader.left > 0 && reader.text()) || undefined
}

/** Gets the offset from which a stream is read, or the refusal. Never called before the attach function returns. */
export type Attached = (result: number | MqttError, streamId?: string, warning?: string) => void

/** @throws MqttError */
export type Attach = (consumer: Consumer, request: AttachRequest, attached: Attached) => Attachment
