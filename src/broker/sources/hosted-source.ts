import type { Message } from '../../mqtt/message.ts'
import { parseFilter } from '../../mqtt/topic.ts'
import type { Definition } from '../../queues/definition.ts'
import { type Source, type SourceContext, sourcePrefix } from '../../queues/source.ts'
import { StoredMessages } from '../../queues/stored-messages.ts'
import { WorkQueue } from '../../queues/work-queue.ts'
import { sourceKey } from '../../queues/address.ts'
import { Session } from '../../sessions/session.ts'
import type { RecoveredSession } from '../../store/port.ts'
import { MessageStream } from '../../streams/stream.ts'
import type { BrokerParts } from '../parts.ts'
import type { Directory } from './directory.ts'

/** Who has defined a source. */
export type SourceOrigin = 'configuration' | 'api' | 'client'

/** Stored as JSON. */
export interface SourceState {
  readonly definition: Definition
  readonly origin: SourceOrigin
  /** Unix time. */
  readonly createdSeconds: number
  /** Another node takes the new messages. This one keeps those that it has until they are gone. */
  readonly isRetired: boolean
}

export interface HostContext {
  readonly parts: BrokerParts
  readonly sources: SourceContext
  readonly directory: Directory
}

const grant = { qos: 2, noLocal: false, retainAsPublished: false, subscriptionId: 0 } as const

/**
 * A queue or stream on this node. To the router and the cluster it is a persistent session that has subscribed to its
 * address and its filter. So it gets each message once, from all nodes, also those published while this node is down.
 */
export class HostedSource extends Session {
  readonly source: Source
  state: SourceState
  readonly #context: HostContext
  readonly #record: StoredMessages
  #isFull = false

  /** @param sessions what the store has of it */
  constructor(address: string, state: SourceState, context: HostContext, sessions: readonly RecoveredSession[]) {
    super(sourceKey(address), Infinity, context.parts.sessions)
    this.#context = context
    this.state = state
    this.#record = new StoredMessages(sourcePrefix + address, context.sources)
    const own = sessions.find(({ clientId }) => clientId === this.#record.clientId)
    if (own) this.#record.restore(own)
    const others = sessions.filter((session) => session !== own)
    const { definition } = state
    this.source =
      definition.kind === 'queue'
        ? new WorkQueue(address, definition, context.sources, others)
        : new MessageStream(address, definition, context.sources, others)
    if (this.source instanceof WorkQueue) this.source.sizeChanged = () => this.checkFull()
    this.update({})
  }

  update(changes: Partial<SourceState>): void {
    const { source } = this
    this.#setFull(false)
    const { definition, isRetired } = (this.state = { ...this.state, ...changes })
    if (JSON.stringify(definition) !== JSON.stringify(source.definition)) source.configure(definition)
    const text = JSON.stringify(this.state)
    if (text !== this.#record.username) this.#record.save(text)
    this.#subscribeTo(isRetired ? [] : [source.address, definition.filter ?? source.address])
    this.#context.directory.publish(source.address, this.state)
    this.checkFull()
  }

  /** The definition is deleted first. After a crash, a start deletes what is left. */
  delete(): void {
    this.#setFull(false)
    this.#subscribeTo([])
    this.#context.directory.publish(this.source.address, undefined)
    this.#record.delete()
    this.source.delete()
  }

  override deliver(message: Message): boolean {
    const { ledger, store, fullQueues } = this.#context.parts
    ledger.copies++
    // Other messages were accepted by the node of their publisher, or cannot be refused.
    if (this.#isFull ? message.qos === 0 || fullQueues.dropsAll : message.qos === 0 && store.full) {
      ledger.lose('queue-full', this.source, message)
      return false
    }
    ledger.delivered++
    const isRecorded = this.source.append(message)
    this.checkFull()
    return isRecorded
  }

  /** Without a disk, the messages count for the limit of all queues in memory. */
  checkFull(): void {
    const { sessions, limits } = this.#context.parts
    const lacksMemory = this.#record.number === 0 && sessions.queued.bytes >= limits.queueBytesTotal
    this.#setFull(this.subscriptions.size > 0 && (lacksMemory || this.source.rejects))
  }

  #setFull(isFull: boolean): void {
    if (isFull === this.#isFull) return
    this.#isFull = isFull
    const { address, definition } = this.source
    this.#context.directory.publishFull(address, definition.filter ?? address, isFull)
  }

  #subscribeTo(filters: readonly string[]): void {
    const { tree } = this.#context.parts
    for (const filter of filters) {
      this.subscribe(filter, grant.qos)
      tree.subscribe(this, parseFilter(filter), grant)
    }
    for (const filter of [...this.subscriptions.keys()]) {
      if (filters.includes(filter)) continue
      this.unsubscribe(filter)
      tree.unsubscribe(this, parseFilter(filter))
    }
  }
}
