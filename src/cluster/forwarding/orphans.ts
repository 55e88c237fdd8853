import { Message } from '../../base/message/message.ts'
import { type StoredContext, StoredMessages } from '../../sessions/stored/stored-messages.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import type { Lsn, RecoveredSession } from '../../store/port.ts'
import type { NodeId } from '../transport/peers.ts'
import { isGroupName, type LostRoutes } from './lost-routes.ts'

/** U+0000 is not allowed in filters. */
const separator = '\0'
const minPruned = 10_000

/** The messages for the subscriptions that one node has lost. Each has their filters as its annotation. */
export class Orphans extends StoredMessages {
  /** The numbers of the messages that a session has got since the start. */
  readonly taken = new Set<number>()
  /** The numbers of the QoS 2 messages that a returning session may also have received directly. */
  readonly alsoRouted = new Set<number>()
  /** The numbers of those that were withheld from a session for that reason, and have a dead letter. */
  readonly withheld = new Set<number>()
  /** The numbers of the messages by filter, the oldest first. They include removed ones. */
  readonly byFilter = new Map<string, number[]>()
  /** The filters that are shared subscriptions. */
  readonly groups = new Set<string>()

  /** The lost sessions that have not subscribed again. */
  missing = 0
  /** The node that has reported the loss. Undefined: this node has seen it, or has restored it. */
  reportedBy: NodeId | undefined = undefined
  /** Messages that were removed since `byFilter` was last pruned. */
  #removed = 0

  /** @param endMs when the wait for the subscribers ends */
  constructor(
    readonly node: NodeId,
    public endMs: number,
    readonly routes: LostRoutes,
    context: StoredContext,
  ) {
    super(internalQueues.orphans.prefix + node, context)
  }

  /** Can a session or a member of a shared subscription still collect a message? */
  get isAwaited(): boolean {
    return this.missing > 0 || [...this.groups].some((group) => this.byFilter.get(group)!.length > 0)
  }

  override restore(session: RecoveredSession): void {
    super.restore(session)
    for (const seq of this.numbers()) this.#index(seq, this.find(seq)?.filters ?? [])
  }

  /** @returns the lsn of its record; 0: there is no disk */
  add(message: Message, filters: readonly string[]): Lsn {
    return this.addToRecord(message, filters) ? this.context.store.endMessage(message) : 0
  }

  /** @returns true if the store was given a recipient: then the record must be completed */
  addToRecord(message: Message, filters: readonly string[]): boolean {
    const { persistent } = message
    this.#index(this.next, filters)
    message.persistent = this.context.store.hasDisk
    const isRecorded = this.addMessage(message, 0, filters.join(separator))
    message.persistent = persistent
    return isRecorded
  }

  override remove(seq: number): boolean {
    this.taken.delete(seq)
    this.alsoRouted.delete(seq)
    this.withheld.delete(seq)
    this.#removed++
    return super.remove(seq)
  }

  /** At the limit, each new message replaces an old one, so the index would grow for as long as the wait lasts. */
  pruneIndex(): void {
    if (this.#removed < Math.max(minPruned, this.size)) return
    this.#removed = 0
    for (const [filter, numbers] of this.byFilter) {
      const left = numbers.filter((seq) => this.has(seq))
      if (left.length > 0 || this.groups.has(filter)) this.byFilter.set(filter, left)
      else this.byFilter.delete(filter)
    }
  }

  /** May wait for the disk. Undefined: it was removed or is damaged. */
  find(seq: number): { readonly message: Message; readonly filters: readonly string[] } | undefined {
    const stored = this.copyOf(seq, true)
    if (stored === undefined) return undefined
    const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs } = stored.message
    // The retained message was set when it was published.
    const message = new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs)
    message.origin = stored.message.origin
    message.firstNode = stored.message.firstNode
    message.serial = stored.message.serial
    return { message, filters: stored.annotation!.split(separator) }
  }

  #index(seq: number, filters: readonly string[]): void {
    for (const filter of filters) {
      if (isGroupName(filter)) this.groups.add(filter)
      this.byFilter.getOrInsert(filter, []).push(seq)
    }
  }
}
