import { setNested } from '../base/util/nested-map.ts'
import { type Channel, ChannelKind } from '../coordination/port/channel.ts'
import type { Drainable } from '../coordination/port/cluster-port.ts'
import { type Holding, type HoldingKind, holdingKinds } from '../coordination/port/holdings.ts'
import { internalQueues } from '../sessions/stored/stored-sessions.ts'
import type { Session } from '../sessions/session.ts'
import { Entry, isAlive } from '../store/port.ts'
import type { NodeId } from './transport/peers.ts'
import type { ClusterNode } from './cluster.ts'

type InventoryParts = Pick<ClusterNode, 'channel' | 'broker' | 'forwarding'>

/** A holding, and the node that stores it. */
export interface StoredHolding extends Holding {
  readonly node: NodeId
}

type SessionCounts = Record<'sessions' | 'session-messages' | 'shared-messages' | 'wills' | 'bytes', number>

/** What a node may have whose counts have never arrived here. */
const unreported: Holding[] = (
  ['sessions', 'session-messages', 'wills', 'delayed-messages', 'dead-letters', 'transactions'] as const
).map((kind) => ({ kind, count: undefined }))

const announceMs = 1000
/** The work of a tick, in entries of queues. */
const entriesPerTick = 50_000
const entriesPerSession = 50
/** The size of the persistent sessions in `limits.sessionBytes`, in KiB. Unlike the other keys, it is not an item of the inventory. */
const sessionSizeKey = 'session-size'
/** A smaller size is not worth an announcement. */
const minSessionBytes = 64 * 1024
/** A session with one subscription. */
const usualSessionBytes = 1000
const maxValue = 0xffff_ffff

/**
 * What is given up with a node that leaves or is evicted. A lost node cannot be asked, so each node announces its counts, and the
 * others store them.
 *
 *   key   KIND, or KIND NAME        value   1 + the count
 */
export class Inventory {
  readonly #parts: InventoryParts
  readonly #drainables: readonly Drainable[]
  readonly #channel: Channel
  /** By node, including this one. */
  readonly #announced = new Map<NodeId, Map<string, number>>()
  /** Sessions are counted in slices. */
  #counting: { readonly sessions: Iterator<Session>; readonly counts: SessionCounts } | undefined = undefined
  #dueMs = 0

  constructor(parts: InventoryParts, drainables: readonly Drainable[]) {
    this.#parts = parts
    this.#drainables = drainables
    this.#channel = parts.channel(ChannelKind.inventory, {
      announced: (node, key, value) => this.#set(node, key, value),
    })
  }

  /** What the node stores, and what waits for it on others. Only the counts of this node are those of the moment. */
  of(node: NodeId): StoredHolding[] {
    const { self } = this.#channel
    const own = node === self ? this.#holdings(this.#countAllSessions(), true) : this.#waiting(true)
    const all = new Map([...this.#announced].map(([other, values]) => [other, Array.from(values, holdingOf)]))
    all.set(self, own)
    if (this.#channel.members().some((member) => member.node === node && !member.hasFeature)) all.set(node, unreported)
    const isForNode = ({ kind, name }: Holding): boolean => kind === 'waiting-messages' && name === node
    return [...all]
      .flatMap(([at, holdings]) => holdings.map((holding) => ({ ...holding, node: at })))
      .filter((holding) => (holding.node === node || isForNode(holding)) && holdingKinds.includes(holding.kind))
      .sort((a, b) => orderOf(a) - orderOf(b) || (`${a.name} ${a.node}` < `${b.name} ${b.node}` ? -1 : 1))
  }

  /** The last counts of a node, which may be this one. Unlike `of`, it visits no sessions. */
  announcedBy(node: NodeId): Holding[] {
    return Array.from(this.#announced.get(node) ?? [], holdingOf).filter(({ kind }) => holdingKinds.includes(kind))
  }

  /** The last size of a node's persistent sessions in `limits.sessionBytes`. */
  sessionBytesOf(node: NodeId): number {
    const values = this.#announced.get(node)
    const kibibytes = values?.get(sessionSizeKey)
    return kibibytes === undefined ? ((values?.get('sessions') ?? 1) - 1) * usualSessionBytes : kibibytes * 1024
  }

  tick(nowMs: number): void {
    if (nowMs < this.#dueMs) return
    const { sessions, counts } = (this.#counting ??= {
      sessions: this.#parts.broker.sessions.values()[Symbol.iterator](),
      counts: noSessions(),
    })
    for (let work = 0; work < entriesPerTick;) {
      const next = sessions.next()
      if (next.done !== true) work += entriesPerSession + count(next.value, counts, entriesPerTick)
      else return this.#announce(this.#holdings(counts, false), counts.bytes, nowMs)
    }
  }

  #countAllSessions(): SessionCounts {
    const counts = noSessions()
    for (const session of this.#parts.broker.sessions.values()) count(session, counts, Infinity)
    return counts
  }

  #holdings({ bytes: _, ...sessions }: SessionCounts, isExact: boolean): Holding[] {
    return [
      ...Object.entries(sessions).map(([kind, count]) => ({ kind: kind as HoldingKind, count })),
      ...this.#drainables.flatMap((state) => state.holdings?.() ?? []),
      this.#moving(),
    ]
      .filter(({ kind, count }) => count !== 0 || kind === 'queue' || kind === 'stream')
      .concat(this.#waiting(isExact))
  }

  #moving(): Holding {
    const { arriving, moved } = internalQueues
    let count = 0
    for (const { clientId, queue } of this.#parts.broker.stored.byNumber.values())
      if (queue && (clientId.startsWith(moved.prefix) || clientId.startsWith(arriving.prefix)))
        count += queue.next - queue.head
    return { kind: 'moving-sessions', count }
  }

  /** @param isExact also counts messages in transit, whose number changes all the time */
  #waiting(isExact: boolean): Holding[] {
    return [...this.#parts.forwarding.nodes()].flatMap((queue) => {
      const count = isExact ? queue.pending : queue.storing ? queue.messages : 0
      return count === 0 ? [] : [{ kind: 'waiting-messages', name: queue.node, count } as const]
    })
  }

  #announce(holdings: readonly Holding[], sessionBytes: number, nowMs: number): void {
    const { self } = this.#channel
    this.#counting = undefined
    this.#dueMs = nowMs + announceMs
    const values = new Map([...(this.#announced.get(self)?.keys() ?? [])].map((key) => [key, 0]))
    for (const { kind, name, count = 0 } of holdings)
      values.set(name === undefined ? kind : `${kind} ${name}`, Math.min(1 + count, maxValue))
    if (sessionBytes >= minSessionBytes) values.set(sessionSizeKey, Math.floor(sessionBytes / 1024))
    for (const [key, value] of values) {
      if (this.#announced.get(self)?.get(key) !== value) this.#channel.announce(key, value)
      this.#set(self, key, value)
    }
  }

  #set(node: NodeId, key: string, value: number): void {
    setNested(this.#announced, node, key, value || undefined)
  }
}

function noSessions(): SessionCounts {
  return { sessions: 0, 'session-messages': 0, 'shared-messages': 0, wills: 0, bytes: 0 }
}

/** @param maxEntries of a longer queue, only so many entries are read, and the others count as messages @returns the entries read */
function count({ persistent, will, queue, keptBytes }: Session, counts: SessionCounts, maxEntries: number): number {
  if (will !== undefined) counts.wills++
  if (!persistent) return 0
  counts.sessions++
  counts.bytes += keptBytes
  if (queue === undefined) return 0
  const end = Math.min(queue.next, queue.head + maxEntries)
  for (let seq = queue.head; seq < end; seq++) {
    const entry = queue.entryOf(seq)
    if (isAlive(entry)) counts[entry & Entry.shared ? 'shared-messages' : 'session-messages']++
  }
  counts['session-messages'] += queue.next - end
  return end - queue.head
}

function holdingOf([key, value]: readonly [string, number]): Holding {
  const [kind, ...name] = key.split(' ')
  return { kind: kind as HoldingKind, ...(name.length > 0 && { name: name.join(' ') }), count: value - 1 }
}

function orderOf({ kind }: Holding): number {
  return holdingKinds.indexOf(kind)
}
