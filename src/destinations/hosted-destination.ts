import type { Peer } from '../peers/connections/peer.ts'
import type { Message } from '../base/message/message.ts'
import { parseFilter } from '../base/message/topic.ts'
import type { Bindings } from './bindings/bindings.ts'
import { isRefusable, QueueBindings } from './bindings/queue-bindings.ts'
import type { EarlyMessages } from './creation/early-messages.ts'
import type { FormerFilters } from './former-filters.ts'
import { Fullness, type FullQueues } from './full-queues.ts'
import type { Destination } from './destination.ts'
import { readLife, type StoredState, withLife } from './life/codec.ts'
import type { Life, LifeEvent } from './life/life.ts'
import type { DestinationState } from './tables.ts'
import { storedUnusedMs } from './unused-time.ts'
import { sizeOf } from './log/message-log.ts'
import { isTombstone } from '../payloads/formats/kafka-record.ts'
import { OpenAttachments } from './move/attachments.ts'
import type { KnownReaders } from './stream/known-readers.ts'
import { type BufferHost, OutputBuffer } from './buffer/output-buffer.ts'
import { BacklogCharge } from './queue/backlog-memory.ts'
import { RefusedLetters } from './queue/refused-letters.ts'
import { WorkQueue } from './queue/work-queue.ts'
import {
  baseAddress,
  destinationKey,
  filtersOf,
  partitionTopic,
  holderOfAddress,
  shownAddress,
  topicOfAddress,
} from './address.ts'
import { deadLettersRefused, declarationOf, type Definition, isTemporary } from './definition.ts'
import { withTopicFields } from './kafka-topic.ts'
import type { Partitions } from './partitions/partitions.ts'
import type { PartitionRoutes } from './partitions/routes.ts'
import type { Delivery } from '../routing/delivery.ts'
import { InternalSubscriber, type LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { RecoveredSession } from '../store/port.ts'
import { anonymous, type Quota, type Share, shareUsedUp } from '../base/quotas/quotas.ts'
import type { ReservedQuota } from '../base/quotas/reserved-quota.ts'
import { isClockSet } from '../store/store-time.ts'
import { MessageStream, type StreamContext } from './stream/stream.ts'
import type { Directory } from './remote/directory.ts'
import type { BrokerServices } from '../peers/broker-services.ts'

export interface HostedDestinationParts extends Pick<
  BrokerServices,
  'host' | 'cluster' | 'now' | 'store' | 'limits' | 'sessions' | 'tree' | 'ledger'
> {
  readonly fullQueues: FullQueues
  readonly partitionRoutes: PartitionRoutes
}

/** What counts like one session in the share of its owner: a queue, or all temporary queues of one connection. */
interface JointUse {
  storedBytes: number
  bindingBytes: number
}

export interface HostContext {
  readonly parts: HostedDestinationParts
  readonly destinations: StreamContext
  /** The bytes of all destinations. */
  readonly space: Quota
  readonly usesOfCreators: WeakMap<Peer, JointUse>
  /** The number of destinations that clients have created. */
  readonly clientDestinations: { readonly counts: ReservedQuota; movedHere: number }
  readonly directory: Directory
  readonly knownReaders: KnownReaders
  readonly earlyMessages: EarlyMessages
  readonly formerFilters: FormerFilters
  readonly bindings: Bindings
  readonly partitions: Partitions
}

const maxRuns = 256
/** An auto-delete queue that is not durable waits so long for consumers that it has lost with their node. */
const orphanMs = 60_000
/** Tombstones may enlarge a stream by this part after its share is used up. */
const tombstoneMargin = 1 / 32
/** Messages that are on their way from other nodes may exceed the memory for temporary queues by this part. */
const temporaryMargin = 1 / 4
const grant = { qos: 2, noLocal: false, retainAsPublished: false, subscriptionId: 0 } as const

/**
 * A queue or stream on this node. To the router and the cluster it is a persistent subscriber that has subscribed to its
 * address and its filter. So it gets each message once, from all nodes, also those published while this node is down.
 */
export class HostedDestination extends InternalSubscriber {
  readonly destination: Destination
  readonly attachments = new OpenAttachments()
  readonly bindings: QueueBindings
  /** A move sees each message first. With a result, as that of `deliver`, it has taken the message. */
  intercept: ((message: Message) => boolean | undefined) | undefined = undefined
  readonly isTemporary: boolean
  jointUse: JointUse = { storedBytes: 0, bindingBytes: 0 }
  readonly #context: HostContext
  #creator: Peer | undefined = undefined
  #holder: string
  /** Only for a queue of a client. It may be forgotten, so it must leave space for the other queues of its owner. */
  #hasOwnShare = false
  #row: StoredState
  #life: Life
  /** The size of its messages in the store. */
  readonly #stored = { bytes: 0 }
  /** The part of it that `#share` has counted. */
  #countedBytes = 0
  /** Undefined: it is deleted. */
  #share: Share | undefined = undefined
  /** Only a temporary queue has one. */
  #reserveShare: Share | undefined = undefined
  /** Only a queue has one. */
  #backlog: BacklogCharge | undefined = undefined
  #isOfClient = false
  #isFull = false
  #fullness: number = Fullness.none
  /** See `deadLettersRefused`. */
  #deadLettersRefused = false
  #refusedLetters: RefusedLetters | undefined = undefined
  /** `#countedBytes` when its share was found to be used up. Undefined: the share has space. */
  #bytesAtFullShare: number | undefined = undefined
  /** At the last `checkRank`. */
  #hasRival = false
  #usedMs: number
  /** The requests for single messages at the last `isAbandoned`. */
  #pulls = 0

  /** @param sessions those of its logs */
  constructor(address: string, state: StoredState, context: HostContext, sessions: readonly RecoveredSession[]) {
    super(destinationKey(address), !isTemporary(state.definition))
    this.isTemporary = !this.persistent
    this.#context = context
    this.#holder = holderOfAddress(address)
    this.bindings = new QueueBindings(this, context.bindings.context)
    this.#row = state
    this.#life = readLife(state)
    this.#usedMs = context.parts.now() - (state.unusedMs ?? 0)
    const destinations = { ...context.destinations, queues: { ...context.destinations.queues, queued: this.#stored } }
    const { definition } = state
    this.destination =
      definition.kind === 'queue'
        ? new WorkQueue(address, definition, destinations, sessions)
        : definition.kind === 'stream'
          ? new MessageStream(address, definition, destinations, sessions)
          : new OutputBuffer(address, definition, destinations, sessions, this.#bufferHost())
    for (const [at, log] of this.destination.logs.entries()) log.skipTo(state.firstOffsets?.[at] ?? state.first ?? 0)
    // A move copies the messages before the gaps first.
    if (state.gaps && !this.#life.isPartial) this.destination.logs[0]!.skipTo(state.gaps.at(-1)![1])
    if (this.destination instanceof WorkQueue || this.destination instanceof OutputBuffer)
      this.destination.sizeChanged = () => this.checkFull()
    if (this.destination instanceof MessageStream) this.#connectStream(this.destination)
    this.update({})
  }

  get state(): DestinationState {
    return this.#row
  }

  /** For a temporary queue: the connection with which it ends. Set it before the queue has bindings. */
  get creator(): Peer | undefined {
    return this.#creator
  }

  set creator(peer: Peer) {
    this.#releaseShares()
    this.#creator = peer
    const { usesOfCreators } = this.#context
    this.jointUse = usesOfCreators.get(peer) ?? this.jointUse
    usesOfCreators.set(peer, this.jointUse)
    this.#holder = peer.session?.holder ?? this.#holder
    this.#takeShares()
  }

  /** How alarms name it, see `namedHolder`. A temporary queue has the name of its connection. */
  get holder(): string {
    return this.#holder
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
    if (!this.#isFull || this.#takesAsTombstones(batch)) return undefined
    const why = this.usedUpShare ?? 'it has reached its maxBytes (retention.bytes)'
    return `${shownAddress(this.destination.address)} is full: ${why}`
  }

  /** Names the share of the space for queues and streams that it lacks. Undefined: the share has space. */
  get usedUpShare(): string | undefined {
    if (this.#backlog?.isFull) return shareUsedUp(this.shareOwner, this.destination.context.backlogMemory.quota.key)
    if (this.#bytesAtFullShare === undefined) return undefined
    return shareUsedUp(this.shareOwner, this.#context.space.key)
  }

  /** Whether the destination refuses messages. */
  get isFull(): boolean {
    return this.#isFull
  }

  /** Whether an offset that it lacks was stored in an earlier stream with its address. */
  hasLostOffset(key: string): boolean {
    return this.#context.knownReaders.hasReadOther(key, this.state.id ?? '')
  }

  /** Whose share its messages and dead letters use: that of the client that has created it, or else one for all its partitions. */
  get shareOwner(): string {
    const { origin, owner = anonymous } = this.state
    return origin === 'client' ? owner : baseAddress(this.destination.address)
  }

  /** A client has created it, and nobody has used it for `limits.unusedSeconds`, or for the time that it has declared. Call it regularly. */
  isAbandoned(nowMs: number): boolean {
    const { destination, state } = this
    const declared = declarationOf(state.definition)
    if (declared !== undefined) {
      const pulls = destination instanceof WorkQueue ? destination.dispatcher.pulls.count : 0
      if (this.attachments.consumers > 0 || pulls !== this.#pulls) this.#usedMs = nowMs
      this.#pulls = pulls
      const isOrphan = declared.isAutoDelete && !declared.isDurable && this.attachments.hadConsumer
      return this.#hasEnded(nowMs, Math.min(declared.unusedMs ?? Infinity, isOrphan ? orphanMs : Infinity))
    }
    if (state.origin !== 'client' || state.owner === undefined || state.definition.partitions) return false
    const { unusedSeconds } = this.#context.parts.limits
    const isUsed =
      destination instanceof WorkQueue
        ? destination.dispatcher.members.all.length > 0
        : (destination as MessageStream).isRead
    if (isUsed) this.#usedMs = nowMs
    const unusedMs = storedUnusedMs(nowMs - this.#usedMs, unusedSeconds)
    if (unusedMs !== state.unusedMs) this.#save({ unusedMs })
    return unusedSeconds !== 0 && this.#hasEnded(nowMs, unusedSeconds * 1000)
  }

  /** After a pause or an outage, the messages that were due before the end of a queue leave first. */
  #hasEnded(nowMs: number, unusedMs: number): boolean {
    const endMs = this.#usedMs + unusedMs
    return nowMs >= endMs && !(this.destination instanceof WorkQueue && this.destination.hasOverdue(endMs))
  }

  /** Replaces a creation time that a wrong clock has given: one from before the clock was set, or in the future. */
  correctCreation(wallMs: number): void {
    const createdMs = this.state.createdSeconds * 1000
    if (isClockSet(wallMs) && (!isClockSet(createdMs) || createdMs > wallMs))
      this.update({ createdSeconds: Math.floor(wallMs / 1000) })
  }

  /**
   * Names the messages that a buffer gets after a start. The store may be a backup, whose next offsets have been used for other messages,
   * here or on another node.
   */
  beginRun(id: string): void {
    if (!(this.destination instanceof OutputBuffer)) return
    const { log } = this.destination
    const runs = (this.state.runs ?? []).filter(
      ({ first }, at, all) => log.seek(first) < Math.min(all[at + 1]?.first ?? Infinity, log.end),
    )
    this.update({ runs: [...runs, { first: log.end, id }].slice(-maxRuns) })
  }

  /** Until an outranked part is retired, it leaves the messages of its own node to the other one. Call it regularly. */
  checkRank(): void {
    const { state, destination } = this
    // Parts that were not configured may have different filters.
    this.#hasRival = state.origin === 'configuration' && this.#context.directory.isOutranked(destination.address, this)
  }

  /** A consumer may leave again before the next call of `isAbandoned`. */
  markUsed(agoMs = 0): void {
    this.#usedMs = this.#context.parts.now() - agoMs
  }

  /** Applies an event of `lifeTable`, and stores the new life together with the changes. */
  advance(event: LifeEvent, changes?: Partial<DestinationState>): void {
    this.#life = this.#life.after(event)
    if (changes !== undefined || JSON.stringify(withLife(this.#row, this.#life)) !== JSON.stringify(this.#row))
      this.update(changes ?? {})
  }

  update(changes: Partial<DestinationState>): void {
    const { destination } = this
    this.#setFull(Fullness.none)
    this.#releaseShares()
    const { formerFilters, partitions } = this.#context
    const { states } = destination.context.tables
    const isNew = !states.has(destination.address) && !this.#life.isPartial
    const given = changes.definition ?? (isNew ? this.state.definition : undefined)
    this.#row = withLife({ ...this.#row, ...changes, ...(given && this.#defined(given)) }, this.#life)
    const { definition } = this.state
    this.#deadLettersRefused = definition.kind === 'queue' && deadLettersRefused(definition)
    partitions.follow(destination.address, this, isNew ? 'created' : given ? 'defined' : 'other')
    if (definition.partitions !== undefined && this.state.layoutRevision === undefined)
      this.#row = { ...this.#row, layoutRevision: partitions.revisionOf(destination.address) }
    formerFilters.changed(this)
    if (destination instanceof MessageStream) destination.copies = this.state.copies
    destination.logs[0]!.gaps = this.state.gaps ?? []
    this.#takeShares()
    if (JSON.stringify(definition) !== JSON.stringify(destination.definition)) destination.configure(definition)
    if (JSON.stringify(this.#row) !== JSON.stringify(states.get(destination.address)))
      states.set(destination.address, this.#row)
    const filters = [...filtersOf(destination.address, definition), ...this.bindings.filters.keys()]
    this.#subscribeTo(this.#life.allows('subscribe') ? filters : [])
    this.#publish(true)
    this.checkFull()
    if (this.destination instanceof OutputBuffer) this.destination.announceShares()
  }

  /** The changes of the state that come with a definition. */
  #defined(given: Definition): Partial<DestinationState> {
    const { formerFilters, partitions } = this.#context
    const { address } = this.destination
    const definition = withTopicFields(partitions.withExisting(address, given), partitions.definitionOf(address))
    const filters = filtersOf(address, definition)
    return { definition, formerFilters: formerFilters.after(address, this, filters) }
  }

  /** The definition is deleted first. After a crash, a start deletes what is left. */
  delete(): void {
    this.#setFull(Fullness.none)
    this.#subscribeTo([])
    this.#context.formerFilters.forget(this)
    if (this.destination instanceof OutputBuffer) this.destination.announceShares()
    this.#publish(false)
    this.destination.context.tables.states.delete(this.destination.address)
    this.bindings.clear()
    // Newer rows may have replaced those of its readers.
    if (this.destination instanceof MessageStream && this.#life.allows('change-shared-rows'))
      for (const { key } of this.destination.readers) if (key !== undefined) this.destination.storedChanged(key, true)
    this.destination.delete()
    this.#countBytes()
    this.#releaseShares()
  }

  /** Call it when its bindings have got or lost a filter. */
  followFilter(filter: string): void {
    if (!this.#life.allows('subscribe')) return
    if (this.bindings.filters.has(filter)) this.#subscribe(filter)
    else if (!filtersOf(this.destination.address, this.state.definition).includes(filter)) this.#unsubscribe(filter)
  }

  override deliver(message: Message): boolean {
    const { address } = this.destination
    const { earlyMessages } = this.#context
    const { refusedBy } = message.origin
    if (refusedBy.length > 0 && refusedBy.includes(address)) return this.#refuse(message)
    if (this.destination.ignores(message) || message.origin.partitioned.includes(address)) return false
    if (this.bindings.isTesting && !this.bindings.takes(message)) return false
    if (this.#hasRival && isSentToOthers(message) && this.#context.directory.isTakenElsewhere(address)) return false
    if (earlyMessages.has(address) && earlyMessages.add(address, message)) return false
    const isHeld = this.intercept?.(message)
    if (isHeld !== undefined) return isHeld
    const { ledger, store } = this.#context.destinations.queues
    // Other messages were accepted by the node of their publisher, or cannot be refused.
    if (
      this.#isFull || this.destination.isFullFor(message)
        ? message.qos === 0 || message.skipsFullQueues || this.#dropsAsTemporary(message) || this.#dropsMatch(message)
        : message.qos === 0 && store.full
    )
      return this.#refuse(message)
    ledger.copies++
    ledger.delivered++
    const isRecorded = this.destination.append(message)
    this.checkFull()
    return isRecorded
  }

  tick(nowMs: number): void {
    this.destination.tick(nowMs)
    this.#backlog?.update(this.destination.logs)
    this.checkFull()
  }

  checkFull(): void {
    const share = this.#share
    if (share === undefined) return
    this.#countBytes()
    // A full disk refuses all messages, with its own reason.
    const lacksSpace = this.#isShareFull(share) && (this.isTemporary || !this.#context.parts.store.full)
    this.#bytesAtFullShare = lacksSpace ? (this.#bytesAtFullShare ?? this.#countedBytes) : undefined
    if (lacksSpace && !this.#isFull) share.quota.countRefusal(share.owner)
    const { rejects } = this.destination
    if (!this.#takesMessages || !(lacksSpace || this.#backlog?.isFull === true || rejects)) this.#setFull(Fullness.none)
    else if (this.#deadLettersRefused) this.#setFull(Fullness.deadLetters)
    else
      this.#setFull(
        this.isTemporary || (rejects && this.destination instanceof WorkQueue) ? Fullness.limit : Fullness.space,
      )
  }

  /** A message from another queue or a delayed exchange has no publisher who could send it again, so it becomes a dead letter. */
  #refuse(message: Message): false {
    const { destination } = this
    const { ledger } = destination.context.queues
    const { hasDeaths, isOfDelayedExchange, refusedBy } = message.origin
    ledger.copies++
    const isLetter =
      refusedBy.length > 0
        ? this.#deadLettersRefused || hasDeaths || isOfDelayedExchange
        : this.#fullness === Fullness.deadLetters
    if (isLetter && destination instanceof WorkQueue) {
      ledger.delivered++
      this.#refusedLetters ??= new RefusedLetters(destination)
      this.#refusedLetters.add(message)
    } else {
      ledger.lose('queue-full', destination, message)
      destination.countDropped()
    }
    return false
  }

  /** Another node confirms messages until it learns that the queue is full. That can take long, so the excess has a limit. */
  #dropsAsTemporary({ firstNode }: Message): boolean {
    const { used, limit } = this.#context.space
    return this.isTemporary && (firstNode === undefined || used > limit * (1 + temporaryMargin))
  }

  #isShareFull(share: Share): boolean {
    const own = this.jointUse.storedBytes
    if (!(this.#hasOwnShare ? share.isFullFor(own) : share.isFull)) return false
    if (this.#reserveShare?.isFullFor(own) !== false)
      return !(this.#isOfClient && share.admitsSmallQueue(this.#countedBytes))
    share.allowExcess()
    return false
  }

  /** Leaves a margin, because space is freed only at the end of a turn. */
  isSpaceShort(): boolean {
    return this.#context.parts.store.full || this.#share?.hasSpace(this.#countedBytes / 4) === false
  }

  /** A full compacted stream takes tombstones, because they make space in it. */
  #takesAsTombstones(batch: readonly Message[]): boolean {
    const { definition } = this.state
    if (definition.kind !== 'stream' || !definition.compact || !batch.every(isTombstone)) return false
    const bytes = batch.reduce((sum, message) => sum + sizeOf(message), this.#countedBytes)
    return bytes <= (this.#bytesAtFullShare ?? Infinity) * (1 + tombstoneMargin)
  }

  /** A subscriber must not stop the publishers of a topic, so its destination refuses only its own address. */
  #dropsMatch(message: Message): boolean {
    const { topic } = message
    if (this.bindings.selects(message) && (isRefusable(topic) || !this.bindings.isOwn(topic)))
      return !isRefusable(topic)
    // Only an operator can have given a filter to a Kafka topic.
    if (this.state.definition.partitions !== undefined) return false
    return this.#isOfClient && topic.name !== topicOfAddress(this.destination.address)
  }

  #publish(exists: boolean): void {
    const { directory } = this.#context
    const { address } = this.destination
    if (this.isTemporary) directory.temporary.publish(address, exists ? this.state.definition : undefined)
    else directory.publish(address, exists ? this : undefined)
  }

  #connectStream(stream: MessageStream): void {
    stream.storedChanged = (key, isStored) =>
      this.#context.knownReaders.record(key, isStored ? this.state.id : undefined)
    stream.trimmedTo = this.state.trimmedTo ?? 0
    stream.isSpaceShort = () => this.isSpaceShort()
    stream.saveTrimmed = (trimmedTo) => {
      if (trimmedTo > (this.state.trimmedTo ?? 0)) this.#save({ trimmedTo })
    }
  }

  /** For changes that need nothing else of `update`. */
  #save(changes: Pick<DestinationState, 'trimmedTo' | 'unusedMs'>): void {
    this.#row = { ...this.#row, ...changes }
    this.destination.context.tables.states.set(this.destination.address, this.#row)
  }

  get #takesMessages(): boolean {
    return this.subscriptions.size > 0 && this.#life.allows('take-message')
  }

  #bufferHost(): BufferHost {
    return {
      fullQueues: this.#context.parts.fullQueues,
      isSpaceShort: () => this.isSpaceShort(),
      spareBytes: () => (this.#share === undefined ? Infinity : this.#share.limit - this.#share.used),
      takesMessages: () => this.#takesMessages,
      publishShare: (status, isValid) => this.#context.directory.publishShare(status, isValid),
    }
  }

  #countBytes(): void {
    const more = this.#stored.bytes - this.#countedBytes
    const { store } = this.#context.destinations.queues
    this.#countedBytes += more
    this.jointUse.storedBytes += more
    this.#share!.add(more)
    this.#reserveShare?.add(more)
    this.#context.space.holders.add(this.#share!.owner, this.#holder, more)
    if (!store.hasDisk) this.#context.parts.sessions.queued.bytes += more
  }

  #takeShares(): void {
    const { space, clientDestinations } = this.#context
    this.destination.shareOwner = this.shareOwner
    const { origin, definition } = this.state
    this.#hasOwnShare = origin === 'client' && (definition.kind === 'queue' || declarationOf(definition) !== undefined)
    this.#share = space.take(this.shareOwner, this.#countedBytes, this.#holder)
    this.jointUse.storedBytes += this.#countedBytes
    if (this.isTemporary) this.#reserveShare = space.reserve?.take(this.shareOwner, this.#countedBytes)
    this.#isOfClient = this.state.origin === 'client'
    const owner = this.#isOfClient ? this.shareOwner : undefined
    if (this.destination instanceof WorkQueue)
      this.#backlog = new BacklogCharge(this.destination.context.backlogMemory, owner, this.#holder)
    if (!this.#isOfClient) return
    clientDestinations.counts.take(this.shareOwner, this.isTemporary, 1, this.#holder)
    if (this.state.lastMove !== undefined) clientDestinations.movedHere++
    if (this.destination instanceof WorkQueue) this.destination.dispatcher.chargeTo(this.shareOwner)
  }

  #releaseShares(): void {
    if (this.#share === undefined) return
    const { space, clientDestinations } = this.#context
    space.release(this.#share.owner, this.#countedBytes, this.#holder)
    this.jointUse.storedBytes -= this.#countedBytes
    this.#reserveShare?.quota.release(this.#share.owner, this.#countedBytes)
    if (this.#isOfClient) clientDestinations.counts.release(this.#share.owner, this.isTemporary, 1, this.#holder)
    if (this.#isOfClient && this.state.lastMove !== undefined) clientDestinations.movedHere--
    if (this.destination instanceof WorkQueue) this.destination.dispatcher.chargeTo(undefined)
    this.#backlog?.release()
    this.#share = this.#reserveShare = this.#backlog = undefined
  }

  #setFull(fullness: number): void {
    if (fullness === this.#fullness) return
    this.#fullness = fullness
    this.#isFull = fullness !== Fullness.none
    const { address, definition } = this.destination
    if (definition.partitions !== undefined) {
      const own = partitionTopic(address)
      return this.#context.directory.publishFull(own, own, fullness)
    }
    const topic = topicOfAddress(address)
    // An announcement in the directory would outlast the queue if this node dies.
    if (this.isTemporary) return this.#context.bindings.publishFull(topic, fullness)
    const filters =
      definition.kind === 'buffer' ? definition.filters : [(this.#isOfClient ? undefined : definition.filter) ?? topic]
    for (const filter of filters) this.#context.directory.publishFull(topic, filter, fullness)
  }

  #subscribeTo(filters: readonly string[]): void {
    const wanted = new Set(filters)
    for (const filter of wanted) this.#subscribe(filter)
    for (const filter of this.subscriptions) if (!wanted.has(filter)) this.#unsubscribe(filter)
  }

  #subscribe(filter: string): void {
    if (this.subscriptions.has(filter)) return
    this.subscriptions.add(filter)
    this.#context.parts.tree.subscribe(this, parseFilter(filter), grant)
  }

  #unsubscribe(filter: string): void {
    if (this.subscriptions.delete(filter)) this.#context.parts.tree.unsubscribe(this, parseFilter(filter))
  }
}

/** Whether this node forwards the message. Some topics that begin with `$` stay on their node. */
function isSentToOthers({ firstNode, topic }: Message): boolean {
  return firstNode === undefined && /^(?!\$)|^\$(queue|stream|amqp)\//.test(topic.name.slice(topic.tenantPrefix.length))
}
