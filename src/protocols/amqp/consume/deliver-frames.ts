// Writes `basic.deliver` with its content straight into the output, because it is sent for each message.
import { AmqpWriter } from '../../../base/message/amqp/bytes.ts'
import { routeOf } from '../../../base/message/amqp/names.ts'
import { copyBytes, copyInto } from '../../../base/message/bytes.ts'
import type { Message } from '../../../base/message/message.ts'
import type { Topic } from '../../../base/message/topic.ts'
import type { SendBuffer } from '../../../mqtt/send-buffer.ts'
import { largeMessageBytes } from '../../../sessions/message-memory.ts'
import {
  basicClassId,
  contentHeadBytes,
  frameEnd,
  frameHeadBytes,
  frameOverheadBytes,
  FrameType,
} from '../wire/frames.ts'
import { methods } from '../wire/methods.ts'

/** The delivery tag and the bit `redelivered`. */
const tagBytes = 9

/** The encoded exchange and routing key. */
const routes = new WeakMap<Topic, Uint8Array>()

/** The deliveries of one consumer. */
export class DeliverFrames {
  readonly #output: SendBuffer
  readonly #channel: number
  readonly #maxPartBytes: number
  /** The id of the method, and the consumer tag. */
  readonly #head: Uint8Array

  constructor(output: SendBuffer, channel: number, frameMax: number, consumerTag: string) {
    this.#output = output
    this.#channel = channel
    this.#maxPartBytes = frameMax - frameOverheadBytes
    const writer = new AmqpWriter()
    writer.u32(methods.basicDeliver.id)
    writer.shortText(consumerTag)
    this.#head = copyBytes(writer.written, 0, writer.at)
  }

  /** @param properties encoded. They must fit into one frame */
  write(tag: number, isRedelivered: boolean, properties: Uint8Array, message: Message): void {
    const output = this.#output
    const head = this.#head
    const route = encodedRoute(message)
    const methodBytes = head.length + tagBytes + route.length
    const headerBytes = contentHeadBytes + properties.length
    output.traffic.messagesOut++
    let at = output.reserve(2 * frameOverheadBytes + methodBytes + headerBytes)
    const { page } = output
    at = this.#beginFrame(page, at, FrameType.method, methodBytes)
    at = writeBytes(page, at, head)
    at = writeU64(page, at, tag)
    page[at++] = isRedelivered ? 1 : 0
    at = writeBytes(page, at, route)
    page[at++] = frameEnd
    at = this.#beginFrame(page, at, FrameType.header, headerBytes)
    at = writeU32(page, at, basicClassId << 16)
    at = writeU64(page, at, message.payloadLength)
    at = writeBytes(page, at, properties)
    page[at] = frameEnd
    // The store reuses its buffer, and the socket gets a large body without a copy.
    if (message.payloadLength >= largeMessageBytes) message.keep()
    const { source, payloadStart, payloadEnd } = message
    for (let start = payloadStart; start < payloadEnd; start += this.#maxPartBytes)
      this.#writeBody(source, start, Math.min(payloadEnd, start + this.#maxPartBytes))
  }

  #writeBody(source: Uint8Array, start: number, end: number): void {
    const output = this.#output
    const length = end - start
    const isCopied = length < largeMessageBytes
    let at = output.reserve(isCopied ? frameOverheadBytes + length : frameHeadBytes)
    at = this.#beginFrame(output.page, at, FrameType.body, length)
    if (isCopied) copyInto(output.page, at, source, start, end)
    else output.append(source, start, end)
    at = isCopied ? at + length : output.reserve(1)
    output.page[at] = frameEnd
  }

  #beginFrame(page: Uint8Array, at: number, type: number, bytes: number): number {
    page[at] = type
    page[at + 1] = this.#channel >> 8
    page[at + 2] = this.#channel
    return writeU32(page, at + 3, bytes)
  }
}

function encodedRoute(message: Message): Uint8Array {
  const isOfTopic = message.origin.amqp?.firstExchange === undefined
  const known = isOfTopic ? routes.get(message.topic) : undefined
  if (known !== undefined) return known
  const { exchange, routingKey } = routeOf(message)
  const writer = new AmqpWriter()
  writer.shortText(exchange)
  writer.shortText(routingKey)
  const route = copyBytes(writer.written, 0, writer.at)
  if (isOfTopic) routes.set(message.topic, route)
  return route
}

function writeBytes(page: Uint8Array, at: number, bytes: Uint8Array): number {
  copyInto(page, at, bytes, 0, bytes.length)
  return at + bytes.length
}

function writeU32(page: Uint8Array, at: number, value: number): number {
  page[at] = value >>> 24
  page[at + 1] = value >>> 16
  page[at + 2] = value >>> 8
  page[at + 3] = value
  return at + 4
}

function writeU64(page: Uint8Array, at: number, value: number): number {
  return writeU32(page, writeU32(page, at, Math.floor(value / 2 ** 32)), value >>> 0)
}
