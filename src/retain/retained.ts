import type { Message } from '../base/message/message.ts'
import { isNewer, type Stamp } from '../base/message/stamp.ts'
import { hiddenPrefixLength } from '../base/message/tenant-name.ts'
import type { TopicFilter } from '../base/message/topic.ts'
import { ExpiryHeap } from './expiry.ts'
import { OrderedItems, type ItemPosition } from '../base/util/ordered-items.ts'
import {
  MessagePacker,
  type PackedRetained,
  restoredTime,
  type SetTime,
  stampBytes,
} from '../store/records/packed-message.ts'
import { publisherOf } from '../store/records/records.ts'
import { anonymous, type Quotas } from '../base/quotas/quotas.ts'
import { defaultOwner, publishingOwner, relayedOwner, tenantNameOf } from './owners.ts'
import { FilterScan } from './scan.ts'
import { minGapNames, SearchGaps, SearchProgress } from './search-gaps.ts'
import { SetTimes } from './set-times.ts'
import type { HashKey } from '../routing/path.ts'
import { noVolume, type RetainedVolume } from './publisher-volumes.ts'
import {
  demandOf,
  exceeded,
  growthOf,
  type RetainedDemand,
  type RetainedLimits,
  type RetainedRefusal,
  type RetainedShareRefusal,
  RetainedShares,
} from './shares.ts'
import { Tombstone, Tombstones } from './tombstones.ts'
import { ownText } from '../base/message/own-text.ts'

/** A message stays the same object when it is replaced. */
export type RetainedEntry = PackedRetained | Tombstone

/** Is notified of changes to messages and tombstones that have a stamp. */
export interface RetainedWatcher {
  added(entry: RetainedEntry, stamp: Stamp): void
  removed(entry: RetainedEntry, stamp: Stamp): void
  replaced(entry: PackedRetained, before: Stamp, stamp: Stamp): void
}

/** More than packing adds to a message: its fixed parts and the session key of its publisher. */
const maxPackingBytes = 70_000

/** When there are more, some are dropped. */
const defaultMaxTombstones = 1_000_000

/**
 * After so many names without a match, the next candidate is computed, which costs more than looking at the next name.
 */
const maxConsecutiveMisses = 8

/**
 * The retained message of each topic (MQTT 5.0, 3.3.1.3), ordered by name. Messages are stored packed.
 *
 *   a/1/temp   a/2/temp   a/2/vibration   b …       `a/#` matches one range; `a/+/temp` skips names (`FilterScan`)
 *
 * An iteration only remembers a name. So it can continue after any change, and can be abandoned without cleanup. A trie
 * would not allow that.
 *
 * In a cluster, each change has a stamp, and the newest change of a topic wins: call `admits` before a change. A topic
 * that was cleared keeps the stamp in a tombstone, so that an older message that arrives late is not stored again.
 */
export class RetainedStore {
  readonly #messages = new OrderedItems<PackedRetained>()
  readonly #expiry = new ExpiryHeap<PackedRetained>()
  readonly #packer = new MessagePacker()
  readonly #limits: RetainedLimits
  readonly #tombstones = new Tombstones()
  readonly #maxTombstones: number
  #watcher: RetainedWatcher | undefined = undefined
  /** Tombstones that were dropped because there were too many. */
  droppedTombstones = 0
  /** Is called when a topic is cleared, on this node or another one. */
  onCleared: ((name: string) => void) | undefined = undefined
  /** Volume of each tenant that has retained messages, by topic prefix. */
  readonly #volumes = new Map<string, RetainedVolume>()
  /** Volume of the broker's `$SYS` topics, which do not count for the limits. */
  readonly #sysVolume: RetainedVolume = { ...noVolume }
  readonly #setTimes = new SetTimes()
  readonly #searchGaps = new SearchGaps()
  #shares: RetainedShares | undefined = undefined
  readonly #verifiesUsers = (): boolean => this.#shares?.quotas.verifiesUsers() === true
  /** Sum of `bytes` of all messages. */
  bytes = 0
  /** Grows with each message that is set. */
  lastSerial = 0

  constructor(limits: RetainedLimits, tombstones = defaultMaxTombstones) {
    this.#limits = limits
    this.#maxTombstones = tombstones
  }

  /** Gives each owner a share of the limits. Call it before the first message. */
  share(
    quotas: Quotas,
    limits: { readonly retainedMessages: number; readonly retainedBytes: number },
    hashKey: HashKey,
  ): void {
    this.#shares = new RetainedShares(quotas, limits, hashKey)
  }

  /** See `RetainedShares.openReserve`. */
  openReserve(): void {
    this.#shares?.openReserve()
  }

  /**
   * Why the share of an owner or a client has no space for a message, although the limits have. Undefined: it has.
   * @param ofTenant limits of the tenant
   */
  shareRefusal(
    message: Message,
    owner = publishingOwner(message),
    isCounted = true,
    ofTenant?: RetainedLimits,
  ): string | undefined {
    const shares = this.#shares
    if (shares === undefined || owner === undefined || message.payloadLength === 0) return undefined
    const { name } = message.topic
    // Most messages need not be packed and looked up for this.
    const most = { owner, publisher: publisherOf(message), isNew: true, moreBytes: 2 * message.bytes + maxPackingBytes }
    if ((shares.refusal(most) ?? this.#refusalInTenant(name, most, ofTenant)) === undefined) return undefined
    const packed = this.#packer.pack(message)
    const kept = this.#messages.find(name)
    if (this.#refusal(packed, kept) !== undefined) return undefined
    const demand = demandOf(packed, kept, owner, this.#missingStampBytes(packed))
    const refusal = shares.refusal(demand)
    if (refusal !== undefined && isCounted) shares[refusal.limit].countRefusal(owner)
    if (refusal !== undefined || this.#refusal(packed, kept, ofTenant) !== undefined) return refusal?.why
    return this.#refusalInTenant(name, demand, ofTenant)?.why
  }

  /**
   * As `refusal`, before the message is routed. Most messages need not be packed and looked up for this.
   * @param isCounted a refusal counts for the alarm of its limit
   */
  limitRefusal(message: Message, isCounted: boolean, quota?: RetainedLimits): RetainedRefusal | undefined {
    if (message.payloadLength === 0) return undefined
    const { name } = message.topic
    const mostBytes = 2 * message.bytes + maxPackingBytes
    const { messages, bytes } = quota === undefined ? noVolume : this.volume(tenantPrefixOf(name))
    const nearLimit =
      exceeded(this.size, this.bytes, true, mostBytes, this.#limits) ??
      (quota && exceeded(messages, bytes, true, mostBytes, quota))
    if (nearLimit === undefined) return undefined
    const packed = this.#packer.pack(message)
    const owner = this.#limitedOwner(message)
    const refusal = this.#refusal(packed, this.#messages.find(name), quota, owner, this.#missingStampBytes(packed))
    if (isCounted && refusal?.isQuota === false && owner !== undefined)
      this.#shares?.[refusal.limit].countRefusal(owner)
    return refusal
  }

  /** In a cluster, a message gets its stamp only when it is routed. */
  #missingStampBytes({ stampNode }: PackedRetained): number {
    return this.#watcher !== undefined && stampNode === undefined ? stampBytes : 0
  }

  #refusalInTenant(name: string, demand: RetainedDemand, limits?: RetainedLimits): RetainedShareRefusal | undefined {
    if (limits === undefined || (limits.messages === Infinity && limits.bytes === Infinity)) return undefined
    return this.#shares?.refusalInTenant(demand, tenantNameOf(name) ?? '', limits, this.volume(tenantPrefixOf(name)))
  }

  /** Notifies `watcher` of everything that has a stamp, and then of all changes. */
  watch(watcher: RetainedWatcher): void {
    this.#watcher = watcher
    for (const kept of this.#messages.all()) this.#notify(kept, undefined, kept.stamp)
    for (const tombstone of this.#tombstones.all()) watcher.added(tombstone, tombstone.stamp)
  }

  /** All messages, ordered by name. Do not change the store during the iteration. */
  *all(): Generator<Message, void, void> {
    for (const kept of this.#messages.all()) yield this.#packer.unpack(kept)
  }

  /** Sets the stamp of all messages that have none and whose topic the cluster replicates. Call it before `watch`. */
  stampMissing(stamp: Stamp, isShared: (name: string) => boolean): void {
    for (const kept of this.#messages.all()) {
      if (kept.stampNode !== undefined || !isShared(kept.name)) continue
      this.#packer.addStamp(kept, stamp)
      this.#shares?.resize(kept, stampBytes)
      this.#count(kept.name, 0, stampBytes)
    }
  }

  /**
   * Topics of all messages and tombstones that are stored on disk. Topics that change during the iteration may be
   * missing.
   */
  *persistentTopics(): Generator<string, void, void> {
    const position: ItemPosition = { version: -1, leaf: 0, index: 0 }
    let kept = this.#messages.seek(position, '')
    for (; kept !== undefined; kept = this.#messages.after(position, kept.name)) if (kept.isPersistent) yield kept.name
    for (let batch = this.#tombstones.after('', 100); batch.length > 0;) {
      for (const { name } of batch) yield name
      batch = this.#tombstones.after(batch.at(-1)!.name, 100)
    }
  }

  get tombstones(): number {
    return this.#tombstones.size
  }

  /** Number of messages, including expired ones that are not removed yet. */
  get size(): number {
    return this.#messages.size
  }

  /** `size` without the broker's `$SYS` topics. */
  get userMessages(): number {
    return this.size - this.#sysVolume.messages
  }

  /** Volume of the tenant with this topic prefix. */
  volume(tenantPrefix: string): Readonly<RetainedVolume> {
    return this.#volumes.get(tenantPrefix) ?? noVolume
  }

  /** Topic prefixes of all tenants that have retained messages. */
  tenantPrefixes(): Iterable<string> {
    return this.#volumes.keys()
  }

  /**
   * Replaces the topic's message; an empty message clears the topic. Returns false, without a change, when a limit
   * would be exceeded. A message that is not larger than the previous one is always accepted, even if a limit was
   * lowered. Sets `Origin.retainedOwner`, for the store and the other nodes.
   * @param quota limits of the tenant
   */
  set(message: Message, quota?: RetainedLimits): boolean {
    if (message.payloadLength === 0) return this.clear(message.topic, message.stamp)
    const packed = this.#packer.pack(message)
    const kept = this.#messages.find(packed.name)
    if (kept !== undefined) message.topic.shareName(kept.name)
    const owner = this.#limitedOwner(message)
    packed.owner = message.origin.retainedOwner
    const refusal = this.#refusal(packed, kept, quota, owner)
    if (refusal === undefined) {
      if (owner !== undefined && owner !== anonymous) message.origin = { ...message.origin, retainedOwner: owner }
      packed.owner = message.origin.retainedOwner
      if (kept !== undefined) this.#packer.recycle(kept.packed)
      this.#store(packed, kept, publisherOf(message), ++this.lastSerial)
    } else if (!refusal.isQuota && owner !== undefined) this.#shares?.[refusal.limit].countRefusal(owner)
    return refusal === undefined
  }

  /** Why `set` would refuse the message; undefined: it would not. */
  refusal(message: Message, quota?: RetainedLimits): RetainedRefusal | undefined {
    return this.#refusal(
      this.#packer.pack(message),
      this.#messages.find(message.topic.name),
      quota,
      this.#limitedOwner(message),
    )
  }

  /**
   * The owner whose share must have space. Undefined for messages of the operator, and for those of other nodes: their node has
   * checked the share, and all nodes must keep the same messages.
   */
  #limitedOwner(message: Message): string | undefined {
    return publishingOwner(message) ?? relayedOwner(message, this.#verifiesUsers)
  }

  #refusal(
    message: PackedRetained,
    kept: PackedRetained | undefined,
    quota?: RetainedLimits,
    owner?: string,
    addedBytes = 0,
  ): RetainedRefusal | undefined {
    const { name } = message
    if (isSysTopic(name)) return undefined
    const isNew = kept === undefined
    const more = growthOf(message, kept, addedBytes)
    if (!isNew && more <= 0) return undefined
    const { messages, bytes } = this.#sysVolume
    const limit = exceeded(this.size - messages, this.bytes - bytes, isNew, more, this.#limits)
    if (limit !== undefined && !this.#fitsReserve(message, kept, owner)) return { limit, isQuota: false }
    const demand = owner === undefined ? undefined : demandOf(message, kept, owner, addedBytes)
    const ofShare = demand && this.#shares?.refusal(demand)
    if (ofShare !== undefined) return { limit: ofShare.limit, isQuota: false }
    if (quota === undefined) return undefined
    const volume = this.volume(tenantPrefixOf(name))
    const ofQuota =
      exceeded(volume.messages, volume.bytes, isNew, more, quota) ??
      (demand && this.#refusalInTenant(name, demand, quota)?.limit)
    return ofQuota && { limit: ofQuota, isQuota: true }
  }

  /** The quotas include the reserve. In it, the shares of owners also apply to the messages of other nodes. */
  #fitsReserve(message: PackedRetained, kept: PackedRetained | undefined, owner = message.owner): boolean {
    const { messages } = this.#limits
    if (this.#shares === undefined || this.#shares.withReserve(messages) === messages) return false
    const demand = demandOf(message, kept, owner ?? defaultOwner(message.name))
    return this.#shares.refusal({ ...demand, publisher: undefined }) === undefined
  }

  /** Restores a message or tombstone that was read from the store, whatever the limits are now. */
  restore(message: PackedRetained): void {
    if (message.isEmpty) return void this.clear(message, message.stamp, anonymous)
    this.#store(message, this.#messages.find(message.name), message.publisher, message.serial)
  }

  /** @param kept the topic's current message */
  #store(
    message: PackedRetained,
    kept: PackedRetained | undefined,
    publisher: string | undefined,
    serial: number,
  ): void {
    const { name, expiresAtMs } = message
    const before = kept?.stamp
    message.owner = this.#shares === undefined || isSysTopic(name) ? undefined : (message.owner ?? defaultOwner(name))
    this.#charge(message, kept, publisher)
    if (this.#tombstones.size > 0) this.removeTombstone(name)
    if (kept === undefined) {
      this.#messages.insert(message)
      this.#searchGaps.inserted(name)
    } else {
      this.#expiry.remove(kept)
      kept.packed = message.packed
      kept.expiresAtMs = expiresAtMs
      kept.stampNode = message.stampNode
    }
    const current = kept ?? message
    current.serial = serial
    if (expiresAtMs !== undefined) this.#expiry.add(current, expiresAtMs)
    this.#notify(current, before, current.stamp)
  }

  /** Counts `message` instead of `kept`, which gets its owner and publisher. */
  #charge(message: PackedRetained, kept: PackedRetained | undefined, publisher: string | undefined): void {
    const more = kept === undefined ? message.bytes : message.contentBytes - kept.contentBytes
    this.#count(message.name, kept === undefined ? 1 : 0, more)
    if (kept === undefined) this.#shares?.charge(message, publisher, more)
    else if (kept.owner === message.owner && kept.hasPublisherOf(message)) this.#shares?.resize(kept, more)
    else {
      this.#shares?.charge(message, publisher, message.bytes)
      this.#shares?.release(kept)
      kept.owner = message.owner
      kept.publisherNumber = message.publisherNumber
    }
  }

  /**
   * Removes the topic's message. With a stamp, adds a tombstone. False when nothing has changed.
   * @param owner of the tombstone, if the topic is not known
   */
  clear({ name }: { readonly name: string }, stamp?: Stamp, owner?: string): boolean {
    this.onCleared?.(name)
    const kept = this.#messages.find(name)
    const last = kept ?? this.#tombstones.find(name)
    if (kept !== undefined) this.#remove(kept)
    if (this.#tombstones.size > 0) this.removeTombstone(name)
    if (stamp === undefined) return kept !== undefined
    this.#addTombstone(new Tombstone(name, stamp, false, last?.owner ?? owner))
    return true
  }

  /** Whether a change with this stamp is newer than the topic's last one. */
  admits(name: string, stamp: Stamp): boolean {
    return isNewer(stamp, this.stampOf(name))
  }

  /** The stamp of the topic's message or tombstone. */
  stampOf(name: string): Stamp | undefined {
    return this.#messages.find(name)?.stamp ?? this.#tombstones.find(name)?.stamp
  }

  tombstone(name: string): Tombstone | undefined {
    return this.#tombstones.find(name)
  }

  /** Up to `maxCount` tombstones after `name`, ordered by name. */
  tombstonesAfter(name: string, maxCount: number): Tombstone[] {
    return this.#tombstones.after(name, maxCount)
  }

  /** Removes the topic's tombstone. */
  removeTombstone(name: string): void {
    const tombstone = this.#tombstones.find(name)
    if (tombstone === undefined) return
    this.#tombstones.remove(tombstone)
    this.#watcher?.removed(tombstone, tombstone.stamp)
  }

  /** The first topic with a message that is `start` or later. */
  nameFrom(start: string, position?: ItemPosition): string | undefined {
    return this.#messages.nameFrom(start, position)
  }

  /** The topic's message, even if it has expired. */
  get(topicName: string): Message | undefined {
    const kept = this.#messages.find(topicName)
    return kept && this.#packer.unpack(kept)
  }

  /** As `get`, but the message is valid only until the next change, which can then reuse its memory. */
  peek(topicName: string): Message | undefined {
    const kept = this.#messages.find(topicName)
    return kept && this.#packer.peek(kept)
  }

  /** What `lastSerial` was when the topic's message had been set. Undefined: it has none. */
  serialOf(topicName: string): number | undefined {
    return this.#messages.find(topicName)?.serial
  }

  /**
   * Yields the matching messages in the order of their names. Messages that are set after this call are skipped, as the
   * subscriber gets them when they are published. Removes messages that have expired at `nowMs`.
   * @param stride yields undefined after so many names without a match, so that the caller can pause a long search
   * @param after only topics behind this one
   * @param lastSerial as it was at an earlier time, to skip what was set since then too
   */
  matching(filter: TopicFilter, nowMs: number): Generator<Message, void, void>
  matching(
    filter: TopicFilter,
    nowMs: number,
    stride: number,
    after?: string,
    lastSerial?: number,
  ): Generator<Message | undefined, void, void>
  matching(
    filter: TopicFilter,
    nowMs: number,
    stride = Infinity,
    after = '',
    lastSerial = this.lastSerial,
  ): Generator<Message | undefined, void, void> {
    // The state at the time of this call counts, but the body of a generator runs only with its first step.
    return this.#walk(filter, after, nowMs, stride, lastSerial, (kept) => this.#packer.unpack(kept))
  }

  /**
   * As `matching`, but packed, for lists: `unpack` gives the message.
   * @param after only topics behind this one
   */
  entries(
    filter: TopicFilter,
    after: string,
    nowMs: number,
    stride: number,
  ): Generator<PackedRetained | undefined, void, void> {
    return this.#walk(filter, after, nowMs, stride, Infinity, (kept) => kept)
  }

  unpack(kept: PackedRetained): Message {
    return this.#packer.unpack(kept)
  }

  /** When the message with this serial was set. Accurate to a tick, or after a restart to a few seconds. */
  setTime(serial: number, nowMs: number): SetTime {
    const atMs = this.#setTimes.of(serial, nowMs)
    return serial > 0 ? { atMs, isExact: true } : restoredTime(serial, atMs)
  }

  /** Call it regularly. */
  tick(nowMs: number): void {
    this.#setTimes.note(this.lastSerial, nowMs)
    this.removeExpired(nowMs)
    this.#searchGaps.tick(nowMs)
    this.#shares?.tick()
  }

  /**
   * Removes up to `maxCount` messages that have expired at `nowMs`. Returns how many; fewer than `maxCount` when none is left.
   */
  removeExpired(nowMs: number, maxCount = 2_000): number {
    for (let removed = 0; removed < maxCount; removed++) {
      const kept = this.#expiry.firstExpired(nowMs)
      if (kept === undefined) return removed
      this.#expireMessage(kept)
    }
    return maxCount
  }

  *#walk<T>(
    filter: TopicFilter,
    after: string,
    nowMs: number,
    stride: number,
    lastSerialAtStart: number,
    convert: (kept: PackedRetained) => T,
  ): Generator<T | undefined, void, void> {
    const messages = this.#messages
    const position: ItemPosition = { version: -1, leaf: 0, index: 0 }
    const scan = new FilterScan(filter)
    // A list includes the topics that are added meanwhile, so it cannot use gaps that they outdate.
    const progress = new SearchProgress(lastSerialAtStart === Infinity ? undefined : this.#searchGaps, filter, after)
    let kept = messages.seek(position, scan.startAfter(progress.skip()))
    for (let misses = 0, sinceYield = 1; kept !== undefined; sinceYield++) {
      const { name } = kept
      let nextName: string | undefined = name
      const isMatch = scan.matches(name)
      if (isMatch) progress.matched(name)
      else progress.reached = name
      if (!isMatch) {
        if (misses === 0 && !name.startsWith(scan.start)) break
        if (++misses % maxConsecutiveMisses === 0) nextName = scan.nextCandidate(name)
        if (nextName === undefined) break
      } else if (kept.expiresAtMs !== undefined && kept.expiresAtMs <= nowMs) this.#expireMessage(kept)
      else if (kept.serial <= lastSerialAtStart) {
        misses = 0
        sinceYield = 0
        yield convert(kept)
      }
      const pauses = sinceYield >= stride
      if (pauses) {
        if (stride >= minGapNames) progress.share(nowMs)
        sinceYield = 0
        yield undefined
      }
      if ((isMatch || pauses) && progress.skip() > name) nextName = scan.startAfter(progress.reached)
      // After `yield`, the items may have changed, so only the name is used from here on.
      kept = nextName === name ? messages.after(position, name) : messages.seek(position, nextName)
    }
    progress.endGap()
  }

  #notify(kept: PackedRetained, before: Stamp | undefined, stamp: Stamp | undefined): void {
    if (before !== undefined && stamp !== undefined) this.#watcher?.replaced(kept, before, stamp)
    else if (before !== undefined) this.#watcher?.removed(kept, before)
    else if (stamp !== undefined) this.#watcher?.added(kept, stamp)
  }

  /** In a cluster, adds a tombstone, so that an older message of another node is not stored again. */
  #expireMessage(kept: PackedRetained): void {
    this.#remove(kept)
    const { name, stamp } = kept
    if (this.#watcher && stamp !== undefined) this.#addTombstone(new Tombstone(name, stamp, true, kept.owner))
  }

  #addTombstone(tombstone: Tombstone): void {
    this.#tombstones.add(tombstone)
    this.#watcher?.added(tombstone, tombstone.stamp)
    const { tombstoneBytes = Infinity } = this.#limits
    while (this.#tombstones.size > this.#maxTombstones || this.#tombstones.bytes > tombstoneBytes) {
      this.droppedTombstones++
      this.removeTombstone(this.#tombstones.firstToDrop()!.name)
    }
  }

  #remove(kept: PackedRetained): void {
    this.#notify(kept, kept.stamp, undefined)
    this.#messages.remove(kept)
    this.#expiry.remove(kept)
    this.#shares?.release(kept)
    this.#count(kept.name, -1, -kept.bytes)
  }

  #count(name: string, messages: number, bytes: number): void {
    this.bytes += bytes
    if (isSysTopic(name)) {
      this.#sysVolume.messages += messages
      this.#sysVolume.bytes += bytes
    }
    const tenantPrefix = tenantPrefixOf(name)
    if (tenantPrefix === '') return
    let volume = this.#volumes.get(tenantPrefix)
    if (volume === undefined) this.#volumes.set(ownText(tenantPrefix), (volume = { ...noVolume }))
    volume.messages += messages
    volume.bytes += bytes
    if (volume.messages === 0) this.#volumes.delete(tenantPrefix)
  }
}

function tenantPrefixOf(topicName: string): string {
  return topicName.slice(0, hiddenPrefixLength(topicName))
}

/** Whether the topic is a `$SYS` topic of the broker. Clients may publish the state of bridges below `$SYS`. */
function isSysTopic(topicName: string): boolean {
  return topicName[0] === '$' && topicName.startsWith('$SYS/') && !topicName.startsWith('$SYS/broker/connection/')
}
