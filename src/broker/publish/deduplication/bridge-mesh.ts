import {
  bridgeIdOf,
  contentChecksum,
  isRetainedCopy,
  isCopyOf,
  retainedCopyId,
  retainOnlyId,
  withBridgeId,
  withProperties,
} from '../../../routing/bridge-id.ts'
import type { Delivery } from '../../../routing/delivery.ts'
import type { Message } from '../../../base/message/message.ts'
import { type Topic, topicMatches } from '../../../base/message/topic.ts'
import { noOrigin } from '../../../base/message/origin.ts'
import { fingerprint } from '../../../base/platform/fingerprint.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import { RecentKeys } from './recent-keys.ts'
import type { Publisher } from '../../../base/message/publisher.ts'

type MeshParts = Pick<BrokerServices, 'host' | 'store' | 'clock' | 'wheel' | 'tree' | 'retained'>

const maxIds = 100_000
const idSeconds = 7 * 86_400

/** The kind is also the owner of the row. The few origins are within their share, so ids do not displace them. */
export type MeshKey = readonly [key: string, kind: 'id' | 'origin']

/**
 * Publishes a message once, although bridges bring it on several paths.
 *
 *   A ──▶ B      The first broker with two links for the topic adds an id: ORIGIN.NUMBER.CHECKSUM. It drops the message if it
 *   │     │      returns. The others remember the id, and drop later copies.
 *   └▶ C ◀┘
 *
 * Only what this broker has published is dropped, so a missing id or row causes a repeat, but no loss.
 */
export class BridgeMesh {
  /** The broker has a bridge, or one has connected to it. A field, because each PUBLISH reads it. */
  isActive = false
  /** Sends keys to the other nodes of a cluster, which pass them to `learn`. */
  share: ((keys: readonly MeshKey[]) => void) | undefined = undefined
  readonly #parts: MeshParts
  #unshared: MeshKey[] = []
  /** The local filters of each bridge of the configuration, in both directions. */
  #bridges: readonly (readonly string[])[] = []
  #buffers: ReadonlySet<string> = new Set()
  /** The sessions of bridges of other brokers, and what stands for a session in own bridges. */
  readonly #publishers = new WeakSet<object>()
  /** The client ids of the first two bridges of other brokers. */
  readonly #clientIds = new Set<string>()
  #last: { readonly topic: Topic; readonly bridges: number } | undefined = undefined
  #known: RecentKeys | undefined = undefined
  #origin: { readonly text: string; readonly renewMs: number; count: number } | undefined = undefined

  constructor(parts: MeshParts) {
    this.#parts = parts
  }

  /** @param bridges their local filters, by the `destinationKey` of their buffer */
  configure(bridges: ReadonlyMap<string, readonly string[]>): void {
    this.#bridges = [...bridges.values()]
    this.#buffers = new Set(bridges.keys())
    this.#last = undefined
    this.isActive ||= bridges.size > 0
  }

  /** The bridges of other brokers subscribe with No Local and Retain As Published. */
  isForBridge({ subscriber, own, retainAsPublished }: Delivery<{ readonly clientId: string }>): boolean {
    return (retainAsPublished && own === undefined) || this.#buffers.has(subscriber.clientId)
  }

  /** @param clientId that of a bridge of another broker; undefined for an own bridge */
  addPublisher(publisher: Publisher, clientId?: string): void {
    this.#publishers.add(publisher)
    if (clientId !== undefined && this.#clientIds.size < 2) this.#clientIds.add(clientId)
    this.isActive = true
  }

  /**
   * @returns the message to route, with an id if it needs one; or a key for `remember`, if it is routed as it is and may come again.
   * Undefined: it was published before
   */
  admit(message: Message): Message | string | undefined {
    const { properties, publisher, topic } = message
    // What a client or an output publishes again is a new message, whatever its properties are.
    const isBridged = properties !== undefined && publisher !== undefined && this.#publishers.has(publisher)
    const id = isBridged ? bridgeIdOf(message) : undefined
    if (id === undefined)
      return withProperties(message, withBridgeId(message, this.#needsId(topic) ? this.#newId(message) : undefined))
    if (id === retainOnlyId && !isRetainedCopy(message))
      message.origin = { ...noOrigin, client: message.origin.client, isRetainOnly: true }
    if (id === retainedCopyId || id === retainOnlyId) return this.#isRetained(message) ? undefined : message
    if (this.#isOwn(id, message)) return undefined
    // With one link there is no second path. Other nodes may have more.
    if (this.#bridges.length === 1 && this.#clientIds.size === 0 && this.share === undefined) return message
    const key = fingerprint(`${topic.name}\0${id}\0${message.retain}`)
    return this.#keys.includes(key) ? undefined : key
  }

  /** Call it after the message is recorded, so that no crash leaves the key alone. */
  remember(key: string, kind: MeshKey[1] = 'id'): void {
    this.learn([[key, kind]])
    if (this.share !== undefined && this.#unshared.push([key, kind]) === 1)
      this.#parts.clock.endOfTurn(() => this.#shareWhenDurable())
  }

  learn(keys: readonly MeshKey[]): void {
    const known = this.#keys
    // An origin is in use for as long as an id is kept.
    for (const [key, kind] of keys) known.add(key, known.nowSeconds + idSeconds * (kind === 'id' ? 1 : 2), kind)
  }

  /** Another node must not drop the copy of a message that a crash can still remove. */
  #shareWhenDurable(): void {
    const { store } = this.#parts
    const keys = this.#unshared
    this.#unshared = []
    store.whenDurable(store.sync(), () => this.share!(keys))
  }

  /** How many bridges of the configuration send or receive a topic. */
  #bridgesWith(topic: Topic): number {
    if (this.#last?.topic !== topic) {
      const matching = this.#bridges.filter((filters) => filters.some((filter) => topicMatches(filter, topic.name)))
      this.#last = { topic, bridges: matching.length }
    }
    return this.#last.bridges
  }

  get #keys(): RecentKeys {
    if (this.#known !== undefined) return this.#known
    this.#known = new RecentKeys('bridge-ids', this.#parts, () => maxIds)
    this.#known.restore()
    return this.#known
  }

  /** One link carries the topic, and there is another one on which the message can leave or return. */
  #needsId(topic: Topic): boolean {
    const clients = this.#clientIds.size
    if (this.#bridges.length + clients < 2) return false
    const bridges = this.#bridgesWith(topic)
    if (bridges + clients < 2) return false
    if (bridges > 0) return true
    for (const { subscriber } of this.#parts.tree.match(topic).deliveries)
      if (this.#publishers.has(subscriber)) return true
    return false
  }

  /** The origin is new at each start, so brokers from one disk image use different ones. */
  #newId(message: Message): string {
    const { clock, host } = this.#parts
    if (this.#origin === undefined || clock.now() >= this.#origin.renewMs) {
      const text = Buffer.from(host.random.bytes(9)).toString('base64url')
      this.#origin = { text, renewMs: clock.now() + idSeconds * 1000, count: 0 }
      this.remember(text, 'origin')
    }
    const { text } = this.#origin
    return `${text}.${(this.#origin.count++).toString(36)}.${contentChecksum(message, message.topic.bytes)}`
  }

  /** A message that returns to another topic or tenant is published there. */
  #isOwn(id: string, message: Message): boolean {
    const origin = id.slice(0, id.indexOf('.'))
    return this.#keys.includes(origin) && id.endsWith(contentChecksum(message, message.topic.bytes))
  }

  #isRetained(message: Message): boolean {
    const kept = this.#parts.retained.get(message.topic.name)
    if (kept === undefined || kept.expiresAtMs <= this.#parts.clock.now()) return message.payloadLength === 0
    return isCopyOf(kept, message)
  }
}
