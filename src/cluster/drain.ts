import type { Drainable } from '../coordination/port/cluster-port.ts'
import type { Session } from '../sessions/session.ts'
import type { Store } from '../store/port.ts'
import type { NodeId } from './transport/peers.ts'
import { Reason } from '../base/message/reason.ts'
import type { ClusterNode } from './cluster.ts'
import type { KnownNodes } from './known-nodes.ts'

/** The queue for another node. */
export interface NodeBacklog {
  readonly node: NodeId
  readonly messages: number
}

export interface DrainProgress {
  /** Everything was handed over: the node may leave. */
  readonly done: boolean
  /** Sessions that were handed over. */
  readonly moved: number
  /** Sessions that could not be handed over. */
  readonly remaining: number
  /** Queues that could not be delivered. */
  readonly waiting: readonly NodeBacklog[]
  /** Descriptions of other state that could not be moved. Absent if there is none. */
  readonly unmoved?: readonly string[]
}

interface DrainParts {
  readonly cluster: Pick<ClusterNode, 'broker' | 'nodes' | 'forwarding' | 'handover'>
  readonly now: () => number
  readonly drainables: readonly Drainable[]
  /** Calls `then` when no more messages come from other nodes, and all that came are durable. */
  readonly settle: (then: (settled: boolean) => void) => void
}

/**
 * Sessions that are handed over at the same time, and so share commits and barriers. The rest of a node's `ImportWindow` stays free
 * for clients that wait for their sessions.
 */
const maxTransfers = { perNode: 768, total: 1536 } as const
/** After a disconnect, the client has this time to reconnect elsewhere, which moves its session. */
const reconnectMs = 3000
/** The drain ends after this time without progress. */
const stallMs = 15_000
/** Sessions that are checked in a tick. They are fewer than `maxTransfers`, so one batch is processed while another one waits. */
const sessionsPerTick = 1000
const unsettledText = 'any last messages of the other nodes, which have not all confirmed the end of the drain'

export const drainingText = 'this node is being drained'

/** The nodes that accept the sessions, clients and other state of this one. */
export function targetsOf(nodes: KnownNodes): NodeId[] {
  return nodes.drainTargets().filter(nodes.keepsSameMessages)
}

/** A node that left without writing them would have its old state again at the next start. */
export function unwrittenChanges(store: Pick<Store, 'stalled'>): Drainable {
  return {
    left: () => (store.stalled ? 1 : 0),
    handOver: () => {},
    describe: () => ['changes that cannot be written, because the disk is full'],
  }
}

/** Limits how fast a drain or a rebalance disconnects clients. A burst is at most one second's worth. */
export class DisconnectRate {
  readonly #clientsPerSecond: number
  /** Clients that may be disconnected now. Fractions are kept. */
  #allowance: number
  #lastMs: number

  constructor(clientsPerSecond: number, nowMs: number, allowance: number) {
    this.#clientsPerSecond = clientsPerSecond
    this.#lastMs = nowMs
    this.#allowance = allowance
  }

  /**
   * Calls `close` for as many of the next clients as the rate allows.
   * @param qualifies checked again, because a client may have disconnected since it was listed
   * @returns false when the list has ended
   */
  disconnect(
    nowMs: number,
    clients: Iterator<Session>,
    qualifies: (session: Session) => boolean,
    close: (session: Session) => void,
  ): boolean {
    const rate = this.#clientsPerSecond
    this.#allowance = Math.min(Math.max(1, rate), this.#allowance + ((nowMs - this.#lastMs) / 1000) * rate)
    this.#lastMs = nowMs
    while (this.#allowance >= 1) {
      const next = clients.next()
      if (next.done === true) return false
      if (!qualifies(next.value)) continue
      this.#allowance--
      close(next.value)
    }
    return true
  }
}

/**
 * Hands everything on this node over to other nodes, in these steps:
 *
 *   clients      are disconnected at a limited rate with 0x9D and the address of another node, where their sessions follow them
 *   sessions     without a client, or whose client did not reconnect, are distributed over the other nodes
 *   other state  is moved by the feature that has it (`Drainable`)
 *   queues       for other nodes are delivered; if a node is unreachable, the drain ends without success
 *   settle       waits for the last messages from other nodes; if nothing is left afterwards, the drain is done
 */
export class Drain {
  readonly #parts: DrainParts
  readonly #then: (drained: DrainProgress) => void
  readonly #movedBefore: number
  readonly #rate: DisconnectRate
  /** Sessions whose clients are still to be disconnected. No new clients are accepted. */
  readonly #clients: Iterator<Session>
  readonly #disconnectedMs = new Map<Session, number>()
  #nextSession: Iterator<Session>
  /** Selects the other nodes in turn. */
  #turn = 0
  /** Number of sessions, clients and messages that are left. */
  #left = Infinity
  /** What each `Drainable` had at the last tick. */
  readonly #stateLeft: number[] = []
  #progressMs: number
  #isSettling = false
  #isOver = false

  /** @param then called once, when the drain is done or cannot continue */
  constructor(parts: DrainParts, clientsPerSecond: number, then: (drained: DrainProgress) => void) {
    const { broker, handover } = parts.cluster
    this.#parts = parts
    this.#then = then
    this.#progressMs = parts.now()
    this.#rate = new DisconnectRate(clientsPerSecond, this.#progressMs, 1)
    this.#movedBefore = handover.counts.left
    // The library ends its internal subscribers itself, after the last client has left.
    this.#clients = [...broker.sessions.values()]
      .filter(({ online, connection }) => online && !connection?.listener.isProgram)
      .values()
    this.#nextSession = broker.sessions.values()[Symbol.iterator]()
  }

  /** The address for the next client that is refused or disconnected. */
  nextAddress(): string | undefined {
    const { nodes } = this.#parts.cluster
    const addresses = targetsOf(nodes).flatMap((node) => nodes.clientAddress(node) ?? [])
    return addresses[this.#turn++ % addresses.length]
  }

  tick(): void {
    if (this.#isOver) return
    const { broker, nodes, handover } = this.#parts.cluster
    const { sessions } = broker
    const nowMs = this.#parts.now()
    this.#disconnectClients(nowMs)
    this.#handOverSessions(nowMs)
    const hasState = this.#handOverState(nowMs)
    const waiting = this.#backlogs()
    const moving = waiting.reduce((sum, { messages, reachable }) => sum + (reachable ? messages : 0), 0)
    // A large frame or a backlog that is on its way to another node counts as progress.
    const movedMs = nodes.drainTargets().some((node) => nodes.isDelayed(node)) ? nowMs : handover.counts.leftMs
    this.#trackProgress(sessions.size + sessions.online + moving, movedMs, nowMs)
    if (sessions.size > 0 || hasState || moving > 0 || this.#isSettling) {
      if (nowMs - this.#progressMs >= stallMs) this.end()
    } else if (waiting.length > 0) this.end()
    else this.#settle()
  }

  /** Descriptions of the other state that is still here. */
  unmoved(): string[] {
    return this.#parts.drainables.flatMap((state) => (state.left() > 0 ? state.describe() : []))
  }

  /** Ends the drain, and reports what is left. */
  end(done = false): void {
    if (this.#isOver) return
    this.#isOver = true
    const { broker, handover } = this.#parts.cluster
    const remaining = broker.sessions.size
    const waiting = this.#backlogs().map(({ node, messages }) => ({ node, messages }))
    const unmoved = this.unmoved()
    // The API reports a failure only by what is left, so an empty report would count as a success.
    if (!done && remaining + waiting.length + unmoved.length === 0) unmoved.push(unsettledText)
    const moved = handover.counts.left - this.#movedBefore
    this.#then({ done, moved, remaining, waiting, ...(unmoved.length > 0 && { unmoved }) })
  }

  /** The queues for other nodes that are not empty, and whether they can be delivered now. */
  #backlogs(): (NodeBacklog & { readonly reachable: boolean })[] {
    return [...this.#parts.cluster.forwarding.nodes()]
      .map(({ node, pending, reachable }) => ({ node, messages: pending, reachable }))
      .filter(({ messages }) => messages > 0)
  }

  #disconnectClients(nowMs: number): void {
    const isOnline = ({ online }: Session): boolean => online
    this.#rate.disconnect(nowMs, this.#clients, isOnline, (session) => {
      this.#disconnectedMs.set(session, nowMs)
      const serverReference = this.nextAddress()
      session.connection?.close(Reason.serverMoved, drainingText, { serverReference })
    })
  }

  #handOverSessions(nowMs: number): void {
    const { broker, handover } = this.#parts.cluster
    const { sessions } = broker
    const nodes = targetsOf(this.#parts.cluster.nodes)
    if (nodes.length === 0) return
    let space = Math.min(maxTransfers.total, nodes.length * maxTransfers.perNode) - handover.counts.leaving
    for (let checks = Math.min(sessionsPerTick, sessions.size); checks > 0 && space > 0; checks--) {
      let next = this.#nextSession.next()
      if (next.done === true) {
        // Starts again with the sessions that are left.
        this.#nextSession = sessions.values()[Symbol.iterator]()
        next = this.#nextSession.next()
        if (next.done === true) return
      }
      const session = next.value
      if (session.online || nowMs - (this.#disconnectedMs.get(session) ?? -Infinity) < reconnectMs) continue
      if (handover.invite(session, nodes[this.#turn++ % nodes.length]!)) space--
    }
  }

  /** @returns whether something is left */
  #handOverState(nowMs: number): boolean {
    const { drainables, cluster } = this.#parts
    const nodes = targetsOf(cluster.nodes)
    for (const [at, state] of drainables.entries()) {
      state.handOver(nodes)
      const left = state.left()
      if (left < (this.#stateLeft[at] ?? 0)) this.#progressMs = nowMs
      this.#stateLeft[at] = left
    }
    const isBusy = cluster.handover.counts.leaving > 0 || drainables.some((state) => state.isCopying?.())
    for (const state of drainables) state.setBusy?.(isBusy)
    return this.#stateLeft.some((left) => left > 0)
  }

  #trackProgress(left: number, movedMs: number, nowMs: number): void {
    if (left < this.#left) {
      this.#left = left
      this.#progressMs = nowMs
    } else if (movedMs > this.#progressMs) this.#progressMs = movedMs
  }

  #settle(): void {
    this.#isSettling = true
    this.#parts.settle((settled) => {
      this.#isSettling = false
      const { cluster, drainables } = this.#parts
      if (drainables.some((state) => state.left() > 0)) return
      // The last messages may have been for sessions that have moved. Then they are in queues again.
      if (settled && cluster.broker.sessions.size === 0 && this.#backlogs().length === 0) this.end(true)
    })
  }
}
