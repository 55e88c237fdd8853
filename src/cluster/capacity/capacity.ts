import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import type { Room } from '../../sessions/cluster-room.ts'
import { memoryForSessions } from '../../sessions/memory-for-clients.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import { furtherDevices } from './further-devices.ts'
import { countedFill, countedRoom, limitKeys, limitText, marginOf, type NodeMemory, roomOf } from './node-memory.ts'

type CapacityParts = Pick<
  ClusterNode,
  'node' | 'channel' | 'nodes' | 'inventory' | 'broker' | 'draining' | 'ready' | 'routeBytes' | 'gossip'
>

const announceMs = 1000
/** The other nodes store each announcement, so a change of less than this part of the limit is not announced. */
const announcedChange = 1 / 256
/** A session is at least about this much larger than its routes on another node. Routes that need no tree there are smaller still. */
const sessionBytesPerRouteByte = 6
/** With less than this part of the limit, devices are not the cause if memory is short. */
const minMeasuredPart = 1 / 2
/** This part of the limit stays free below the first step of the memory guard. */
const headroomPart = 1 / 16
/** Spare memory of more than so many times the limit counts as that much, so that it is finite. */
const amplePart = 4
const keyPrefix = 'memory-'
const sizes = ['limit', 'sessions', 'routes', 'spare', 'sessionLimit', 'retainedLimit'] as const
/** Makes negative sizes positive. */
const zeroValue = 2 ** 30
const maxValue = 2 ** 31 - 1

/**
 * Finds out how much room the cluster has for further devices. Each node has the routes of all devices, so the node with the least
 * room decides. Nodes without a memory limit announce nothing, and limit nothing. Nor does a node in a drain.
 *
 *   key   memory-FIELD, for each field of `NodeMemory`        value   2³⁰ + the size in KiB; for `key`, the index
 */
export class Capacity {
  readonly #parts: CapacityParts
  readonly #now: () => number
  readonly #channel: Channel
  /** By node, including this one. */
  readonly #announced = new Map<NodeId, Record<keyof NodeMemory, number>>()
  /** For each node: what all nodes had a copy of when it was last reachable. */
  readonly #lastSeen = new Map<NodeId, { readonly routes: number; readonly shared: number }>()
  /** The bytes of devices that the process is measured to have room for. */
  #measuredBytes = -Infinity
  #collections = 0
  #announceAtMs = 0

  constructor(parts: CapacityParts, now: () => number) {
    this.#parts = parts
    this.#now = now
    this.#channel = parts.channel(ChannelKind.inventory, {
      announced: (node, key, value) => this.#set(node, key, value),
    })
  }

  /** How full this node is, and the setting that gives it more room. Undefined: it has no limit. */
  get fill(): { readonly part: number; readonly key: string } | undefined {
    const own = this.#own()
    if (own === undefined) return undefined
    const bytes = this.#deviceBytes
    const part = Math.max(countedFill(own), bytes / (bytes + own.spare))
    return { part, key: limitKeys[own.key]! }
  }

  /** See `furtherDevices`. Undefined: no node has a limit. */
  estimate(): { readonly devices: number; readonly node: NodeId } | undefined {
    const { node: self, nodes, inventory, broker } = this.#parts
    const all = this.#all(this.#own())
    if (all.size === 0) return undefined
    let devices = 0
    let sessionBytes = 0
    for (const node of new Set([self, ...nodes.all()])) {
      devices += inventory.announcedBy(node).find(({ kind }) => kind === 'sessions')?.count ?? 0
      sessionBytes += inventory.sessionBytesOf(node)
    }
    const quota = broker.sessions.sessionQuota
    const largest = quota.largest()
    const leftPart = largest ? (largest.used / quota.used) * (1 - quota.percentOf(largest.owner) / 100) : 0
    const { sharedBytes, retained } = broker
    const usablePart = 1 - leftPart
    return furtherDevices(all, { devices, sessionBytes, sharedBytes, retainedBytes: retained.bytes, usablePart })
  }

  tick(): void {
    const { broker, nodes, ready } = this.#parts
    this.#measure()
    const own = this.#own()
    if (this.#now() >= this.#announceAtMs) this.#announce(own)
    for (const node of this.#announced.keys())
      if (!ready || nodes.isReachable(node) || !this.#lastSeen.has(node)) this.#lastSeen.set(node, this.#copies)
    broker.sessions.clusterRoom.routeBytes = this.#routeBytes
    broker.sessions.clusterRoom.set(this.#room(own))
  }

  #room(own: NodeMemory | undefined): Room | undefined {
    const { node: self, nodes } = this.#parts
    let room: Omit<Room, 'marginBytes'> | undefined
    let marginBytes = Infinity
    for (const [node, memory] of this.#all(own)) {
      const there = roomOf(memory)
      const bytes = node === self ? there : sessionBytesPerRouteByte * there
      if (bytes < (room?.bytes ?? Infinity)) room = { bytes, key: limitText(node, memory) }
      // A node that is down must not stop the known devices for as long as it stays away.
      const isDown = node !== self && !nodes.isReachable(node)
      marginBytes = Math.min(marginBytes, marginOf(memory) + (isDown ? Math.max(0, there) : there))
    }
    return room && { ...room, marginBytes }
  }

  /** The nodes that limit the cluster. One that is down must have room for what was added meanwhile. */
  #all(own: NodeMemory | undefined): Map<NodeId, NodeMemory> {
    const { node: self, nodes } = this.#parts
    const all = new Map<NodeId, NodeMemory>(own && [[self, own]])
    for (const node of nodes.all()) {
      const memory = this.#announced.get(node)
      if (node === self || memory === undefined || memory.limit === 0) continue
      const now = this.#copies
      const before = nodes.isReachable(node) ? now : (this.#lastSeen.get(node) ?? now)
      const routes = now.routes - before.routes
      const spare = memory.spare - routes - (now.shared - before.shared)
      all.set(node, { ...memory, routes: memory.routes + routes, spare })
    }
    return all
  }

  get #copies(): { readonly routes: number; readonly shared: number } {
    const { broker } = this.#parts
    const ofThisNode = broker.sessions.sessionQuota.used / sessionBytesPerRouteByte
    return { routes: this.#routeBytes + ofThisNode, shared: broker.sharedBytes }
  }

  get #deviceBytes(): number {
    const { broker } = this.#parts
    return broker.sessions.sessionQuota.used + this.#routeBytes + broker.sharedBytes
  }

  /** The sizes of the sessions include the table of this node. */
  get #routeBytes(): number {
    return this.#parts.routeBytes - this.#parts.gossip.ownBytes
  }

  #own(): NodeMemory | undefined {
    const { broker, draining } = this.#parts
    const { memory, limits } = broker.parts
    if (draining || memory.limitBytes === Infinity) return undefined
    const { sessionBytes: sessionLimit, retainedBytes: retainedLimit } = limits
    const byMemory = memoryForSessions(memory.limitBytes, memory.heapLimitBytes)
    // A lower setting limits only the node's own sessions.
    const limit = Math.max(byMemory, sessionLimit)
    const sessions = broker.sessions.sessionQuota.used
    const routes = this.#routeBytes
    const measured = Math.max(this.#measuredBytes - headroomPart * limit, minMeasuredPart * limit)
    const spare = Math.min(measured - this.#deviceBytes, amplePart * limit)
    const isMeasured = spare < countedRoom({ limit, sessions, routes })
    const isHeap = isMeasured ? memory.isHeapNearer : byMemory < memoryForSessions(memory.limitBytes)
    const key = !isMeasured && limit > byMemory ? 'limits.sessionBytes' : limitKeys[isHeap ? 1 : 0]
    return { limit, sessions, routes, spare, sessionLimit, retainedLimit, key: limitKeys.indexOf(key) }
  }

  /**
   * The limits of sessions, retained messages and the list can together exceed the memory, and only a cluster fills them all. So
   * the measured memory counts too. Garbage counts as used, so the best result since the last collection applies.
   */
  #measure(): void {
    const { memory } = this.#parts.broker.parts
    if (this.#collections !== memory.collections) this.#measuredBytes = -Infinity
    this.#collections = memory.collections
    this.#measuredBytes = Math.max(this.#measuredBytes, this.#deviceBytes + memory.spareBytes())
  }

  #announce(own: NodeMemory | undefined): void {
    const { node: self } = this.#parts
    const before = this.#announced.get(self)
    if (own === undefined ? before === undefined : before !== undefined && !differs(own, before)) return
    this.#announceAtMs = this.#now() + announceMs
    if (own === undefined) this.#announced.delete(self)
    else this.#announced.set(self, own)
    for (const size of sizes)
      this.#channel.announce(keyPrefix + size, own ? Math.min(zeroValue + Math.floor(own[size] / 1024), maxValue) : 0)
    this.#channel.announce(`${keyPrefix}key`, own?.key ?? 0)
  }

  #set(node: NodeId, key: string, value: number): void {
    if (!key.startsWith(keyPrefix)) return
    const field = key.slice(keyPrefix.length)
    const size = sizes.find((one) => one === field)
    const memory = this.#announced.get(node) ?? { ...unannounced }
    if (field === 'key') memory.key = value
    else if (size !== undefined) memory[size] = value === 0 ? unannounced[size] : (value - zeroValue) * 1024
    if (sizes.some((one) => memory[one] !== unannounced[one]) || memory.key !== 0) this.#announced.set(node, memory)
    else {
      this.#announced.delete(node)
      this.#lastSeen.delete(node)
    }
  }
}

/** The keys of a node arrive one by one, and a missing one must not cause a refusal. */
const unannounced: NodeMemory = {
  limit: 0,
  sessions: 0,
  routes: 0,
  spare: Infinity,
  sessionLimit: Infinity,
  retainedLimit: Infinity,
  key: 0,
}

function differs(now: NodeMemory, before: NodeMemory): boolean {
  if (now.key !== before.key || roomOf(now) > 0 !== roomOf(before) > 0) return true
  return sizes.some((size) => Math.abs(now[size] - before[size]) > announcedChange * now.limit)
}
