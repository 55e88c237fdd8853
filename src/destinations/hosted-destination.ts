import type { Client } from '../clients/connections/client.ts'
import type { Message } from '../base/message/message.ts'
import { parseFilter } from '../base/message/topic.ts'
import type { Bindings } from './bindings/bindings.ts'
import { isRefusable, QueueBindings } from './bindings/queue-bindings.ts'
import type { EarlyMessages } from './creation/early-messages.ts'
import type { FormerFilters } from './former-filters.ts'
import { Fullness, type FullQueues } from './full-queues.ts'
import type { Destination } from './destination.ts'
import { DestinationShares, type JointUse } from './destination-shares.ts'
import { readLife, type StoredState, withLife } from './life/codec.ts'
import type { Life, LifeEvent } from './life/life.ts'
import type { DestinationState } from './tables.ts'
import { storedUnusedMs } from './unused-time.ts'
import { OpenAttachments } from './move/attachments.ts'
import { hashOfStream, type KnownReaders } from './stream/known-readers.ts'
import { OutputBuffer } from './buffer/output-buffer.ts'
import { WorkQueue } from './queue/work-queue.ts'
import { baseAddress, destinationKey, filtersOf, partitionTopic, shownAddress, topicOfAddress } from './address.ts'
import { allowsQos0 } from './qos0-consumers.ts'
import { declarationOf, type Definition, isTemporary } from './definition.ts'
import { withTopicFields } from './kafka-topic.ts'
import { convertClientQueue } from './older-formats/client-queues.ts'
import type { Partitions } from './partitions/partitions.ts'
import type { PartitionRoutes } from './partitions/routes.ts'
import type { Delivery } from '../routing/delivery.ts'
import { InternalSubscriber, type LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { RecoveredSession } from '../store/port.ts'
import { anonymous, type Quota } from '../base/quotas/quotas.ts'
import type { ReservedQuota } from '../base/quotas/reserved-quota.ts'
import { isClockSet } from '../store/store-time.ts'
import { MessageStream, type StreamContext } from './stream/stream.ts'
import type { Directory } from './remote/directory.ts'
import type { BrokerServices } from '../clients/broker-services.ts'

export interface HostedDestinationParts extends Pick<
  BrokerServices,
  'host' | 'cluster' | 'now' | 'store' | 'limits' | 'sessions' | 'tree' | 'ledger'
> {
  readonly fullQueues: FullQueues
  readonly partitionRoutes: PartitionRoutes
}

export interface HostContext {
  readonly parts: HostedDestinationParts
  readonly destinations: StreamContext
  /** The bytes of all destinations. */
  readonly space: Quota
  readonly usesOfCreators: WeakMap<Client, JointUse>
  /** The number of destinations that clients have created. */
  readonly clientDestinations: { readonly counts: ReservedQuota; movedHere: number }
  readonly directory: Directory
  readonly knownReaders: KnownReaders
  readonly earlyMessages: EarlyMessages
  readonly formerFilters: FormerFilters
  readonly bindings: Bindings
  readonly partitions: Partitions
}

/** An auto-delete queue that is not durable waits so long for consumers that it has lost with their node. */
const orphanMs = 60_000
/** Messages that are on their way from other nodes may exceed the memory for temporary queues by this part. */
const temporaryMargin = 1 / 4
const grant = { qos: 2, noLocal: false, retainAsPublished: false, subscriptionId: 0 } as const

/**
 * A queue or stream on this node. To the router and the cluster it is a persistent subscriber that has subscribed to its
 * address and its filter. So it gets each message once, from all nodes, also those published while this node is down.
 */
export class HostedDestination extends InternalSubscriber {
  readonly address: string
  readonly context: HostContext
  readonly destination: Destination
  // One of these is the destination, for code that serves only one kind.
  readonly queue: WorkQueue | undefined = undefined
  readonly stream: MessageStream | undefined = undefined
  readonly buffer: OutputBuffer | undefined = undefined
  readonly shares: DestinationShares
  readonly attachments = new OpenAttachments()
  readonly bindings: QueueBindings
  /** A move sees each message first. With a result, as that of `deliver`, it has taken the message. */
  intercept: ((message: Message) => boolean | undefined) | undefined = undefined
  readonly isTemporary: boolean
  /** For a temporary queue: the connection with which it ends. */
  creator: Client | undefined = undefined
  #row: StoredState
  #life: Life
  #fullness: number = Fullness.none
  /** At the last `checkRank`. */
  #hasRival = false
  #usedMs: number

  /** @param sessions those of its logs */
  constructor(address: string, state: StoredState, context: HostContext, sessions: readonly RecoveredSession[]) {
    super(destinationKey(address), !isTemporary(state.definition))
    this.isTemporary = !this.persistent
    this.context = context
    this.address = address
    this.shares = new DestinationShares(this)
    this.bindings = new QueueBindings(this, context.bindings.context)
    this.#row = state
    this.#life = readLife(state)
    this.#usedMs = context.parts.now() - (state.unusedMs ?? 0)
    const own = { ...context.destinations, queues: { ...context.destinations.queues, queued: this.shares.stored } }
    const { definition } = state
    if (definition.kind === 'queue') this.queue = new WorkQueue(this, definition, own, sessions)
    else if (definition.kind === 'stream') this.stream = new MessageStream(this, definition, own, sessions)
    else this.buffer = new OutputBuffer(this, definition, own, sessions)
    this.destination = this.queue ?? this.stream ?? this.buffer!
    for (const [at, log] of this.destination.logs.entries()) log.skipTo(state.firstOffsets?.[at] ?? state.first ?? 0)
    // A move copies the messages before the gaps first.
    if (state.gaps && !this.#life.isPartial) this.destination.logs[0]!.skipTo(state.gaps.at(-1)![1])
    this.update({})
  }

  get state(): DestinationState {
    return this.#row
  }

  get life(): Life {
    return this.#life
  }

  /** For a message that is for this destination alone. */
  get delivery(): Delivery<LocalSubscriber> {
    return { ...grant, subscriber: this, subscriptionIds: undefined, own: undefined, group: undefined }
  }

  /** Why it has no space for a batch. Undefined: it takes the batch. */
  refusalOf(batch: readonly Message[]): string | undefined {
    // Other partitions may have filled or freed the share since the last tick.
    this.checkFull()
    if (!this.isFull || this.stream?.takesAsTombstones(batch)) return undefined
    const why = this.shares.usedUp ?? 'it has reached its maxBytes (retention.bytes)'
    return `${shownAddress(this.address)} is full: ${why}`
  }

  /** Whether the destination refuses messages. */
  get isFull(): boolean {
    return this.#fullness !== Fullness.none
  }

  /** False: it is deleted, retired, or a copy that is still arriving. */
  get takesMessages(): boolean {
    return this.subscriptions.size > 0 && this.#life.allows('take-message')
  }

  /** Whether an offset that it lacks was stored in an earlier stream with its address. */
  hasLostOffset(key: string): boolean {
    return this.context.knownReaders.hasReadOther(key, hashOfStream(this.state.id ?? ''))
  }

  /** Whose share its messages and dead letters use: that of the client that has created it, or else one for all its partitions. */
  get shareOwner(): string {
    const { origin, owner = anonymous } = this.state
    return origin === 'client' ? owner : baseAddress(this.address)
  }

  /**
   * A client has created it, and nobody has used it for the time that it has declared, or else for `limits.unusedSeconds`. Without such
   * a declaration, a queue stays while it has messages. Call it regularly.
   */
  isAbandoned(nowMs: number): boolean {
    const { destination, state } = this
    const declared = declarationOf(state.definition)
    if (declared !== undefined) {
      if (this.queue?.wasPulled() || this.attachments.consumers > 0) this.markConsumed()
      if (this.state.isReserved) return false
      const isOrphan = declared.isAutoDelete && !declared.isDurable && this.attachments.hadConsumer
      return this.#hasEnded(nowMs, Math.min(declared.unusedMs ?? Infinity, isOrphan ? orphanMs : Infinity))
    }
    if (state.origin !== 'client' || state.owner === undefined || state.definition.partitions) return false
    const { unusedSeconds } = this.context.parts.limits
    if (destination.isRead) this.#usedMs = nowMs
    const unusedMs = storedUnusedMs(nowMs - this.#usedMs, unusedSeconds)
    if (unusedMs !== state.unusedMs) this.save({ unusedMs })
    return unusedSeconds !== 0 && !this.queue?.hasUnsent && this.#hasEnded(nowMs, unusedSeconds * 1000)
  }

  /** After a pause or an outage, the messages that were due before the end of a queue leave first. */
  #hasEnded(nowMs: number, unusedMs: number): boolean {
    const endMs = this.#usedMs + unusedMs
    return nowMs >= endMs && !this.queue?.hasOverdue(endMs)
  }

  /** Replaces a creation time that a wrong clock has given: one from before the clock was set, or in the future. */
  correctCreation(wallMs: number): void {
    const createdMs = this.state.createdSeconds * 1000
    if (isClockSet(wallMs) && (!isClockSet(createdMs) || createdMs > wallMs))
      this.update({ createdSeconds: Math.floor(wallMs / 1000) })
  }

  /** Until an outranked part is retired, it leaves the messages of its own node to the other one. Call it regularly. */
  checkRank(): void {
    // Parts that were not configured may have different filters.
    this.#hasRival = this.state.origin === 'configuration' && this.context.directory.isOutranked(this.address, this)
  }

  /** A consumer may leave again before the next call of `isAbandoned`. */
  markConsumed(): void {
    this.markUsed()
    if (this.state.isReserved) this.save({ isReserved: undefined })
  }

  markUsed(agoMs = 0): void {
    this.#usedMs = this.context.parts.now() - agoMs
  }

  /** Applies an event of `lifeTable`, and stores the new life together with the changes. */
  advance(event: LifeEvent, changes?: Partial<DestinationState>): void {
    this.#life = this.#life.after(event)
    if (changes !== undefined || JSON.stringify(withLife(this.#row, this.#life)) !== JSON.stringify(this.#row))
      this.update(changes ?? {})
  }

  update(changes: Partial<DestinationState>): void {
    const { address, destination } = this
    this.#setFull(Fullness.none)
    this.shares.release()
    const { formerFilters, partitions } = this.context
    const { states } = destination.context.tables
    const isNew = !states.has(address) && !this.#life.isPartial
    const given = changes.definition ?? (isNew ? this.state.definition : undefined)
    this.#row = withLife({ ...this.#row, ...changes, ...(given && this.#defined(given)) }, this.#life)
    this.#row = convertClientQueue(this.#row, this.context.parts.limits)
    const { definition } = this.state
    partitions.follow(address, this, isNew ? 'created' : given ? 'defined' : 'other')
    if (definition.partitions !== undefined && this.state.layoutRevision === undefined)
      this.#row = { ...this.#row, layoutRevision: partitions.revisionOf(address) }
    formerFilters.changed(this)
    destination.logs[0]!.gaps = this.state.gaps ?? []
    this.shares.take()
    // Each consumer attaches again, and is checked again.
    if (allowsQos0(destination.definition) && !allowsQos0(definition)) this.attachments.interrupt()
    if (JSON.stringify(definition) !== JSON.stringify(destination.definition)) destination.configure(definition)
    if (JSON.stringify(this.#row) !== JSON.stringify(states.get(address))) states.set(address, this.#row)
    const filters = [...filtersOf(address, definition), ...this.bindings.filters.keys()]
    this.#subscribeTo(this.#life.allows('subscribe') ? filters : [])
    this.#publish(true)
    this.checkFull()
    this.destination.announceShares()
  }

  /** The changes of the state that come with a definition. */
  #defined(given: Definition): Partial<DestinationState> {
    const { formerFilters, partitions } = this.context
    const { address } = this
    const definition = withTopicFields(partitions.withExisting(address, given), partitions.definitionOf(address))
    const filters = filtersOf(address, definition)
    return { definition, formerFilters: formerFilters.after(address, this, filters) }
  }

  /** The definition is deleted first. After a crash, a start deletes what is left. */
  delete(): void {
    this.#setFull(Fullness.none)
    this.#subscribeTo([])
    this.context.formerFilters.forget(this)
    this.destination.announceShares()
    this.#publish(false)
    this.destination.context.tables.states.delete(this.address)
    this.bindings.clear()
    this.destination.delete()
    this.shares.countBytes()
    this.shares.release()
  }

  /** Call it when its bindings have got or lost a filter. */
  followFilter(filter: string): void {
    if (!this.#life.allows('subscribe')) return
    if (this.bindings.filters.has(filter)) this.#subscribe(filter)
    else if (!filtersOf(this.address, this.state.definition).includes(filter)) this.#unsubscribe(filter)
  }

  override deliver(message: Message, _delivery?: unknown, _retain?: boolean, skipsFullQueues = false): boolean {
    const { address } = this
    const { earlyMessages } = this.context
    const { refusedBy } = message.origin
    if (refusedBy.length > 0 && refusedBy.includes(address)) return this.destination.refuse(message)
    if (this.destination.ignores(message) || message.origin.partitioned.includes(address)) return false
    if (this.bindings.isTesting && !this.bindings.takes(message)) return false
    if (this.#hasRival && isSentToOthers(message) && this.context.directory.isTakenElsewhere(address)) return false
    if (earlyMessages.has(address) && earlyMessages.add(address, message)) return false
    const isHeld = this.intercept?.(message)
    if (isHeld !== undefined) return isHeld
    const { ledger, store } = this.context.destinations.queues
    // Other messages were accepted by the node of their publisher, or cannot be refused.
    if (
      this.isFull || this.destination.isFullFor(message)
        ? message.qos === 0 || skipsFullQueues || this.#dropsAsTemporary(message) || this.#dropsMatch(message)
        : message.qos === 0 && store.full
    )
      return this.destination.refuse(message)
    ledger.copies++
    ledger.delivered++
    const isRecorded = this.destination.append(message)
    this.checkFull()
    return isRecorded
  }

  tick(nowMs: number): void {
    this.destination.tick(nowMs)
    this.shares.backlog?.update(this.destination.logs)
    this.checkFull()
  }

  checkFull(): void {
    if (this.shares.space === undefined) return
    const isFull = this.shares.checkFull() || this.destination.rejects
    this.#setFull(isFull && this.takesMessages ? this.destination.fullness : Fullness.none)
  }

  /** Another node confirms messages until it learns that the queue is full. That can take long, so the excess has a limit. */
  #dropsAsTemporary({ firstNode }: Message): boolean {
    const { used, limit } = this.context.space
    return this.isTemporary && (firstNode === undefined || used > limit * (1 + temporaryMargin))
  }

  /** A subscriber must not stop the publishers of a topic, so its destination refuses only its own address. */
  #dropsMatch(message: Message): boolean {
    const { topic } = message
    if (this.bindings.selects(message) && (isRefusable(topic) || !this.bindings.isOwn(topic)))
      return !isRefusable(topic)
    // Only an operator can have given a filter to a Kafka topic.
    if (this.state.definition.partitions !== undefined) return false
    return this.state.origin === 'client' && topic.name !== topicOfAddress(this.address)
  }

  #publish(exists: boolean): void {
    const { directory } = this.context
    if (this.isTemporary) directory.temporary.publish(this.address, exists ? this.state.definition : undefined)
    else directory.publish(this.address, exists ? this : undefined)
  }

  /** For changes that need nothing else of `update`. */
  save(changes: Pick<DestinationState, 'trimmedTo' | 'unusedMs' | 'isReserved'>): void {
    this.#row = { ...this.#row, ...changes }
    this.destination.context.tables.states.set(this.address, this.#row)
  }

  #setFull(fullness: number): void {
    if (fullness === this.#fullness) return
    this.#fullness = fullness
    const { address, definition } = this.destination
    if (definition.partitions !== undefined) {
      const own = partitionTopic(address)
      return this.context.directory.publishFull(own, own, fullness)
    }
    const topic = topicOfAddress(address)
    // An announcement in the directory would outlast the queue if this node dies.
    if (this.isTemporary) return this.context.bindings.publishFull(topic, fullness)
    const ownFilter = this.state.origin === 'client' ? undefined : definition.filter
    const filters = definition.kind === 'buffer' ? definition.filters : [ownFilter ?? topic]
    for (const filter of filters) this.context.directory.publishFull(topic, filter, fullness)
  }

  #subscribeTo(filters: readonly string[]): void {
    const wanted = new Set(filters)
    for (const filter of wanted) this.#subscribe(filter)
    for (const filter of this.subscriptions) if (!wanted.has(filter)) this.#unsubscribe(filter)
  }

  #subscribe(filter: string): void {
    if (this.subscriptions.has(filter)) return
    this.subscriptions.add(filter)
    this.context.parts.tree.subscribe(this, parseFilter(filter), grant)
  }

  #unsubscribe(filter: string): void {
    if (this.subscriptions.delete(filter)) this.context.parts.tree.unsubscribe(this, parseFilter(filter))
  }
}

/** Whether this node forwards the message. Some topics that begin with `$` stay on their node. */
function isSentToOthers({ firstNode, topic }: Message): boolean {
  return firstNode === undefined && /^(?!\$)|^\$(queue|stream|amqp)\//.test(topic.name.slice(topic.tenantPrefix.length))
}
