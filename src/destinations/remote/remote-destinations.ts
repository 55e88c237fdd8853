import type { Message } from '../../base/message/message.ts'
import { MqttError, type Reason } from '../../base/message/reason.ts'
import type { Channel } from '../../coordination/port/channel.ts'
import { type Attachment, type AttachRequest, type Consumer, Detached, type Outcome, type Ticket } from '../consumer.ts'
import type { DestinationContext } from '../destination.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { MessageReader } from '../../store/records/message.ts'
import { type Attached, Frame, frameFields, frameSender, type SendFrame, untakenOutcome } from './frames.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'
import { writing } from '../../coordination/port/wire/fields.ts'

interface RemoteTicket extends Ticket {
  readonly tag: number
}

/** Attaches the consumers of this node to destinations on other nodes. */
export class RemoteDestinations {
  readonly #attachments = new Map<number, RemoteAttachment>()
  readonly #channel: Channel
  readonly #context: DestinationContext
  readonly #reader = new MessageReader()
  #id = 0

  constructor(channel: Channel, context: DestinationContext) {
    this.#channel = channel
    this.#context = context
  }

  /** Undefined: there is no link to the node. */
  attach(node: string, consumer: Consumer, request: AttachRequest, attached: Attached): Attachment | undefined {
    const id = ++this.#id
    const send = frameSender(this.#channel, node, id)
    if (!send(Frame.attach, writing(frameFields.attach, request))) return undefined
    const forget = (): boolean => this.#attachments.delete(id)
    const attachment = new RemoteAttachment({ node, consumer, request, send, attached, forget }, this.#context)
    this.#attachments.set(id, attachment)
    return attachment
  }

  frame(type: number, id: number, reader: RecordReader): void {
    const attachment = this.#attachments.get(id)
    if (attachment === undefined) return
    const { attached, consumer } = attachment.options
    if (type === Frame.deliver)
      attachment.deliver({ tag: reader.varint(), offset: reader.varint() }, this.#read(reader))
    else if (type === Frame.deliverWithFacts) attachment.deliver(ticketWithFacts(reader), this.#read(reader))
    else if (type === Frame.empty) consumer.foundEmpty?.()
    else if (type === Frame.confirmed) attachment.confirmed(reader.varint(), reader.u8() === 1)
    else if (type === Frame.attached) {
      const { offset, streamId, warning } = frameFields.attached.read(reader)
      attached(offset, streamId || undefined, warning || undefined)
    } else if (type === Frame.refused) {
      const { reason, message } = frameFields.refused.read(reader)
      attached(new MqttError(reason as Reason, 'MQTT-3.9.3', message))
    } else if (type === Frame.paused) attachment.isReturning = false
    else if (type === Frame.resumed) attachment.resumed?.()
    else if (type === Frame.detached) consumer.detached(frameFields.detached.read(reader).why as Detached)
  }

  unlinked(node: string): void {
    for (const attachment of this.#attachments.values()) if (attachment.options.node === node) attachment.unlinked()
  }

  #read({ buffer, at, end }: RecordReader): Message {
    const { topics, clock } = this.#context
    const body = this.#reader.overBody(buffer, at, end)
    return body.message(topics, body.expiryStoreMs === Infinity ? 0 : -clock.now(), true)
  }
}

function ticketWithFacts(reader: RecordReader): RemoteTicket {
  return {
    tag: reader.varint(),
    offset: reader.varint(),
    isRedelivered: reader.u8() === 1,
    failures: reader.varint(),
    remaining: reader.varint(),
  }
}

interface RemoteAttachmentOptions {
  readonly node: string
  readonly consumer: Consumer
  readonly request: AttachRequest
  readonly send: SendFrame
  readonly attached: Attached
  readonly forget: () => void
}

class RemoteAttachment implements Attachment {
  readonly wake: () => void
  /** The other node takes back the messages that arrive before it confirms the pause. */
  isReturning = false
  resumed: (() => void) | undefined = undefined
  #isPaused = false
  /** The first of `#waiting` at the last `returnWaiting`. */
  #waitingTag: number | undefined = undefined
  /** Messages that came while the consumer was not ready. The other node limits them. */
  readonly #waiting: (readonly [RemoteTicket, Message])[] = []
  readonly #confirmations = new Map<number, (isAccepted: boolean) => void>()
  readonly #reportTaken: () => void
  #takenTag = 0
  #isCancelled = false
  #isClosed = false

  constructor(
    readonly options: RemoteAttachmentOptions,
    { tasks }: DestinationContext,
  ) {
    this.#reportTaken = tasks.create(() => this.#sendTaken())
    this.wake = tasks.create(() => {
      while (this.#waiting.length > 0 && this.#isReady(this.#waiting[0]![1]))
        this.#passToConsumer(...this.#waiting.shift()!)
    })
  }

  settle(ticket: Ticket, outcome: Outcome, confirmed?: (isAccepted: boolean) => void, error?: string): void {
    if (this.#isClosed) return confirmed?.(false)
    const { tag } = ticket as RemoteTicket
    if (confirmed !== undefined) this.#confirmations.set(tag, confirmed)
    this.options.send(Frame.settle, (writer) => {
      writer.varint(tag)
      writer.u8(outcome)
      writer.u8(confirmed === undefined ? 0 : 1)
      if (error !== undefined) writer.text(error)
    })
  }

  setPrefetch(prefetch: number): void {
    this.options.send(Frame.prefetch, writing(frameFields.prefetch, { prefetch }))
  }

  pull(): void {
    this.options.send(Frame.pull)
  }

  extend(seconds: number): void {
    this.options.send(Frame.extend, writing(frameFields.extend, { seconds }))
  }

  setBehind(isBehind: boolean): void {
    this.options.send(Frame.behind, writing(frameFields.behind, { isBehind }))
  }

  returnWaiting(): void {
    const before = this.#waitingTag
    this.#waitingTag = this.#waiting[0]?.[0].tag
    // Asking also makes sure that the consumer calls `resume`.
    if (before === undefined || before !== this.#waitingTag || this.#isReady(this.#waiting[0]![1])) return
    this.#waiting.length = 0
    this.#isPaused = this.isReturning = true
    this.options.send(Frame.pause, writing(frameFields.pause, { takenTag: this.#takenTag }))
  }

  resume(answered: () => void): boolean {
    if (!this.#isPaused) return false
    this.#isPaused = false
    this.resumed = answered
    return this.options.send(Frame.resume)
  }

  cancel(): void {
    this.#isCancelled = true
    this.options.send(Frame.cancel)
    this.wake()
  }

  close(hasCrashed = false): void {
    if (!this.#isClosed)
      this.options.send(Frame.close, writing(frameFields.close, { takenTag: this.#takenTag, hasCrashed }))
    this.#isClosed = true
    this.#waiting.length = 0
    if (this.#confirmations.size === 0) this.options.forget()
  }

  deliver(ticket: RemoteTicket, message: Message): void {
    if (this.#isClosed || this.isReturning) return
    if (this.#waiting.length === 0 && this.#isReady(message)) this.#passToConsumer(ticket, message)
    else this.#waiting.push([ticket, message.keep()])
  }

  confirmed(tag: number, isAccepted: boolean): void {
    const confirmed = this.#confirmations.get(tag)
    this.#confirmations.delete(tag)
    confirmed?.(isAccepted)
    if (this.#isClosed) this.close()
  }

  unlinked(): void {
    const wasOpen = !this.#isClosed
    this.#isClosed = true
    this.close()
    if (wasOpen) this.options.consumer.detached(Detached.interrupted)
    for (const tag of this.#confirmations.keys()) this.confirmed(tag, false)
  }

  #isReady(message: Message): boolean {
    const { consumer } = this.options
    const { bytes } = message
    if (this.#isCancelled) return true
    if (!consumer.ready || consumer.admits?.(message) === false) return false
    return bytes < largeMessageBytes || consumer.admitsLarge?.(bytes) !== false
  }

  #passToConsumer(ticket: RemoteTicket, message: Message): void {
    this.#takenTag = ticket.tag
    const outcome = this.#isCancelled
      ? untakenOutcome(this.options.request)
      : this.options.consumer.take(message, ticket)
    if (outcome !== undefined) this.settle(ticket, outcome)
    else if (message.bytes >= largeMessageBytes) this.#sendTaken()
    else if (this.options.request.isAmqp === true) this.#reportTaken()
  }

  #sendTaken(): void {
    if (!this.#isClosed) this.options.send(Frame.taken, (writer) => writer.varint(this.#takenTag))
  }
}
