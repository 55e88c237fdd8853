import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import { naiveMatches } from '../../routing/naive.ts'
import { payloadOf } from '../publication.ts'
import type { SimulatedClock } from '../clock.ts'
import type { Wire } from '../wire.ts'
import type { SimulatedClient } from './client.ts'

/** The options of a message to publish. */
export interface PublicationOptions {
  readonly topic: string
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
  readonly isEmpty: boolean
  /** The message expiry interval. */
  readonly expirySeconds?: number
}

/** A message from the publisher's point of view. Fields that end in `Seq` are event numbers of the simulation. */
export interface Publication extends PublicationOptions {
  readonly id: string
  readonly number: number
  readonly by: SimulatedClient
  readonly session: SessionHistory
  readonly payload: Buffer
  readonly isWill: boolean
  readonly sentSeq: number
  readonly sentMs: number
  /** When it was last sent. */
  lastMs: number
  /** The nodes that it was sent to. */
  readonly nodes: Set<NodeId>
  sends: number
  /** The message that its node retained on the topic when it was last sent. */
  replaces?: Publication | undefined
  packetId: number
  ackedSeq: number
  /** The broker refused it, so no delivery is required. */
  refused: boolean
  /** Subscriptions that must receive it, unless they end before its acknowledgement. */
  must: readonly SubscriptionHistory[]
  /** A will that must not be published, as its client has sent DISCONNECT; `isDue`: one that must be published. */
  isWithdrawn: boolean
  isDue: boolean
}

/** A session from the client's point of view. */
export interface SessionHistory {
  readonly client: SimulatedClient
  readonly number: number
  /** It outlives the simulation. */
  readonly persistent: boolean
  /** The client expects the session to exist. */
  alive: boolean
  /** The event of the last clean start, or of the first connection. */
  sinceSeq: number
  /** The previous session, which was lost with its disk; messages still in transit arrive here. */
  before: SessionHistory | undefined
  /** The nodes that have owned it. */
  readonly homes: Set<NodeId>
  /** With those of the previous session if the cluster could not reach it: the two are merged later. */
  readonly subscriptions: SubscriptionHistory[]
  readonly deliveries: Delivery[]
}

/** A subscription from SUBSCRIBE to UNSUBSCRIBE. */
export interface SubscriptionHistory {
  readonly session: SessionHistory
  readonly name: string
  readonly filter: string
  readonly group: string | undefined
  readonly qos: 0 | 1 | 2
  /** False: retain handling 2. */
  readonly asksRetained: boolean
  /** The connection of the SUBSCRIBE. */
  readonly wire: Wire | undefined
  readonly maybeFrom: number
  /** The event at which SUBACK arrived. */
  certainFrom: number
  /** The event at which the client sent UNSUBSCRIBE or another SUBSCRIBE, a clean start came, or its disk was lost. */
  certainTo: number
  /** The event at which UNSUBACK arrived. */
  overFrom: number
  /** The last known owner of the session, and the nodes that know of the subscription there. */
  home: NodeId
  informed: Set<NodeId>
}

/** A PUBLISH that a client received. */
export interface Delivery {
  /** Undefined for an empty payload. */
  readonly publication: Publication | undefined
  readonly topic: string
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
  readonly dup: boolean
  /** The client recognized its packet id and ignored it. */
  readonly repeated: boolean
  readonly seq: number
  readonly ms: number
}

/** Everything that the clients of a simulation have sent and received; the checker uses it. */
export class ClusterHistory {
  readonly publications: Publication[] = []
  readonly sessions: SessionHistory[] = []
  readonly #byId = new Map<string, Publication>()
  /** The nodes that accepted a client, by client id and session epoch. */
  readonly #owners = new Map<string, NodeId>()
  readonly #time: SimulatedClock

  constructor(time: SimulatedClock) {
    this.#time = time
  }

  publication(by: SimulatedClient, wanted: PublicationOptions, isWill = false): Publication {
    const number = this.publications.length
    const id = `m${number}`
    const { topic, qos, retain, isEmpty, expirySeconds } = wanted
    const publication: Publication = {
      id,
      number,
      by,
      session: by.session,
      topic,
      qos,
      retain,
      isEmpty,
      isWill,
      payload: isEmpty ? Buffer.alloc(0) : payloadOf(id, 1 + ((number * 7) % 60)),
      sentSeq: this.#time.seq,
      sentMs: this.#time.now(),
      lastMs: this.#time.now(),
      nodes: new Set(),
      ...(expirySeconds !== undefined && { expirySeconds }),
      sends: 0,
      packetId: 0,
      ackedSeq: Infinity,
      refused: false,
      must: [],
      isWithdrawn: false,
      isDue: false,
    }
    this.publications.push(publication)
    if (!isEmpty) this.#byId.set(id, publication)
    return publication
  }

  find(id: string): Publication | undefined {
    return this.#byId.get(id)
  }

  /**
   * Records an accepted client. Returns the node that accepted it before with the same session epoch, if it was another
   * one.
   */
  accepted(clientId: string, epoch: number, node: NodeId): NodeId | undefined {
    const key = `${clientId} ${epoch}`
    const owner = this.#owners.get(key)
    this.#owners.set(key, node)
    return owner === node ? undefined : owner
  }

  retainedTopics(): ReadonlySet<string> {
    return new Set(this.publications.filter(({ retain }) => retain).map(({ topic }) => topic))
  }

  newSession(client: SimulatedClient, persistent: boolean): SessionHistory {
    const number = this.sessions.length
    const homes = new Set<NodeId>()
    const session = {
      client,
      number,
      persistent,
      alive: true,
      sinceSeq: this.#time.seq,
      before: undefined,
      homes,
      subscriptions: [],
      deliveries: [],
    }
    this.sessions.push(session)
    return session
  }
}

const known = new Map<string, boolean>()

export function matches(filter: string, topic: string): boolean {
  const key = `${filter}\n${topic}`
  let result = known.get(key)
  if (result === undefined) known.set(key, (result = naiveMatches(filter, topic)))
  return result
}

export function isShared(topic: string): boolean {
  return topic.startsWith('s/')
}
