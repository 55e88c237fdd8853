// A dead letter is a message: a copy of the lost one, whose user properties say what has happened.
import { deadLetterLevel } from '../base/message/dead-letter-topic.ts'
import { Message } from '../base/message/message.ts'
import { decodeMessageProperties } from '../base/message/message-properties.ts'
import { noOrigin, type Origin, originAbout, type PublisherFacts, shareUserOf } from '../base/message/origin.ts'
import { isDeniedSource } from '../base/message/publisher-source.ts'
import type { Topic } from '../base/message/topic.ts'
import { userOfOwner } from '../base/quotas/quotas.ts'
import { baseAddress } from './address.ts'
import type { PoolCharge } from './letter-pool.ts'

export const names = {
  reason: 'dlq-reason',
  topic: 'dlq-topic',
  client: 'dlq-client',
  time: 'dlq-time',
  count: 'dlq-count',
  source: 'dlq-source',
  detail: 'dlq-detail',
  worker: 'dlq-worker',
} as const

/** What the limits and the counts need to know about a letter. */
export interface LetterFacts extends PoolCharge {
  /** Both as in `DeadLetter`. */
  readonly client: string
  readonly isOfSource: boolean
  readonly tenantPrefix: string
  readonly isDenied: boolean
}

export function factsOf(
  { properties, topic: { tenantPrefix }, bytes }: Message,
  { owner, publisher }: { readonly owner: string; readonly publisher?: PublisherFacts | undefined },
): LetterFacts {
  const values = new Map(decodeMessageProperties(properties)?.userProperties)
  const client = values.get(names.client) ?? ''
  const isOfSource = values.has(names.source)
  const isDenied = isOfSource && isDeniedSource(client)
  // A client id can look like the address of a queue, but has no null character.
  const recipient = isOfSource ? `\0${client}` : client
  const holder = isDenied ? (publisher?.client ?? '') : recipient
  const expendable = isExpendable(values.get(names.reason), values.get(names.detail))
  return { owner, holder, bytes, isExpendable: expendable, client, isOfSource, tenantPrefix, isDenied }
}

/** See `PoolCharge.isExpendable`. A detail tells of a further failure, such as a missing dead-letter exchange. */
export function isExpendable(reason: string | undefined, detail: string | undefined): boolean {
  return reason === 'expired' && detail === undefined
}

/** In the buffer of an output, a letter counts for its owner. If that is no user, it counts as the lost message did. */
export function publishedLetter(letter: Message, owner: string, lost: Message): Message {
  const published = copyOf(letter, letter.topic, letter.properties, letter.expiresAtMs)
  published.markKept()
  published.origin = originAbout(userOfOwner(owner) || shareUserOf(lost.origin))
  return published
}

/** Whether this is the origin of a letter whose message an output has rejected. */
export function isOfOutput(origin: Origin): boolean {
  const isOfExchange = origin.amqp?.properties !== undefined || origin.amqp?.firstExchange !== undefined
  return isOfExchange ? origin.firstArrival !== undefined : origin !== noOrigin
}

/** The partition is not named: a replay selects it again by the key. */
export function sourceOf(destination: string): string {
  return destination.replace(/\$(?:queue|stream)\/[^/]+$/, baseAddress)
}

export function canBeLetter({ qos, topic }: Message): boolean {
  return qos > 0 && !isDeadLetter(topic)
}

export function isDeadLetter({ shown }: Topic): boolean {
  return shown.startsWith(`${deadLetterLevel}/`)
}

/** Not retained, as subscribers get it later than the retained message of its topic. */
export function copyOf(
  message: Message,
  topic: Topic,
  properties: Uint8Array | undefined,
  expiresAtMs: number,
): Message {
  const { qos, source, payloadStart, payloadEnd } = message
  return new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs)
}
