import { Reason } from '../../message/reason.ts'
import { malformedRequest } from './errors.ts'

const noBytes: Buffer = Buffer.alloc(0)
const sizeBytes = 4

/** Divides received bytes into requests, each of which begins with its size. Bytes that were returned never change. */
export class RequestFrames {
  readonly #total: { bytes: number }
  #buffer = noBytes
  #start = 0
  #end = 0

  /** @param total counts the `memoryBytes` of all connections */
  constructor(total: { bytes: number }) {
    this.#total = total
  }

  get unreadBytes(): number {
    return this.#end - this.#start
  }

  get memoryBytes(): number {
    return this.#buffer.length
  }

  /** The size of the next request. 0: it is incomplete. */
  get nextBytes(): number {
    const size = this.unreadBytes < sizeBytes ? 0 : this.#buffer.readUInt32BE(this.#start)
    return this.unreadBytes < sizeBytes + size ? 0 : size
  }

  add(chunk: Uint8Array): void {
    const { unreadBytes } = this
    if (unreadBytes === 0) return this.#use(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length), chunk.length)
    if (this.#end + chunk.length > this.#buffer.length) {
      // The memory follows what has arrived: the announced size is believed only after an eighth of it.
      const needed = unreadBytes + chunk.length
      const announced = unreadBytes < sizeBytes ? 0 : this.#buffer.readUInt32BE(this.#start) + 2 * chunk.length
      const larger = Buffer.allocUnsafeSlow(announced > 2 * needed && announced < 8 * needed ? announced : 2 * needed)
      this.#buffer.copy(larger, 0, this.#start, this.#end)
      this.#use(larger, unreadBytes)
    }
    this.#buffer.set(chunk, this.#end)
    this.#end += chunk.length
  }

  /** Undefined: the next request is incomplete. @throws MqttError as soon as its size is known to be above `maxBytes` */
  next(maxBytes: number): Buffer | undefined {
    if (this.unreadBytes < sizeBytes) return undefined
    const size = this.#buffer.readUInt32BE(this.#start)
    if (size > maxBytes) throw malformedRequest(whyTooLarge(size, maxBytes), Reason.packetTooLarge)
    if (this.unreadBytes < sizeBytes + size) return undefined
    this.#start += sizeBytes + size
    const frame = this.#buffer.subarray(this.#start - size, this.#start)
    if (this.unreadBytes === 0) this.clear()
    return frame
  }

  /** What has arrived of the next request, if it is a Produce request with more than `least` and at most `most` bytes. */
  largeProduce(least: number, most: number): Buffer | undefined {
    if (this.unreadBytes < sizeBytes) return undefined
    const size = this.#buffer.readUInt32BE(this.#start)
    const head = this.#buffer.subarray(this.#start + sizeBytes, this.#end)
    return size > least && size <= most && !head[0] && !head[1] ? head : undefined
  }

  clear(): void {
    this.#use(noBytes, 0)
  }

  #use(buffer: Buffer, end: number): void {
    this.#total.bytes += buffer.length - this.#buffer.length
    this.#buffer = buffer
    this.#start = 0
    this.#end = end
  }
}

function whyTooLarge(size: number, maxBytes: number): string {
  if (size >>> 16 === 0x1603) return 'the client uses TLS, which needs a kafkas:// listener'
  if (size >>> 24 === 0x10) return 'the client uses MQTT, but this listener is for Kafka'
  return `a request of ${size} bytes; ${maxBytes} are allowed`
}
