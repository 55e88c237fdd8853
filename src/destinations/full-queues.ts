import type { Message } from '../base/message/message.ts'
import { type Topic, topicMatches } from '../base/message/topic.ts'
import { noOrigin, type Origin, shareUserOf } from '../base/message/origin.ts'
import { setNested } from '../base/util/nested-map.ts'
import { FilterIndex } from '../routing/filter-index.ts'
import type { HashKey } from '../routing/path.ts'
import { ownerOf, ownerText } from '../base/quotas/quotas.ts'
import { Reservations, type ReservedAhead } from '../base/quotas/reservations.ts'
import { outputOfAddress, partitionOfTopic, topicOfAddress } from './address.ts'
import type { ShareStatus } from './buffer/share-status.ts'
import type { BufferShares } from './buffer/shares.ts'
import { sizeOf } from './log/message-log.ts'

/** Why a destination refuses messages. The numbers are on the wire. */
export const Fullness = {
  none: 0,
  /** It lacks space, or is no queue. */
  space: 1,
  /** A queue has reached its own limit, or is temporary. */
  limit: 2,
  /** The messages that a queue refuses go to its dead-letter exchange. */
  deadLetters: 3,
} as const

interface FullFilter {
  readonly address: string
  readonly filter: string
}

/** The buffer of an output on this node, whose shares are counted after the start. */
interface RestoredBuffer {
  filters(): readonly string[]
  isUncounted(): boolean
}

/** The destinations of all nodes that reject new messages: all of them because they are full, or those of a user because of its share. */
export class FullQueues {
  /** A field, because each PUBLISH reads it. */
  any = false
  /** Messages up to this size need no `shareRefusal`. A field, because each PUBLISH reads it. */
  smallBytes = Infinity
  /** The shares of the buffers on this node, by address. They replace the announced figures, which are rounded up and arrive late. */
  readonly localShares = new Map<string, Pick<BufferShares, 'admits'>>()
  /** The address of a full queue that would get the message by a binding of AMQP. */
  boundTo = (_message: Message): string | undefined => undefined
  readonly reservations = new Reservations()
  readonly #queues: FilterIndex<string, FullFilter>
  /** The `Fullness` of the queues and streams, by their topic and announcement. One full share can add thousands of partitions. */
  readonly #ownTopics = new Map<string, Map<string, number>>()
  /** The buffers in which a user has used up its share, by user. */
  readonly #usedUp = new Map<string, Map<string, FullFilter>>()
  readonly #left = new Map<string, Extract<ShareStatus, { type: 'left' }>>()
  readonly #restored = new Map<string, RestoredBuffer>()

  constructor(hashKey?: HashKey) {
    this.#queues = new FilterIndex(hashKey)
  }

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

  setFull(node: string, address: string, filter: string, fullness: number): void {
    const key = `${node} ${address} ${filter}`
    const isBuffer = outputOfAddress(address) !== undefined
    if (!isBuffer) setNested(this.#ownTopics, address, key, fullness === Fullness.none ? undefined : fullness)
    if (fullness === Fullness.none) this.#queues.delete(key)
    else if (isBuffer || filter !== address) this.#queues.set(key, { address, filter }, [filter])
    this.#updateAny()
  }

  /** The `Fullness` of the queue or stream that has this topic. */
  fullnessOf(topic: string): number {
    const known = this.#ownTopics.get(topic)
    return known === undefined ? Fullness.none : Math.max(...known.values())
  }

  /** @param key under which the node has announced the status, and withdraws it */
  setShare(node: string, key: string, status: ShareStatus, isValid: boolean): void {
    const id = `${node} ${key}`
    if (status.type === 'left') {
      if (isValid) this.#left.set(id, status)
      else this.#left.delete(id)
      this.smallBytes = Infinity
      for (const { smallBytes } of this.#left.values()) this.smallBytes = Math.min(this.smallBytes, smallBytes)
    } else {
      setNested(this.#usedUp, status.user, id, isValid ? status : undefined)
      this.#updateAny()
    }
  }

  /** What is full and would get a message on this topic: the address of a queue, or a share of a buffer. */
  matching(topic: Topic, origin = noOrigin, ignoresShares = false): string | undefined {
    const { name } = topic
    if (this.#ownTopics.has(name) && !origin.refusedBy.some((one) => topicOfAddress(one) === name))
      return partitionOfTopic(name) ?? name
    for (const { value } of this.#queues.matching(topic))
      if (refuses(value, name, origin)) return partitionOfTopic(value.address) ?? value.address
    return ignoresShares ? undefined : this.#usedUpShareOf(name, origin)
  }

  /** Whether a buffer would refuse the message only for its user. It must have its `origin`. */
  exceedsShare(message: Message): boolean {
    if (this.#usedUpShareOf(message.topic.name, message.origin) !== undefined) return true
    return message.bytes > this.smallBytes && this.shareRefusal(message, true, this.reservations.ahead) !== undefined
  }

  /**
   * Why a large message, or one of a transaction, does not fit in its user's share of a buffer. Small messages need no such check: they
   * are refused when a share is used up, which they exceed by little.
   * @param waits the message is tried again until it fits. Then a user without unsent messages may exceed its share, or it would wait forever
   */
  shareRefusal(message: Message, waits: boolean, ahead: ReservedAhead): string | undefined {
    const user = shareUserOf(message.origin)
    for (const address of this.#buffersOf(message))
      if (!this.#fits(address, user, sizeOf(message) + ahead(`${address}\0${user}`).bytes, waits))
        return `${shareText(user, address)} has no room for this message`
    return undefined
  }

  #updateAny(): void {
    this.any = this.#queues.size + this.#ownTopics.size + this.#usedUp.size > 0
  }

  /** An output does not get its own messages. */
  #buffersOf({ topic, origin }: Message): Set<string> {
    const addresses = new Set<string>()
    for (const { address, filter } of this.#left.values())
      if (topicMatches(filter, topic.name) && outputOfAddress(address) !== origin.output) addresses.add(address)
    return addresses
  }

  #fits(address: string, user: string, neededBytes: number, waits: boolean): boolean {
    const local = this.localShares.get(address)
    for (const left of this.#left.values()) {
      if (left.address !== address || neededBytes <= left.smallBytes) continue
      if (local !== undefined) return local.admits(user, neededBytes, waits)
      if (neededBytes > left.bytes && (left.user === user || (left.user === null && !waits))) return false
    }
    return true
  }

  #usedUpShareOf(topic: string, origin: Origin): string | undefined {
    if (this.#usedUp.size === 0) return undefined
    const user = shareUserOf(origin)
    for (const buffer of this.#usedUp.get(user)?.values() ?? [])
      if (refuses(buffer, topic, origin)) return shareText(user, buffer.address)
    return undefined
  }
}

function shareText(user: string, buffer: string): string {
  return `the fair-share quota of ${ownerText(ownerOf(undefined, user || undefined))} in ${buffer}`
}

/** An output does not get its own messages, and must not wait for its own buffer. */
function refuses({ address, filter }: FullFilter, topic: string, origin: Origin): boolean {
  const output = outputOfAddress(address)
  return (output === undefined || output !== origin.output) && topicMatches(filter, topic)
}
