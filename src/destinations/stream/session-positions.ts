import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Session } from '../../sessions/session.ts'
import { destinationOf, partitionAddress } from '../address.ts'
import type { AttachRequest } from '../consumer.ts'
import type { Destinations } from '../destinations.ts'
import type { GroupStarts } from './group-starts.ts'
import type { StreamReader } from './reader.ts'
import type { MessageStream } from './stream.ts'

type PositionParts = Pick<BrokerServices, 'cluster' | 'sessions'>

/** Time in which this node learns of a move or merge, and between two searches. */
const learnMs = 2000
const checksPerTick = 500

/**
 * Ties the stored position of a reader without a group to its session. In a cluster the session can end while the node of the stream is
 * down, so that node compares its positions with the sessions that all nodes claim. The creation id tells the sessions of one client id apart.
 */
export class SessionPositions {
  readonly #parts: PositionParts
  readonly #destinations: Destinations
  readonly #starts: GroupStarts
  /** The readers whose session was known here, so it can have reached an unreachable node only by a move, which is announced. */
  readonly #seen = new WeakSet<StreamReader>()
  /** Since when no session was found for each. */
  readonly #orphans = new Map<StreamReader, { readonly stream: MessageStream; readonly sinceMs: number }>()
  #search: Iterator<void> | undefined = undefined
  #searchDueMs = 0

  constructor(parts: PositionParts, destinations: Destinations, starts: GroupStarts) {
    this.#parts = parts
    this.#destinations = destinations
    this.#starts = starts
    parts.sessions.listeners.onEnd = (session) => this.#ended(session)
    parts.sessions.listeners.onMerge = (session) => {
      if (streamsOf(session).length > 0)
        starts.setMerged(session.clientId, parts.cluster.handover.creationIdOf(session), true)
    }
  }

  /** On the node of the client: names the session in a request that stores a position. */
  withSession(request: AttachRequest): AttachRequest {
    const { address, client, group, keepSeconds } = request
    const { handover } = this.#parts.cluster
    const session = this.#parts.sessions.get(client)
    if (!session || !address.startsWith('$stream/') || group !== undefined || keepSeconds === undefined) return request
    const creationId = handover.creationIdOf(session)
    return {
      ...request,
      birth: creationId,
      inherits: handover.awaitsMerge(session) || this.#starts.isMerged(client, creationId),
    }
  }

  /** On the node of the stream: removes the position of an earlier session, calls `attach`, and notes whose position it is. */
  attach<T>(stream: MessageStream, request: AttachRequest, attach: () => T): T {
    const { group, birth: creationId, inherits = false, owner, resets = false } = request
    const key = group === undefined ? stream.offsetKeyOf(request) : undefined
    const known = stream.storedReader(key)
    const isOfOther = known?.creationId !== undefined && creationId !== undefined && known.creationId !== creationId
    if (known && !inherits && !isAttached(known) && (isOfOther || (resets && known.owner !== owner)))
      stream.removeReader(known)
    const result = attach()
    const reader = stream.storedReader(key)
    if (reader === undefined) return result
    // Until they are merged, either of two sessions may be the one that continues.
    const isShared = inherits || (reader === known && isOfOther && !resets)
    reader.creationId = isShared ? undefined : creationId
    this.#seen.delete(reader)
    this.#isOrphan(reader)
    return result
  }

  tick(nowMs: number): void {
    if (!this.#parts.cluster.ready) return
    for (const [reader, { stream, sinceMs }] of this.#orphans) {
      if (nowMs < sinceMs + learnMs) break
      this.#orphans.delete(reader)
      const isStaying = this.#destinations.hosted.get(stream.address)?.life.allows('serve')
      if (isStaying && this.#isOrphan(reader)) stream.removeReader(reader)
    }
    if (nowMs >= this.#searchDueMs) this.#search ??= this.#findOrphans()
    for (let checks = 0; this.#search && checks < checksPerTick; checks++)
      if (this.#search.next().done) [this.#search, this.#searchDueMs] = [undefined, nowMs + learnMs]
  }

  *#findOrphans(): Iterator<void> {
    for (const { stream } of this.#destinations.hosted.values()) {
      if (stream)
        for (const reader of stream.readers) {
          if (!this.#orphans.has(reader) && this.#isOrphan(reader))
            this.#orphans.set(reader, { stream, sinceMs: this.#destinations.clock.now() })
          yield
        }
      yield
    }
  }

  #isOrphan(reader: StreamReader): boolean {
    const { cluster, sessions } = this.#parts
    // A member that runs without its cluster knows nothing of the cluster's sessions.
    if (reader.key === undefined || reader.group !== undefined || (cluster.alone && reader.creationId !== undefined))
      return false
    const { client } = reader
    const own = sessions.get(client)
    const { creationIds, known } = cluster.handover.sessionsElsewhere(client)
    const hasSession = (own ? [cluster.handover.creationIdOf(own), ...creationIds] : creationIds).some(
      (creationId) => (reader.creationId ?? creationId) === creationId || this.#starts.isMerged(client, creationId),
    )
    if (hasSession) this.#seen.add(reader)
    return !hasSession && !isAttached(reader) && (known === 'all' || (known === 'moves' && this.#seen.has(reader)))
  }

  #ended(session: Session): void {
    const { cluster } = this.#parts
    const { hosted, partitions } = this.#destinations
    const creationId = cluster.handover.creationIdOf(session)
    this.#starts.setMerged(session.clientId, creationId, false)
    for (const base of streamsOf(session)) {
      this.#starts.setSession(`${base}/client/${session.clientId}`, creationId, undefined)
      // In a cluster it may be an older copy of a session that continues on another node.
      for (let index = 0; cluster.alone && index < Math.max(1, partitions.countOf(base)); index++) {
        const stream = hosted.get(partitionAddress(base, index))?.stream
        const reader = stream?.storedReader(`${stream.address}/client/${session.clientId}`)
        if (reader) stream!.removeReader(reader)
      }
    }
  }
}

function isAttached({ dispatcher }: StreamReader): boolean {
  return dispatcher.members.all.length > 0
}

/** The addresses of the streams that a session reads without a group. */
function streamsOf({ subscriptions }: Session): string[] {
  const addresses: string[] = []
  for (const filter of subscriptions.keys()) {
    const destination = filter.startsWith('$') ? destinationOf(filter) : undefined
    if (destination?.kind === 'stream' && destination.group === undefined) addresses.push(destination.address)
  }
  return addresses
}
