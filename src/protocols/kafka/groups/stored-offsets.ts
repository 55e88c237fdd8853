import type { Broker } from '../../../broker/broker.ts'
import { topicPrefixOf } from '../../../destinations/address.ts'
import type { Destinations } from '../../../destinations/destinations.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import type { StreamReader } from '../../../destinations/stream/reader.ts'
import { sizeOfPending } from '../../../destinations/stream/pending-offsets.ts'
import { MqttError } from '../../../base/message/reason.ts'
import type { Store } from '../../../store/port.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import { logStartOf } from '../records/leader.ts'
import { ErrorCode } from '../wire/errors.ts'
import type { CopiedStreams } from './copied-streams.ts'
import { isLongGroupId, shortGroupId } from './group-ids.ts'
import { applyCommit, committedOffset, hasMqttMembers, pendingOf, servedStream } from './group-positions.ts'
import type { CallTo, GroupPartition, OffsetCall, OffsetResult, PartitionCall } from './offset-call.ts'
import { withPending } from './pending-offsets.ts'
import { unlessOutage } from '../../../store/replica-outage.ts'

/** Clients repeat the request after a pause, and stay in their group. */
export const tryAgain: OffsetResult = { error: ErrorCode.coordinatorLoadInProgress }
const done: OffsetResult = { error: ErrorCode.none }
const unfenced: OffsetResult = { ...done, isUnfenced: true }
/** What OffsetFetch answers for a group without a commit. */
const noOffset = -1
/** A list repeats the id of a group for each partition, and must fit into one frame. */
const maxListedLongIdChars = 16 * 1024 * 1024

export function groupKey(tenant: string | undefined, group: string): string {
  return `${tenant ?? ''}/${shortGroupId(group)}`
}

/**
 * The committed offsets in the partitions of this node. They are the positions of ordinary consumer groups.
 *
 * Two nodes can both take themselves for the coordinator. Only the one that this node selects is served, and a position stores the
 * highest epoch that has used it. So the members of a coordinator that was cut off cannot overwrite what others have committed since.
 */
export class StoredOffsets {
  readonly #destinations: Destinations
  readonly #store: Store
  readonly #quota: Quota
  readonly #copied: CopiedStreams
  readonly #coordinatorOf: (key: string) => string | undefined

  constructor(broker: Broker, copied: CopiedStreams, coordinatorOf: (key: string) => string | undefined) {
    this.#destinations = broker.destinations
    this.#store = broker.parts.store
    this.#quota = broker.parts.sessions.sessionQuota
    this.#copied = copied
    this.#coordinatorOf = coordinatorOf
  }

  serve(from: string, call: OffsetCall, answer: (result: OffsetResult) => void): void {
    if (call.type === 'list') return answer(this.#list(call.tenant, call.group))
    if (call.type === 'keep') return answer(this.#keep(new Set(call.keys)))
    if (call.type === 'barrier') return this.#passBarrier(() => answer(done))
    const stream = servedStream(this.#destinations, call.address)
    const coordinator = stream && this.#coordinatorOf(groupKey(tenantOf(stream), call.group))
    // Without an epoch, a fetch fences nobody, so any node may send it.
    const isAllowed = coordinator === from || (call.type === 'fetch' && call.epoch === undefined)
    if (!stream || coordinator === undefined || !isAllowed) return answer(tryAgain)
    this.#copied.compare(stream, call.group)
    const result = this.#apply(stream, call)
    // Also for a fetch, which may have read a commit that is not durable yet.
    const recorded = (): void => answer(result)
    stream.whenRecorded(unlessOutage(this.#store, recorded, () => answer(tryAgain)))
  }

  /**
   * The node of a stand-in can return at any time, and both would then vote. So a stand-in votes only after a new record has shown that
   * it still has the replica.
   */
  #passBarrier(vote: () => void): void {
    const store = this.#store
    if (!store.replica?.isStandIn) store.whenDurable(this.#copied.copies.lsn, vote)
    else if (!store.full) store.whenDurable(store.sync(), vote)
  }

  /** Answers from the copies in place of an unreachable node. It applies the commits when it returns. */
  fromCopies(node: string, call: PartitionCall): OffsetResult {
    const { address, group } = call
    const { copies } = this.#copied
    const place = this.#copied.placeOn(node, address, group)
    if (place === undefined || call.type === 'delete' || call.type === 'prepare') return tryAgain
    const copy = copies.get(place)
    const storedEpoch = copy?.epoch ?? 0
    const { epoch = storedEpoch } = call
    if (epoch < storedEpoch) return { error: ErrorCode.notCoordinator, fencedBy: storedEpoch }
    const known = copy?.offset === undefined ? undefined : copy
    if (known?.isTransactional && (call.type === 'commit' || call.isStable !== false)) return tryAgain
    if (call.type === 'commit') {
      const position = { offset: call.offset, metadata: call.metadata, epoch, owner: (known ?? call).owner }
      if (!copies.hasSpace(place, position)) return { error: ErrorCode.invalidCommitOffsetSize }
      copies.set(place, position, 'absent')
      return done
    }
    if (known) return { ...unfenced, offset: known.offset, metadata: known.metadata }
    const { knownReaders, groupStarts } = this.#destinations.readers
    const hasLostOffset = knownReaders.hasReadOther(`${address}/group/${group}`, place.streamHash)
    // Such a group begins with the oldest record, whose offset only the partition's node knows.
    return hasLostOffset || groupStarts.readsAll(address, group) ? tryAgain : unfenced
  }

  /** Lists the offsets in the partitions of an unreachable node. */
  listCopies(node: string, { tenant, group: name }: CallTo<'list'>): OffsetResult {
    const { directory } = this.#destinations
    const { copies } = this.#copied
    const hashes = new Map<string, number>()
    for (const address of directory.addresses()) {
      if (!address.startsWith('$stream/') || directory.nodesOf(address)[0] !== node) continue
      if (topicPrefixOf(address)?.tenant !== tenant) continue
      const place = this.#copied.placeOn(node, address, '')
      if (place === undefined) return tryAgain
      hashes.set(address, place.streamHash)
    }
    const places =
      name === undefined
        ? [...copies.places()].filter(({ address, streamHash }) => hashes.get(address) === streamHash)
        : Array.from(hashes, ([address, streamHash]) => ({ address, streamHash, group: name }))
    const stored = places.filter((place) => copies.get(place)?.offset !== undefined)
    return { ...done, rows: stored.map(({ group, address }) => [group, address]) }
  }

  #apply(stream: MessageStream, call: PartitionCall): OffsetResult {
    const reader = stream.group(call.group)
    const stored = reader?.commit ?? { epoch: 0, metadata: '' }
    const { epoch = stored.epoch } = call
    if (epoch < stored.epoch) return { error: ErrorCode.notCoordinator, fencedBy: stored.epoch }
    if (call.type !== 'fetch' && reader && hasMqttMembers(reader))
      return { error: call.type === 'delete' ? ErrorCode.nonEmptyGroup : ErrorCode.inconsistentGroupProtocol }
    if (call.type === 'commit') return this.#commit(stream, call, epoch)
    if (call.type === 'prepare') return this.#prepare(stream, call, epoch)
    if (reader === undefined) return { ...unfenced, offset: this.#startOf(stream, call.group) }
    if (call.type === 'delete') {
      stream.removeReader(reader)
      return done
    }
    if (epoch > stored.epoch) stream.setCommit(reader, { ...stored, epoch })
    reader.save()
    if (call.isStable && pendingOf(reader).length > 0) return { error: ErrorCode.unstableOffsetCommit }
    return { ...done, offset: committedOffset(this.#destinations, stream, reader), metadata: stored.metadata }
  }

  /** For a group without a position. Without an offset, a client would begin at the end, and skip the first records of a new partition. */
  #startOf(stream: MessageStream, group: string): number | undefined {
    const hosted = this.#destinations.hosted.get(stream.address)!
    return hosted.hasLostOffset(stream.groupKeyOf(group)) || stream.isAllNewFor(group) ? logStartOf(stream) : undefined
  }

  #commit(stream: MessageStream, call: CallTo<'commit'>, epoch: number): OffsetResult {
    const { group, offset, metadata } = call
    const more = 2 * (metadata.length - (stream.group(group)?.commit?.metadata.length ?? 0))
    return this.#change(stream, call, more, (reader) => applyCommit(stream, reader, offset, { epoch, metadata }))
  }

  #prepare(stream: MessageStream, call: CallTo<'prepare'>, epoch: number): OffsetResult {
    const { group, transaction, offset, metadata } = call
    const known = stream.group(group)
    const before = known?.commit?.transactions
    if (call.isUnfenced && before && before.epoch !== epoch)
      return { error: ErrorCode.notCoordinator, fencedBy: before.epoch }
    const transactions = withPending(before, { transaction, offset, metadata }, epoch)
    if (transactions === undefined) return tryAgain
    const start = known ? undefined : (this.#startOf(stream, group) ?? noOffset)
    return this.#change(stream, call, sizeOfPending(call), (reader) => {
      const commit = { metadata: '', ...reader.commit, epoch, transactions }
      if (start === undefined) return stream.setCommit(reader, commit)
      // Until a transaction commits, a fetch gets the same answer as without a position, and the group has read nothing.
      reader.seek(logStartOf(stream))
      applyCommit(stream, reader, start, commit)
    })
  }

  /** Creates the position if it is missing. @param more the bytes of memory that the change adds */
  #change(
    stream: MessageStream,
    { group, owner }: PartitionCall,
    more: number,
    change: (reader: StreamReader) => void,
  ): OffsetResult {
    const known = stream.group(group)
    const quota = this.#quota
    if (more > 0 && (known ? quota.refuseGrowth(known.owner ?? owner, more, 0) : quota.refuse(owner, more)))
      return { error: ErrorCode.invalidCommitOffsetSize }
    try {
      const reader = known ?? stream.placeGroup(group, 'latest', owner)
      change(reader)
      this.#copied.write(stream, group)
      reader.save()
      return done
    } catch (error) {
      if (error instanceof MqttError) return { error: ErrorCode.invalidCommitOffsetSize }
      throw error
    }
  }

  #list(tenant: string | undefined, name: string | undefined): OffsetResult {
    const rows: GroupPartition[] = []
    for (const { stream } of this.#destinations.hosted.values()) {
      if (!stream || tenantOf(stream) !== tenant) continue
      for (const reader of name === undefined ? stream.readers : [stream.group(name)])
        if (reader?.group !== undefined) rows.push([reader.group, stream.address])
    }
    const chars = rows.reduce((sum, [group]) => sum + (isLongGroupId(group) ? group.length : 0), 0)
    return chars > maxListedLongIdChars ? { error: ErrorCode.messageTooLarge } : { ...done, rows }
  }

  #keep(keys: ReadonlySet<string>): OffsetResult {
    for (const hosted of this.#destinations.hosted.values()) {
      const { stream } = hosted
      if (!stream) continue
      const tenant = tenantOf(stream)
      for (const reader of stream.readers) {
        if (reader.group === undefined || !keys.has(groupKey(tenant, reader.group))) continue
        reader.usedMs = this.#destinations.clock.now()
        hosted.markUsed()
      }
    }
    return done
  }
}

function tenantOf({ address }: MessageStream): string | undefined {
  return topicPrefixOf(address)?.tenant
}
