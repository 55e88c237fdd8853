import { checksum } from '../base/platform/files/checksum.ts'
import { sameBytes } from '../base/message/bytes.ts'
import { encodeMessageProperties, noPropertyLimits } from '../base/message/message-properties.ts'
import { Message } from '../base/message/message.ts'
import type { Topic } from '../base/message/topic.ts'
import { endOfText, findUserProperty, userPropertyOf, withoutUserProperties } from '../base/message/user-properties.ts'

// The user property by which a broker recognises a message that reaches it through several bridges.
//
//   godwit-id: ID.CHECKSUM   CHECKSUM covers the topic and the payload, so the id does not apply to an answer with copied properties
//   godwit-id: retained      a copy of a retained message, which the receiver may have already
//   godwit-id: retain-only   the same, and it has passed before without its retain flag, so only bridges get it
//
// A subscription of a bridge gets each retained message with `godwit-id: retained` as its last property, also behind an id. CONNACK
// announces that with `retained-copies: 1`.

const property = 'godwit-id'
const names = [Buffer.from(property)] as const
const checksumDigits = 8
/** The remaining expiry of a copy is rounded, and the copy was on its way for some time. */
const expiryToleranceMs = 10_000

export const retainedCopyId = 'retained'
export const retainOnlyId = 'retain-only'
export const retainedCopiesProperty = 'retained-copies'
/**
 * No Local also hides the retained messages that a bridge has sent, and MQTT 3.1.1 has no option for it. After UNSUBSCRIBE with this
 * filter, the subscriptions of the connection get them, so that the bridge can compare them. To other brokers it means nothing.
 */
export const hideOwnRetainedFilter = '$godwit/hide-own-retained'
const retainedCopyProperty = encodeMessageProperties(
  { userProperties: [[property, retainedCopyId]] },
  noPropertyLimits,
)!

/** The id of a message. Undefined: it has none, or that of another message. */
export function bridgeIdOf(message: Message): string | undefined {
  const value = userPropertyOf(message.properties, names[0])
  if (value === retainedCopyId || value === retainOnlyId) return message.retain ? value : undefined
  return value?.endsWith(endingOf(message)) === true ? value.slice(0, -checksumDigits - 1) : undefined
}

/** The properties of a message with another id. @param id undefined: none */
export function withBridgeId(message: Message, id: string | undefined): Uint8Array | undefined {
  const others = message.properties && withoutUserProperties(message.properties, names)
  if (id === undefined) return others
  const value = id === retainedCopyId || id === retainOnlyId ? id : id + endingOf(message)
  const added = encodeMessageProperties({ userProperties: [[property, value]] }, noPropertyLimits)!
  return others === undefined ? added : Buffer.concat([others, added])
}

/** A retained message as the subscription of a bridge gets it. */
export function asRetainedCopy(message: Message): Message {
  const { properties } = message
  return isRetainedCopy(message)
    ? message
    : withProperties(message, properties ? Buffer.concat([properties, retainedCopyProperty]) : retainedCopyProperty)
}

export function isRetainedCopy({ properties }: Message): boolean {
  if (properties === undefined || properties.length < retainedCopyProperty.length) return false
  return sameBytes(retainedCopyProperty, properties, properties.length - retainedCopyProperty.length, properties.length)
}

/** Whether a bridge has marked a message as the copy of a retained one. */
export function isMarkedCopy(message: Message): boolean {
  if (isRetainedCopy(message)) return true
  const id = message.properties && bridgeIdOf(message)
  return id === retainedCopyId || id === retainOnlyId
}

/** Whether a message may be a copy of a retained one. A later expiry shows that the payload was published again. */
export function isCopyOf(retained: Message, other: Message): boolean {
  const isRenewed = other.expiresAtMs !== Infinity && other.expiresAtMs > retained.expiresAtMs + expiryToleranceMs
  return !isRenewed && Buffer.compare(retained.payload(), other.payload()) === 0
}

/** The argument of `changeBridgeId` that keeps an id valid when a bridge maps the topic. */
export function topicChange(from: Uint8Array, to: Uint8Array): number {
  return checksum(from, 0, from.length, 0) ^ checksum(to, 0, to.length, 0)
}

/** Changes the checksum in place. Any other `change` than that of the topic makes the id invalid. */
export function changeBridgeId(properties: Buffer, change: number): void {
  const at = findUserProperty(properties, names[0])
  if (at < 0) return
  const end = endOfText(properties, at)
  const digits = /\.([\da-f]{8})$/.exec(properties.toString('latin1', at + 2, end))?.[1]
  if (digits !== undefined) properties.write(hex(Number.parseInt(digits, 16) ^ change), end - checksumDigits, 'latin1')
}

/** @param topic the bytes of a `Topic`, with or without its tenant */
export function contentChecksum({ source, payloadStart, payloadEnd }: Message, topic: Topic['bytes']): string {
  return hex(checksum(source, payloadStart, payloadEnd, 0) ^ checksum(topic, 0, topic.length, 0))
}

export function withProperties(message: Message, properties: Uint8Array | undefined): Message {
  if (properties === message.properties) return message
  const { topic, qos, retain, source, payloadStart, payloadEnd, expiresAtMs, publisher } = message
  const copy = new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
  copy.origin = message.origin
  return copy
}

function endingOf(message: Message): string {
  return `.${contentChecksum(message, message.topic.wire)}`
}

function hex(number: number): string {
  return (number >>> 0).toString(16).padStart(checksumDigits, '0')
}
