import type { ByteStream } from '../base/host.ts'
import { copyInto, varintLength, viewOf, writeVarint } from '../base/message/bytes.ts'
import type { Message } from '../base/message/message.ts'
import { largePageBytes } from './send-pages.ts'
import type { SendTurn } from './send-turn.ts'
import type { Traffic } from './traffic.ts'
import { assert } from '../base/message/reason.ts'

// The data that waits for one client.
//
//   message to forward unchanged ──▶ run: adjacent packets of one received chunk, not copied yet ─┐
//   other packets ──▶ page: encoded here ◀────────────────────────────────────────────────────────┘
//                       └──▶ written to the stream once per turn
//
// A page has 256 bytes, and is replaced by a larger one when more is needed. An idle client has no page. Large payloads are not
// copied: they are written together with the pages between them.

/** With so much waiting data, a client is congested, unless its maximum is lower. */
export const congestedBytes = 1024 * 1024
/** A client's backlog may be so many times what is left of the total. Large messages stop earlier, which leaves space for states. */
const backlogRatio = { small: 9, large: 3 }
/** Most data that may wait for a client while memory is low. */
const lowMemoryBytes = 64 * 1024
/** Payloads and runs from this size on may be written to the stream without a copy. */
export const directWriteBytes = 4 * 1024
/** Below this size a copy is faster, unless the pages in use exceed `copyingPagesBytes`, as for a message to a whole fleet. */
const alwaysDirectBytes = 16 * 1024
const copyingPagesBytes = 4 * 1024 * 1024
/** More for one client, or for all, is written before the end of the turn, while it is still in the CPU's cache. */
const maxGatheredBytes = { client: 256 * 1024, all: 1024 * 1024 }

/** The writes that a stream has not completed, and their shared callback. */
interface OpenWrites {
  readonly pages: (Uint8Array | undefined)[]
  readonly lengths: number[]
  readonly written: () => void
  /** The last of them, which the stream has not got yet. */
  readonly gathered: Uint8Array[]
  gatheredBytes: number
  /** The part of the waiting bytes that does not count towards `limitBytes`. */
  backlogBytes: number
  /** True during `stream.write`. */
  isWriting: boolean
}

export class SendBuffer {
  /** Bytes written to the stream that the socket has not taken yet. */
  unsentBytes = 0
  /** Completed writes; shows whether a client makes progress. */
  writes = 0
  /** Told when the socket has taken most of the data. */
  listener: { drained(): void } | undefined = undefined
  /** Counters of the broker, or of the client's tenant. */
  traffic: Traffic
  /** Data that may wait for the socket before the client counts as congested. */
  readonly limitBytes: number
  readonly stream: ByteStream
  readonly #turn: SendTurn
  /** Most clients never need them. */
  #open: OpenWrites | undefined = undefined
  #page: Uint8Array | undefined = undefined
  #used = 0
  #runSource: Uint8Array | undefined = undefined
  #runStart = 0
  #runEnd = 0
  #dirty = false
  #closed = false
  /** Bytes of packets other than PUBLISH. The listener resets it. */
  answerBytes = 0

  /** @param maxBytes most data that may wait for the socket, including the backlog */
  constructor(stream: ByteStream, turn: SendTurn, maxBytes = 0) {
    this.limitBytes = Math.min(maxBytes, congestedBytes)
    this.stream = stream
    this.#turn = turn
    this.traffic = turn.traffic
  }

  /** All bytes that wait here or in the stream. */
  get waitingBytes(): number {
    return this.unsentBytes + this.#used + this.#runEnd - this.#runStart
  }

  /** The value of `writes` when the socket has taken all that is not in the current page. */
  get lastWrite(): number {
    return this.writes + (this.#open?.lengths.length ?? 0)
  }

  /** The client reads too slowly: QoS 1 and 2 messages are queued, and QoS 0 messages need space in the backlog. */
  get congested(): boolean {
    return this.holdsAtLeast(this.limitBytes + this.#backlogBytes())
  }

  /** Whether at least `bytes` are waiting. While memory is low, less is enough. */
  holdsAtLeast(bytes: number): boolean {
    // Called for each copy of a message, so the local fields come first.
    const { waitingBytes } = this
    return waitingBytes >= bytes || (waitingBytes >= lowMemoryBytes && this.#turn.lowMemory)
  }

  #backlogBytes(): number {
    return this.#open?.backlogBytes ?? 0
  }

  /** Whether a QoS 0 message may be sent although the client is congested. @param maxBytes as in the constructor */
  hasBacklogSpace(message: Message, maxBytes: number): boolean {
    const { backlog, lowMemory } = this.#turn
    if (lowMemory || this.#closed || this.waitingBytes >= maxBytes) return false
    const bytes = packetBytesOf(message)
    const ratio = bytes < alwaysDirectBytes ? backlogRatio.small : backlogRatio.large
    return this.#backlogBytes() + bytes <= ratio * (backlog.maxBytes - backlog.bytes - bytes)
  }

  /**
   * Counts a QoS 0 message that is about to be sent to a congested client. The backlog does not make the client more congested,
   * or a steady flow of QoS 0 messages would hold back its queue for ever.
   * @returns false when there is no space
   */
  addToBacklog(message: Message, maxBytes: number): boolean {
    if (!this.hasBacklogSpace(message, maxBytes)) return false
    this.#setBacklog(this.#backlogBytes() + packetBytesOf(message))
    return true
  }

  #setBacklog(bytes: number): void {
    this.#turn.backlog.bytes += bytes - this.#backlogBytes()
    this.#openWrites().backlogBytes = bytes
  }

  /**
   * Forwards the packet of a QoS 0 message unchanged. Adjacent packets of a chunk form a run, which is copied once or
   * not at all.
   */
  forward(message: Message): void {
    this.traffic.messagesOut++
    if (this.#runSource === message.source && this.#runEnd === message.frameStart) {
      this.#runEnd = message.frameEnd
      return
    }
    this.#appendRun()
    this.#markDirty()
    this.#runSource = message.source
    this.#runStart = message.frameStart
    this.#runEnd = message.frameEnd
  }

  /** Forwards the packet of a QoS 1 or 2 message with a new packet id. */
  forwardAs(message: Message, packetId: number): void {
    this.traffic.messagesOut++
    const { source, frameStart, frameEnd } = message
    const large = this.#isDirect(frameEnd - frameStart)
    if (large && message.packetIdOffset >= directWriteBytes) return this.#forwardLongTopic(message, packetId)
    // Of a large packet, only the part before the payload is copied, as it changes.
    const copied = large ? frameStart + message.packetIdOffset + 2 : frameEnd
    // More packets in the chunk, or in this turn, would share one write.
    const isAlone = large && frameEnd === source.length && !this.#dirty && this.waitingBytes === 0
    const at = this.reserve(copied - frameStart)
    const page = this.#page!
    this.#turn.pages.copy.into(page, at, source, frameStart, copied)
    // The DUP flag of the received packet is not forwarded [MQTT-3.3.1-3].
    page[at] = page[at]! & 0xf7
    page[at + message.packetIdOffset] = packetId >> 8
    page[at + message.packetIdOffset + 1] = packetId & 0xff
    if (isAlone) this.#writeAtOnce(source, copied, frameEnd)
    else if (large) this.#writeDirect(source, copied, frameEnd)
  }

  /** Sends the page and a payload while that is in the CPU's cache. The empty page stays, so that `flush` reports the write. */
  #writeAtOnce(source: Uint8Array, start: number, end: number): void {
    const used = this.#used
    const pieces = [viewOf(this.#page!, 0, used), viewOf(source, start, end)]
    const sent = this.#closed ? 0 : (this.stream.tryWriteAll?.(pieces) ?? 0)
    this.traffic.bytesOut += sent
    if (sent === used + end - start) return void (this.#used = 0)
    if (sent < used) this.#writePage(sent)
    else this.#dropPage()
    this.#writeDirect(source, start + Math.max(0, sent - used), end)
  }

  #forwardLongTopic({ source, frameStart, frameEnd, packetIdOffset }: Message, packetId: number): void {
    this.append(Uint8Array.of(source[frameStart]! & 0xf7), 0, 1)
    this.append(source, frameStart + 1, frameStart + packetIdOffset)
    this.append(Uint8Array.of(packetId >> 8, packetId & 0xff), 0, 2)
    this.append(source, frameStart + packetIdOffset + 2, frameEnd)
  }

  /**
   * Encodes a PUBLISH.
   * @param header first byte: 0x30 and the flags
   * @param packetId 0 for QoS 0
   * @param properties length of all MQTT 5 properties; -1 for MQTT 3.x
   * @param alias 0: none; negative: sets alias `-alias` and sends the topic; positive: replaces the topic
   */
  publish(
    message: Message,
    header: number,
    packetId: number,
    properties: number,
    alias: number,
    expirySeconds: number,
    subscriptionIds: readonly number[] | undefined,
  ): void {
    this.traffic.messagesOut++
    const topic = message.topic.wire
    const topicLength = alias > 0 ? 0 : topic.length
    const payloadLength = message.payloadEnd - message.payloadStart
    const whole = 2 + topicLength + (packetId ? 2 : 0) + (properties < 0 ? 0 : varintLength(properties) + properties)
    const isPayloadDirect = this.#isDirect(payloadLength)
    const headBytes = 1 + varintLength(whole + payloadLength)
    // A long topic and long properties are shared like a payload, with pages only for the fields between them.
    const isSplit = whole >= directWriteBytes && this.#isDirect(whole)
    let at = this.reserve(headBytes + (isSplit ? 2 : whole + (isPayloadDirect ? 0 : payloadLength)))
    let page = this.#page!
    page[at++] = header
    at = writeVarint(page, at, whole + payloadLength)
    page[at++] = topicLength >> 8
    page[at++] = topicLength & 0xff
    if (isSplit) {
      this.append(topic, 0, topicLength)
      const fieldBytes = whole - 2 - topicLength - (properties < 0 ? 0 : (message.properties?.length ?? 0))
      if (fieldBytes > 0) at = this.reserve(fieldBytes)
      page = this.#page!
    } else if (topicLength > 0) {
      copyInto(page, at, topic, 0, topicLength)
      at += topicLength
    }
    if (packetId) {
      page[at++] = packetId >> 8
      page[at++] = packetId & 0xff
    }
    if (properties >= 0) {
      at = writeVarint(page, at, properties)
      if (expirySeconds >= 0) at = writeU32(page, at, 0x02, expirySeconds)
      if (alias !== 0) at = writeU16(page, at, 0x23, Math.abs(alias))
      if (subscriptionIds)
        for (const id of subscriptionIds) {
          page[at++] = 0x0b
          at = writeVarint(page, at, id)
        }
      if (isSplit && message.properties) this.append(message.properties, 0, message.properties.length)
      else if (message.properties) {
        page.set(message.properties, at)
        at += message.properties.length
      }
    }
    if (isPayloadDirect || isSplit) this.append(message.source, message.payloadStart, message.payloadEnd)
    else this.#turn.pages.copy.into(page, at, message.source, message.payloadStart, message.payloadEnd)
  }

  /** Sends PUBACK, PUBREC, PUBREL or PUBCOMP with reason code 0, or PINGRESP with packet id 0. */
  shortPacket(first: number, packetId: number): void {
    this.traffic.othersOut++
    const length = packetId ? 4 : 2
    this.answerBytes += length
    const at = this.reserve(length)
    const page = this.#page!
    page[at] = first
    page[at + 1] = length - 2
    if (packetId) {
      page[at + 2] = packetId >> 8
      page[at + 3] = packetId & 0xff
    }
  }

  /** Sends a copy of `count` encoded PUBLISH packets. */
  publishPackets(bytes: Uint8Array, count: number): void {
    this.traffic.messagesOut += count
    for (let start = 0; start < bytes.length; start += largePageBytes) {
      const end = Math.min(bytes.length, start + largePageBytes)
      const at = this.reserve(end - start)
      copyInto(this.#page!, at, bytes, start, end)
    }
  }

  /** The page of the last `reserve`. */
  get page(): Uint8Array {
    return this.#page!
  }

  /** Sends an encoded packet. */
  frame(bytes: Uint8Array): void {
    this.traffic.othersOut++
    this.answerBytes += bytes.length
    if (bytes.length > largePageBytes) {
      this.#appendRun()
      this.#markDirty()
      this.#writeDirect(bytes, 0, bytes.length)
      return
    }
    const at = this.reserve(bytes.length)
    copyInto(this.#page!, at, bytes, 0, bytes.length)
  }

  /**
   * Writes the waiting data to the stream. If an earlier write is not complete, data is collected until the page is
   * full, as many small writes would be slow.
   */
  flush(isIdle = false): void {
    // This comes before `#dirty` is reset, or it would schedule another flush.
    this.#appendRun()
    this.#dirty = false
    if (this.unsentBytes > 0 && !this.#closed) return this.#flushGathered()
    const page = this.#page
    if (!isIdle || page === undefined || this.stream.tryWrite === undefined || this.#closed) return this.#writePage()
    const sent = this.#used === 0 ? 0 : this.stream.tryWrite(page, this.#used)
    this.traffic.bytesOut += sent
    if (sent < this.#used) return this.#writePage(sent)
    this.writes++
    this.#dropPage()
    this.listener?.drained()
  }

  /** Sends what is waiting, then closes the stream. */
  end(): void {
    this.#appendRun()
    this.#writePage()
    this.#writeGathered()
    this.stream.end()
  }

  /** Drops all data, as the stream is closed. */
  close(): void {
    this.#closed = true
    if (this.#backlogBytes() > 0) this.#setBacklog(0)
    this.#dropPage()
    this.#dropGathered()
    this.#runSource = undefined
    this.#runStart = this.#runEnd = 0
    this.listener = undefined
  }

  #isDirect(bytes: number): boolean {
    return bytes >= directWriteBytes && (bytes >= alwaysDirectBytes || this.#turn.pages.lentBytes > copyingPagesBytes)
  }

  #markDirty(): void {
    if (this.#dirty) return
    this.#dirty = true
    this.#turn.add(this)
  }

  /** Reserves `bytes` in `page`, which the caller fills at once, and returns their position. */
  reserve(bytes: number): number {
    if (this.#runSource !== undefined) this.#appendRun()
    if (!this.#dirty) this.#markDirty()
    const at = this.#used
    const page = this.#page
    if (page === undefined || at + bytes > page.length) return this.#nextPage(bytes)
    this.#used = at + bytes
    return at
  }

  #nextPage(bytes: number): number {
    const page = this.#page
    if (page !== undefined && page.length < largePageBytes) {
      // The page is replaced by a larger one, so that much data still needs one write per turn.
      const larger = this.#turn.pages.take(Math.min(this.#used + bytes, largePageBytes))
      larger.set(page)
      this.#turn.pages.release(page)
      this.#page = larger
      if (this.#used + bytes <= larger.length) {
        this.#used += bytes
        return this.#used - bytes
      }
    }
    this.#writePage()
    if (bytes > largePageBytes) this.#page = Buffer.allocUnsafeSlow(bytes)
    else this.#page = this.#turn.pages.take(page === undefined ? bytes : largePageBytes)
    this.#used = bytes
    return 0
  }

  /** Copies or writes the run, so that other packets can follow it. */
  #appendRun(): void {
    const source = this.#runSource
    if (source === undefined) return
    const start = this.#runStart
    const end = this.#runEnd
    this.#runSource = undefined
    this.#runStart = this.#runEnd = 0
    this.append(source, start, end)
  }

  /** Sends bytes that never change. Many are not copied. */
  append(source: Uint8Array, start: number, end: number): void {
    if (this.#isDirect(end - start)) this.#writeDirect(source, start, end)
    else if (end > start) {
      const at = this.reserve(end - start)
      copyInto(this.#page!, at, source, start, end)
    }
  }

  #writePage(from = 0): void {
    const page = this.#page
    if (page === undefined) return
    if (this.#closed) return this.#dropPage()
    const used = this.#used
    this.#page = undefined
    this.#used = 0
    this.#gather(viewOf(page, from, used), page.length <= largePageBytes ? page : undefined)
    this.#writeIfDue()
  }

  #writeDirect(source: Uint8Array, start: number, end: number): void {
    this.#writePage()
    // Several writes, so that a slow client shows progress during a large message.
    for (; start < end; start += largePageBytes)
      this.#gather(viewOf(source, start, Math.min(end, start + largePageBytes)), undefined)
    this.#writeIfDue()
  }

  #gather(bytes: Uint8Array, page: Uint8Array | undefined): void {
    if (this.#closed) return
    this.unsentBytes += bytes.length
    this.traffic.bytesOut += bytes.length
    const open = this.#openWrites()
    open.pages.push(page)
    open.lengths.push(bytes.length)
    open.gathered.push(bytes)
    open.gatheredBytes += bytes.length
    this.#turn.gatheredBytes += bytes.length
  }

  #openWrites(): OpenWrites {
    return (this.#open ??= {
      pages: [],
      lengths: [],
      written: this.#written.bind(this),
      gathered: [],
      gatheredBytes: 0,
      backlogBytes: 0,
      isWriting: false,
    })
  }

  #writeIfDue(): void {
    const { client, all } = maxGatheredBytes
    if (!this.#dirty || (this.#open?.gatheredBytes ?? 0) >= client || this.#turn.gatheredBytes >= all)
      this.#writeGathered()
  }

  #flushGathered(): void {
    if (this.unsentBytes === this.#open?.gatheredBytes) this.#writePage()
    this.#writeGathered()
  }

  #writeGathered(): void {
    const open = this.#open
    if (open === undefined || open.gathered.length === 0) return
    const { pages, written } = open
    const gathered = open.gathered.slice()
    const first = pages.length - gathered.length
    this.#resetGathered(open)
    open.isWriting = true
    if (gathered.length === 1 || this.stream.writeAll?.(gathered, written) !== true)
      for (let at = 0; at < gathered.length; at++)
        this.stream.write(gathered[at]!, written, pages[first + at] === undefined)
    open.isWriting = false
  }

  #dropGathered(): void {
    const open = this.#open
    if (open === undefined) return
    const first = open.pages.length - open.gathered.length
    for (const page of open.pages.splice(first)) if (page) this.#turn.pages.release(page)
    this.unsentBytes -= open.gatheredBytes
    open.lengths.length = first
    this.#resetGathered(open)
  }

  #resetGathered(open: OpenWrites): void {
    this.#turn.gatheredBytes -= open.gatheredBytes
    // A discarded array in the old generation would keep the payloads until the next major collection.
    open.gathered.length = 0
    open.gatheredBytes = 0
  }

  // Writes complete in order, so they share one callback.
  #written(): void {
    const open = this.#open!
    assert(!open.isWriting, 'a stream called `written` before `write` had returned')
    this.writes++
    const page = open.pages.shift()
    this.unsentBytes -= open.lengths.shift() ?? 0
    if (page) this.#turn.pages.release(page)
    if (this.#backlogBytes() > this.unsentBytes) this.#setBacklog(this.unsentBytes)
    if (this.#closed || this.unsentBytes > this.limitBytes + this.#backlogBytes()) return
    if (this.unsentBytes === 0 && this.#used > 0 && !this.#dirty) this.#writePage()
    this.listener?.drained()
  }

  #dropPage(): void {
    if (this.#page && this.#page.length <= largePageBytes) this.#turn.pages.release(this.#page)
    this.#page = undefined
    this.#used = 0
  }
}

/** About the size of a message's PUBLISH with QoS 0. */
function packetBytesOf({ topic, properties, payloadLength }: Message): number {
  return 4 + topic.wire.length + (properties?.length ?? 0) + payloadLength
}

function writeU16(page: Uint8Array, at: number, id: number, value: number): number {
  page[at] = id
  page[at + 1] = value >> 8
  page[at + 2] = value & 0xff
  return at + 3
}

function writeU32(page: Uint8Array, at: number, id: number, value: number): number {
  page[at] = id
  page[at + 1] = value >>> 24
  page[at + 2] = (value >>> 16) & 0xff
  page[at + 3] = (value >>> 8) & 0xff
  page[at + 4] = value & 0xff
  return at + 5
}
