import { setNested } from '../../../base/util/nested-map.ts'
import type { Broker } from '../../../broker/broker.ts'
import type { Channel } from '../../../coordination/port/channel.ts'
import type { Destinations } from '../../../destinations/destinations.ts'
import { hashOfStream } from '../../../destinations/stream/known-readers.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import { applyCommit, committedOffset, hasMqttMembers, pendingOf, servedStream } from './group-positions.ts'
import { idOfCopy, type OffsetCopy, OffsetCopies, type Place, type Position } from './offset-copies.ts'

/** The progress of MQTT consumers is copied at this interval. */
const reviewMs = 5000
/** The same after a stream was created or moved. */
const earlyReviewMs = 500
const sweepMs = 60_000

/**
 * Keeps the positions of the groups in the streams of this node equal to their `OffsetCopies`. A change here is written to its row, and a
 * row that another node has written moves the position.
 *
 * When all groups of a stream have their rows, its node announces the address with the hash of the stream. Only then does a missing row
 * mean that a group has no offset.
 */
export class CopiedStreams {
  readonly copies: OffsetCopies
  readonly #broker: Broker
  readonly #destinations: Destinations
  readonly #channel: Channel
  /** The hashes of streams, by address and node. */
  readonly #announced = new Map<string, Map<string, number>>()
  /** The addresses that the end of this turn reviews. */
  readonly #changed = new Set<string>()
  #reviewedVersion = -1
  #reviewedMs = 0
  #sweptMs = 0

  constructor(broker: Broker, channel: Channel) {
    this.#broker = broker
    this.#destinations = broker.destinations
    this.#channel = channel
    this.copies = new OffsetCopies(broker.parts, channel.self, (place) => this.#received(place))
    // If this node failed before it had announced a new stream, the others could list no groups until its return.
    const reviewSoon = this.#destinations.tasks.create(() => this.#reviewChanged())
    this.#destinations.directory.onChange((address) => {
      if (broker.parts.cluster.alone || !address.startsWith('$stream/')) return
      this.#changed.add(address)
      reviewSoon()
    })
  }

  announced(node: string, address: string, streamHash: number): void {
    setNested(this.#announced, address, node, streamHash || undefined)
  }

  /** Undefined: the copies of the node's partition are not complete. */
  placeOn(node: string, address: string, group: string): Place | undefined {
    const streamHash = this.#announced.get(address)?.get(node)
    return streamHash === undefined ? undefined : { address, streamHash, group }
  }

  /** Writes the row of a position that was committed, created, reset or deleted. */
  write(stream: MessageStream, group: string): void {
    const place = this.#placeHere(stream, group)
    if (place === undefined) return
    const reader = stream.group(group)
    if (reader === undefined) {
      const copy = this.copies.get(place)
      if (copy?.offset !== undefined) this.copies.set(place, { ...copy, offset: undefined, metadata: '' }, 'reset')
      return
    }
    const { epoch = 0, metadata = '', transactions } = reader.commit ?? {}
    const position: Position = {
      offset: committedOffset(this.#destinations, stream, reader),
      metadata,
      epoch,
      owner: reader.owner,
      isTransactional: transactions && true,
    }
    reader.copyId = idOfCopy(this.copies.set(place, position, reader.copyId === undefined ? 'reset' : 'progress'))
    reader.save()
  }

  /** Brings a position or its row up to date. */
  compare(stream: MessageStream, group: string): void {
    const place = this.#placeHere(stream, group)
    if (place === undefined) return
    const reader = stream.group(group)
    const copy = this.copies.get(place)
    if (copy === undefined) return this.write(stream, group)
    if (reader === undefined) return this.#apply(stream, group, copy)
    const isCurrent = reader.copyId === idOfCopy(copy)
    // MQTT consumers keep their position, as they do against a commit.
    if (!isCurrent && reader.copyId !== undefined && !hasMqttMembers(reader)) this.#apply(stream, group, copy)
    else if (!isCurrent || copy.offset !== committedOffset(this.#destinations, stream, reader))
      this.write(stream, group)
  }

  tick(nowMs: number): void {
    const { cluster } = this.#broker.parts
    const { version } = this.#destinations.directory
    const dueMs = this.#reviewedMs + (version === this.#reviewedVersion ? reviewMs : earlyReviewMs)
    if (!cluster.alone && nowMs >= dueMs) {
      this.#reviewedVersion = version
      this.#reviewedMs = nowMs
      this.#review()
    }
    if (nowMs < this.#sweptMs + sweepMs) return
    this.#sweptMs = nowMs
    this.copies.sweep(cluster.ready && this.#channel.knowsAll() && this.#channel.reachesAll(), (place) =>
      [...(this.#announced.get(place.address)?.values() ?? [])].includes(place.streamHash),
    )
  }

  #review(): void {
    const { hosted, self } = this.#destinations
    // A stream that was moving has not applied the rows that have arrived meanwhile.
    for (const place of this.copies.places()) if (hosted.has(place.address)) this.#received(place)
    for (const address of hosted.keys()) this.#reviewStream(address)
    for (const [address, nodes] of this.#announced)
      if (nodes.has(self) && !hosted.has(address)) this.#announce(address, 0)
  }

  #reviewChanged(): void {
    for (const address of this.#changed) this.#reviewStream(address)
    this.#changed.clear()
  }

  #reviewStream(address: string): void {
    const stream = servedStream(this.#destinations, address)
    if (stream === undefined) return
    for (const { group } of stream.readers) if (group !== undefined) this.compare(stream, group)
    this.#announce(address, this.#hashOf(address))
  }

  #hashOf(address: string): number {
    return hashOfStream(this.#destinations.hosted.get(address)?.state.id ?? '')
  }

  #announce(address: string, streamHash: number): void {
    const { self } = this.#channel
    if (this.#announced.get(address)?.get(self) === streamHash) return
    this.#channel.announce(address, streamHash)
    this.announced(self, address, streamHash)
  }

  #received({ address, group }: Place): void {
    const stream = servedStream(this.#destinations, address)
    if (stream) this.compare(stream, group)
  }

  #apply(stream: MessageStream, group: string, copy: OffsetCopy): void {
    const { offset, metadata, owner } = copy
    const known = stream.group(group)
    if (offset === undefined) return known && stream.removeReader(known)
    const reader = known ?? stream.restoreReader(stream.groupKeyOf(group), { offset: stream.log.end, owner })
    const epoch = Math.max(copy.epoch, reader.commit?.epoch ?? 0)
    // The row may be older than the pending offsets, so they stay.
    const isTransactional = copy.isTransactional ?? pendingOf(reader).length > 0
    const transactions = isTransactional
      ? (reader.commit?.transactions ?? { epoch, pending: [], ended: [] })
      : undefined
    applyCommit(stream, reader, offset, { epoch, metadata, transactions })
    reader.copyId = idOfCopy(copy)
    reader.save()
    if (isTransactional && !copy.isTransactional) this.write(stream, group)
  }

  /** Undefined: there is no cluster, or the positions of this part of the stream do not count now. */
  #placeHere(stream: MessageStream, group: string): Place | undefined {
    const { address } = stream
    if (this.#broker.parts.cluster.alone || servedStream(this.#destinations, address) !== stream) return undefined
    return { address, streamHash: this.#hashOf(address), group }
  }
}
