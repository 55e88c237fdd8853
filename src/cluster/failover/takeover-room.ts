import { ChannelKind } from '../../coordination/port/channel.ts'
import type { Clock } from '../../base/host.ts'
import type { MemoryGuard } from '../../clients/limits/memory.ts'
import { bytesOf, type Copy } from '../../store/replica/database.ts'
import type { WatchedDisk } from '../../store/replica/watched-disk.ts'
import { sizesOf, type StoreSizes } from '../../store/disk-options.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { ClusterNode } from '../cluster.ts'
import { channelKey } from '../gossip/keys.ts'
import type { NodeId } from '../transport/peers.ts'
import { standInBytes } from './stand-in-memory.ts'
import { possibleSuccessors } from './successor-keys.ts'

export interface TakeoverRoomParts {
  readonly cluster: ClusterNode
  readonly clock: Clock
  readonly disk: WatchedDisk
  readonly sizes: Partial<StoreSizes & { readonly cacheBytes: number }> | undefined
  readonly memory: Pick<MemoryGuard, 'spareBytes' | 'isExhausted'>
  /** See `standInBytes`. */
  readonly sharedBytes: () => number
}

/** Bytes of memory and of disk space. */
export interface Room {
  readonly memory: number
  readonly disk: number
}

/** No other node could take this one over. */
export interface Shortage {
  /** The node that comes nearest. */
  readonly node: NodeId
  readonly needed: Room
  readonly missing: Room
}

const resources = ['memory', 'disk'] as const
const announceMs = 5000
/** Garbage counts as used memory, so a node announces the most that was spare in this number of measurements. */
const keptMeasurements = 24
/** The other nodes store each announcement, so a smaller change is not announced. */
const announcedChange = 0.05
/** After a stand-in has exhausted the memory, the estimate for its node is raised by this factor, for this time. */
const correction = { factor: 1.25, ms: 10 * 60_000 }

/**
 * The memory and the disk space for stand-ins. Each node announces what it can spare, so that the others know before a failure
 * whether they could be taken over.
 *
 *   key   memory or disk        value   1 + the bytes; none: there is no limit
 */
export class TakeoverRoom {
  readonly stop: () => void
  readonly #parts: TakeoverRoomParts
  #spareMemory: number[] = []
  /** The spare memory before each running stand-in, and the memory that is kept for it while it starts. */
  readonly #standIns = new Map<NodeId, { readonly spareBytes: number; reservedBytes: number }>()
  readonly #corrections = new Map<NodeId, { readonly bytes: number; readonly untilMs: number }>()

  constructor(parts: TakeoverRoomParts) {
    this.#parts = parts
    this.stop = parts.clock.every(announceMs, () => this.#announce())
  }

  /** What must become free before this node can take the copy over. May collect garbage. */
  missingFor({ node, files }: Pick<Copy, 'node' | 'files'>): Room {
    let bytes = this.#memoryFor(node)
    for (const [other, { reservedBytes }] of this.#standIns) if (other !== node) bytes += reservedBytes
    const spare = { memory: this.#parts.memory.spareBytes(bytes), disk: this.#spareDisk() }
    return difference({ memory: bytes, disk: bytesOf(files) }, spare)
  }

  /** A stand-in begins to start. */
  reserve(node: NodeId): void {
    this.#standIns.set(node, { spareBytes: this.#parts.memory.spareBytes(), reservedBytes: this.#memoryFor(node) })
  }

  /** The stand-in has its memory now, or has ended. */
  release(node: NodeId): void {
    const standIn = this.#standIns.get(node)
    if (standIn) standIn.reservedBytes = 0
  }

  /** True: the stand-in must end, because this node would refuse its own clients. It then needs more memory to start again. */
  mustEnd(node: NodeId): boolean {
    const { memory, clock } = this.#parts
    if (!memory.isExhausted()) return false
    const bytes = correction.factor * (this.#standIns.get(node)?.spareBytes ?? 0)
    this.#corrections.set(node, { bytes, untilMs: clock.now() + correction.ms })
    return true
  }

  /** Undefined: a possible successor has room for this node, or none is reachable. */
  shortage(): Shortage | undefined {
    const needed = this.#needed()
    const { cluster } = this.#parts
    const possible = possibleSuccessors(cluster, cluster.node)
    const [nearest] = cluster.nodes
      .drainTargets()
      .filter((node) => possible.includes(node))
      .map((node) => ({ node, needed, missing: difference(needed, this.#announcedBy(node)) }))
      .sort((a, b) => sumOf(a.missing) - sumOf(b.missing))
    return nearest && sumOf(nearest.missing) > 0 ? nearest : undefined
  }

  /** Whether the node has announced the room to take this one over. */
  fitsOn(node: NodeId): boolean {
    return sumOf(difference(this.#needed(), this.#announcedBy(node))) === 0
  }

  /** Whether this node has recently had the memory to take the node over. It collects no garbage. */
  hasMemoryFor(node: NodeId): boolean {
    return this.#memoryFor(node) <= Math.max(this.#parts.memory.spareBytes(), ...this.#spareMemory)
  }

  #needed(): Room {
    const { cluster, disk } = this.#parts
    return { memory: this.#memoryFor(cluster.node), disk: bytesOf(disk.files.values()) }
  }

  #memoryFor(node: NodeId): number {
    const { cluster, sharedBytes, sizes, clock } = this.#parts
    const corrected = this.#corrections.get(node)
    const leastBytes = corrected && clock.now() < corrected.untilMs ? corrected.bytes : 0
    return Math.max(leastBytes, standInBytes(node, cluster, sharedBytes(), sizes?.cacheBytes))
  }

  /**
   * The node must go on storing the messages of its own clients. So its reserve stays free, and so does an eighth of the size of
   * its store, because by default its queues and streams may use only 90% of what they have and what is free. The space of warm
   * copies counts as free: a takeover uses their files or removes them.
   */
  #spareDisk(): number {
    const { disk, sizes } = this.#parts
    const freeBytes = attempt(() => disk.freeBytes() - sizesOf({ ...sizes, disk }).reserveBytes) ?? Infinity
    return freeBytes - bytesOf(disk.files.values()) / 8
  }

  #announce(): void {
    const { cluster, memory } = this.#parts
    this.#spareMemory = [...this.#spareMemory.slice(1 - keptMeasurements), memory.spareBytes()]
    const spare = { memory: Math.max(...this.#spareMemory), disk: this.#spareDisk() }
    for (const resource of resources) {
      const value = spare[resource] > Number.MAX_SAFE_INTEGER ? 0 : 1 + Math.max(0, Math.floor(spare[resource]))
      const before = cluster.gossip.own.get(keyOf(resource))
      if (Math.abs(value - before) > announcedChange * before) cluster.gossip.own.set(keyOf(resource), value)
    }
  }

  #announcedBy(node: NodeId): Room {
    const table = this.#parts.cluster.gossip.replica(node)
    const spare = (resource: keyof Room): number => (table?.get(keyOf(resource)) || Infinity) - 1
    return { memory: spare('memory'), disk: spare('disk') }
  }
}

/** `Channels.open` would overwrite `branchKey`, so these keys are set directly. */
function keyOf(resource: keyof Room): string {
  return channelKey(ChannelKind.replicas, resource)
}

function difference(needed: Room, spare: Room): Room {
  const missing = (resource: keyof Room): number => Math.max(0, Math.ceil(needed[resource] - spare[resource]))
  return { memory: missing('memory'), disk: missing('disk') }
}

function sumOf({ memory, disk }: Room): number {
  return memory + disk
}
