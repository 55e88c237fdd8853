import { Reason } from '../../../base/message/reason.ts'
import type { Peer } from '../../../peers/connections/peer.ts'
import { crc32c } from '../records/crc32c.ts'

/** A client may have a connection for each kind of request: librdkafka has its own to the coordinator, and franz-go for records. */
type Kind = 'coordinator' | 'offsets' | 'records'

/** A producer takes up to four. */
const maxEntries = 40_000

/**
 * Requests do not name their transaction, so one that has stalled in the network could act on a later one. A client that gives up a
 * request continues on a new connection. So a request is late if its producer has sent one of its kind on a connection that this node
 * has accepted later. An honest client can also return to an older connection, so each refusal lets it try again.
 */
export class ReplacedConnections {
  /** The connections are numbered in the order in which they were accepted. */
  readonly #numbers = new WeakMap<Peer, number>()
  #count = 0
  /** The newest connection by producer and kind. The least recently used entry is first. */
  readonly #newest = new Map<string, number>()
  /** The last refused start on each connection. */
  readonly #refusedStarts = new WeakMap<Peer, string>()
  #hasCoordinated = false
  /** The connections up to this one may have been replaced by one to another coordinator. */
  #outdated = 0

  accepted(peer: Peer): void {
    this.#numbers.set(peer, ++this.#count)
  }

  /** Call it regularly while the cluster has a coordinator of transactions. */
  followCoordinator(isHere: boolean): void {
    if (isHere) this.#hasCoordinated = true
    else if (this.#hasCoordinated) this.#outdated = this.#count
  }

  /**
   * Call it right before a request takes effect. Each epoch counts by itself, so a fenced producer cannot disturb its successor.
   * @returns true: the connection is closed, because it may carry more late requests
   */
  closeIfReplaced(peer: Peer, kind: Kind, producerId: number | string, epoch: number): boolean {
    const newest = this.#use(peer, `${kind} ${producerId} ${epoch} ${peer.session!.owner}`)
    if (this.#isCurrent(peer, newest, kind)) return false
    peer.close(Reason.unspecifiedError, 'its transactional producer may have continued on another connection')
    return true
  }

  /**
   * For an InitProducerId that fences each other producer of the id. It can also come from a standby that has connected long ago, and
   * KafkaJS repeats it only after an answer. So it is refused once, and a client that still reads the connection sends it again.
   */
  refusesStart(peer: Peer, transactionalId: string): boolean {
    // The checksum keeps the entry small. A collision costs one more attempt.
    const key = `start ${crc32c(Buffer.from(transactionalId), 0)} ${peer.session!.owner}`
    const newest = this.#use(peer, key)
    const refusal = `${newest} ${this.#outdated} ${key}`
    const refuses = !this.#isCurrent(peer, newest, 'coordinator') && this.#refusedStarts.get(peer) !== refusal
    if (refuses) this.#refusedStarts.set(peer, refusal)
    else this.#refusedStarts.delete(peer)
    return refuses
  }

  #isCurrent(peer: Peer, newest: number, kind: Kind): boolean {
    return this.#numbers.get(peer) === newest && (kind !== 'coordinator' || newest > this.#outdated)
  }

  /** @returns the newest connection that has used the key */
  #use(peer: Peer, key: string): number {
    const newest = Math.max(this.#numbers.get(peer)!, this.#newest.get(key) ?? 0)
    this.#newest.delete(key)
    this.#newest.set(key, newest)
    if (this.#newest.size > maxEntries) this.#newest.delete(this.#newest.keys().next().value!)
    return newest
  }
}
