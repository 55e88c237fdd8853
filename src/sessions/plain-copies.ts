import { Message, type Slab } from '../base/message/message.ts'
import type { QoS, Topic } from '../base/message/topic.ts'
import { emptySlots, unrolled } from './slots.ts'
import type { Publisher } from '../base/message/publisher.ts'

/** The layout of the number that has the remaining fields of a copy. It stays below 2^31, so V8 stores it in the array itself. */
const Field = {
  lengthShift: 15,
  flagsShift: 28,
  startMask: 0x7fff,
  lengthMask: 0x1fff,
  qos2: 1,
  persistent: 2,
  retain: 4,
} as const

/**
 * Plain messages that a queue keeps until they are acknowledged, by their position in its ring. They are nearly never needed again,
 * and thousands of `Message` objects in flight would be copied by each garbage collection. So only their fields are kept.
 */
export class PlainCopies {
  #topics: (Topic | undefined)[]
  #publishers: (Publisher | undefined)[]
  #pages: (Uint8Array | undefined)[]
  #fields: (number | undefined)[]
  /** Only the messages of a cluster have them. */
  #serials: Float64Array | undefined = undefined

  constructor(slots: number) {
    this.#topics = emptySlots(slots)
    this.#publishers = emptySlots(slots)
    this.#pages = emptySlots(slots)
    this.#fields = emptySlots(slots)
  }

  /** @param message `isPlain` */
  set(at: number, message: Message, slab: Slab): void {
    const start = slab.append(message)
    const flags =
      (message.qos === 2 ? Field.qos2 : 0) |
      (message.persistent ? Field.persistent : 0) |
      (message.retain ? Field.retain : 0)
    this.#topics[at] = message.topic
    this.#publishers[at] = message.publisher
    this.#pages[at] = slab.page
    this.#fields[at] = start | (message.payloadLength << Field.lengthShift) | (flags << Field.flagsShift)
    if (message.serial !== 0) this.#serials ??= new Float64Array(this.#fields.length)
    if (this.#serials !== undefined) this.#serials[at] = message.serial
  }

  /** Builds the message again. */
  get(at: number): Message | undefined {
    const topic = this.#topics[at]
    const page = this.#pages[at]
    if (topic === undefined || page === undefined) return undefined
    const fields = this.#fields[at] ?? 0
    const start = fields & Field.startMask
    const end = start + ((fields >> Field.lengthShift) & Field.lengthMask)
    const flags = fields >> Field.flagsShift
    const qos: QoS = flags & Field.qos2 ? 2 : 1
    const retain = (flags & Field.retain) !== 0
    const message = new Message(topic, qos, retain, page, start, end, undefined, Infinity, this.#publishers[at])
    message.persistent = (flags & Field.persistent) !== 0
    message.serial = this.#serials?.[at] ?? 0
    message.markKept()
    return message
  }

  delete(at: number): void {
    this.#topics[at] = this.#publishers[at] = this.#pages[at] = undefined
  }

  /** See `unrolled`. */
  unroll(from: number, slots: number): void {
    this.#topics = unrolled(this.#topics, from, slots)
    this.#publishers = unrolled(this.#publishers, from, slots)
    this.#pages = unrolled(this.#pages, from, slots)
    this.#fields = unrolled(this.#fields, from, slots)
    const serials = this.#serials
    if (serials === undefined) return
    this.#serials = new Float64Array(slots)
    this.#serials.set(serials.subarray(from))
    this.#serials.set(serials.subarray(0, from), serials.length - from)
  }
}
