import type { Message } from '../message/message.ts'
import { topicMatches } from '../message/topic.ts'
import { noOrigin, type Origin, shareUserOf } from '../message/origin.ts'
import { ownerOf, ownerText } from '../store/quotas.ts'
import { Reservations } from '../store/reservations.ts'
import { outputOfAddress, partitionOfTopic, topicOfAddress } from './address.ts'
import { BufferRooms, isFilterOfRoom } from './output/buffer-rooms.ts'

interface FullFilter {
  readonly address: string
  readonly filter: string
}

/** The buffer of an output on this node, whose shares are counted after the start. */
interface RestoredBuffer {
  filters(): readonly string[]
  isUncounted(): boolean
}

/** In place of a filter: the buffer is full only for this user. To earlier releases it is a filter that matches no topic. */
export function filterOfUser(filter: string, user: string): string {
  return `\0${JSON.stringify([filter, user])}`
}

/** The queues of all nodes that are full and reject new messages. */
export class FullQueues {
  /** A field, because each PUBLISH reads it. */
  any = false
  /** True while a message is routed that cannot be refused: a full queue or stream drops it. */
  dropsAll = false
  readonly rooms = new BufferRooms()
  readonly reservations = new Reservations()
  readonly #queues = new Map<string, FullFilter>()
  /** The buffers in which a user has used up its share, by user. */
  readonly #shares = new Map<string, Map<string, FullFilter>>()
  readonly #restored = new Map<string, RestoredBuffer>()

  /** The buffer is forgotten when it is found to be counted. */
  awaitCount(address: string, buffer: RestoredBuffer): void {
    this.#restored.set(address, buffer)
  }

  /** Whether a buffer that would get a message on this topic does not know its shares yet. */
  isUncounted(topic: string): boolean {
    for (const [address, buffer] of this.#restored) {
      if (!buffer.isUncounted()) this.#restored.delete(address)
      else if (buffer.filters().some((filter) => topicMatches(filter, topic))) return true
    }
    return false
  }

  /** @param text a filter, or the result of `filterOfUser` or `filterOfRoom` */
  set(node: string, address: string, text: string, isFull: boolean): void {
    const key = `${node}\0${address}\0${text}`
    if (isFilterOfRoom(text)) return this.rooms.set(key, address, text, isFull)
    const [filter, user] = text.startsWith('\0') ? (JSON.parse(text.slice(1)) as [string, string]) : [text]
    const queues = user === undefined ? this.#queues : (this.#shares.get(user) ?? new Map<string, FullFilter>())
    if (isFull) queues.set(key, { address, filter })
    else queues.delete(key)
    if (user !== undefined && queues.size > 0) this.#shares.set(user, queues)
    else if (user !== undefined) this.#shares.delete(user)
    this.any = this.#queues.size + this.#shares.size > 0
  }

  /** What is full and would get a message on this topic: the address of a queue, or a share of a buffer. */
  matching(topic: string, origin = noOrigin, ignoresShares = false): string | undefined {
    const address = addressIn(this.#queues, topic, origin)
    return address !== undefined || ignoresShares ? address : this.#usedUpShare(topic, origin)
  }

  /** Whether a buffer would refuse the message only for its user. It must have its `origin`. */
  exceedsShare(message: Message): boolean {
    if (this.#usedUpShare(message.topic.name, message.origin) !== undefined) return true
    return (
      message.bytes > this.rooms.smallBytes && this.rooms.refusal(message, true, this.reservations.ahead) !== undefined
    )
  }

  #usedUpShare(topic: string, origin: Origin): string | undefined {
    if (this.#shares.size === 0) return undefined
    const user = shareUserOf(origin)
    const shares = this.#shares.get(user)
    const buffer = shares && addressIn(shares, topic, origin)
    return buffer && `the share of ${ownerText(ownerOf(undefined, user || undefined))} in ${buffer}`
  }
}

/** An output does not get its own messages, and must not wait for its own buffer. */
function addressIn(queues: Map<string, FullFilter>, topic: string, origin: Origin): string | undefined {
  for (const { address, filter } of queues.values()) {
    const output = outputOfAddress(address)
    if (output === undefined && topic === topicOfAddress(address)) return address
    if (topicMatches(filter, topic) && (output === undefined || output !== origin.output))
      return partitionOfTopic(address) ?? address
  }
  return undefined
}
