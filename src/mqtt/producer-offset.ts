import type { Message } from './message.ts'
import { userPropertyOf } from './user-properties.ts'

// A bridge numbers its messages for another godwit, which drops those that it has already.
//
//   CONNECT   user property `producer-offset: 1`
//   CONNACK   the same, if the broker knows the property. Otherwise it would reach subscribers, and is not sent
//   PUBLISH   `producer-offset: OFFSET TIME PRODUCER`, with QoS 1. Without PRODUCER: that of the message before
//
// After a refused message the broker refuses all later ones with 0x97, until the producer goes back to an offset that it has sent.

export const producerOffsetProperty = 'producer-offset'
export const producerOffsetVersion = '1'

/**
 * The value of the property in PUBLISH.
 * @param atMs when the message entered the producer's stream, which tells it from another one at this offset after a restore
 * @param producer needed in the first message of a connection, and when it changes
 */
export function formatProducerOffset(offset: number, atMs: number, producer?: string): string {
  const numbers = `${offset} ${Math.floor(atMs)}`
  return producer === undefined ? numbers : `${numbers} ${producer}`
}

const valuePattern = /^(\d{1,15}) (-?\d{1,15})(?: (.{1,1000}))?$/s
const propertyName = Buffer.from(producerOffsetProperty)

/** What one connection has told about its messages. */
export class ProducerState {
  producer = ''
  /** Of the producer's mark; undefined: not computed yet. */
  key: string | undefined = undefined
  scope = ''
  /** The message that is being handled has an offset. */
  isNumbered = false
  offset = 0
  atMs = 0
  /** A message was refused. A later one would move the mark past it. */
  hasGap = false

  /** Reads the property of the next message. False: it is not valid. */
  read({ properties, qos }: Message): boolean {
    const value = qos === 1 ? userPropertyOf(properties, propertyName) : undefined
    this.isNumbered = value !== undefined
    if (value === undefined) return true
    const [, offset, atMs, producer = this.producer] = valuePattern.exec(value) ?? []
    if (offset === undefined || producer === '') return false
    if (producer !== this.producer) this.key = undefined
    if (producer !== this.producer || Number(offset) <= this.offset) this.hasGap = false
    this.producer = producer
    this.offset = Number(offset)
    this.atMs = Number(atMs)
    return true
  }

  /** The message that is being handled is refused. */
  refused(): void {
    this.hasGap ||= this.isNumbered
  }
}
