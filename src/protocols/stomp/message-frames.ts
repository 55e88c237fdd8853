// Writes MESSAGE straight into the output, because it is sent for each message.
import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { decodeTable } from '../../base/message/amqp/field-table.ts'
import { DeliveryMode } from '../../base/message/amqp/mqtt-properties.ts'
import { routeOf } from '../../base/message/amqp/names.ts'
import { copyBytes, copyInto } from '../../base/message/bytes.ts'
import type { Message } from '../../base/message/message.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { SendBuffer } from '../../mqtt/send-buffer.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'
import { destinationOfRoute, replyDestinationOf } from './destinations.ts'
import { lineOf, type StompVersion } from './frames.ts'

interface MessageFrameOptions {
  readonly version: StompVersion
  /** Undefined: the client has given no id. */
  readonly subscription: string | undefined
  /** The destination of messages that were sent to the queue itself. Undefined: `/queue/NAME`. */
  readonly queueDestination: string | undefined
  readonly needsAck: boolean
}

/** A publisher cannot set these. */
const ownHeaders = new Set(['', 'destination', 'subscription', 'ack', 'message-id', 'redelivered', 'content-length'])

/** The properties with text, by RabbitMQ's names for their headers. */
const textProperties = [
  ['content-type', 'contentType'],
  ['content-encoding', 'contentEncoding'],
  ['correlation-id', 'correlationId'],
  ['expiration', 'expiration'],
  ['amqp-message-id', 'messageId'],
  ['type', 'type'],
  ['user-id', 'userId'],
  ['app-id', 'appId'],
] as const

/** An idle subscription keeps no larger headers. */
const maxKeptBytes = 1024

/** The messages of one subscription. It keeps the encoded headers of the last one, which usually repeat. */
export class MessageFrames {
  readonly #output: SendBuffer
  readonly #options: MessageFrameOptions
  readonly #hasAckHeader: boolean
  #last: { readonly topic: Topic; readonly properties: Uint8Array; readonly head: Uint8Array } | undefined = undefined

  constructor(output: SendBuffer, options: MessageFrameOptions) {
    this.#output = output
    this.#options = options
    this.#hasAckHeader = options.needsAck && options.version === '1.2'
  }

  /**
   * @param id ASCII that needs no escapes
   * @param more further lines of that kind
   * @param properties of AMQP, encoded
   */
  write(id: string, more: string, properties: Uint8Array, message: Message): void {
    const output = this.#output
    const length = message.payloadLength
    const head = this.#headOf(message, properties)
    const rest = `message-id:${id}\n${this.#hasAckHeader ? `ack:${id}\n` : ''}${more}content-length:${length}\n\n`
    const isCopied = length < largeMessageBytes
    output.traffic.messagesOut++
    let at = output.reserve(head.length + rest.length + (isCopied ? length + 1 : 0))
    const { page } = output
    copyInto(page, at, head, 0, head.length)
    at += head.length
    for (let char = 0; char < rest.length; char++) page[at++] = rest.charCodeAt(char)
    if (isCopied) copyInto(page, at, message.source, message.payloadStart, message.payloadEnd)
    else {
      // The store reuses its buffer, and the socket gets a large body without a copy.
      message.keep()
      output.append(message.source, message.payloadStart, message.payloadEnd)
    }
    at = isCopied ? at + length : output.reserve(1)
    output.page[at] = 0
  }

  #headOf(message: Message, properties: Uint8Array): Uint8Array {
    const { topic, origin } = message
    const last = origin.amqp?.firstExchange === undefined ? this.#last : undefined
    if (last?.topic.name === topic.name && Buffer.compare(last.properties, properties) === 0) return last.head
    const { version, subscription, queueDestination } = this.#options
    const route = routeOf(message)
    const destination = (route.exchange === '' ? queueDestination : undefined) ?? destinationOfRoute(route)
    let text = `MESSAGE\n${lineOf('destination', destination, version)}`
    if (subscription !== undefined) text += lineOf('subscription', subscription, version)
    for (const [name, value] of headersOf(properties)) text += lineOf(name, value, version)
    const head = Buffer.from(text)
    if (origin.amqp?.firstExchange === undefined && head.length + properties.length <= maxKeptBytes) {
      // A pooled buffer would keep its whole pool in memory.
      const own = copyBytes(head, 0, head.length)
      this.#last = { topic, properties: copyBytes(properties, 0, properties.length), head: own }
    }
    return head
  }
}

/** Tables, arrays and binary values have no form as text, and are left out. */
function headersOf(encoded: Uint8Array): Map<string, string> {
  const properties = decodeContentProperties(encoded)
  const { headers: table, replyTo, priority, timestamp, deliveryMode } = properties
  const headers = new Map<string, string>()
  for (const [name, value] of table ? decodeTable(table) : [])
    if (typeof value !== 'object' && !ownHeaders.has(name.replaceAll('\0', '').trim().toLowerCase()))
      headers.set(name, String(value))
  for (const [name, key] of textProperties) if (properties[key]) headers.set(name, properties[key].toString())
  if (replyTo?.length) headers.set('reply-to', replyDestinationOf(replyTo.toString()))
  if (priority !== undefined) headers.set('priority', String(priority))
  if (timestamp) headers.set('timestamp', String(timestamp.readBigUInt64BE()))
  if (deliveryMode === DeliveryMode.persistent) headers.set('persistent', 'true')
  return headers
}
