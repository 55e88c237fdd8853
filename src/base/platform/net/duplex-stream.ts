import type { Duplex } from 'node:stream'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { BaseStream, readRest, type StreamOrigin } from './base-stream.ts'
import { Boundaries, packetLength } from './boundaries.ts'

/** A larger part of a packet is written by itself, because joining would copy a shared payload for each client. */
const maxJoinedBytes = 256 * 1024

/** Any duplex stream of the host program. Each packet is one write, and so one message of a WebSocket. */
export class DuplexStream extends BaseStream<Duplex> implements ByteStream {
  readonly remote: string
  readonly #boundaries = new Boundaries(packetLength)
  /** The start of a packet that a later write completes. */
  readonly #parts: Bytes[] = []

  /** @param transport the socket below a WebSocket, or else the stream itself */
  constructor(
    duplex: Duplex,
    transport: Duplex,
    pending: StreamOrigin,
    readonly protocol: string,
  ) {
    super(duplex, transport, pending)
    this.remote = pending.remote
  }

  feed(events: StreamEvents): void {
    const duplex = this.socket
    let fault: Error | undefined
    // A copy, because the broker keeps chunks, and the stream may use its buffer again.
    const read = (chunk: Bytes): void => events.data(Buffer.from(chunk))
    duplex.on('data', read)
    duplex.on('end', () => (duplex.writableLength > 0 ? this.end() : this.destroy()))
    duplex.on('error', (error) => {
      // `ws` fails a write to a closing WebSocket with an error without a code. The client has just left, which is not a fault.
      if (this.transport === duplex || (error as NodeJS.ErrnoException).code !== undefined) fault = error
      this.destroy()
    })
    duplex.once('close', () => {
      readRest(duplex, read)
      events.closed(fault)
    })
  }

  write(bytes: Bytes, written: () => void, isShared = false): void {
    // The broker reuses a page after `written`, while a stream may keep what it was given.
    const writes = this.#writesOf(isShared ? bytes : Buffer.from(bytes))
    if (writes.length === 0) process.nextTick(written)
    for (const [at, one] of writes.entries()) this.socket.write(one, at === writes.length - 1 ? written : undefined)
  }

  #writesOf(bytes: Bytes): Bytes[] {
    const writes: Bytes[] = []
    const parts = this.#parts
    for (let start = 0; start < bytes.length;) {
      const end = this.#boundaries.next(bytes, start, bytes.length)
      parts.push(bytes.subarray(start, end))
      if (end - start > maxJoinedBytes) writes.push(...parts.splice(0))
      else if (this.#boundaries.isBetweenUnits)
        writes.push(parts.length === 1 ? parts.pop()! : Buffer.concat(parts.splice(0)))
      start = end
    }
    return writes
  }

  override end(): void {
    // The stream of a WebSocket outlives its socket, and would never close while it is paused.
    if (this.transport.destroyed) this.destroy()
    else super.end()
  }

  destroy(): void {
    this.socket.destroy()
  }

  protected startClose(): void {
    this.socket.end()
  }
}
