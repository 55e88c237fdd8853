import type { Store } from '../store/port.ts'
import type { Quota, Quotas, Share } from '../base/quotas/quotas.ts'
import { memoryForClients, memoryForQueues } from './memory-for-clients.ts'
import type { OutboxLimits } from './outbox-context.ts'
import { unlimitedQueue } from './unlimited-queue.ts'

/**
 * The value of the limits of queues while they are not configured. Then only memory and disk space limit
 * the messages on disk. A configured value counts all messages, in memory and on disk.
 */
export const automatic = Number.MAX_SAFE_INTEGER

/** What the automatic limits allow in memory. The total applies where the memory limit of the process is not known. */
export const memoryLimits = { queueBytes: 2 ** 29, queueBytesTotal: 2 ** 30 } as const

/** With so many waiting messages in memory, a queue pauses its publishers, unless `queueMessages` is configured. */
export const longQueueMessages = 1000

/** A queue with less is not the cause of a full share. */
export const smallQueueBytes = 2 ** 24

/** Memory for a message on disk: a slot with its state, lsn and expiry, in a ring that may be half empty. */
export const entryBytes = 32

/** Memory for a message in memory, beyond `Message.bytes`: its entry, the rest of its object, and the spare space of the heap. */
export const memoryEntryBytes = 200

const automaticDiskPercent = 90

export type QueueLimit = 'queueMessages' | 'queueBytes' | 'queueBytesTotal' | 'queueDiskPercent'

export interface QueueTotals {
  readonly queueBytes: number
  readonly queueBytesTotal: number
  readonly queueDiskPercent: number
}

/**
 * The most that one queue may hold.
 * @param isOnDisk the session is persistent, and the broker has a disk
 */
export function limitsOfQueue({ queueMessages, queueBytes }: OwnLimits, isOnDisk: boolean): OwnLimits {
  const automaticBytes = isOnDisk ? unlimitedQueue.queueBytes : memoryLimits.queueBytes
  return {
    queueMessages: queueMessages === automatic ? unlimitedQueue.queueMessages : queueMessages,
    queueBytes: queueBytes === automatic ? automaticBytes : queueBytes,
  }
}

type OwnLimits = Pick<OutboxLimits, 'queueMessages' | 'queueBytes'>

/** The messages of a queue. */
export interface QueueContents {
  /** The size of all messages, in memory or on disk. */
  readonly bytes: number
  readonly storedBytes: number
  readonly storedMessages: number
  readonly memoryMessages: number
}

/** What a queue uses of `QueueQuotas.memory`. */
export function memoryOfQueue({ bytes, storedBytes, storedMessages, memoryMessages }: QueueContents): number {
  return memoryOf(bytes, storedBytes, storedMessages, memoryMessages)
}

function memoryOf(bytes: number, storedBytes: number, storedMessages: number, memoryMessages: number): number {
  return bytes - storedBytes + storedMessages * entryBytes + memoryMessages * memoryEntryBytes
}

/** The totals for the queues of all clients. */
export class QueueQuotas {
  /** The size of all messages, for a configured `queueBytesTotal`. */
  readonly size: Quota
  /** Messages in memory and the entries of those on disk, for the automatic `queueBytesTotal`. */
  readonly memory: Quota
  readonly disk: Quota
  /** The memory of the queues of clean sessions and of temporary queues, which may use it also when the total is full. */
  readonly cleanReserve: Quota
  readonly #cleanShares = new Map<string, QueueShares>()
  readonly #persistentShares = new Map<string, QueueShares>()
  readonly #memoryLimitBytes: () => number

  /** @param memoryLimitBytes of the process; Infinity: it is not known */
  constructor(
    quotas: Quotas,
    readonly limits: QueueTotals,
    readonly store: Pick<Store, 'full' | 'spareBytes'>,
    memoryLimitBytes: () => number,
    /** The memory that sessions and retained messages use. */
    public usedByOthers: () => number,
  ) {
    this.#memoryLimitBytes = memoryLimitBytes
    this.size = quotas.create('limits.queueBytesTotal', () => limits.queueBytesTotal)
    this.memory = quotas.create('limits.queueBytesTotal', () =>
      limits.queueBytesTotal === automatic ? this.#availableBytes : automatic,
    )
    this.cleanReserve = this.size.reserve = quotas.createReserve(this.memory, () => this.#availableBytes)
    // It follows the free space, so queues stop before the disk is full, whatever else is on it.
    this.disk = quotas.create('limits.queueDiskPercent', () => {
      const { diskPercent } = this
      const spareBytes = Math.min(store.spareBytes ?? automatic, automatic)
      return diskPercent === undefined ? automatic : Math.floor(((this.disk.used + spareBytes) * diskPercent) / 100)
    })
  }

  /** The value of `queueDiskPercent` that applies. Undefined: a configured `queueBytesTotal` says how much the disk takes. */
  get diskPercent(): number | undefined {
    const { queueDiskPercent, queueBytesTotal } = this.limits
    if (queueDiskPercent !== automatic) return queueDiskPercent
    return queueBytesTotal === automatic ? automaticDiskPercent : undefined
  }

  /** The value of `queueBytesTotal` that applies. */
  get totalBytes(): number {
    if (this.limits.queueBytesTotal !== automatic) return this.limits.queueBytesTotal
    const limitBytes = this.#memoryLimitBytes()
    return limitBytes === Infinity ? memoryLimits.queueBytesTotal : Math.floor(limitBytes / 4)
  }

  /** `totalBytes`, or less if it is automatic and sessions and retained messages need the memory. */
  get #availableBytes(): number {
    const { totalBytes } = this
    if (this.limits.queueBytesTotal !== automatic) return totalBytes
    const limitBytes = this.#memoryLimitBytes()
    const leftBytes = Math.floor(memoryForClients(limitBytes)) - this.usedByOthers()
    return Math.min(totalBytes, Math.max(leftBytes, memoryForQueues(limitBytes)))
  }

  /** Counts a queue for an owner. */
  take(owner: string, isClean: boolean, queue: QueueContents): QueueShares {
    const shares = this.sharesOf(owner, isClean)
    shares.queues++
    shares.add(queue.bytes, queue.storedBytes, queue.storedMessages, queue.memoryMessages)
    return shares
  }

  /** For an owner that has a queue, or gets one now. */
  sharesOf(owner: string, isClean: boolean): QueueShares {
    return this.#byOwner(isClean).getOrInsertComputed(owner, () => new QueueShares(this, owner, isClean))
  }

  #byOwner(isClean: boolean): Map<string, QueueShares> {
    return isClean ? this.#cleanShares : this.#persistentShares
  }

  /** Undoes `take`. */
  release(shares: QueueShares, queue: QueueContents): void {
    // Not -0, which would make V8 keep the counters as floating-point numbers.
    shares.add(0 - queue.bytes, 0 - queue.storedBytes, 0 - queue.storedMessages, 0 - queue.memoryMessages)
    if (--shares.queues > 0) return
    const { owner, isClean } = shares
    this.#byOwner(isClean).delete(owner)
    for (const quota of [this.size, this.memory, this.disk]) quota.release(owner, 0)
    if (isClean) this.cleanReserve.release(owner, 0)
  }
}

/** What the queues of the clean sessions, or of the persistent sessions, of one owner use of the totals. */
export class QueueShares {
  queues = 0
  readonly #quotas: QueueQuotas
  readonly #size: Share
  readonly #memory: Share
  readonly #disk: Share
  readonly #cleanReserve: Share | undefined

  constructor(
    quotas: QueueQuotas,
    readonly owner: string,
    readonly isClean: boolean,
  ) {
    this.#quotas = quotas
    this.#size = quotas.size.take(owner, 0)
    this.#memory = quotas.memory.take(owner, 0)
    this.#disk = quotas.disk.take(owner, 0)
    this.#cleanReserve = isClean ? quotas.cleanReserve.take(owner, 0) : undefined
  }

  /** The arguments are changes of a `QueueContents`. */
  add(bytes: number, storedBytes: number, storedMessages: number, memoryMessages: number): void {
    const memoryBytes = memoryOf(bytes, storedBytes, storedMessages, memoryMessages)
    this.#size.add(bytes)
    this.#memory.add(memoryBytes)
    if (storedBytes !== 0) this.#disk.add(storedBytes)
    this.#cleanReserve?.add(memoryBytes)
  }

  /** The share that another message of a queue would exceed. @param isStored the message would be on disk */
  exhausted(queue: QueueContents, isStored: boolean): Share | undefined {
    const total = this.#quotas.limits.queueBytesTotal === automatic ? this.#memory : this.#size
    if (this.#isFull(queue, total)) return total
    return isStored && this.#lacksDiskSpace(queue) ? this.#disk : undefined
  }

  /** Calls `Quota.makeRoom` until another message of the queue fits into the shares, or nothing more can be freed. */
  makeRoom(queue: QueueContents, isStored: boolean): void {
    for (;;) {
      const share = this.exhausted(queue, isStored)
      if (share?.quota.makeRoom(this.owner, this.#useOf(queue, share)) !== true) return
    }
  }

  #isFull(queue: QueueContents, share: Share): boolean {
    const own = this.#useOf(queue, share)
    if (!share.isFullFor(own)) return false
    if (share === this.#disk || this.#cleanReserve?.isFullFor(memoryOfQueue(queue)) !== false)
      return !share.admitsSmallQueue(own)
    share.allowExcess()
    return false
  }

  #useOf(queue: QueueContents, share: Share): number {
    if (share === this.#memory) return memoryOfQueue(queue)
    return share === this.#size ? queue.bytes : queue.storedBytes
  }

  limitOf(share: Share): QueueLimit {
    return share === this.#disk ? 'queueDiskPercent' : 'queueBytesTotal'
  }

  countsSizes(share: Share): boolean {
    return share === this.#size
  }

  /** The messages in memory are so far above their total that no more may be added, whatever the overflow policy is. */
  get isMemoryOverrun(): boolean {
    return this.#memory.used > this.#quotas.totalBytes + 4 * smallQueueBytes
  }

  /** An owner with little on the disk has not filled it, and loses nothing: a full disk refuses the publishers instead. */
  #lacksDiskSpace(queue: QueueContents): boolean {
    const disk = this.#disk
    if (disk.used < smallQueueBytes) return false
    const { limits, totalBytes, store } = this.#quotas
    // A configured size of a queue is granted too, as far as the total would allow it in memory.
    const isGranted = limits.queueBytes !== automatic && disk.used < Math.min(limits.queueBytes, totalBytes)
    if (isGranted && limits.queueDiskPercent === automatic) return false
    return this.#isFull(queue, disk) && !store.full
  }
}
