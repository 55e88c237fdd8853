// The properties of a message in the other protocol, with the names that RabbitMQ uses.
//
//   MQTT                      AMQP
//   QoS 0; 1 and 2            delivery mode 1; 2
//   content type              content type
//   correlation data          correlation id, or the header x-correlation-id if it is not a short text
//   response topic            the header x-reply-to-topic, as a routing key
//   message expiry interval   expiration
//   user properties           headers with text
import { isUtf8 } from 'node:buffer'
import { asBuffer, copyBytes } from '../bytes.ts'
import { decodeMessageProperties, noPropertyLimits, PropertyId } from '../message-properties.ts'
import type { Message } from '../message.ts'
import type { PropertyLimits } from '../properties.ts'
import { AmqpWriter, maxShortTextBytes } from './bytes.ts'
import { type ContentProperties, encodeContentProperties } from './content-properties.ts'
import { decodeTable, emptyTable, encodeTable, type FieldValue } from './field-table.ts'
import { keyOfMqttTopic, mqttExchange, topicOfRoute } from './names.ts'

export const DeliveryMode = { transient: 1, persistent: 2 } as const

const replyTopicHeader = 'x-reply-to-topic'
const correlationHeader = 'x-correlation-id'
const maxMqttTextBytes = 0xffff
/** MQTT allows most of these, but a client may close its connection for them, and Mosquitto's library does. */
const unsafeInMqtt = /[\p{Cc}\p{Noncharacter_Code_Point}]/u

const onlyTransient = encodeContentProperties({ deliveryMode: DeliveryMode.transient })
const onlyPersistent = encodeContentProperties({ deliveryMode: DeliveryMode.persistent })

/** The encoded properties for an AMQP consumer: those that an AMQP client has sent, or else those of MQTT. They must not be changed. */
export function amqpPropertiesOf(message: Message, nowMs: number): Uint8Array {
  const { origin, qos, properties, expiresAtMs } = message
  if (origin.amqp?.properties !== undefined) return origin.amqp.properties
  if (properties === undefined && expiresAtMs === Infinity) return qos === 0 ? onlyTransient : onlyPersistent
  const { contentType, correlationData, responseTopic, userProperties = [] } = decodeMessageProperties(properties) ?? {}
  const headers = new Map<string, FieldValue>()
  for (const [name, value] of userProperties)
    if (!headers.has(name) && Buffer.byteLength(name) <= maxShortTextBytes) headers.set(name, value)
  if (responseTopic !== undefined) headers.set(replyTopicHeader, keyOfMqttTopic(responseTopic))
  const correlationId = correlationData && asShortText(asBuffer(correlationData))
  if (correlationData !== undefined && correlationId === undefined) headers.set(correlationHeader, correlationData)
  const leftMs = Math.max(0, Math.round(expiresAtMs - nowMs))
  return encodeContentProperties({
    contentType: contentType === undefined ? undefined : asShortText(Buffer.from(contentType)),
    headers: headers.size > 0 ? encodeTable(headers) : undefined,
    deliveryMode: qos === 0 ? DeliveryMode.transient : DeliveryMode.persistent,
    correlationId,
    expiration: leftMs === Infinity ? undefined : Buffer.from(String(leftMs)),
  })
}

/** Many AMQP libraries decode a short string as UTF-8, and would change other bytes. */
function asShortText(bytes: Buffer): Buffer | undefined {
  return bytes.length <= maxShortTextBytes && isUtf8(bytes) ? bytes : undefined
}

/**
 * `Message.properties` for an AMQP message, in memory of their own. What MQTT cannot carry, or `limits` do not allow, is left out.
 * @throws AmqpSyntaxError if the headers are not a valid table
 */
export function mqttPropertiesOf(
  { contentType, correlationId, headers }: ContentProperties,
  limits: PropertyLimits = noPropertyLimits,
): Uint8Array | undefined {
  if (contentType === undefined && correlationId === undefined && headers === undefined) return undefined
  const table = headers === undefined ? emptyTable : decodeTable(headers)
  const writer = new AmqpWriter()
  if (contentType !== undefined && isUtf8(contentType) && isMqttText(contentType.toString()))
    writeProperty(writer, PropertyId.contentType, contentType)
  const replyKey = table.get(replyTopicHeader)
  if (typeof replyKey === 'string' && replyKey !== '')
    writeProperty(writer, PropertyId.responseTopic, topicOfRoute(mqttExchange, replyKey))
  const correlation = correlationId ?? table.get(correlationHeader)
  if (typeof correlation === 'string' || correlation instanceof Uint8Array)
    writeProperty(writer, PropertyId.correlationData, correlation)
  const pairsStart = writer.at
  let pairs = 0
  for (const [name, value] of table) {
    if (pairs >= limits.userProperties) break
    if (name === replyTopicHeader || name === correlationHeader) continue
    if (typeof value !== 'string' || !isMqttText(name) || !isMqttText(value)) continue
    const before = writer.at
    writeProperty(writer, PropertyId.userProperty, name)
    writeValue(writer, Buffer.from(value))
    if (writer.at - pairsStart > limits.userPropertyBytes) writer.at = before
    else pairs++
  }
  return writer.at === 0 ? undefined : copyBytes(writer.written, 0, writer.at)
}

function isMqttText(text: string): boolean {
  return Buffer.byteLength(text) <= maxMqttTextBytes && !unsafeInMqtt.test(text)
}

function writeProperty(writer: AmqpWriter, id: number, value: string | Uint8Array): void {
  const bytes = typeof value === 'string' ? Buffer.from(value) : value
  if (bytes.length > maxMqttTextBytes) return
  writer.u8(id)
  writeValue(writer, bytes)
}

function writeValue(writer: AmqpWriter, bytes: Uint8Array): void {
  writer.u16(bytes.length)
  writer.bytes(bytes)
}
