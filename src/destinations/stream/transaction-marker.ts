import { asBuffer } from '../../base/message/bytes.ts'
import { Message } from '../../base/message/message.ts'
import { transactionMarkerOrigin } from '../../base/message/origin.ts'
import type { Topic } from '../../base/message/topic.ts'

/** The end of a transaction in a stream. It is a stored message, because Kafka's clients count its offset only if they get it. */
export interface TransactionMarker {
  readonly producer: bigint
  readonly epoch: number
  readonly commits: boolean
}

/** Positions in the payload. */
const Field = { producer: 0, epoch: 8, commits: 10, end: 11 } as const

export function markerMessage(topic: Topic, { producer, epoch, commits }: TransactionMarker): Message {
  const payload = Buffer.alloc(Field.end)
  payload.writeBigInt64BE(producer, Field.producer)
  payload.writeInt16BE(epoch, Field.epoch)
  payload[Field.commits] = Number(commits)
  const message = new Message(topic, 1, false, payload)
  message.origin = transactionMarkerOrigin
  return message
}

/** @param message one whose origin has `kafka.isTransactionMarker` */
export function readMarker(message: Message): TransactionMarker {
  const payload = asBuffer(message.payload())
  return {
    producer: payload.readBigInt64BE(Field.producer),
    epoch: payload.readInt16BE(Field.epoch),
    commits: payload[Field.commits] === 1,
  }
}
