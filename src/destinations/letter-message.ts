// A dead letter is a message: a copy of the lost one, whose user properties say what has happened.
import { deadLetterLevel } from '../base/message/dead-letter-topic.ts'
import { Message } from '../base/message/message.ts'
import {
  decodeMessageProperties,
  encodeMessageProperties,
  noPropertyLimits,
} from '../base/message/message-properties.ts'
import {
  type FirstArrival,
  noOrigin,
  type Origin,
  originAbout,
  type PublisherFacts,
  publisherFactsIn,
  shareUserOf,
} from '../base/message/origin.ts'
import { isDeniedSource } from '../base/message/publisher-source.ts'
import type { Topic, TopicTable } from '../base/message/topic.ts'
import { userOfOwner } from '../base/quotas/quotas.ts'
import {
  boolean,
  checkedJson,
  object,
  objectWith,
  optional,
  string,
  type TypeOf,
} from '../coordination/port/wire/shapes.ts'
import { TenantTopicPrefix } from '../mqtt/tenant-topic-prefix.ts'
import { baseAddress } from './address.ts'
import type { PoolCharge } from './letter-pool.ts'
import { parseLetterNote } from './older-formats/dead-letters.ts'
import { quantity, storedField } from './shapes.ts'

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

export const deadLetterProperties: readonly string[] = Object.values(names)
export const ownNames: ReadonlySet<string> = new Set(deadLetterProperties)

/** What is known about the last attempt to deliver a message. */
export interface LetterCause {
  /** The error of a worker, or why the destination of an output has rejected the message. */
  readonly detail?: string | undefined
  /** The client id of the consumer of a queue or group. */
  readonly worker?: string | undefined
}

/** What the user properties of a dead letter say. */
export interface DeadLetter extends LetterCause {
  readonly reason: string
  readonly client: string
  /** `client` is the address of a queue, or a consumer group of a stream. */
  readonly isOfSource: boolean
  /** When it was lost (ISO 8601). */
  readonly at: string
  readonly tenant: string | undefined
  /** As the client sees it. */
  readonly topic: string
  /** How often this delivery has failed. */
  readonly count: number
  /** Who has published the message. Undefined: that is not known. */
  readonly publisher?: PublisherFacts | undefined
  /** What a replay restores of a message that an output has rejected. Letters of earlier releases do not have it. */
  readonly birthNote?: string | undefined
  readonly arrival?: (FirstArrival & { readonly retain: boolean }) | undefined
  readonly amqpProperties?: Uint8Array | undefined
  readonly delayed?: DelayedFacts | undefined
  /** Without the user properties that were added, except `dlq-count`. */
  readonly message: Message
}

/** What the replay of a delayed or denied message needs besides its letter. */
export type DelayedFacts = TypeOf<typeof delayedShape>
const delayedShape = objectWith({
  retain: boolean,
  isOfExchange: boolean,
  /** It begins when the message is published. Undefined: the message does not expire. */
  lifetimeMs: optional(quantity),
  /** The annotation of the delayed message. */
  storedPublisher: optional(string),
})

/** What is stored with a letter, and not published. */
export interface LetterDetails extends TypeOf<typeof letterAnnotation> {
  /** The origin of the message, if an output has rejected it. Otherwise only what an AMQP client has sent. */
  readonly origin: Origin
}
const letterAnnotation = objectWith({
  owner: storedField(string),
  /** The time from the loss to the expiry. Letters of earlier releases do not have it. */
  seconds: optional(quantity),
  /** For the letters that no output has rejected. In their origin, it would mark them as those of an output. */
  publisher: optional(object<PublisherFacts>({ client: storedField(string), user: storedField(string) })),
  delayed: optional(delayedShape),
})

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

type StoredLetter = { readonly message: Message; readonly annotation: string | undefined }

export function readLetter(copy: StoredLetter, topics: TopicTable): DeadLetter {
  const stored = copy.message
  const { origin, publisher, delayed } = letterDetailsOf(copy)
  const { sparkplug, firstArrival, wasRetained } = origin
  const { userProperties = [], ...others } = decodeMessageProperties(stored.properties) ?? {}
  const valueOf = (name: string): string => userProperties.find(([known]) => known === name)?.[1] ?? ''
  // A client that gets the message again learns how often it has failed.
  const rest = userProperties.filter(([name]) => name === names.count || !ownNames.has(name))
  const properties = encodeMessageProperties(
    { ...others, ...(rest.length > 0 && { userProperties: rest }) },
    noPropertyLimits,
  )
  const topic = valueOf(names.topic)
  const { tenantPrefix } = stored.topic
  return {
    reason: valueOf(names.reason),
    client: valueOf(names.client),
    isOfSource: valueOf(names.source) !== '',
    at: valueOf(names.time),
    tenant: tenantPrefix === '' ? undefined : TenantTopicPrefix.tenantOf(tenantPrefix),
    topic,
    count: Number(valueOf(names.count)),
    ...(valueOf(names.detail) !== '' && { detail: valueOf(names.detail) }),
    ...(valueOf(names.worker) !== '' && { worker: valueOf(names.worker) }),
    ...(publisher && { publisher: publisherFactsIn(publisher) }),
    ...(isOfOutput(origin) && { publisher: publisherFactsIn(origin), birthNote: sparkplug?.birth }),
    amqpProperties: origin.amqp?.properties,
    ...(firstArrival && { arrival: { ...firstArrival, retain: wasRetained } }),
    ...(delayed && { delayed }),
    message: copyOf(stored, topics.named(tenantPrefix + topic), properties, stored.expiresAtMs),
  }
}

/** @param copy a result of `DeadLetters.copyOf`, here or on another node */
export function letterDetailsOf({ message, annotation }: StoredLetter): LetterDetails {
  if (annotation?.startsWith('{') !== true) return parseLetterNote(annotation)
  const { owner, seconds, publisher, delayed } = checkedJson(letterAnnotation, annotation)
  return { owner, seconds, origin: message.origin, ...(publisher && { publisher }), ...(delayed && { delayed }) }
}
