import type { BrokerSide, SessionDecision, SessionRequest } from '../../coordination/port/cluster-port.ts'
import type { Log } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { Reason } from '../../base/message/reason.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import type { Sessions } from '../../sessions/sessions.ts'
import type { CatchUp } from '../catch-up.ts'
import type { KnownNodes } from '../known-nodes.ts'
import { beats, claimedEpoch, relayKeyOf, type SessionClaim, type SessionClaims } from './claims.ts'
import type { Epochs } from './epochs.ts'
import type { MissedMoves } from './missed-moves.ts'
import { SessionRowTable } from './session-rows.ts'
import type { ReceivedRow } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import type { LinkFrame } from '../transport/link-frame.ts'
import { handoverFrames } from './frames.ts'
import { DuplicateFilter } from './duplicate-filter.ts'
import type { Gossip } from '../gossip/gossip.ts'
import { backlogKey } from '../gossip/keys.ts'
import type { BarrierExtent } from '../forwarding/barriers.ts'
import type { Forwarding, ForwardingParts } from '../forwarding/forwarding.ts'
import type { EndedSessions } from './ended-sessions.ts'
import type { EvictedSenders } from './evicted-senders.ts'
import { HeldPacketIds } from './held-packet-ids.ts'
import type { RetainedCorrections } from '../retained/corrections.ts'
import type { AbsentOwnerPolicy } from '../options.ts'
import { ExportWindow } from './export-window.ts'
import { remedies } from '../../base/message/remedies.ts'
import { targetOfRelayValue } from './relay-codec.ts'
import { continuesTarget, newestTarget, type RelayTarget, unknownTarget } from './relay-target.ts'
import { gather } from '../../coordination/port/node-calls.ts'

export interface HandoverParts extends Pick<
  ForwardingParts,
  'peers' | 'incarnation' | 'clock' | 'store' | 'topics' | 'storedTables'
> {
  readonly epochs: Epochs
  readonly log: Log
  readonly claims: SessionClaims
  readonly nodes: KnownNodes
  readonly catchUp: Pick<CatchUp, 'isThawing'>
  readonly gossip: Pick<Gossip, 'whenConfirmed' | 'own' | 'replica'>
  readonly forwarding: Pick<Forwarding, 'barrier' | 'nodes' | 'lastReceived' | 'serial'>
  readonly corrections: RetainedCorrections
  readonly missedMoves: MissedMoves
  readonly absentOwnerPolicy: AbsentOwnerPolicy
  readonly broker: () => BrokerSide
  /** False while this node is drained or short of memory: then it refuses invitations. */
  readonly accepts: () => boolean
  readonly endedSessions: EndedSessions
  readonly evictedSenders: EvictedSenders
}

/** A transfer without progress ends after this time, which is shorter than the limit for CONNECT, so the client gets the reason. */
export const progressTimeoutMs = 8000
export const confirmTimeoutMs = 5000
/** With a replica, a node that is missing at our start has returned or was taken over after this time. */
const failoverMs = 90_000

export const HandoverRefusal = { notNow: 0, takenOver: 1, foreign: 2 } as const

/** A client that has sent CONNECT and waits for its session. */
export interface WaitingClient {
  readonly request: SessionRequest
  readonly decide: (decision: SessionDecision) => void
  /** When it is refused. The time for a move begins again after a wait for a takeover, or for a free import. */
  deadlineMs: number
}

export const refusedOtherUser: SessionDecision = {
  refused: Reason.clientIdNotValid,
  why: 'the session for this client ID belongs to another user',
  options: { remedy: remedies.foreignSession },
}

const restart = { mayBeRestart: true }

/** The other client may be this one, retrying. */
export const refusedTakenOver: SessionDecision = {
  refused: Reason.sessionTakenOver,
  why: 'another client connected with this client ID',
  options: restart,
}

export const refusedNoSpace: SessionDecision = {
  refused: Reason.quotaExceeded,
  why: "this node has no disk space for the session's queue; connect to another node",
  options: { remedy: remedies.diskFull },
}

export function refusedUnmerged(node: NodeId): SessionDecision {
  return {
    refused: Reason.quotaExceeded,
    why: `the session is being merged into one on node ${node}, which has no disk space for the rest of the queue; connect to that node`,
    options: { remedy: remedies.diskFull },
  }
}

export const refusedTimeout: SessionDecision = {
  refused: Reason.serverUnavailable,
  why: 'the session could not be moved to this node in time',
  options: restart,
}

export function refusedOwnerUnreachable(node: NodeId): SessionDecision {
  return {
    refused: Reason.serverUnavailable,
    why: `the session is on node ${node}, which cannot be reached`,
    options: restart,
  }
}

export const refusedUnknownOwner: SessionDecision = {
  refused: Reason.serverUnavailable,
  why: 'the session may be on a node that cannot be reached',
  options: restart,
}

/** State and functions that the importer, the exporter, the merger and the relay share. */
export class HandoverContext {
  /** Sessions that were imported, exported, and merged into newer ones here. */
  readonly counts = { arrived: 0, left: 0, merged: 0, mergedMessages: 0 }
  readonly rows: SessionRowTable<ReceivedRow>
  readonly duplicates: DuplicateFilter
  readonly heldIds: HeldPacketIds
  /** Imported sessions that no client has used here. */
  readonly unused = new WeakSet<Session>()
  readonly exportWindow = new ExportWindow()
  /** For imported sessions: the serial of each node after which all its messages come directly to this node. */
  readonly directSince = new Map<Session, ReadonlyMap<NodeId, number>>()
  /** Sessions whose subscriptions are not in this node's table. */
  readonly #hidden = new Set<LocalSubscriber>()
  readonly #startedMs: number
  #lastId = 0

  constructor(readonly parts: HandoverParts) {
    const { store, nodes } = parts
    this.#startedMs = this.now
    this.rows = new SessionRowTable(parts.storedTables.received)
    this.heldIds = new HeldPacketIds(parts.storedTables.heldIds, store, parts.topics)
    this.duplicates = new DuplicateFilter({
      self: parts.peers.self,
      store,
      clock: parts.clock,
      rows: this.rows,
      members: () => nodes.all(),
      directSince: this.directSince,
    })
  }

  get sessions(): Sessions {
    return this.parts.broker().sessions
  }

  /** Waits until the nodes know our table. The confirmation of `sender` comes behind the entries that it has sent. */
  whenInformed(live: readonly NodeId[], sender: NodeId, then: (confirmed: boolean) => void): void {
    const { gossip, nodes } = this.parts
    gossip.whenConfirmed(live, confirmTimeoutMs, then, undefined, (node) => node === sender && nodes.isDelayed(node))
  }

  get now(): number {
    return this.parts.clock.now()
  }

  /** An id for a transfer. Of two nodes one uses even ids and the other odd ones, so theirs never collide. */
  nextId(to: NodeId): number {
    this.#lastId += 2
    return this.#lastId + (this.parts.peers.self < to ? 0 : 1)
  }

  /** False without a link. */
  send<Body>(to: NodeId, frame: LinkFrame<Body>, body: NoInfer<Body>): boolean {
    return frame.send(this.parts.peers, to, body)
  }

  refuse(to: NodeId, id: number, reason: number): void {
    this.send(to, handoverFrames.refused, { id, reason })
  }

  /**
   * Tells the exporting node that its session, or the messages of it, are durable here.
   * @param confirmed all live nodes know this node's claim
   */
  sendCommitted(to: NodeId, id: number, confirmed: boolean): void {
    const isKnown = confirmed && this.unreachable().length === 0
    this.send(to, handoverFrames.committed, { id, isKnown })
  }

  /** The claims of other nodes for a client id, also those of sessions that have ended. */
  claimsOf(clientId: string): SessionClaim[] {
    const { claims, nodes } = this.parts
    const all: SessionClaim[] = []
    for (const [node, value] of nodes.valuesOf(claims.keyOf(clientId)))
      if (value > 0) all.push({ node, epoch: claimedEpoch(value), persistent: value % 2 === 1 })
    return all
  }

  /** The highest claim of another node for a session that has not ended; undefined if there is none. */
  bestClaim(clientId: string): SessionClaim | undefined {
    let best: SessionClaim | undefined
    for (const claim of this.claimsOf(clientId)) {
      const isHigher = best === undefined || beats(claim.epoch, claim.node, best.epoch, best.node)
      if (isHigher && !this.isEnded(clientId, claim.epoch)) best = claim
    }
    return best
  }

  /** See `EndedSessions`. */
  isEnded(clientId: string, epoch: number): boolean {
    return this.parts.endedSessions.has(this.parts.claims.keyOf(clientId), epoch)
  }

  /** The other nodes that relay late messages for a session of this claim key. */
  relaysOf(key: string): Map<NodeId, RelayTarget> {
    const relays = new Map<NodeId, RelayTarget>()
    for (const [node, value] of this.parts.nodes.valuesOf(relayKeyOf(key))) {
      const target = targetOfRelayValue(value)
      if (target) relays.set(node, target)
    }
    return relays
  }

  /** The highest epoch of a session of the client for which any node relays late messages; 0: there is none. */
  relayedEpoch(clientId: string): number {
    const { claims, gossip } = this.parts
    const key = claims.keyOf(clientId)
    const own = targetOfRelayValue(gossip.own.get(relayKeyOf(key))) ?? unknownTarget
    return newestTarget([own, ...this.relaysOf(key).values()]).epoch
  }

  /** May a node still send copies in place of a relay that was lost? See `LostRelays`. */
  get awaitsBacklog(): boolean {
    const { gossip, nodes } = this.parts
    return gossip.own.get(backlogKey) > 0 || nodes.valuesOf(backlogKey).some(([, value]) => value > 0)
  }

  /** May a node whose table is still expected have sessions that this one has never heard of? */
  get awaitsTables(): boolean {
    const { store, nodes } = this.parts
    return store.replica !== undefined && this.now < this.#startedMs + failoverMs && !nodes.hasAllTables()
  }

  /**
   * `directSince` of a session. A session that may lack messages has a stored duplicate filter. So a session without a filter gets
   * all messages directly, also after a restart.
   */
  directSinceOf(session: Session): ReadonlyMap<NodeId, number> {
    const { peers, nodes } = this.parts
    if (this.duplicates.has(session)) return this.directSince.get(session) ?? new Map<NodeId, number>()
    return new Map([peers.self, ...nodes.all()].map((node) => [node, 0]))
  }

  /** A node relays messages for a session of the client. */
  filterRelayed(session: Session, target: RelayTarget): void {
    if (continuesTarget(session.epoch, target)) {
      this.directSince.set(session, this.directSinceOf(session))
      this.duplicates.begin(session)
    } else this.duplicates.beginForMerge(session)
    this.duplicates.recordRelay(session, target)
  }

  /**
   * True if the session gets the message directly from its publisher's node, or got it before it moved: a relayed copy is redundant.
   * The result holds only for a message that was meant for this session, because another one of its client had other subscriptions.
   */
  comesDirectly(session: Session, message: Message): boolean {
    const { firstNode = this.parts.peers.self, qos, serial } = message
    if (qos === 0 || serial === 0) return false
    const since = this.directSince.get(session)?.get(firstNode) ?? Infinity
    return serial > since || this.duplicates.hadBeforeImport(session, message)
  }

  /** Nodes of the cluster that cannot be reached now, and so may still hold messages for this node. */
  unreachable(): NodeId[] {
    return this.parts.nodes.all().filter((node) => !this.isLive(node))
  }

  isLive(node: NodeId): boolean {
    return this.parts.nodes.isReachable(node)
  }

  /** Calls `then` when everything that the live nodes have sent to this one is stored here. */
  barrierToAll(extent: BarrierExtent, then: (hasPassed: boolean) => void): void {
    const { nodes, forwarding } = this.parts
    gather<NodeId, boolean>(
      nodes.reachable(),
      (node, done) => forwarding.barrier(node, extent, done),
      (passed) => then(passed.every(Boolean)),
    )
  }

  /** Nodes that cannot write. After a restart, they would not know the subscriptions that they confirm now. */
  stalledNodes(): NodeId[] {
    return [...this.parts.forwarding.nodes()].filter(({ isStalled }) => isStalled).map(({ node }) => node)
  }

  /** The session's subscriptions are left out of this node's table. Messages that other nodes send all the same are delivered. */
  keepHidden(session: Session): void {
    this.#hidden.add(session)
  }

  isHidden(session: LocalSubscriber): boolean {
    return this.#hidden.has(session)
  }

  ended(session: Session): void {
    this.#hidden.delete(session)
    this.duplicates.end(session)
    this.heldIds.ended(session)
    this.directSince.delete(session)
  }
}

/** The key of a transfer in a map: ids are unique for each pair of nodes only. */
export function transferKey(node: NodeId, id: number): string {
  return `${node}/${id}`
}
