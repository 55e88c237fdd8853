import { isUtf8 } from 'node:buffer'
import type { MessageContent, ShownContent } from '../api/messages.ts'
import { isReserved } from '../../broker/publish/admission/address.ts'
import type { Clock } from '../../base/host.ts'
import { isAboutDeadLetters } from '../../base/message/dead-letter-topic.ts'
import { decodeContentProperties, encodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { decodeTable } from '../../base/message/amqp/field-table.ts'
import { Message } from '../../base/message/message.ts'
import { noOrigin, type Origin, withAmqp } from '../../base/message/origin.ts'
import { decodeMessageProperties, encodeMessageProperties } from '../../base/message/message-properties.ts'
import { MqttError } from '../../base/message/reason.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { Topic, TopicTable } from '../../base/message/topic.ts'
import { timeText } from '../../base/platform/host.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { AdminProblem, malformed, parseField } from '../http/problem.ts'
import type { AdminServices } from '../services.ts'

/** The payload and the properties, which only tokens with the scope `inspect` may see. */
export function contentOf(message: Message): ShownContent {
  const payload = Buffer.from(message.payload())
  const isText = isUtf8(payload)
  return {
    payload: payload.toString(isText ? 'utf8' : 'base64'),
    encoding: isText ? 'utf8' : 'base64',
    ...(message.properties && { properties: shownProperties(message.properties) }),
  }
}

export function shownProperties(encoded: Uint8Array): ShownContent['properties'] {
  const { correlationData, userProperties, ...rest } = decodeMessageProperties(encoded) ?? {}
  return {
    ...rest,
    ...(correlationData && { correlationData: Buffer.from(correlationData).toString('base64') }),
    ...(userProperties && { userProperties: userProperties.map(([name, value]) => [name, value]) }),
  }
}

/**
 * @param topic as clients of the tenant see it
 * @param origin `replay`: the topic is that under which a recipient gets the message, which may be a dead letter
 * @throws AdminProblem for a topic that no client could publish to
 */
export function requestTopic(
  { admission, topics }: Pick<AdminServices, 'admission' | 'topics'>,
  topic: string,
  tenant: string | undefined,
  origin: 'admin' | 'replay' = 'replay',
): Topic {
  const named = namedTopic(topics, topic, tenant)
  if (origin === 'replay' && isAboutDeadLetters(named.shown)) return named
  const address = admission.address(origin, named)
  if (address instanceof MqttError) throw malformed(`topic: ${address.message}`)
  if (isReserved(address.topic, false, tenant !== undefined) || (origin === 'admin' && admission.eventDenial(address)))
    throw malformed(`topic: ${JSON.stringify(topic)} is reserved for the broker`)
  const missing = origin === 'admin' ? admission.missingDestination(address) : undefined
  if (missing) throw malformed(`topic: ${missing.message}`)
  return named
}

/** @returns undefined when the message has expired already @throws AdminProblem */
export function requestMessage(...request: Parameters<typeof passingMessage>): Message | undefined {
  return passingMessage(...request)?.keep()
}

/** As `requestMessage`, for routing. As with a received packet, a recipient that keeps the message copies its payload. */
export function passingMessage(
  { clock, limits }: Pick<AdminServices, 'clock' | 'limits'>,
  topic: Topic,
  retain: boolean,
  content: MessageContent,
): Message | undefined {
  const { qos, properties, expiresAt } = content
  const messageExpiryInterval = properties?.messageExpiryInterval ?? Infinity
  const payload = payloadOf(content)
  const block = propertiesOf(content, limits)
  const bytes = topic.wire.length + payload.length + (block?.length ?? 0)
  if (bytes > limits.packetBytes)
    throw new AdminProblem(
      400,
      'too-large',
      `payload: the message is ${bytes} bytes, but the limit is ${limits.packetBytes} (limits.packetBytes)`,
    )
  const leftMs = expiresAt === undefined ? messageExpiryInterval * 1000 : Date.parse(expiresAt) - clock.wall()
  if (leftMs <= 0) return undefined
  const expiresAtMs = leftMs === Infinity ? Infinity : clock.now() + leftMs
  return new Message(topic, qos, retain, payload, 0, payload.length, block, expiresAtMs)
}

/** A message that is added to a queue, a stream or an output without being published. @throws AdminProblem */
export function addedMessage(
  services: Pick<AdminServices, 'clock' | 'limits' | 'topics' | 'store'>,
  topic: string,
  tenant: string | undefined,
  content: MessageContent,
): Message {
  if (isTenantTopic(topic)) throw malformed('topic: belongs to a tenant')
  const message = requestMessage(services, namedTopic(services.topics, topic, tenant), false, content)
  if (message === undefined) throw new AdminProblem(409, 'expired', 'the message has expired')
  message.persistent = services.store.hasDisk
  return message
}

/** Leaves out the expiration, which is over or has no effect. @param text `Origin.amqp.properties` in base64 @throws AdminProblem */
export function amqpOrigin(text: string): Origin {
  return parseField('amqpProperties', () => {
    const properties = decodeContentProperties(Buffer.from(text, 'base64'))
    if (properties.headers !== undefined) decodeTable(properties.headers)
    const amqpProperties = Uint8Array.from(encodeContentProperties({ ...properties, expiration: undefined }))
    return withAmqp(noOrigin, { properties: amqpProperties })
  })
}

/** The expiry of a message for answers. */
export function expiryField(clock: Clock, expiresAtMs: number | undefined): { expiresAt?: string } {
  if (expiresAtMs === undefined || expiresAtMs === Infinity) return {}
  return { expiresAt: timeText(Math.round(expiresAtMs - clock.now() + clock.wall())) }
}

function namedTopic(topics: TopicTable, topic: string, tenant: string | undefined): Topic {
  const prefix = tenant === undefined ? undefined : new TenantTopicPrefix(tenant)
  return parseField('topic', () => {
    // With the prefix of a tenant, an empty topic would look valid.
    const checked = topics.named(topic)
    return prefix === undefined ? checked : topics.named(prefix.topic(checked.name))
  })
}

/** `/=+$/` takes quadratic time for many `=` that are not at the end. */
function withoutPadding(base64: string): string {
  let end = base64.length
  while (base64[end - 1] === '=') end--
  return base64.slice(0, end)
}

/** The encoded properties, without the expiry. @throws AdminProblem */
export function propertiesOf({ properties }: MessageContent, limits: Limits): Uint8Array | undefined {
  if (properties === undefined) return undefined
  const { correlationData, messageExpiryInterval: _, ...rest } = properties
  // One too many is enough for the error, so the others are not encoded.
  rest.userProperties &&= rest.userProperties.slice(0, limits.userProperties + 1)
  const correlation = correlationData === undefined ? {} : { correlationData: Buffer.from(correlationData, 'base64') }
  return parseField('properties', () => encodeMessageProperties({ ...rest, ...correlation }, limits))
}

/** @throws AdminProblem */
export function payloadOf({ payload, encoding }: Pick<MessageContent, 'payload' | 'encoding'>): Buffer {
  const bytes = Buffer.from(payload, encoding)
  // Node ignores characters that are not base64.
  if (encoding === 'base64' && withoutPadding(bytes.toString('base64')) !== withoutPadding(payload))
    throw malformed('payload: is not valid Base64')
  return bytes
}
