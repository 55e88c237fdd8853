import { Reason } from '../base/message/reason.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import { clientIdOf, isAssignedId } from '../sessions/client-key.ts'
import type { Session } from '../sessions/session.ts'
import type { ClusterNode } from './cluster.ts'
import { DisconnectRate } from './drain.ts'

type MoveParts = Pick<ClusterNode, 'broker' | 'nodes' | 'handover' | 'draining'>

export interface MoveRequest {
  /** Identifies the rebalance. Its batches share the record of who has been disconnected. */
  readonly run: string
  readonly count: number
  readonly clientsPerSecond: number
}

/** What became of the clients that one batch has disconnected. */
export interface MoveResult {
  /** They have connected to another node. */
  moved: number
  /** They have connected to this node again. */
  returned: number
  /** They have not connected to any node within `reconnectMs`. */
  missing: number
  /** How many of all these have subscriptions and a clean session, and so miss what is published while they reconnect. */
  cleanSubscribers: number
}

interface Batch {
  readonly clients: Iterator<Session, undefined>
  readonly rate: DisconnectRate
  readonly result: MoveResult
  readonly then: (result: MoveResult) => void
}

interface ReconnectingClient {
  readonly session: Session
  readonly heldWill: WillPacket | undefined
  readonly dueMs: number
}

/** Long enough for the backoff of common client libraries. */
const reconnectMs = 30_000
/** The record of a rebalance is dropped after this time without a batch. */
const forgetMs = 600_000

/**
 * Sends clients to other nodes in batches, for `cluster rebalance --clients`, and observes where they reconnect.
 *
 * As in a drain, a client is disconnected at a limited rate, and its session follows it. Unlike a drain, this node keeps
 * accepting clients: mqtt.js gives up after a rejected CONNECT, and a client may know no other address.
 */
export class ClientMoves {
  readonly #parts: MoveParts
  readonly #now: () => number
  #run = ''
  /** How often this run has disconnected each client, by the key of its session. */
  readonly #attempts = new Map<string, number>()
  /** A client that comes back gets a second attempt only if others have moved, as behind a round-robin load balancer. */
  #maxAttempts = 1
  #forgetAtMs = Infinity
  #batch: Batch | undefined = undefined
  readonly #reconnecting = new Set<ReconnectingClient>()
  /** Selects the other nodes in turn. */
  #turn = 0

  constructor(parts: MoveParts, now: () => number) {
    this.#parts = parts
    this.#now = now
  }

  /**
   * @param then called when each disconnected client has reconnected or is overdue
   * @returns false if another batch is in progress
   */
  begin({ run, count, clientsPerSecond }: MoveRequest, then: (result: MoveResult) => void): boolean {
    if (this.#batch) return false
    if (run !== this.#run) this.#forget()
    this.#run = run
    const result = { moved: 0, returned: 0, missing: 0, cleanSubscribers: 0 }
    const rate = new DisconnectRate(clientsPerSecond, this.#now(), 0)
    this.#batch = { clients: this.#choose(count).values(), rate, result, then }
    return true
  }

  tick(): void {
    const nowMs = this.#now()
    const batch = this.#batch
    if (batch === undefined) return nowMs >= this.#forgetAtMs ? this.#forget() : undefined
    if (this.#parts.draining) return this.stop()
    this.#observe(batch.result, nowMs)
    const hasMore = this.#disconnectClients(batch, nowMs)
    if (!hasMore && this.#reconnecting.size === 0) this.#end(batch)
  }

  /** Ends the batch, and publishes the held wills of clients that are not back, while this node still can. */
  stop(): void {
    if (this.#batch === undefined) return
    this.#observe(this.#batch.result, Infinity)
    this.#end(this.#batch)
  }

  /**
   * Clients that were not tried yet come first, and among them those that miss no message. Otherwise the newest sessions come
   * first: behind a hashing load balancer, these are the ones that belong to another node.
   */
  #choose(count: number): Session[] {
    const byRank: Session[][] = [[], [], [], []]
    for (const session of this.#parts.broker.sessions.values()) {
      if (!isMovable(session)) continue
      const attempts = this.#attempts.get(session.clientId) ?? 0
      if (attempts < this.#maxAttempts) byRank[attempts * 2 + Number(isCleanSubscriber(session))]!.push(session)
    }
    return byRank.flatMap((sessions) => sessions.slice(-count).reverse()).slice(0, count)
  }

  /** @returns whether clients are left to disconnect */
  #disconnectClients({ clients, rate, result }: Batch, nowMs: number): boolean {
    const { nodes } = this.#parts
    // A client could meet a node that has just failed or begun a drain, and be rejected there.
    const targets = nodes.drainTargets()
    if (targets.length === 0 || targets.length < nodes.all().length) return false
    const addresses = targets.flatMap((node) => nodes.clientAddress(node) ?? [])
    return rate.disconnect(nowMs, clients, isMovable, (session) => {
      this.#attempts.set(session.clientId, (this.#attempts.get(session.clientId) ?? 0) + 1)
      if (isCleanSubscriber(session)) result.cleanSubscribers++
      this.#reconnecting.add({ session, heldWill: takeWill(session), dueMs: nowMs + reconnectMs })
      const serverReference = addresses[this.#turn++ % addresses.length]
      session.connection!.close(Reason.useAnotherServer, 'balancing the load', { serverReference })
    })
  }

  #observe(result: MoveResult, nowMs: number): void {
    const { broker, handover } = this.#parts
    for (const client of this.#reconnecting) {
      const { session, heldWill, dueMs } = client
      const local = broker.sessions.get(session.clientId)
      if (local?.online) result.returned++
      else if (!local && handover.sessionsElsewhere(session.clientId).creationIds.length > 0) result.moved++
      else if (nowMs < dueMs) continue
      else {
        result.missing++
        if (heldWill) broker.sessions.effects.publishWill(session, heldWill)
      }
      this.#reconnecting.delete(client)
    }
  }

  #end({ result, then }: Batch): void {
    this.#batch = undefined
    this.#forgetAtMs = this.#now() + forgetMs
    if (result.moved > 0) this.#maxAttempts = 2
    then(result)
  }

  #forget(): void {
    this.#attempts.clear()
    this.#maxAttempts = 1
    this.#forgetAtMs = Infinity
  }
}

function isMovable(session: Session): boolean {
  const { connection } = session
  if (connection?.state !== 'connected' || connection.listener.isProgram || connection.isTool) return false
  // A client without an id of its own could not be recognised when it reconnects.
  if (isAssignedId(clientIdOf(session.clientId))) return false
  return session.pending === 0 || resumesSession(session)
}

function resumesSession({ persistent, connection }: Session): boolean {
  return persistent && !connection!.cleanStart
}

function isCleanSubscriber(session: Session): boolean {
  return session.filterBytes > 0 && !resumesSession(session)
}

/**
 * Removes the will from a session, which would publish it at the disconnect although the client is healthy. A will whose own
 * delay covers the reconnection stays [MQTT-3.1.3-9].
 */
function takeWill(session: Session): WillPacket | undefined {
  const { will, expirySeconds } = session
  if (will === undefined || Math.min(will.delaySeconds, expirySeconds) * 1000 >= reconnectMs) return undefined
  session.will = undefined
  return will
}
