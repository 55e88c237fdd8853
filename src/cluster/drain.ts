import type { Drainable } from '../coordination/port/cluster-port.ts'
import type { Session } from '../sessions/session.ts'
import type { Store } from '../store/port.ts'
import type { NodeId } from './transport/peers.ts'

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

export interface DrainParts {
  readonly now: () => number
  readonly sessions: { readonly online: number; readonly size: number; values(): Iterable<Session> }
  readonly drainables: readonly Drainable[]
  /** Nodes that accept sessions and clients. */
  readonly targets: () => readonly NodeId[]
  /** Where clients of a node connect; undefined: not known. */
  readonly addressOf: (node: NodeId) => string | undefined
  readonly disconnect: (session: Session, serverReference: string | undefined) => void
  /** Begins to hand a session over to a node. Returns false when that is not possible now. */
  readonly handOver: (session: Session, to: NodeId) => boolean
  /** Sessions that are being handed over, sessions that were handed over, and the time of the last progress. */
  readonly transfers: () => { readonly leaving: number; readonly left: number; readonly leftMs: number }
  /** A large frame or a backlog is on its way to another node, which counts as progress. */
  readonly isLinkDelayed: () => boolean
  /** The queues for other nodes, and whether they can be delivered now. */
  readonly backlogs: () => readonly (NodeBacklog & { readonly reachable: boolean })[]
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
    this.#parts = parts
    this.#then = then
    this.#progressMs = parts.now()
    this.#rate = new DisconnectRate(clientsPerSecond, this.#progressMs, 1)
    this.#movedBefore = parts.transfers().left
    // The library ends its internal subscribers itself, after the last client has left.
    this.#clients = [...parts.sessions.values()]
      .filter(({ online, connection }) => online && !connection?.listener.isProgram)
      .values()
    this.#nextSession = parts.sessions.values()[Symbol.iterator]()
  }

  /** The address for the next client that is refused or disconnected. */
  nextAddress(): string | undefined {
    const { targets, addressOf } = this.#parts
    const addresses = targets().flatMap((node) => addressOf(node) ?? [])
    return addresses[this.#turn++ % addresses.length]
  }

  tick(): void {
    if (this.#isOver) return
    const { now, sessions, backlogs, transfers } = this.#parts
    const nowMs = now()
    this.#disconnectClients(nowMs)
    this.#handOverSessions(nowMs)
    const hasState = this.#handOverState(nowMs)
    const waiting = backlogs().filter(({ messages }) => messages > 0)
    const moving = waiting.reduce((sum, { messages, reachable }) => sum + (reachable ? messages : 0), 0)
    const movedMs = this.#parts.isLinkDelayed() ? nowMs : transfers().leftMs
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
    const { transfers, sessions, backlogs } = this.#parts
    const waiting = backlogs().flatMap(({ node, messages }) => (messages > 0 ? [{ node, messages }] : []))
    const unmoved = this.unmoved()
    // The API reports a failure only by what is left, so an empty report would count as a success.
    if (!done && sessions.size + waiting.length + unmoved.length === 0) unmoved.push(unsettledText)
    const moved = transfers().left - this.#movedBefore
    this.#then({ done, moved, remaining: sessions.size, waiting, ...(unmoved.length > 0 && { unmoved }) })
  }

  #disconnectClients(nowMs: number): void {
    const isOnline = ({ online }: Session): boolean => online
    this.#rate.disconnect(nowMs, this.#clients, isOnline, (session) => {
      this.#disconnectedMs.set(session, nowMs)
      this.#parts.disconnect(session, this.nextAddress())
    })
  }

  #handOverSessions(nowMs: number): void {
    const { handOver, transfers, targets, sessions } = this.#parts
    const nodes = targets()
    if (nodes.length === 0) return
    let space = Math.min(maxTransfers.total, nodes.length * maxTransfers.perNode) - transfers().leaving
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
      if (handOver(session, nodes[this.#turn++ % nodes.length]!)) space--
    }
  }

  /** @returns whether something is left */
  #handOverState(nowMs: number): boolean {
    const { drainables, targets, transfers } = this.#parts
    const nodes = targets()
    for (const [at, state] of drainables.entries()) {
      state.handOver(nodes)
      const left = state.left()
      if (left < (this.#stateLeft[at] ?? 0)) this.#progressMs = nowMs
      this.#stateLeft[at] = left
    }
    const isBusy = transfers().leaving > 0 || drainables.some((state) => state.isCopying?.())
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
      const { sessions, backlogs, drainables } = this.#parts
      if (drainables.some((state) => state.left() > 0)) return
      // The last messages may have been for sessions that have moved. Then they are in queues again.
      if (settled && sessions.size === 0 && backlogs().every(({ messages }) => messages === 0)) this.end(true)
    })
  }
}
