import type { ByteStream, StreamEvents } from '../../base/host.ts'
import { CorruptRecordError, RecordReader, type RecordWriter } from '../../store/records/codec.ts'
import type { DialTarget } from './dialer.ts'
import { LinkFrameDecoder, type LinkFrameSink } from './frame-decoder.ts'
import { type FramePagePool, LinkFrameEncoder } from './frame-encoder.ts'
import { transportFrames } from './frames.ts'
import { type Hello, maxHelloBytes, readHello } from './hello.ts'
import type { LinkFrame } from './link-frame.ts'
import type { NodeId } from './peers.ts'
import { FrameType, isUrgent, WireError } from './wire.ts'

/** Why a link has ended. Some of these are sent to the peer: do not rename them. */
export const linkEnds = [
  /** The peer closed it. */
  'closed',
  /** The network broke it. */
  'broken',
  /** The peer did not complete the exchange of hello and welcome in time. */
  'timeout',
  /** Nothing was received for too long on an established link. */
  'silent',
  /** The peer sent a malformed or too long frame. */
  'malformed',
  /** Too many bytes wait for the peer. */
  'overfull',
  /** There were two links to the same node. */
  'duplicate',
  /** The peer does not belong to this cluster, its name is in use, or its release is too old. */
  'refused',
  /** The address belongs to this node. */
  'itself',
  /** This node stops, or needs no link to the peer any more. */
  'stopped',
] as const
export type LinkEnd = (typeof linkEnds)[number]

export interface LinkOwner {
  readonly pages: FramePagePool
  /** Our hello frame, and the window in it. */
  readonly hello: Uint8Array
  readonly creditBytes: number
  readonly frameBytes: number
  /** The peer has sent its hello. The owner calls `welcome` or `refuse`. */
  helloReceived(link: Link): void
  /** The peer rejects our hello. @param laterStart it has accepted this incarnation of our name before */
  rejected(link: Link, why: string, laterStart: number | undefined): void
  /** Both nodes have welcomed each other. */
  up(link: Link): void
  frame(link: Link, type: number, reader: RecordReader): void
  uncongested(link: Link): void
  /** The link must be flushed at the end of the turn. */
  dirty(link: Link): void
  ended(link: Link, end: LinkEnd, why: string): void
}

/**
 * One link to another node.
 *
 *   state      until
 *   hello      the hello of the peer was received and accepted
 *   welcomed   the peer has accepted ours
 *   up         the link ends
 *   over
 *
 * Credit limits publish frames: `#sentBytes - #confirmedBytes` stays below the window, except for the frame that fills it. Both are
 * counted from the beginning of the link.
 */
export class Link implements StreamEvents, LinkFrameSink {
  state: 'hello' | 'welcomed' | 'up' | 'over' = 'hello'
  /** The hello of the peer; set when the state is not `hello`. */
  hello!: Hello
  version = 0
  welcomedMs = 0
  /** Ticks since something was received, since something was sent, and since the link was opened. */
  silentTicks = 0
  idleTicks = 0
  ticks = 0
  isDirty = false
  /** See `Links.busyBytes`. */
  busyBytes = 0
  readonly encoder: LinkFrameEncoder
  readonly #owner: LinkOwner
  readonly #stream: ByteStream
  readonly #decoder = new LinkFrameDecoder(maxHelloBytes)
  /** Assembles the frames that arrive in parts. */
  readonly #partDecoder: LinkFrameDecoder
  readonly #partSink: LinkFrameSink = {
    frame: (bytes, start, end) => {
      if (bytes[start] === FrameType.part) throw new WireError('a part inside a part')
      return this.frame(bytes, start, end)
    },
  }
  readonly #reader = new RecordReader()
  #windowBytes = 0
  /** Bytes of publish frames to the peer: sent, and handled there. */
  #sentBytes = 0
  #confirmedBytes = 0
  /** Bytes of publish frames from the peer: handled here, and last reported to it. */
  #handledBytes = 0
  #reportedBytes = 0
  /** `#sentBytes` after the last frame that has exceeded the window on its own. */
  #oversizedEnd = 0
  /** Ticks since the incomplete frame from the peer began to arrive. */
  #arrivingTicks = 0
  #isPublish = false

  constructor(
    readonly node: NodeId,
    stream: ByteStream,
    /** Undefined: the peer dialled us. */
    readonly target: DialTarget | undefined,
    owner: LinkOwner,
  ) {
    this.#stream = stream
    this.#owner = owner
    this.encoder = new LinkFrameEncoder(stream, owner.pages)
    this.#partDecoder = new LinkFrameDecoder(owner.frameBytes)
  }

  get remote(): string {
    return this.#stream.remote
  }

  get isOpen(): boolean {
    return this.state !== 'over'
  }

  /** Bytes of publish frames that may be sent now. */
  get creditBytes(): number {
    return Math.max(0, this.#windowBytes - (this.#sentBytes - this.#confirmedBytes))
  }

  /** No publish frame may be sent now. */
  get congested(): boolean {
    return this.#sentBytes - this.#confirmedBytes >= this.#windowBytes
  }

  /** A frame that exceeds the window is on its way, and less than another window has followed it. */
  get hasRoomBehindOversized(): boolean {
    return this.#confirmedBytes < this.#oversizedEnd && this.#sentBytes - this.#oversizedEnd < this.#windowBytes
  }

  /** For how many ticks frames that are not urgent have waited behind others, in either direction. */
  get delayTicks(): number {
    return Math.max(this.#arrivingTicks, this.encoder.queue.waitedTicks)
  }

  get #hasIncompleteFrame(): boolean {
    return this.#decoder.hasPartial || this.#partDecoder.hasPartial
  }

  /** Up to a quarter of the window is unconfirmed on an idle link, too. */
  get #isSendingMuch(): boolean {
    return this.encoder.queue.isBacklogged || this.creditBytes < this.#windowBytes / 2
  }

  tick(): void {
    this.ticks++
    this.silentTicks++
    this.idleTicks++
    this.encoder.queue.tick()
    if (this.#hasIncompleteFrame) this.#arrivingTicks++
    else this.#arrivingTicks = 0
  }

  open(): void {
    this.encoder.raw(this.#owner.hello)
  }

  // ── receiving ──────────────────────────────────────────────────────────────────────────────────────────────────

  data(chunk: Uint8Array): void {
    if (this.state === 'over') return
    this.silentTicks = 0
    try {
      this.#decoder.decode(chunk, this)
      if (this.#hasIncompleteFrame || this.#isSendingMuch) this.busyBytes += chunk.length
    } catch (error) {
      if (!(error instanceof WireError || error instanceof CorruptRecordError)) throw error
      this.abort('malformed', error.message)
    }
  }

  closed(error?: Error & { readonly code?: string }): void {
    if (this.state === 'over') return
    // EPIPE only means that a frame was written after the peer had closed the link.
    if (error && error.code !== 'EPIPE') this.#end('broken', error.message)
    else this.#end('closed', 'the peer closed the connection')
  }

  frame(bytes: Uint8Array, start: number, end: number): boolean {
    const reader = this.#reader.over(bytes, start, end)
    if (this.state === 'up') this.#handle(reader.u8(), reader, end - start)
    else if (this.state === 'welcomed') this.#answered(reader)
    else {
      this.hello = readHello(reader)
      this.#decoder.maxBytes = this.#owner.frameBytes
      this.#owner.helloReceived(this)
    }
    // The owner may have ended the link.
    return this.isOpen
  }

  #handle(type: number, reader: RecordReader, bytes: number): void {
    if (this.#arrivingTicks > 0 && type !== FrameType.part && !isUrgent(type)) this.#arrivingTicks = 0
    if (type >= 0x10) {
      this.#owner.frame(this, type, reader)
      if (type === FrameType.publish) this.#publishHandled(bytes)
    } else if (type === FrameType.credit) this.#creditReceived(reader.varint())
    else if (type === FrameType.part) this.#partDecoder.decode(reader.bytes(reader.left), this.#partSink)
    else if (type === FrameType.goodbye) this.#goodbye(reader)
  }

  /** The peer accepts or refuses our hello. */
  #answered(reader: RecordReader): void {
    const type = reader.u8()
    if (type === FrameType.goodbye) return this.#goodbye(reader)
    if (type !== FrameType.welcome) throw new WireError(`a frame of type ${type} before welcome`)
    this.state = 'up'
    this.#owner.up(this)
  }

  #goodbye(reader: RecordReader): void {
    const { end, why, laterStart } = transportFrames.goodbye.read(reader)
    if (end === 'refused') this.#owner.rejected(this, why, laterStart)
    if (end === 'refused') this.abort('refused', `${this.node} rejected the link: ${why}`)
    else this.abort(end === 'duplicate' || end === 'itself' ? end : 'closed', why)
  }

  #creditReceived(handledBytes: number): void {
    if (handledBytes < this.#confirmedBytes || handledBytes > this.#sentBytes)
      throw new WireError('credit for bytes that were not sent, or less than before')
    const wasCongested = this.congested
    this.#confirmedBytes = handledBytes
    if (wasCongested && !this.congested) this.#owner.uncongested(this)
  }

  /** Reports handled bytes after each quarter of the window. */
  #publishHandled(bytes: number): void {
    this.#handledBytes += bytes
    if (this.#handledBytes - this.#reportedBytes >= this.#windowBytes / 4) this.sendCredit()
  }

  // ── sending ────────────────────────────────────────────────────────────────────────────────────────────────────

  begin(type: number): RecordWriter {
    if (!this.isDirty) this.#markDirty()
    this.#isPublish = type === FrameType.publish
    return this.encoder.begin(type)
  }

  end(): void {
    // Without the length, as the receiver counts them.
    const bytes = this.encoder.end() - 4
    if (!this.#isPublish) return
    if (bytes >= this.#windowBytes && !this.congested) this.#oversizedEnd = this.#sentBytes + bytes
    this.#sentBytes += bytes
  }

  /** Reports the handled bytes. Also sent as a keep-alive. */
  sendCredit(): void {
    if (this.state !== 'up') return
    this.#reportedBytes = this.#handledBytes
    this.begin(FrameType.credit).varint(this.#handledBytes)
    this.end()
  }

  /** Accepts the peer. */
  welcome(version: number, nowMs: number): void {
    this.state = 'welcomed'
    this.version = version
    this.welcomedMs = nowMs
    // Both ends use the smaller window. Otherwise one could report too rarely, and the other would wait for credit forever.
    this.#windowBytes = Math.min(this.hello.creditBytes, this.#owner.creditBytes)
    this.#send(transportFrames.welcome, {})
  }

  /**
   * Tells the peer why, and closes the link in order.
   * @param laterStart the incarnation that the peer must exceed
   */
  refuse(end: LinkEnd, why: string, laterStart?: number): void {
    if (this.state === 'over') return
    this.#send(transportFrames.goodbye, { end, why, laterStart })
    this.#end(end, why, true)
  }

  /** Closes the link at once. */
  abort(end: LinkEnd, why: string): void {
    if (this.state !== 'over') this.#end(end, why)
  }

  #send<Body>(frame: LinkFrame<Body>, body: Body): void {
    frame.body.write(this.begin(frame.type), body)
    this.end()
  }

  #end(end: LinkEnd, why: string, inOrder = false): void {
    if (inOrder) this.encoder.finish()
    else {
      this.encoder.close()
      this.#stream.destroy()
    }
    this.state = 'over'
    this.#owner.ended(this, end, why)
  }

  #markDirty(): void {
    this.isDirty = true
    this.idleTicks = 0
    this.#owner.dirty(this)
  }
}
