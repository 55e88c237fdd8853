import type { Store } from '../store/port.ts'
import type { Quota, Quotas, Share } from '../store/quotas.ts'
import type { OutboxLimits } from './outbox-context.ts'

/**
 * The value of the limits of queues while they are not configured. Then only memory and disk space limit
 * the messages on disk. A configured value counts all messages, in memory and on disk.
 */
export const automatic = Number.MAX_SAFE_INTEGER

/** What the automatic limits allow in memory. The total applies where the memory limit of the process is not known. */
export const memoryLimits = { queueMessages: 1000, queueBytes: 2 ** 29, queueBytesTotal: 2 ** 30 } as const

/** A queue with less is not the cause of a full share. */
export const smallQueueBytes = 2 ** 24

/** Memory for a message on disk: a slot with its state, lsn and expiry, in a ring that may be half empty. */
export const entryBytes = 32

const automaticDiskPercent = 90

/** A queue may take nine tenths of what the other queues of its owner leave, so that one forgotten session does not stop them. */
const queueShareRatio = 9

export type QueueLimit = 'queueMessages' | 'queueBytes' | 'queueBytesTotal' | 'queueDiskPercent'

export interface QueueTotals {
  readonly queueBytes: number
  readonly queueBytesTotal: number
  readonly queueDiskPercent: number
}

/**
 * The most that one queue may hold. Where only memory and disk space limit it, these are the highest values of the configuration.
 * @param isOnDisk the session is persistent, and the broker has a disk
 */
export function limitsOfQueue({ queueMessages, queueBytes }: OwnLimits, isOnDisk: boolean): OwnLimits {
  const defaults = isOnDisk ? { queueMessages: 1e9, queueBytes: 2 ** 40 } : memoryLimits
  return {
    queueMessages: queueMessages === automatic ? defaults.queueMessages : queueMessages,
    queueBytes: queueBytes === automatic ? defaults.queueBytes : queueBytes,
  }
}

type OwnLimits = Pick<OutboxLimits, 'queueMessages' | 'queueBytes'>

/** The messages of a queue. */
export interface QueueContents {
  /** The size of all messages, in memory or on disk. */
  readonly bytes: number
  readonly storedBytes: number
  readonly storedMessages: number
}

/** The totals for the queues of all clients. */
export class QueueQuotas {
  /** The size of all messages, for a configured `queueBytesTotal`. */
  readonly size: Quota
  /** Messages in memory and the entries of those on disk, for the automatic `queueBytesTotal`. */
  readonly memory: Quota
  readonly disk: Quota
  readonly #shares = new Map<string, QueueShares>()
  readonly #memoryLimitBytes: () => number

  /** @param memoryLimitBytes of the process; Infinity: it is not known */
  constructor(
    quotas: Quotas,
    readonly limits: QueueTotals,
    readonly store: Pick<Store, 'full' | 'spareBytes'>,
    memoryLimitBytes: () => number,
  ) {
    this.#memoryLimitBytes = memoryLimitBytes
    this.size = quotas.create('limits.queueBytesTotal', () => limits.queueBytesTotal)
    this.memory = quotas.create('limits.queueBytesTotal', () =>
      limits.queueBytesTotal === automatic ? this.totalBytes : automatic,
    )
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

  /** Counts a queue for an owner. */
  take(owner: string, queue: QueueContents): QueueShares {
    let shares = this.#shares.get(owner)
    if (shares === undefined) this.#shares.set(owner, (shares = new QueueShares(this, owner)))
    shares.queues++
    shares.add(queue.bytes, queue.storedBytes, queue.storedMessages)
    return shares
  }

  /** Undoes `take`. */
  release(shares: QueueShares, queue: QueueContents): void {
    // Not -0, which would make V8 keep the counters as floating-point numbers.
    shares.add(0 - queue.bytes, 0 - queue.storedBytes, 0 - queue.storedMessages)
    if (--shares.queues > 0) return
    this.#shares.delete(shares.owner)
    for (const quota of [this.size, this.memory, this.disk]) quota.release(shares.owner, 0)
  }
}

/** What the queues of one owner use of the totals. */
export class QueueShares {
  queues = 0
  readonly #quotas: QueueQuotas
  readonly #size: Share
  readonly #memory: Share
  readonly #disk: Share

  constructor(
    quotas: QueueQuotas,
    readonly owner: string,
  ) {
    this.#quotas = quotas
    this.#size = quotas.size.take(owner, 0)
    this.#memory = quotas.memory.take(owner, 0)
    this.#disk = quotas.disk.take(owner, 0)
  }

  /** The arguments are changes of a `QueueContents`. */
  add(bytes: number, storedBytes: number, storedMessages: number): void {
    this.#size.add(bytes)
    this.#memory.add(bytes - storedBytes + storedMessages * entryBytes)
    this.#disk.add(storedBytes)
  }

  /** The share that another message of a queue would exceed. @param isStored the message would be on disk */
  exhausted(queue: QueueContents, isStored: boolean): Share | undefined {
    const memoryBytes = queue.bytes - queue.storedBytes + queue.storedMessages * entryBytes
    if (this.#quotas.limits.queueBytesTotal !== automatic) {
      if (this.#size.isFull) return this.#size
    } else if (isUsedUp(this.#memory, memoryBytes)) return this.#memory
    return isStored && this.#lacksDiskSpace(queue) ? this.#disk : undefined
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
    return isUsedUp(disk, queue.storedBytes) && !store.full
  }
}

/** @param ofQueue the part of the share that one queue uses */
function isUsedUp(share: Share, ofQueue: number): boolean {
  const left = share.limit - share.used
  return left > 0 ? ofQueue >= left * queueShareRatio : share.isFull
}
