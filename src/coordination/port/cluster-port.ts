import type { Message } from '../../base/message/message.ts'
import type { Reason } from '../../base/message/reason.ts'
import type { ParsedFilter, Topic } from '../../base/message/topic.ts'
import type { ChannelMember, OpenChannel } from './channel.ts'
import type { Holding } from './holdings.ts'
import type { StoredSessions } from '../../sessions/stored/stored-sessions.ts'
import type { RetainedStore } from '../../retain/retained.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import type { SubscriptionTree } from '../../routing/tree.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import type { Sessions } from '../../sessions/sessions.ts'
import type { Durability, Lsn, RecoveredSession } from '../../store/port.ts'
import type { ReservedAhead } from '../../base/quotas/reservations.ts'
import type { Connection } from '../../mqtt/connection.ts'
import type { CloseOptions } from '../../mqtt/closed-by-broker.ts'
import type { LinkFault } from '../../base/util/link-fault.ts'
import type { Steps } from '../../base/util/steps.ts'

export interface RemoteAckListener {
  /** All nodes have confirmed. */
  over(wait: RemoteAckCounter): void
}

/** Counts the confirmations of other nodes that an acknowledgement to a client still waits for. */
export class RemoteAckCounter {
  #pending = 0
  /** The acknowledgement also waits for this record: of the message, or of a copy that another node could not store. */
  lsn: Lsn = 0
  /** Called once, when nothing is pending any more. */
  waiter: RemoteAckListener | undefined = undefined

  get over(): boolean {
    return this.#pending === 0
  }

  /** A further record must be durable. */
  including(lsn: Lsn): this {
    if (lsn > this.lsn) this.lsn = lsn
    return this
  }

  /** One more confirmation is needed. */
  hold(): void {
    this.#pending++
  }

  /** A node has confirmed. */
  release(): void {
    if (--this.#pending === 0) this.waiter?.over(this)
  }
}

/** How a message was forwarded to other nodes. The object is reused: read it at once. */
export interface Forwarded {
  /** Nodes with a matching subscription. */
  nodes: number
  /** The message was added to a stored queue to another node: the store's record has begun and must be completed. */
  recorded: boolean
  /** What the acknowledgement waits for besides the store of this node. */
  wait: RemoteAckCounter | undefined
}

/**
 * Who publishes a message again if this node crashes.
 *
 *   publisher   a client that has no acknowledgement. That waits until the other nodes have the message
 *   nobody      so this node stores the message until the other nodes have it
 *   record      its origin, unless this node has recorded it: a message with an id, of a transaction, or one that was delayed. It is
 *               stored here, too, and sent when the record is durable. Otherwise the other nodes could get it twice
 */
export type RepeatedBy = 'publisher' | 'nobody' | 'record'

/** What the producer of a message needs of its routing. It is neither stored nor forwarded. */
export interface Handling {
  readonly repeatedBy: RepeatedBy
  /** Nobody could be told of a refusal, as for a will, so a full queue or stream drops the message. */
  readonly skipsFullQueues: boolean
}

/** A message that another node has forwarded. */
export interface ForwardedMessage {
  readonly message: Message
  readonly durability: Durability
  /** It is for subscriptions that are not shared. */
  readonly plain: boolean
  /** Shared subscriptions (`$share/group/filter`) whose message goes to a member on this node, or the key of one queue or stream. */
  readonly groups: readonly string[]
  /** For one of the two copies of a QoS 0 message: whether it is that for outputs and streams, or that for all others. */
  readonly awaited?: boolean | undefined
  /** Called if a queue or stream gets the message, before its record is completed. */
  readonly enters: () => void
}

/** How long messages wait for a recipient that was lost with the data of its node. Then they become dead letters. */
export const lostRecipientMs = 300_000

/** A queue, stream or buffer of another node. */
export interface NodeDestination {
  readonly key: string
  /** The cluster creates it again by itself. */
  readonly isConfigured: boolean
  /** Another part takes the new messages. */
  readonly isRetired: boolean
  /** Its subscriptions. */
  readonly filters: readonly string[]
  /** Its node and this one have different stored definitions for now, so it may lack a filter. */
  mayDiffer(): boolean
}

export interface NodeDestinations {
  readonly all: readonly NodeDestination[]
  /** Those that get a message. */
  taking(message: Message): readonly NodeDestination[]
}

/** Keeps messages for queues and streams that no node has. Each is named by its `destinationKey`. */
export interface DestinationBacklog {
  /** The node that takes the new messages of a destination. */
  nodeOf(key: string): string | undefined
  /** The destinations that a node has now. */
  destinationsOn(node: string): NodeDestinations
  /** Keeps a message that waited for a node that was removed. @returns the lsn of its record */
  keep(key: string, message: Message): Lsn
  /** The same for a message that the node of the destination has not accepted. */
  keepReturned(key: string, message: Message): Lsn
  /** The messages that are queued for a node were also kept for a destination that it has lost. */
  keptInsteadOf(node: string, key: string): void
}

interface LocalRouter {
  /** The durability of messages that come through no listener. */
  durabilityOf(topic: Topic): Durability
  /**
   * Delivers to a member of a shared subscription on this node.
   * @param rankElsewhere with a hash strategy, the highest rank of the other nodes
   * @returns as `deliverForwarded`; undefined: there is no member, or another node has the higher rank
   */
  deliverToGroup(message: Message, group: string, durability: Durability, rankElsewhere?: number): Lsn | undefined
  /** Appends a message that a member has taken from another place in a queue. The limits do not apply. */
  deliverMoved(message: Message, member: Delivery<Session>, durability: Durability): void
}

/** What the cluster needs from the broker. */
export interface BrokerSide {
  readonly sessions: Sessions
  readonly stored: StoredSessions
  readonly tree: SubscriptionTree<LocalSubscriber>
  readonly retained: RetainedStore
  /** The memory of what each node has a copy of, apart from routes. */
  readonly sharedBytes: number
  readonly publishing: { readonly router: LocalRouter }
  readonly backlog: DestinationBacklog
  readonly parts: {
    readonly voters: { all(): readonly ChannelMember[] }
    readonly collections: { readonly isCurrent: boolean }
    readonly limits: { readonly sessionBytes: number; readonly retainedBytes: number }
    readonly memory: {
      readonly step: number
      readonly limitBytes: number
      readonly heapLimitBytes: number | undefined
      readonly isHeapNearer: boolean
      readonly collections: number
      spareBytes(): number
    }
    readonly deadLetters: { addOrphan(filter: string, message: Message, detail: string): void }
    readonly accounts: {
      hasEnded(user: string | undefined, account: string | undefined): boolean
      excludeEachOther(user: string | undefined, one: string | undefined, other: string | undefined): boolean
    }
  }
  /** `resume` starts those of these subscriptions of a connected client that read a queue or stream. */
  readonly consuming: { resume(client: Connection<Session>, filters: Iterable<string>): void }
  /** Users are verified, so a session belongs to its user. */
  readonly requiresLogIn: boolean
  /**
   * Delivers to sessions of this node.
   * @param unserved called for each shared subscription that has no member here
   * @returns the lsn of its record; 0: nothing had to be stored
   */
  deliverForwarded(forwardedMessage: ForwardedMessage, unserved: (group: string) => void): Lsn
  /**
   * Makes a dead letter of a message that no member of a shared subscription has taken, if a member here has lost its ACL rule.
   * @returns the lsn of its record; undefined: there is no such member
   */
  keepForLostRule(message: Message, group: string, durability: Durability): Lsn | undefined
}

/** An authenticated client that needs its session. */
export interface SessionRequest {
  /** The connection that asks, which can close while it waits. */
  readonly client: {
    readonly state: string
    /** The client has closed its end, and the connection only waits for this decision. */
    readonly ended?: boolean
    /** Its CONNECT is held, instead of rejected with a reason code, while the node with its session is unreachable. */
    readonly waitsOutRestarts?: boolean
  }
  readonly clientId: string
  readonly clean: boolean
  /** Increases with each CONNECT. */
  readonly connectNumber: number
  /** Undefined: every client with this id may have the session. Otherwise only this user. */
  readonly claimant?: { readonly user: string | undefined; readonly account?: string | undefined } | undefined
}

/** The session is here, or a new one can begin with this epoch; or why the client is refused. */
export type SessionDecision =
  { readonly epoch: number } | { readonly refused: Reason; readonly why: string; readonly options?: CloseOptions }

/** The sessions that other nodes have for a client id. */
export interface SessionsElsewhere {
  readonly creationIds: readonly number[]
  /** `moves`: a node is not reachable, and may have begun a session. But none that was known here has moved there unnoticed. */
  readonly known: 'all' | 'moves' | 'some'
}

/** Asks the other nodes whether the client of a will has reconnected there. `then` is called exactly once, perhaps at once. */
export type WillCheck = (then: (isRenewed: boolean) => void) => void

/** State of a feature that a drain must move to other nodes. */
export interface Drainable {
  /** Things that are still here. The drain is done at 0, and a falling number is progress. */
  left(): number
  /** Called at each tick of a drain. @param targets the reachable nodes that are not drained; may be empty */
  handOver(targets: readonly string[]): void
  /** Whether it is sending data that can fill the links and keep the stores busy. */
  isCopying?(): boolean
  /** Called after each round of `handOver`, with whether sessions or such data are being sent. */
  setBusy?(isBusy: boolean): void
  /** What is left, for the operator. */
  describe(): string[]
  /** What is given up if the node is removed without a drain, unless `Inventory` counts it by itself. Called once a second. */
  holdings?(): Holding[]
}

/** What the broker needs from the cluster. `cluster/alone.ts` implements it for a node without a cluster. */
export interface Cluster {
  /** The node has no cluster, so the other members need not be called. */
  readonly alone: boolean
  /** A member that was started without its cluster options. */
  readonly isIsolated?: boolean
  /** What a node has last reported to store. */
  readonly inventory: { announcedBy(node: string): Holding[] }
  /** How much of its room for devices this node uses, and the setting that gives it more. Undefined: it has no such limit. */
  readonly capacity?: { readonly fill: { readonly part: number; readonly key: string } | undefined }
  /** Random, and the same on all nodes. Empty without a cluster. */
  readonly id: string
  /** The subscriptions of the other nodes are known, or none has answered for some seconds. Wills wait for this. */
  readonly ready: boolean
  /** False: it knows no other node, and an address of `join` has not answered. */
  readonly hasJoined: boolean
  /** The addresses of `cluster.join` at which a node responds, but no link comes up. */
  readonly joinFaults: readonly (LinkFault & { readonly address: string })[]
  /** Calls `then` when `ready` becomes true, or at once. */
  whenReady(then: () => void): void
  /** A drain has begun, so this node must not take over anything from others. It stays true until a restart. */
  readonly draining: boolean
  /** The drain is done, so no further message reaches the other nodes. */
  readonly drained: boolean
  /** Whether a node belongs to the cluster, reachable or not. False after it has left or was evicted. */
  isMember(node: string): boolean
  onDrain(state: Drainable): void
  setBroker(broker: BrokerSide): void
  /** Call it before `restore`. */
  readonly channel: OpenChannel
  /** Restores the cluster's state. @param sessions all internal sessions, of which it takes its own queues */
  restore(sessions: readonly RecoveredSession[]): Steps<void>

  /** A subscription was added or removed. */
  subscriptionChanged(session: LocalSubscriber, filter: ParsedFilter, present: boolean): void
  /**
   * Brings the session of a client here if another node has it. `then` is always called, at once or later.
   */
  locateSession(request: SessionRequest, then: (decision: SessionDecision) => void): void

  /** A reload may have changed the strategies of shared subscriptions. */
  strategiesChanged(): void
  /** `session.persistent` has changed. */
  persistenceChanged(session: Session): void
  /** CONNACK for a new persistent session waits until the other nodes know its owner; undefined: it need not wait. */
  sessionBarrier(): RemoteAckCounter | undefined
  /**
   * SUBACK waits until the other nodes know the subscription; undefined: it need not wait.
   * @param isStored the subscription is stored here, so they must store it too
   */
  subscribeBarrier(isStored: boolean): RemoteAckCounter | undefined

  /**
   * Forwards a message that was published here to the nodes with matching subscriptions.
   * @param local the matching subscriptions of this node
   */
  forward(message: Message, durability: Durability, local: Match<LocalSubscriber>, handling: Handling): Forwarded
  /** Whether this node may not have the current subscriptions of another one. If not, `missedBy` returns undefined. */
  isOutOfReach(node: string): boolean
  /** For a node that is not reachable, and is not known to have all these filters: whether no messages of a topic are stored for it. */
  missedBy(node: string, filters: readonly string[]): ((topic: Topic) => boolean) | undefined

  readonly nodes: {
    /** Whether another node is being drained. That includes the stand-in of a failed node. */
    isDraining(node: string): boolean
  }
  /** Active for some seconds after a suspension or a lost link, when clients may have connected elsewhere unnoticed. */
  readonly catchUp: { readonly isActive: boolean }
  readonly queuedWills: {
    /** Call it right after a will was routed. Copies that have to wait for a new link are sent only if `check` allows it. */
    add(message: Message, check: WillCheck): void
  }
  readonly leases: {
    /** Why another node may be running the outputs of this one. Call it regularly while there are any, which renews the leases. */
    risk(): string | undefined
    /** Whether a node that was evicted a moment ago may still be running its outputs. */
    awaitsEvicted(): boolean
  }
  readonly handover: {
    /** A client cannot connect for as long as the node with its persistent session is unreachable. */
    readonly awaitsOwners: boolean
    /** A session has begun on this node, or was restored. */
    began(session: Session): void
    ended(session: Session): void
    /** The other nodes are not told of its subscriptions. False after `ended`. */
    isHidden(session: Session): boolean
    /** Another node has a different persistent session of this client. */
    awaitsMerge(session: Session): boolean
    /** No other node can have a copy of the session's queue, so messages may be taken out of it. */
    isSettled(session: Session): boolean
    /** Tells a session from others with its client id, and stays when it moves. Undefined without a cluster. */
    creationIdOf(session: Session): number | undefined
    sessionsElsewhere(clientId: string): SessionsElsewhere
    readonly heldIds: {
      /** A client has sent a PUBLISH with QoS 2. Releases the packet id if the session holds it for another message. */
      received(session: Session, packetId: number, message: Message, dup: boolean): void
      released(session: Session, packetId: number): void
    }
  }
  readonly retained: {
    /**
     * Called before a retained message is set or, by an empty payload, cleared. Sets `message.stamp` if the message was published here.
     * False: do not change the topic, because a newer change is known. If there is no space for the message, its stamp is removed.
     */
    retains(message: Message): boolean
    /** The time of the newest stamp that this node has made or observed. */
    latestStampMs(): number
    /**
     * Called for each message of another node with the retain flag, so that subscribers end with the retained message.
     * @param isDelivered it goes to the subscriptions that are not shared
     */
    forwarded(message: Message, isRetained: boolean, isDelivered: boolean): void
    /** Called for each message of another node without the retain flag that goes to the subscriptions that are not shared. */
    forwardedUnretained(message: Message): void
    /** A subscription that is not shared gets the retained messages, or has declined them with retain handling 2. */
    subscribed(session: Session, filter: string, asksRetained: boolean): void
    unsubscribed(session: Session, filter: string): void
    /** Whether the first comparison with a linked node is under way, so that messages may be missing here. */
    isCopying(): boolean
    /** Whether this node has received, and had space for, all that the other nodes had at this time of `Clock.now`. */
    hasAllOf(atMs: number): boolean
  }
  readonly sharedMembers: {
    /** Reports a shared subscription (`$share/group/filter`) whose members on another node have changed, or have connected. */
    onChange(listener: (group: string) => void): void
    /** The other nodes with members that are not known to be offline. They may be unreachable. */
    nodesOf(group: string): readonly string[]
    /** Sends a message to a member on that node, in a record of its own. False: the node cannot take it now. */
    move(node: string, message: Message, durability: Durability, group: string): boolean
  }
  readonly forwarding: {
    /** Gives a message that is published here an id that is unique in the cluster. */
    assignSerial(message: Message): void
    /** Why a message cannot be queued for another node; undefined: it can. Called before the message is delivered to any session. */
    refusal(
      message: Message,
      durability: Durability,
      local: Match<LocalSubscriber>,
      ahead?: ReservedAhead,
    ): string | undefined
    readonly subscriptions: {
      /** Whether a queue, a stream or a persistent session of another node has subscribed to the topic. */
      hasPersistent(topic: Topic): boolean
      /** `SubscriptionTree.spellingsOf` for the filters of the other nodes. */
      spellingsOf(topic: Topic): string[]
    }
    /** Whether another node has a subscription for the topic. @param isIgnored selects nodes of which only shared ones count */
    isSubscribed(topic: Topic, isIgnored: (node: string) => boolean): boolean
    /** Whether another node has a shared subscription for the topic. */
    hasGroups(topic: Topic): boolean
    /** For a shared subscription with a hash strategy: the highest rank of the other nodes. See `SharedGroup.rankFor`. */
    rankIn(group: string, message: Message, durability: Durability): number
    /** How many members other nodes have of this shared subscription (`$share/group/filter`). */
    membersOf(group: string): number
    /**
     * Whether a reachable node has members of this shared subscription that are not known to be full.
     * @param mustBeOnline members that are known to be offline do not count
     */
    hasCapacityIn(group: string, durability: Durability, mustBeOnline: boolean): boolean
    /**
     * Moves a message of a shared subscription to another node. False: no other node has a member.
     * @param group may be a `destinationKey`: only that queue or stream gets the message. False: its node is not reachable
     */
    move(message: Message, durability: Durability, group: string): boolean
  }
}
