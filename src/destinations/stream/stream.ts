import type { Message } from '../../base/message/message.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { type AddedProperties, propertyName } from '../../base/message/added-properties.ts'
import { type Attachment, type AttachRequest, type Consumer, Detached, type StreamStart } from '../consumer.ts'
import type { StreamDefinition } from '../definition.ts'
import type { Dispatcher } from '../dispatch/dispatcher.ts'
import { ArrivalTimes } from '../log/arrival-times.ts'
import { KeyCompaction } from '../log/key-compaction.ts'
import { type MessageLog, sizeOf } from '../log/message-log.ts'
import { ProducerSequences } from '../log/producer-sequences.ts'
import { segmentBytes, segmentOffsets } from '../log/segment-content.ts'
import { keyFunction, type KeyOf } from '../message-key.ts'
import { Destination, type DestinationContext } from '../destination.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { storedUnusedMs } from '../unused-time.ts'
import type { OffsetCommit, PartCopies, StoredOffset } from '../tables.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import { offsetSize } from '../../sessions/session-size.ts'
import type { RecoveredSession } from '../../store/port.ts'
import { anonymous, type Quota, type Quotas } from '../../base/quotas/quotas.ts'
import { namedHolder } from '../../base/quotas/holder-uses.ts'
import { partitionIndex } from '../address.ts'
import { isKafkaTopic } from '../kafka-topic.ts'
import { isTombstone } from '../../payloads/formats/kafka-record.ts'
import { MiB } from '../../base/util/units.ts'
import { sizeOfCommit } from './pending-offsets.ts'
import { FetchPositions } from './fetch-positions.ts'
import type { GroupStarts } from './group-starts.ts'
import { StreamReader } from './reader.ts'
import { offsetOf } from './start.ts'
import { StreamTransactions } from './transactions.ts'
import { remedies } from '../../base/message/remedies.ts'

const offsetName = propertyName('stream-offset')
const partitionName = propertyName('stream-partition')
/** In microseconds, as in EMQX. */
const timeName = propertyName('ts')

/** Consumer groups and readers with a persistent session, in one stream. */
const maxStoredOffsets = 10_000
/** Kafka removes only whole segments, so by default a partition can exceed `retention.bytes` by this size. */
const burstBytes = 1024 * MiB
const nothingCopied = { messages: 0, bytes: 0 } as const

/** Connects the streams with the groups of the Kafka listener, which replaces these functions. */
export interface KafkaGroups {
  /** Kafka clients read with their own offsets, so no dispatcher knows them. */
  members: (address: string, group: string) => number
  areKnown: () => boolean
  /** The position of a group was created, reset or deleted. */
  changed: (stream: MessageStream, group: string) => void
}

export interface StreamContext extends DestinationContext {
  readonly limits: { readonly unusedSeconds: number }
  readonly quotas: Quotas
  readonly groupStarts: GroupStarts
  readonly kafkaGroups: KafkaGroups
  /** Counts the memory of stored offsets. */
  readonly sessionQuota: Quota
}

/** `$stream/NAME`: messages stay until they are too old or too many, and each reader has its own position. */
export class MessageStream extends Destination<StreamDefinition> {
  readonly syncsForReaders = true
  readonly tailLimit = { offsets: segmentOffsets, bytes: segmentBytes }
  readonly log: MessageLog
  readonly arrivals: ArrivalTimes
  override readonly producers: ProducerSequences
  override readonly transactions: StreamTransactions
  readonly readers = new Set<StreamReader>()
  keyOf!: KeyOf
  /** Its index. Undefined: the stream has only one. */
  partition: number | undefined = undefined
  /** For a compacted stream: retention or a user has deleted the messages before this offset. Later gaps come from compaction. */
  trimmedTo = this.host.state.trimmedTo ?? 0
  /** A Kafka client has read it since the start or move. */
  isFetched = false
  /** Readers whose offset is stored, by the key of the row. */
  readonly #stored = new Map<string, StreamReader>()
  /** The end of its log when this node started, or last got a link to another one. */
  #linkedEnd: number
  readonly #fetches = new FetchPositions()
  readonly #groupPrefix = `${this.address}/group/`
  readonly #context: StreamContext
  readonly #offsets: Quota
  readonly #maintain: () => void
  #compaction: KeyCompaction | undefined = undefined
  /** When the oldest message is too old, in the store's time. */
  #trimDueMs = 0

  constructor(
    host: HostedDestination,
    definition: StreamDefinition,
    context: StreamContext,
    sessions: readonly RecoveredSession[],
  ) {
    super(host, definition, context)
    this.#context = context
    this.#offsets = context.quotas.unlisted(`the ${maxStoredOffsets} offsets of a stream`, () => maxStoredOffsets)
    this.log = this.addLog(sessions)
    this.arrivals = new ArrivalTimes(this.address, this.log, context)
    this.producers = new ProducerSequences(this.address, context)
    this.transactions = new StreamTransactions(this, context)
    this.#maintain = context.tasks.create(() => {
      const isCompacting = this.#compaction?.step(this.arrivals.nowMs) === true
      if (this.#applyRetention() || isCompacting) this.#maintain()
    })
    this.configure(definition)
    this.#linkedEnd = this.log.end
  }

  /** A consumer is attached, or may come back to its stored offset. */
  override get isRead(): boolean {
    for (const { group, dispatcher } of this.readers)
      if (group === undefined || dispatcher.members.all.length > 0) return true
    return false
  }

  /** Raises its limits until all copies of earlier parts are gone, so that these displace no other message. */
  get copied(): Pick<PartCopies, 'messages' | 'bytes'> {
    const { copies } = this.host.state
    return copies !== undefined && this.log.seek(0) < copies.end ? copies : nothingCopied
  }

  get rejects(): boolean {
    const { keepsKeys = false, maxBytes = Infinity } = this.definition
    return keepsKeys && this.log.bytes >= maxBytes && this.log.bytes >= maxBytes + this.copied.bytes
  }

  get dispatchers(): readonly Dispatcher[] {
    return Array.from(this.readers, ({ dispatcher }) => dispatcher)
  }

  configure(definition: StreamDefinition): void {
    const { key, compact, compactAfterSeconds } = (this.definition = definition)
    const index = partitionIndex(this.address)
    this.partition = index > 0 || (definition.partitions ?? 1) > 1 ? index : undefined
    for (const { group } of this.readers)
      if (group !== undefined) this.#context.groupStarts.begin(this, group, 'earliest')
    this.keyOf = keyFunction(key)
    this.#compaction?.forgetKeys()
    this.#compaction = compact ? new KeyCompaction(this.log, this, compactAfterSeconds * 1000) : undefined
    this.#trimDueMs = 0
    if (this.#takesBursts && this.log.messages > 0) this.#fetches.awaitConsumers(this.context.clock.now())
    this.#maintain()
  }

  /** A full compacted stream takes tombstones, because they make space in it. */
  takesAsTombstones(batch: readonly Message[]): boolean {
    if (!this.definition.compact || !batch.every(isTombstone)) return false
    return this.host.shares.admitsTombstones(batch.reduce((sum, message) => sum + sizeOf(message), 0))
  }

  linked(): void {
    this.#linkedEnd = this.log.end
  }

  /** A Kafka consumer asks for the messages from this offset on. */
  fetched(consumer: object, offset: number): void {
    if (this.#takesBursts) this.#fetches.fetched(consumer, offset, this.context.clock.now())
  }

  append(message: Message): boolean {
    return this.log.append(message, this.arrivals.next())
  }

  attach(consumer: Consumer, request: AttachRequest): readonly [Attachment, number] {
    const { group, start = 'latest', owner = anonymous } = request
    const { groupStarts } = this.#context
    const reader =
      group === undefined
        ? this.#readerOf(request)
        : (this.group(group) ?? this.seekGroup(group, groupStarts.startIn(this, group, start), owner))
    reader.usedMs = this.context.clock.now()
    if (group === undefined) return [reader.attachAlone(consumer, request), reader.offset]
    return [reader.dispatcher.attach(consumer, request), reader.offset]
  }

  /** Removes the messages before an offset. May wait for the disk. @returns their number */
  trim(end: number): number {
    this.#trimmed(Math.min(end, this.log.end))
    return this.log.removeBefore(end)
  }

  /** The offset of a place in the stream. May wait for the disk. */
  offsetOf(start: StreamStart): number {
    return offsetOf(this, start)
  }

  /** The key under which the offset of a consumer is stored. Undefined: it ends with the consumer. */
  offsetKeyOf({ group, client, keepSeconds }: AttachRequest): string | undefined {
    if (group !== undefined) return this.#groupPrefix + group
    return keepSeconds === undefined ? undefined : `${this.address}/client/${client}`
  }

  /** Whether a group without an offset here must read all of it, because the partition is newer than the group. */
  isAllNewFor(group: string): boolean {
    return this.partition !== undefined && this.#context.groupStarts.readsAll(this.address, group)
  }

  groupKeyOf(name: string): string {
    return this.#groupPrefix + name
  }

  storedReader(key: string | undefined): StreamReader | undefined {
    return key === undefined ? undefined : this.#stored.get(key)
  }

  group(name: string): StreamReader | undefined {
    return this.#stored.get(this.#groupPrefix + name)
  }

  /**
   * Moves a consumer group, or creates it.
   * @param owner of the client that creates it
   * @throws MqttError when there are too many
   */
  seekGroup(name: string, start: StreamStart, owner?: string): StreamReader {
    const reader = this.placeGroup(name, start, owner)
    reader.copyId = undefined
    this.#context.kafkaGroups.changed(this, name)
    return reader
  }

  /** As `seekGroup`, for a position that other nodes must not learn, because the caller moves it again. */
  placeGroup(name: string, start: StreamStart, owner?: string): StreamReader {
    const reader = this.group(name) ?? this.#newReader(this.#groupPrefix + name, 0, owner)
    reader.seek(this.offsetOf(start))
    // The higher epoch makes Kafka members join again and read this offset, instead of overwriting it.
    // The epoch of members without a commit is not stored, but it is the time of their first join in microseconds.
    const epoch = Math.max((reader.commit?.epoch ?? 0) + 1, 1000 * Math.floor(this.context.clock.wall() + 1))
    if (reader.commit ?? this.isFetched) this.setCommit(reader, { epoch, metadata: '' })
    this.#context.groupStarts.begin(this, name, start)
    return reader
  }

  /** With those of Kafka clients. */
  membersOf({ group = '', commit, dispatcher }: StreamReader): number {
    return dispatcher.members.all.length + (commit ? this.#context.kafkaGroups.members(this.address, group) : 0)
  }

  /** Counts the memory of the metadata and of the pending offsets. */
  setCommit(reader: StreamReader, commit: OffsetCommit | undefined): void {
    const { sessionQuota } = this.#context
    const { owner = this.address } = reader
    if (commit) sessionQuota.take(owner, sizeOfCommit(commit))
    if (reader.commit) sessionQuota.release(owner, sizeOfCommit(reader.commit))
    reader.commit = commit
  }

  /** Deletes a position. Consumers that it still has attach again. */
  removeReader(reader: StreamReader, why: Detached = Detached.interrupted): void {
    if (!this.readers.delete(reader)) return
    reader.detachDisplaced(why)
    reader.dispatcher.stop(why)
    reader.dispatcher.chargeTo(undefined)
    const { key, owner = this.address } = reader
    if (key === undefined) return
    this.#stored.delete(key)
    this.setCommit(reader, undefined)
    if (why !== Detached.deleted) this.host.context.knownReaders.record(key, undefined)
    if (why !== Detached.deleted && reader.group !== undefined) this.#context.groupStarts.end(this, reader.group)
    if (why !== Detached.deleted && reader.group === undefined)
      this.#context.groupStarts.setSession(key, reader.creationId, undefined)
    this.context.tables.offsets.delete(key)
    this.#offsets.release(owner, 1)
    this.#context.sessionQuota.release(owner, offsetSize + key.length, this.#holderOf(key))
    if (why !== Detached.deleted && reader.group !== undefined) this.#context.kafkaGroups.changed(this, reader.group)
  }

  /** Adds a stored position, also above the limits. */
  restoreReader(key: string, stored: StoredOffset): StreamReader {
    const { offset, keepSeconds, birth: creationId, owner, commit, copyId } = stored
    const reader = this.#addReader(key, Math.min(offset, this.log.end), owner)
    reader.keepSeconds = keepSeconds
    reader.creationId = creationId
    reader.copyId = copyId
    reader.unusedMs = stored.unusedMs
    reader.usedMs -= stored.unusedMs ?? 0
    this.setCommit(reader, commit)
    return reader
  }

  override adoptProgress(offsets: Iterable<readonly [string, StoredOffset]>): void {
    for (const [key, stored] of offsets) this.restoreReader(key, stored)
  }

  addProperties(offset: number, atMs: number): AddedProperties {
    const added = this.context.properties.add(offsetName, offset).add(timeName, atMs * 1000)
    return this.partition === undefined ? added : added.add(partitionName, this.partition)
  }

  readable(): void {
    this.transactions.synced()
    this.#maintain()
    for (const { dispatcher } of this.readers) if (dispatcher.members.all.length > 0) dispatcher.wake()
    this.outputs.readable()
  }

  tick(nowMs: number): void {
    for (const reader of this.readers) {
      reader.dispatcher.tick(nowMs)
      reader.save()
      const mayBeUsed = reader.commit !== undefined && !this.#context.kafkaGroups.areKnown()
      const keepSeconds = this.#keepSeconds(reader)
      if (reader.dispatcher.members.all.length > 0 || reader.commit?.transactions?.pending.length) reader.usedMs = nowMs
      // While a node is unreachable, as in each rolling restart, the time stands still.
      else if (mayBeUsed) reader.usedMs = Math.max(reader.usedMs, nowMs - (reader.unusedMs ?? 0))
      else if (nowMs >= reader.usedMs + keepSeconds * 1000) this.removeReader(reader)
      if (reader.group !== undefined) reader.unusedMs = storedUnusedMs(nowMs - reader.usedMs, keepSeconds)
    }
    this.#saveTrimmed()
    this.arrivals.check()
    this.producers.expire(nowMs)
    this.transactions.tick(nowMs, this.#compaction?.lastMarker?.offset ?? 0)
    const dueMs = Math.min(this.#trimDueMs, this.#compaction?.dueMs ?? Infinity)
    const hasBurst = this.#takesBursts && this.log.bytes > this.definition.maxBytes!
    if (hasBurst || (this.log.messages > 0 && this.arrivals.nowMs >= dueMs)) this.#maintain()
  }

  override flush(): void {
    this.#saveTrimmed()
    super.flush()
    for (const reader of this.#stored.values()) reader.save()
  }

  override delete(): void {
    const { life, state, context } = this.host
    // Newer rows may have replaced those of its readers.
    if (life.allows('change-shared-rows'))
      for (const { key } of this.readers) if (key !== undefined) context.knownReaders.record(key, state.id)
    for (const reader of this.readers) this.removeReader(reader, Detached.deleted)
    this.#compaction?.forgetKeys()
    this.trimmedTo = 0
    super.delete()
    this.arrivals.delete()
    this.producers.expire(Infinity)
    this.transactions.delete()
  }

  /** Whether `maxBytes` is the `retention.bytes` of a Kafka topic, which waits for live consumers. */
  get #takesBursts(): boolean {
    const { definition } = this
    return definition.maxBytes !== undefined && !definition.keepsKeys && isKafkaTopic(definition)
  }

  /** From this offset on, messages may exceed `maxBytes` by `burstBytes`, because a live consumer still needs them. */
  #neededFrom(): number {
    // A consumer that is stuck must not stop the producers.
    if (!this.#takesBursts || this.host.shares.isSpaceShort()) return Infinity
    const { outputs } = this
    let lowest = this.#fetches.lowest(this.context.clock.now())
    // After a rebalance, a Kafka group returns to its committed offset.
    for (const reader of this.readers) if (reader.offset < lowest && this.membersOf(reader) > 0) lowest = reader.offset
    for (const { offset, isPaused } of outputs.names.map((name) => outputs.of(name)))
      if (!isPaused) lowest = Math.min(lowest, offset)
    return lowest
  }

  #saveTrimmed(): void {
    if (this.trimmedTo > (this.host.state.trimmedTo ?? 0)) this.host.save({ trimmedTo: this.trimmedTo })
  }

  #trimmed(end: number): void {
    if (this.definition.compact) this.trimmedTo = Math.max(this.trimmedTo, end)
  }

  /** How long a position without a consumer is kept. */
  #keepSeconds({ group, owner, keepSeconds = 0 }: StreamReader): number {
    if (group === undefined) return keepSeconds
    return owner === undefined ? Infinity : this.#context.limits.unusedSeconds || Infinity
  }

  #readerOf(request: AttachRequest): StreamReader {
    const { owner = anonymous, start = 'latest', resets, keepSeconds, birth: creationId, isFinite } = request
    const key = this.offsetKeyOf(request)
    const known = this.storedReader(key)
    const { groupStarts } = this.#context
    let offset = known === undefined || resets === true ? this.offsetOf(start) : known.offset
    if (request.includesLast === true && start === 'latest')
      offset = this.log.seek(Math.max(0, this.log.committed.hidden.skip(offset - 1, -1)))
    // Clocks can be set, so the time skips only messages that were here before this node was reachable again.
    if (key !== undefined && known === undefined && resets !== true && start === 'earliest')
      offset = Math.max(offset, Math.min(this.offsetOf(groupStarts.sessionStart(key, creationId)), this.#linkedEnd))
    const reader = known ?? this.#newReader(key, offset, owner)
    if (key !== undefined && resets === true)
      groupStarts.setSession(key, creationId, this.partition === undefined ? undefined : start)
    reader.seek(offset)
    reader.keepSeconds = keepSeconds
    if (isFinite === true) reader.end = this.log.committed.end
    return reader
  }

  /** @param key undefined: the offset is not stored */
  #newReader(key: string | undefined, offset: number, owner: string | undefined): StreamReader {
    const why = key === undefined ? undefined : this.#offsetRefusal(key, owner)
    if (why !== undefined)
      throw new MqttError(Reason.quotaExceeded, 'MQTT-3.9.3', why, { remedy: remedies.storedOffsets })
    return this.#addReader(key, offset, owner)
  }

  #offsetRefusal(key: string, owner: string | undefined): string | undefined {
    if (this.#stored.size >= maxStoredOffsets) return `a stream stores ${maxStoredOffsets} offsets at most`
    if (owner === undefined) return undefined
    const { sessionQuota } = this.#context
    const bytes = offsetSize + key.length
    // A group is a new stored item, whereas any other offset belongs to a session that exists.
    const isOfGroup = key.startsWith(this.#groupPrefix)
    return (
      this.#offsets.refusal(owner) ??
      (isOfGroup ? sessionQuota.refuse(owner, bytes) : sessionQuota.refuseGrowth(owner, bytes, 0))
    )
  }

  /** Undefined: the offset belongs to a session. */
  #holderOf(key: string): string | undefined {
    return key.startsWith(this.#groupPrefix)
      ? namedHolder('consumer group', key.slice(this.#groupPrefix.length))
      : undefined
  }

  #addReader(key: string | undefined, offset: number, owner: string | undefined): StreamReader {
    const group = key?.startsWith(this.#groupPrefix) ? key.slice(this.#groupPrefix.length) : undefined
    const reader = new StreamReader(this, group, offset)
    this.readers.add(reader)
    reader.dispatcher.chargeTo(owner)
    if (key === undefined) return reader
    reader.key = key
    reader.owner = owner
    this.#stored.set(key, reader)
    this.host.context.knownReaders.record(key, this.host.state.id)
    this.#offsets.take(owner ?? this.address, 1)
    this.#context.sessionQuota.take(owner ?? this.address, offsetSize + key.length, this.#holderOf(key))
    return reader
  }

  /** Removes the oldest messages while a limit is exceeded. True: there is more to do. */
  #applyRetention(): boolean {
    if (this.definition.keepsKeys) {
      this.#trimDueMs = Infinity
      return false
    }
    const { log, arrivals, copied, definition } = this
    const { maxAgeSeconds = Infinity } = definition
    const maxMessages = (definition.maxMessages ?? Infinity) + copied.messages
    const maxBytes = (definition.maxBytes ?? Infinity) + copied.bytes
    const { nowMs } = arrivals
    const oldMs = nowMs - maxAgeSeconds * 1000
    const neededFrom = log.bytes > maxBytes ? this.#neededFrom() : Infinity
    /** The size above which the messages before an offset are removed. */
    const maxBytesBefore = (end: number): number => (end > neededFrom ? maxBytes + burstBytes : maxBytes)
    let offset = 0
    const isTooLarge = (): boolean =>
      log.messages > maxMessages || (log.bytes > maxBytes && log.bytes > maxBytesBefore(log.seek(offset) + 1))
    const isDue = (): boolean => log.messages > 0 && (isTooLarge() || nowMs >= this.#trimDueMs)
    let removedTo = 0
    let steps = 0
    for (; steps < stepsPerRun && isDue(); steps++) {
      const segment = log.segmentAt((offset = log.seek(offset)))
      if (segment !== undefined) {
        const { messages, bytes, end } = segment.summary
        const isOld = arrivals.lastStoreMs(segment.summary) <= oldMs
        if (isOld || log.messages - messages >= maxMessages || log.bytes - bytes >= maxBytesBefore(end)) {
          log.removeSegment(segment)
          removedTo = end
          continue
        }
      }
      const entry = log.read(offset)
      if (entry === undefined) break
      const arrivedMs = arrivals.storeMs(offset, entry.atMs)
      if (isTooLarge() || arrivedMs <= oldMs) {
        log.remove(offset, sizeOf(entry.message))
        removedTo = offset + 1
      } else this.#trimDueMs = arrivedMs + maxAgeSeconds * 1000
    }
    this.#trimmed(removedTo)
    if (removedTo > 0) for (const reader of this.readers) reader.removedBefore(removedTo)
    if (removedTo > 0) this.#moveOutputs(removedTo)
    return steps === stepsPerRun || copied !== this.copied
  }

  /** They count the offsets that they pass as dropped messages, so they are first moved over the gaps. */
  #moveOutputs(end: number): void {
    const { outputs } = this
    const { hidden } = this.log.committed
    for (const [from, to] of this.log.gaps) {
      if (to > end) break
      outputs.removedBefore(from, hidden)
      for (const name of outputs.names) if (outputs.of(name).offset < to) outputs.update(name, { offset: to })
    }
    outputs.removedBefore(end, hidden)
  }
}
