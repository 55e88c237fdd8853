import type { Limits } from '../../clients/limits/limits.ts'
import { AmqpReader } from '../../base/message/amqp/bytes.ts'
import { copyBytes, copyInto, sameBytes } from '../../base/message/bytes.ts'
import type { AmqpChannel } from './channel.ts'
import { AmqpError, invalid } from './wire/errors.ts'
import { basicClassId, contentHeadBytes, u32At } from './wire/frames.ts'
import type { FieldsOf } from './wire/method.ts'
import { methods } from './wire/methods.ts'

/** The fields of `basic.publish`. */
export type PublishRoute = FieldsOf<typeof methods.basicPublish>

const noBytes: Uint8Array = Buffer.alloc(0)
/** Larger properties are not kept for the next message, and count in the memory for input while the body arrives. */
export const maxKeptPropertiesBytes = 512

/**
 * Joins the frames of the messages that a client publishes on one channel. The route and the properties stay the same objects while
 * their bytes repeat, and a body in one frame is not copied.
 *
 *   method ─ basic.publish ─▶ header ─▶ body ⟲ ─▶ publisher.publish ─▶ method
 */
export class IncomingMessage {
  /** The next frame of the channel. */
  expects: 'method' | 'header' | 'body' = 'method'
  readonly #channel: AmqpChannel
  readonly #limits: Limits
  readonly #input: { readonly maxBytes: number }
  #routeBytes = noBytes
  #route: PublishRoute | undefined
  #properties = noBytes
  #bodyBytes = 0
  #body = noBytes
  #receivedBytes = 0
  #countedBytes = 0

  constructor(channel: AmqpChannel, limits: Limits, input: { readonly maxBytes: number }) {
    this.#channel = channel
    this.#limits = limits
    this.#input = input
  }

  /** Takes the fields of `basic.publish`. */
  begin(source: Buffer, start: number, end: number): void {
    if (this.#route === undefined || !sameBytes(this.#routeBytes, source, start, end)) {
      this.#route = methods.basicPublish.read(new AmqpReader(source, start, end))
      this.#routeBytes = copyBytes(source, start, end)
    }
    this.expects = 'header'
  }

  header(source: Buffer, start: number, end: number): void {
    if (this.expects !== 'header') throw this.unexpected('content header')
    const propertiesAt = start + contentHeadBytes
    if (end < propertiesAt + 2) throw new AmqpError('frameError', 'a content header is too short')
    if (u32At(source, start) >>> 16 !== basicClassId)
      throw new AmqpError('unexpectedFrame', 'a content header is not of the class basic')
    const bodyBytes = u32At(source, start + 4) * 2 ** 32 + u32At(source, start + 8)
    this.#checkSize(bodyBytes, end - propertiesAt)
    if (!sameBytes(this.#properties, source, propertiesAt, end)) this.#properties = copyBytes(source, propertiesAt, end)
    if (bodyBytes === 0) return this.#complete(noBytes, 0, 0)
    this.#bodyBytes = bodyBytes
    this.expects = 'body'
    if (this.#properties.length > maxKeptPropertiesBytes) this.#count(this.#properties.length)
  }

  body(source: Buffer, start: number, end: number): void {
    if (this.expects !== 'body') throw this.unexpected('content body')
    const needed = this.#receivedBytes + end - start
    if (needed > this.#bodyBytes) throw new AmqpError('frameError', 'a body is longer than its content header says')
    if (end - start === this.#bodyBytes) return this.#complete(source, start, end)
    if (needed > this.#body.length) this.#grow(needed)
    copyInto(this.#body, this.#receivedBytes, source, start, end)
    this.#receivedBytes = needed
    if (needed === this.#bodyBytes) this.#complete(this.#body, 0, needed)
  }

  unexpected(frame: string): AmqpError {
    const expected = this.expects === 'method' ? 'method' : `content ${this.expects}`
    return new AmqpError('unexpectedFrame', `expected a ${expected}, but got a ${frame}`)
  }

  /** Frees the memory of an incomplete message. */
  clear(): void {
    this.expects = 'method'
    this.#receivedBytes = 0
    this.#body = noBytes
    if (this.#properties.length > maxKeptPropertiesBytes) this.#properties = noBytes
    if (this.#countedBytes > 0) this.#count(-this.#countedBytes)
  }

  #checkSize(bodyBytes: number, propertiesBytes: number): void {
    const { packetBytes, payloadBytes } = this.#limits
    const { maxBytes } = this.#input
    if (bodyBytes > payloadBytes) throw tooLarge(bodyBytes, payloadBytes, 'limits.payloadBytes')
    const bytes = bodyBytes + propertiesBytes
    if (bytes > packetBytes) throw tooLarge(bytes, packetBytes, 'limits.packetBytes')
    if (bytes > maxBytes) throw tooLarge(bytes, Math.floor(maxBytes), 'memory.limitBytes')
  }

  /** The memory follows what has arrived: the announced size is believed only after an eighth of it. */
  #grow(needed: number): void {
    const larger = Buffer.allocUnsafeSlow(this.#bodyBytes <= 8 * needed ? this.#bodyBytes : 2 * needed)
    copyInto(larger, 0, this.#body, 0, this.#receivedBytes)
    this.#count(larger.length - this.#body.length)
    this.#body = larger
  }

  #count(bytes: number): void {
    this.#countedBytes += bytes
    this.#channel.client.countIncoming(bytes)
  }

  #complete(source: Uint8Array, start: number, end: number): void {
    const properties = this.#properties
    this.clear()
    this.#channel.publisher.publish(this.#route!, properties, source, start, end)
  }
}

function tooLarge(bytes: number, maxBytes: number, key: string): AmqpError {
  const why = `message size ${bytes} is larger than configured max size ${maxBytes}: raise ${key}`
  return invalid(why)
}
