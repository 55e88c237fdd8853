import type { Message } from '../../base/message/message.ts'
import { MqttError, orRefusal } from '../../base/message/reason.ts'
import { addCount } from '../../base/util/add-count.ts'
import type { Channel } from '../../coordination/port/channel.ts'
import { type Attachment, type AttachRequest, type Consumer, type Detached, Outcome, type Ticket } from '../consumer.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { writeBody } from '../../store/records/message.ts'
import { type Attach, Frame, frameFields, frameSender, optionalText, type SendFrame, untakenOutcome } from './frames.ts'
import { largeMessageBytes, MessageMemory, MemoryAccount } from '../../sessions/message-memory.ts'
import { anonymous } from '../../base/quotas/quotas.ts'
import type { Tasks } from '../../base/util/tasks.ts'
import { writing } from '../../coordination/port/wire/fields.ts'

/** A consumer gets no further message while it has so many bytes that are not settled. */
const consumerBytes = 4 * 1024 * 1024
/** The same for all consumers of one client. Its node keeps the messages in memory until the client reads them. */
const clientBytes = 16 * 1024 * 1024
/** When all consumers of a node together have more, each gets one message at a time, and `reducedClientBytes` applies. */
const nodeBytes = 32 * 1024 * 1024
const reducedClientBytes = 256 * 1024
/** Divided among the owners that hold messages. `nodeBytes` does not apply to one that is below its part. */
const reservedBytes = 8 * 1024 * 1024
/** The objects of a delivery. */
const deliveryBytes = 256

class ConsumersOfNode {
  readonly byId = new Map<number, RemoteConsumer>()
  /** By session key. */
  readonly clients = new Map<string, ConsumersOfClient>()
  /** Clients with a consumer that has found no space. */
  readonly waiting = new Set<ConsumersOfClient>()
  readonly bytesByOwner = new Map<string, number>()
  bytes = 0

  /** @param memory for large messages that are on the link, or wait at the node for their client */
  constructor(readonly memory: MessageMemory) {}
}

class ConsumersOfClient {
  readonly all = new Set<RemoteConsumer>()
  turns = 0
  #bytes = 0

  constructor(
    readonly node: ConsumersOfNode,
    readonly owner: string,
  ) {}

  get isReduced(): boolean {
    const { bytes, bytesByOwner } = this.node
    return bytes >= nodeBytes && (bytesByOwner.get(this.owner) ?? 0) >= reservedBytes / bytesByOwner.size
  }

  get isFull(): boolean {
    return this.#bytes >= (this.isReduced ? reducedClientBytes : clientBytes)
  }

  count(bytes: number): void {
    const { node } = this
    const wasNodeFull = node.bytes >= nodeBytes
    this.#bytes += bytes
    node.bytes += bytes
    addCount(node.bytesByOwner, this.owner, bytes)
    if (wasNodeFull && node.bytes < nodeBytes) for (const client of node.waiting) client.#wake()
    else if (node.waiting.size > 0) this.#wake()
  }

  #wake(): void {
    if (this.isFull || !this.node.waiting.delete(this)) return
    for (const { attachment } of [...this.all].sort((a, b) => a.lastTurn - b.lastTurn)) attachment?.wake()
  }
}

/** Serves the consumers that other nodes have for the destinations of this one. */
export class RemoteConsumers {
  readonly #nodes = new Map<string, ConsumersOfNode>()
  readonly #channel: Channel
  readonly #attach: Attach
  readonly #now: () => number
  readonly #spaceBytes: () => number

  constructor(channel: Channel, attach: Attach, now: () => number, spaceBytes: () => number) {
    this.#channel = channel
    this.#attach = attach
    this.#now = now
    this.#spaceBytes = spaceBytes
  }

  frame(from: string, type: number, id: number, reader: RecordReader, tasks: Tasks): void {
    if (type === Frame.attach) return this.#add(from, id, frameFields.attach.read(reader))
    const consumers = this.#nodes.get(from)?.byId
    const consumer = consumers?.get(id)
    if (type === Frame.settle)
      consumer?.settle(reader.varint(), reader.u8() as Outcome, reader.u8() === 1, optionalText(reader))
    else if (type === Frame.taken) consumer?.taken(reader.varint())
    else if (type === Frame.pull) consumer?.attachment?.pull()
    else if (type === Frame.prefetch) consumer?.attachment?.setPrefetch(frameFields.prefetch.read(reader).prefetch)
    else if (type === Frame.pause) consumer?.pause(frameFields.pause.read(reader).takenTag)
    else if (type === Frame.resume) consumer?.resume(tasks)
    else if (type === Frame.cancel) consumer?.attachment?.cancel()
    else if (type === Frame.extend) consumer?.attachment?.extend(frameFields.extend.read(reader).seconds)
    else if (type === Frame.behind) consumer?.attachment?.setBehind(frameFields.behind.read(reader).isBehind)
    else if (type === Frame.close && consumer !== undefined) {
      const { takenTag, hasCrashed } = frameFields.close.read(reader)
      consumers!.delete(id)
      consumer.close(takenTag, hasCrashed)
    }
  }

  unlinked(node: string): void {
    for (const consumer of this.#nodes.get(node)?.byId.values() ?? []) consumer.close()
    this.#nodes.delete(node)
  }

  #add(from: string, id: number, request: AttachRequest): void {
    const node = this.#nodes.getOrInsertComputed(from, () => new ConsumersOfNode(new MessageMemory(this.#spaceBytes)))
    const client = node.clients.get(request.client) ?? new ConsumersOfClient(node, request.owner ?? anonymous)
    const send = frameSender(this.#channel, from, id)
    // After a restart of the other node, the number may belong to another attachment.
    const sendOnLink: SendFrame = (type, fields) => this.#nodes.get(from) === node && send(type, fields)
    const consumer = new RemoteConsumer(sendOnLink, request, client, this.#now)
    node.byId.set(id, consumer)
    node.clients.set(request.client, client)
    client.all.add(consumer)
    const result = orRefusal(() => this.#attach(consumer, request, (...answer) => consumer.attached(...answer)))
    if (result instanceof MqttError) consumer.attached(result)
    else consumer.attachment = result
  }
}

class RemoteConsumer implements Consumer {
  attachment: Attachment | undefined = undefined
  /** Among the consumers of a client, the one with the lowest turn gets free space first. */
  lastTurn = 0
  account: MemoryAccount | undefined = undefined
  /** The size of a large message that has found no space, if none was sent since; else 0. */
  #neededBytes = 0
  readonly #unsettled = new Map<number, { readonly ticket: Ticket; bytes: number }>()
  #tag = 0
  #takenTag = 0
  #bytes = 0
  #isAttached = false
  #isPaused = false

  constructor(
    readonly send: SendFrame,
    readonly request: AttachRequest,
    readonly client: ConsumersOfClient,
    readonly now: () => number,
  ) {}

  get ready(): boolean {
    if (this.#isPaused) return false
    const { size } = this.#unsettled
    const { node, isFull, isReduced } = this.client
    if (isFull) node.waiting.add(this.client)
    const hasSpace = size < this.request.prefetch && this.#bytes < consumerBytes && !isReduced
    return (
      this.#isAttached &&
      !isFull &&
      (this.#bytes === 0 || hasSpace) &&
      (this.#neededBytes === 0 || this.admitsLarge(this.#neededBytes))
    )
  }

  admitsLarge(bytes: number): boolean {
    this.account ??= new MemoryAccount(this.client.node.memory, this.client.owner, () => this.attachment?.wake())
    const hasSpace = this.account.admits(bytes)
    if (!hasSpace) this.#neededBytes = bytes
    return hasSpace
  }

  attached(result: number | MqttError, streamId?: string, warning?: string): void {
    if (typeof result !== 'number') return void this.send(Frame.refused, writing(frameFields.refused, result))
    const fields = { offset: result, streamId: warning === undefined ? streamId : (streamId ?? ''), warning }
    this.send(Frame.attached, writing(frameFields.attached, fields))
    this.#isAttached = true
    this.attachment!.wake()
  }

  take(message: Message, ticket: Ticket): undefined {
    const tag = ++this.#tag
    const bytes = message.bytes + deliveryBytes
    this.#unsettled.set(tag, { ticket, bytes })
    this.#count(bytes)
    this.#neededBytes = 0
    if (message.bytes >= largeMessageBytes) this.account?.holdCopy(bytes, tag)
    this.lastTurn = ++this.client.turns
    const hasFacts = this.request.isAmqp === true
    this.send(hasFacts ? Frame.deliverWithFacts : Frame.deliver, (writer) => {
      writer.varint(tag)
      writer.varint(ticket.offset)
      if (hasFacts) {
        writer.u8(ticket.isRedelivered === true ? 1 : 0)
        writer.varint(ticket.failures ?? 0)
        writer.varint(ticket.remaining ?? 0)
      }
      writeBody(writer, message, message.expiresAtMs === Infinity ? 0 : -this.now())
    })
  }

  /** The messages up to this one have left the memory of the other node. An AMQP client may keep any number of them unsettled. */
  taken(tag: number): void {
    this.account?.reached(tag)
    if (this.request.isAmqp !== true) return
    while (this.#takenTag < Math.min(tag, this.#tag)) {
      const delivery = this.#unsettled.get(++this.#takenTag)
      if (delivery === undefined) continue
      this.#count(-delivery.bytes)
      delivery.bytes = 0
    }
    this.attachment?.wake()
  }

  foundEmpty(): void {
    this.send(Frame.empty)
  }

  detached(why: Detached): void {
    this.send(Frame.detached, writing(frameFields.detached, { why }))
  }

  settle(tag: number, outcome: Outcome, confirms: boolean, error?: string): void {
    const delivery = this.#unsettled.get(tag)
    if (delivery === undefined) return
    this.#unsettled.delete(tag)
    this.#count(-delivery.bytes)
    this.account?.reached(tag)
    this.attachment!.settle(
      delivery.ticket,
      outcome,
      confirms ? (isAccepted) => this.#confirm(tag, isAccepted) : undefined,
      error,
    )
    this.attachment!.wake()
  }

  pause(takenTag: number): void {
    this.#isPaused = true
    for (const tag of this.#unsettled.keys()) if (tag > takenTag) this.settle(tag, Outcome.unsent, false)
    this.send(Frame.paused)
  }

  resume(tasks: Tasks): void {
    this.#isPaused = false
    this.attachment?.wake()
    tasks.create(() => this.send(Frame.resumed))()
  }

  /** @param takenTag later messages have not reached the client */
  close(takenTag = Infinity, hasCrashed = false): void {
    for (const tag of this.#unsettled.keys()) if (tag > takenTag) this.settle(tag, untakenOutcome(this.request), false)
    const { all, node } = this.client
    all.delete(this)
    if (all.size === 0) node.clients.delete(this.request.client)
    this.#count(-this.#bytes)
    this.account?.close()
    this.attachment?.close(hasCrashed)
  }

  #confirm(tag: number, isAccepted: boolean): void {
    this.send(Frame.confirmed, (writer) => {
      writer.varint(tag)
      writer.u8(isAccepted ? 1 : 0)
    })
  }

  #count(bytes: number): void {
    this.#bytes += bytes
    this.client.count(bytes)
  }
}
