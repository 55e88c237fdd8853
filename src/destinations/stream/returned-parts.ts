import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Channel } from '../../coordination/port/channel.ts'
import { json, type ValueOf } from '../../coordination/port/wire/fields.ts'
import { both, number, object, objectWith, record, string, unionByType } from '../../coordination/port/wire/shapes.ts'
import type { Message } from '../../base/message/message.ts'
import { kafkaCopyOrigin } from '../../base/message/origin.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { MessageReader, writeBody } from '../../store/records/message.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import { transactionsAddress } from '../address.ts'
import type { Destinations } from '../destinations.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { sizeOf } from '../log/message-log.ts'
import { batchBytes } from '../move/protocol.ts'
import { offsetRanges } from '../shapes.ts'
import { OwnKeys } from './own-keys.ts'
import type { MessageStream } from './stream.ts'

/** The beginning of each frame. */
const copyStep = unionByType('ignored', {
  request: objectWith({ next: record(number) }),
  /** The sender got the stream with this identity by a move, with the messages before `end`, except for those of its gaps. */
  moved: objectWith({ id: string, end: number, gaps: offsetRanges }),
  /** Followed by messages: offset varint · body as in the store, with the expiry as the time left */
  batch: objectWith({ id: string, from: number }),
})
const copyFrame = json(both(object({ address: string }), copyStep))
type CopyFrame = ValueOf<typeof copyFrame>

interface Copying {
  requestAtMs: number
  /** The nodes whose last answer had no messages. */
  readonly complete: Set<string>
  keys?: OwnKeys | undefined
}

const repeatMs = 1000

/**
 * A node that returns after its eviction has an earlier part of a stream. MQTT readers and outputs read both parts, but a Kafka partition
 * has one leader. So the current part appends copies, which only Kafka consumers get, atomically with its position in the earlier part.
 */
export class ReturnedParts {
  /** This node has a Kafka listener. */
  areCopied = false
  readonly #parts: Pick<BrokerServices, 'clock' | 'store' | 'topics'>
  readonly #destinations: Destinations
  readonly #channel: Channel
  readonly #copying = new WeakMap<HostedDestination, Copying>()

  constructor(parts: Pick<BrokerServices, 'clock' | 'store' | 'topics'>, destinations: Destinations, channel: Channel) {
    this.#parts = parts
    this.#destinations = destinations
    this.#channel = channel
  }

  /** The nodes whose parts may have messages that are not copied. */
  awaitedBy(hosted: HostedDestination): string[] {
    return this.#holdersOf(hosted).filter((node) => !this.#copying.get(hosted)?.complete.has(node))
  }

  /** Call it regularly. The requests continue after the end, because a former filter can add messages to a retired part. */
  follow(hosted: HostedDestination): void {
    if (!this.#takesCopies(hosted)) return
    const nodes = this.#holdersOf(hosted)
    if (nodes.length === 0) return void this.#copying.delete(hosted)
    const copying = this.#copying.getOrInsertComputed(hosted, () => ({ requestAtMs: 0, complete: new Set() }))
    if (this.#parts.clock.now() >= copying.requestAtMs) for (const node of nodes) this.#request(node, hosted, copying)
  }

  frame(node: string, reader: RecordReader): void {
    const frame = copyFrame.read(reader)
    const stream = this.#destinations.hosted.get(frame.address)?.stream
    if (stream === undefined || this.#destinations.partitions.isDeletedOn(node, frame.address)) return
    const { id, copies } = stream.host.state
    if (frame.type === 'request') this.#answer(node, stream, frame.next[id!] ?? 0)
    else if (frame.type === 'moved') this.#removeMoved(stream, frame)
    else if (frame.type === 'batch' && this.#takesCopies(stream.host) && frame.from === (copies?.next[frame.id] ?? 0))
      this.#receive(node, stream, frame.id, reader)
  }

  #holdersOf({ address }: HostedDestination): string[] {
    const { directory, self } = this.#destinations
    const [first, ...others] = directory.nodesOf(address)
    return first === self ? others.filter((node) => directory.isRetiredOn(node, address)) : []
  }

  /** A move sends the state at its beginning, and relies on both nodes getting each message. */
  #takesCopies({ address, stream, life }: HostedDestination): boolean {
    const { moves, directory } = this.#destinations
    if (!stream || !life.allows('take-direct-message') || address === transactionsAddress) return false
    return !moves.has(address) && !directory.isCopied(address)
  }

  #request(node: string, { address, state }: HostedDestination, copying: Copying): void {
    copying.requestAtMs = this.#parts.clock.now() + repeatMs
    const { id = '', firstOffsets: [end] = [], gaps = [] } = state
    if (end !== undefined) this.#send(node, { type: 'moved', address, id, end, gaps })
    if (this.areCopied) this.#send(node, { type: 'request', address, next: state.copies?.next ?? {} })
  }

  /** A backup from before a move has messages that the current part has too, or has removed by compaction. What is left is another part. */
  #removeMoved(stream: MessageStream, { id, end, gaps }: Extract<CopyFrame, { type: 'moved' }>): void {
    const { state, life } = stream.host
    if (!life.is('retired') || state.id !== id) return
    const { log } = stream
    const [lostFrom = end] = gaps.find(([, to]) => !log.gaps.some((own) => own[1] === to)) ?? []
    // After a gap that the operator chose too small, new messages have offsets that the current part has used too.
    const [newFrom = end] = (life.is('restored') && log.gaps.at(-1)) || []
    stream.trim(Math.min(end, lostFrom, newFrom))
    stream.flush()
    if (log.messages > 0) stream.host.update({ id: `${id}/${this.#destinations.self}/${log.end}` })
  }

  #answer(node: string, { address, log, host }: MessageStream, from: number): void {
    if (!host.life.is('retired')) return
    const nowMs = this.#parts.clock.now()
    this.#send(node, { type: 'batch', address, id: host.state.id!, from }, (writer) => {
      let [bytes, count] = [0, 0]
      const end = log.committed.stableEnd
      for (let offset = log.committed.seek(from, end); offset < end; offset = log.committed.seek(offset + 1, end)) {
        const message = log.read(offset, true)?.message
        if (message === undefined) continue
        writer.varint(offset)
        writeBody(writer, message, -nowMs)
        if ((bytes += message.bytes) >= batchBytes || ++count === stepsPerRun) return
      }
    })
  }

  #receive(node: string, stream: MessageStream, id: string, reader: RecordReader): void {
    const hosted = stream.host
    const copying = this.#copying.get(hosted)
    if (copying === undefined) return
    if (reader.left === 0) {
      copying.complete.add(node)
      if (this.awaitedBy(hosted).length === 0) copying.keys = undefined
      return
    }
    copying.complete.delete(node)
    const keys = (copying.keys = stream.definition.compact ? (copying.keys ?? new OwnKeys(stream)) : undefined)
    if (hosted.shares.isSpaceShort() || keys?.isFull) return
    if (keys?.catchUp() === false) return this.#request(node, hosted, copying)
    this.#append(stream, id, reader, keys)
    stream.whenRecorded(() => this.#request(node, hosted, copying))
  }

  #append(stream: MessageStream, id: string, reader: RecordReader, keys: OwnKeys | undefined): void {
    const { store, topics, clock } = this.#parts
    const body = new MessageReader()
    const batch: Message[] = []
    const next = { ...stream.host.state.copies?.next }
    while (reader.left > 0) {
      next[id] = reader.varint() + 1
      const message = body.overBody(reader.buffer, reader.at, reader.end).message(topics, -clock.now())
      reader.at = body.payloadEnd
      message.origin = kafkaCopyOrigin
      message.persistent = store.hasDisk
      if (!keys?.replaces(message)) batch.push(message)
    }
    const messages = stream.copied.messages + batch.length
    const bytes = batch.reduce((sum, message) => sum + sizeOf(message), stream.copied.bytes)
    store.atomically(() => {
      for (const message of batch) if (stream.append(message)) store.endMessage(message)
      stream.host.update({ copies: { next, end: stream.log.end, messages, bytes } })
    })
  }

  #send(node: string, frame: CopyFrame, rest?: (writer: RecordWriter) => void): void {
    this.#channel.send(node, (writer) => {
      copyFrame.write(writer, frame)
      rest?.(writer)
    })
  }
}
