import { asBuffer } from '../../../base/message/bytes.ts'
import { Message } from '../../../base/message/message.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import type { Broker } from '../../../broker/broker.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import { type MessageLog, sizeOf } from '../../../destinations/log/message-log.ts'
import type { Outcome, OwnedId, Places, Producer } from './calls.ts'

interface Transaction extends Places {
  /** That of its records. The id has a higher one after a fence. */
  readonly epoch: number
  /** Unix time. */
  readonly beganMs: number
}

/** The stored state of a transactional id. */
export interface IdState extends OwnedId, Producer {
  readonly timeoutMs: number
  /** The producer that may ask for the present epoch: it has asked for it before, or its transaction was aborted for it. */
  readonly former?: Producer | undefined
  /** That of the latest transaction. */
  readonly number: number
  /** That of the user who has begun the latest transaction. See `Accounts`. */
  readonly account?: string | undefined
  /** The decision about the latest transaction. Undefined: it is open, or this epoch has had none. */
  readonly outcome?: Outcome | undefined
  /** The latest transaction, until all its participants have stored the outcome. */
  readonly transaction?: Transaction | undefined
  /** The producer and the partitions may have seen a later state, so the id needs a new producer id. */
  readonly isStale?: true | undefined
}

interface Row {
  readonly state: IdState
  readonly offset: number
  readonly bytes: number
  /** Monotonic time. */
  readonly changedMs: number
}

/** The ids of an owner count like one session, so a program that takes a new id for each transaction leaves space for the others. */
const holder = 'transactional ids of Kafka producers'
const rowBytes = 512
/** Kafka's `transactional.id.expiration.ms`. */
const keepMs = 7 * 86_400_000
/** While the ids of an owner take more than is left of its share. */
const shortKeepMs = 3_600_000
const rowsPerTick = 100

export function keyOf({ owner, id }: OwnedId): string {
  return owner + id
}

/** The states of all transactional ids, as JSON in the coordinator's stream. Each record removes the earlier one of its id. */
export class IdLog {
  readonly #broker: Broker
  readonly #hosted: HostedDestination
  readonly #log: MessageLog
  readonly #quota: Quota
  readonly #rows = new Map<string, Row>()
  #rotation = this.#rows.values()

  /** May wait for the disk. */
  constructor(broker: Broker, hosted: HostedDestination) {
    const { clock, sessions } = broker.parts
    this.#broker = broker
    this.#hosted = hosted
    this.#quota = sessions.sessionQuota
    const log = (this.#log = hosted.destination.logs[0]!)
    for (let offset = log.seek(0); offset < log.end; offset = log.seek(offset + 1)) {
      const entry = log.read(offset, true)
      if (entry === undefined) continue
      const stored = JSON.parse(asBuffer(entry.message.payload()).toString()) as IdState
      const state: IdState = offset < (hosted.state.staleBefore ?? 0) ? { ...stored, isStale: true } : stored
      const changedMs = clock.now() - Math.max(0, clock.wall() - entry.atMs)
      this.#replace({ state, offset, bytes: sizeOf(entry.message), changedMs })
    }
  }

  get(id: OwnedId): IdState | undefined {
    return this.#rows.get(keyOf(id))?.state
  }

  all(): IdState[] {
    return Array.from(this.#rows.values(), ({ state }) => state)
  }

  /** Also on a full disk and above the share, so that each transaction can end. The caller waits for the sync. */
  set(state: IdState): void {
    const { topics, store, clock } = this.#broker.parts
    const topic = topics.named(this.#hosted.destination.address)
    const message = new Message(topic, 1, false, Buffer.from(JSON.stringify(state)))
    message.persistent = store.hasDisk
    const offset = this.#log.end
    this.#broker.destinations.add(this.#hosted, message)
    this.#replace({ state, offset, bytes: sizeOf(message), changedMs: clock.now() })
  }

  /** Why the share of its owner has no space for an id, or for more addresses in it. */
  refusal(id: OwnedId, addresses: readonly string[] = []): string | undefined {
    const { owner } = id
    const own = this.#quota.holders.of(owner, holder)
    if (this.get(id) === undefined) return this.#quota.refuse(owner, memoryOf(id.id.length), own)
    // Without the limit of one session, so that leaked ids do not stop the producers that run.
    const chars = addresses.reduce((sum, { length }) => sum + length, 0)
    return this.#quota.refuseGrowth(owner, 2 * chars, 0)
  }

  /** Forgets unused ids. Call it regularly. */
  expire(nowMs: number): void {
    for (let count = 0; count < rowsPerTick; count++) {
      const { value: row } = this.#rotation.next()
      if (row === undefined) return void (this.#rotation = this.#rows.values())
      const { owner, transaction } = row.state
      const idleMs = nowMs - row.changedMs
      if (transaction !== undefined || idleMs < shortKeepMs) continue
      if (idleMs < keepMs && !this.#quota.refusal(owner, this.#quota.holders.of(owner, holder))) continue
      this.#rows.delete(keyOf(row.state))
      this.#remove(row)
    }
  }

  /** Frees the memory, and leaves the stream as it is. */
  close(): void {
    for (const { state, bytes } of this.#rows.values()) this.#quota.release(state.owner, memoryOf(bytes), holder)
    this.#rows.clear()
  }

  #replace(row: Row): void {
    const key = keyOf(row.state)
    const earlier = this.#rows.get(key)
    this.#rows.set(key, row)
    this.#quota.take(row.state.owner, memoryOf(row.bytes), holder)
    if (earlier) this.#remove(earlier)
  }

  #remove({ state, offset, bytes }: Row): void {
    this.#log.remove(offset, bytes)
    this.#quota.release(state.owner, memoryOf(bytes), holder)
  }
}

function memoryOf(storedBytes: number): number {
  return rowBytes + 2 * storedBytes
}
