import { Reason } from '../../../base/message/reason.ts'
import { InputBuffer } from '../../../base/util/input-buffer.ts'
import { malformedRequest } from './errors.ts'

const sizeBytes = 4

/** Divides received bytes into requests, each of which begins with its size. */
export class RequestFrames extends InputBuffer {
  /** The size of the next request. 0: it is incomplete. */
  get nextBytes(): number {
    const size = this.announcedBytes
    return this.unreadBytes < sizeBytes + size ? 0 : size
  }

  /** Undefined: the next request is incomplete. @throws MqttError as soon as its size is known to be above `maxBytes` */
  next(maxBytes: number): Buffer | undefined {
    if (this.unreadBytes < sizeBytes) return undefined
    const size = this.announcedBytes
    if (size > maxBytes) throw malformedRequest(whyTooLarge(size, maxBytes), Reason.packetTooLarge)
    if (this.unreadBytes < sizeBytes + size) return undefined
    return this.take(size, sizeBytes)
  }

  /** What has arrived of the next request, if it is a Produce request with more than `least` and at most `most` bytes. */
  largeProduce(least: number, most: number): Buffer | undefined {
    if (this.unreadBytes < sizeBytes) return undefined
    const size = this.announcedBytes
    const head = this.buffer.subarray(this.start + sizeBytes, this.end)
    return size > least && size <= most && !head[0] && !head[1] ? head : undefined
  }

  protected override get announcedBytes(): number {
    return this.unreadBytes < sizeBytes ? 0 : this.buffer.readUInt32BE(this.start)
  }
}

function whyTooLarge(size: number, maxBytes: number): string {
  if (size >>> 16 === 0x1603) return 'the client uses TLS, which needs a kafkas:// listener'
  if (size >>> 24 === 0x10) return 'the client uses MQTT, but this listener is for Kafka'
  return `a request of ${size} bytes; ${maxBytes} are allowed`
}
