import { partitionPrefix } from '../../../destinations/address.ts'
import { exchangePrefix } from '../../../base/message/amqp/names.ts'
import { sameBytes } from '../../../base/message/bytes.ts'
import { isAboutDeadLetters } from '../../../base/message/dead-letter-topic.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'
import { isTenantTopic } from '../../../base/message/tenant-name.ts'
import type { Topic, TopicTable } from '../../../base/message/topic.ts'
import { isDelayed, parseDelayed } from '../delayed/delayed-topic.ts'
import { isTransactional, maxIdBytes, parseTransactional } from '../transactions/topic.ts'
import { remedies } from '../../../base/message/remedies.ts'

/** What the topic of a message asks for. */
export interface Address {
  /** `half`: a message of a transaction. `commit` and `abort` end one. */
  readonly kind: 'plain' | 'delayed' | 'half' | 'commit' | 'abort'
  /** The topic under which subscribers get the message. For `commit` and `abort`: the topic that was sent. */
  readonly topic: Topic
  /** Only for special topics: a rule that denies this topic or filter forbids the feature. */
  readonly feature?: string
}

export const invalidTopic = (why: string, remedy?: string): MqttError =>
  new MqttError(Reason.topicNameInvalid, 'godwit', why, { remedy })

const wrongTransaction = invalidTopic(
  `a transaction has the topics $tx/ID/TOPIC, $tx/ID/$commit and $tx/ID/$abort, with an ID of 1 to ${maxIdBytes} bytes`,
)
const nested = invalidTopic('the topic of a delayed message or of a transaction cannot begin with $tx or $delayed')
export const reservedTopic = new MqttError(
  Reason.notAuthorized,
  'MQTT-4.7.2',
  'this topic is reserved for the broker',
  {
    remedy: remedies.reservedTopic,
  },
)

/** @returns 0x90 for a special topic that is not valid */
export function parseAddress(sent: Topic, topics: Pick<TopicTable, 'named'>): Address | MqttError {
  try {
    if (isDelayed(sent)) return wrapping('delayed', sent, topics.named(parseDelayed(sent).name))
    if (!isTransactional(sent)) return { kind: 'plain', topic: sent }
    const { prefix, id, rest } = parseTransactional(sent)
    if (!isTransactionId(id) || rest === '') return wrongTransaction
    if (rest !== '$commit' && rest !== '$abort') return wrapping('half', sent, topics.named(prefix + rest))
    return { kind: rest === '$commit' ? 'commit' : 'abort', topic: sent, feature: sent.shown }
  } catch (error) {
    if (error instanceof MqttError) return error
    throw error
  }
}

function wrapping(kind: 'delayed' | 'half', sent: Topic, topic: Topic): Address | MqttError {
  return isDelayed(topic) || isTransactional(topic) ? nested : { kind, topic, feature: sent.shown }
}

export function isTransactionId(id: string): boolean {
  return id !== '' && Buffer.byteLength(id) <= maxIdBytes
}

/** The address of a message that is stored under its final topic. The delay or id that was sent is no longer known. */
export function storedAddress(level: '$delayed' | '$tx', topic: Topic): Address {
  return { kind: 'plain', topic, feature: `${level}/+/${topic.shown}` }
}

const dollar = 0x24

/** Whether a topic, as its client sends it, begins with "$". Others need no `parseAddress`, and are never reserved. */
export function beginsWithDollar({ bytes, wire }: Topic, hasTenant: boolean): boolean {
  return (hasTenant ? wire : bytes)[0] === dollar
}

const exchangeBytes = Buffer.from(exchangePrefix)
const queueBytes = Buffer.from('$queue/')

/** What a topic, as its client sends it, names, if that is an exchange or a queue. Such topics need no `parseAddress` either. */
export function namedRecipient({ bytes, wire }: Topic, hasTenant: boolean): 'exchange' | 'queue' | undefined {
  const sent = hasTenant ? wire : bytes
  // `$queue/$extend` is a request, and names no queue.
  if (sameBytes(queueBytes, sent, 0, queueBytes.length)) return sent[queueBytes.length] === dollar ? undefined : 'queue'
  return sameBytes(exchangeBytes, sent, 0, exchangeBytes.length) ? 'exchange' : undefined
}

/** Topics of the broker and of tenants, which a client may not publish to. For a tenant's client: all that begin with "$", except its queues, streams and exchanges. */
export function isReserved(topic: Topic, retain: boolean, hasTenant: boolean): boolean {
  const { name, wire } = topic
  if (hasTenant) return wire[0] === dollar && !isForDestination(topic) && !topic.shown.startsWith(exchangePrefix)
  if (isBelow(name, '$SYS')) return !(retain && bridgeState.test(name))
  return isBelow(name, '$share') || isAboutDeadLetters(name) || isTenantTopic(name) || name.startsWith(partitionPrefix)
}

/** Whether a topic is meant for a queue or stream. */
export function isForDestination({ shown }: Topic): boolean {
  return isBelow(shown, '$queue') || isBelow(shown, '$stream')
}

/** Mosquitto's bridges publish their connection state here, and leave a will for it. */
const bridgeState = /^\$SYS\/broker\/connection\/.+\/state$/

export function isBelow(topic: string, level: string): boolean {
  return topic.startsWith(level) && (topic.length === level.length || topic[level.length] === '/')
}
