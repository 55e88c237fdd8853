import { Reason } from '../../../base/message/reason.ts'
import type { Client } from '../../../clients/connections/client.ts'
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
  readonly #numbers = new WeakMap<Client, number>()
  #count = 0
  /** The newest connection by producer and kind. The least recently used entry is first. */
  readonly #newest = new Map<string, number>()
  /** The last refused start on each connection. */
  readonly #refusedStarts = new WeakMap<Client, string>()
  #hasCoordinated = false
  /** The connections up to this one may have been replaced by one to another coordinator. */
  #outdated = 0

  accepted(client: Client): void {
    this.#numbers.set(client, ++this.#count)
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
  closeIfReplaced(client: Client, kind: Kind, producerId: number | string, epoch: number): boolean {
    const newest = this.#use(client, `${kind} ${producerId} ${epoch} ${client.session!.owner}`)
    if (this.#isCurrent(client, newest, kind)) return false
    client.close(Reason.unspecifiedError, 'its transactional producer may have continued on another connection')
    return true
  }

  /**
   * For an InitProducerId that fences each other producer of the id. It can also come from a standby that has connected long ago, and
   * KafkaJS repeats it only after an answer. So it is refused once, and a client that still reads the connection sends it again.
   */
  refusesStart(client: Client, transactionalId: string): boolean {
    // The checksum keeps the entry small. A collision costs one more attempt.
    const key = `start ${crc32c(Buffer.from(transactionalId), 0)} ${client.session!.owner}`
    const newest = this.#use(client, key)
    const refusal = `${newest} ${this.#outdated} ${key}`
    const refuses = !this.#isCurrent(client, newest, 'coordinator') && this.#refusedStarts.get(client) !== refusal
    if (refuses) this.#refusedStarts.set(client, refusal)
    else this.#refusedStarts.delete(client)
    return refuses
  }

  #isCurrent(client: Client, newest: number, kind: Kind): boolean {
    return this.#numbers.get(client) === newest && (kind !== 'coordinator' || newest > this.#outdated)
  }

  /** @returns the newest connection that has used the key */
  #use(client: Client, key: string): number {
    const newest = Math.max(this.#numbers.get(client)!, this.#newest.get(key) ?? 0)
    this.#newest.delete(key)
    this.#newest.set(key, newest)
    if (this.#newest.size > maxEntries) this.#newest.delete(this.#newest.keys().next().value!)
    return newest
  }
}
