import type { Message } from '../../../base/message/message.ts'
import { anonymous, type Quota, type Quotas } from '../../../base/quotas/quotas.ts'
import { ownerOfPublisher, type StoredPublisher } from '../../../clients/access/authorization/stored-publisher.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import { ClientShares } from '../../../sessions/client-shares.ts'
import { automatic } from '../../../sessions/queue-limits.ts'
import type { Store } from '../../../store/port.ts'

/** Whose shares a message uses. */
interface Sender {
  readonly owner: string
  readonly client: string | undefined
}

const noSender: Sender = { owner: anonymous, client: undefined }
const maxRecentSenders = 1000
/** For messages that are only in memory, where the memory limit of the process is not known. */
const fallbackBytes = 2 ** 30

export interface SharesContext extends Pick<BrokerServices, 'limits'> {
  readonly quotas: Quotas
  readonly memoryLimitBytes: () => number
}

/** Divides the limits of delayed messages among users and their clients. */
export class DelayedShares {
  readonly countQuota: Quota
  readonly bytesQuota: Quota
  readonly #counts: ClientShares
  readonly #bytes: ClientShares
  /** The size of the messages that are not on disk. */
  readonly #memory: ClientShares
  /** For the messages of clients, by number. */
  readonly #senders = new Map<number, Sender>()
  /** By client, so that its messages share one object. */
  readonly #recent = new Map<string, Sender>()

  constructor({ quotas, limits, memoryLimitBytes }: SharesContext, store: Store) {
    const inMemory = (): number => (memoryLimitBytes() === Infinity ? fallbackBytes : memoryLimitBytes() / 8)
    // The other half is for queues, which must be able to take the messages that are due.
    const halfOfDisk = (): number => (this.bytesQuota.used + Math.min(store.spareBytes ?? automatic, automatic)) / 2
    // A will is stored also when the disk is full.
    const onDisk = (): number => Math.max(halfOfDisk(), inMemory())
    const configuredOr = (bytes: () => number) => (): number =>
      limits.delayedBytes === automatic ? Math.floor(bytes()) : limits.delayedBytes
    this.countQuota = quotas.create('limits.delayedMessages', () => limits.delayedMessages)
    this.bytesQuota = quotas.create('limits.delayedBytes', configuredOr(store.hasDisk ? onDisk : inMemory))
    this.#counts = new ClientShares(this.countQuota)
    this.#bytes = new ClientShares(this.bytesQuota)
    this.#memory = new ClientShares(quotas.unlisted('limits.delayedBytes', configuredOr(inMemory)))
  }

  /** Why a further message does not fit. The refusal is counted. */
  refuse({ bytes, persistent }: Message, publisher: StoredPublisher | undefined): string | undefined {
    const { owner, client } = this.#senderOf(publisher)
    const why = this.#counts.refuse(owner, client, 1) ?? this.#bytes.refuse(owner, client, bytes)
    return why ?? (persistent ? undefined : this.#memory.refuse(owner, client, bytes))
  }

  take(seq: number, bytes: number, isStored: boolean, publisher?: StoredPublisher): void {
    const sender = this.#senderOf(publisher)
    const { owner, client } = sender
    if (sender !== noSender) this.#senders.set(seq, sender)
    this.#bytes.take(owner, client, bytes)
    this.#counts.take(owner, client, 1)
    if (!isStored) this.#memory.take(owner, client, bytes)
  }

  release(seq: number, bytes: number, isStored: boolean): void {
    const { owner, client } = this.#senders.get(seq) ?? noSender
    this.#senders.delete(seq)
    this.#bytes.release(owner, client, bytes)
    this.#counts.release(owner, client, 1)
    if (!isStored) this.#memory.release(owner, client, bytes)
  }

  #senderOf(publisher: StoredPublisher | undefined): Sender {
    if (publisher === undefined) return noSender
    const sender = { owner: ownerOfPublisher(publisher), client: publisher.client }
    const known = this.#recent.get(sender.client)
    if (known?.owner === sender.owner) return known
    if (this.#recent.size >= maxRecentSenders) this.#recent.clear()
    this.#recent.set(sender.client, sender)
    return sender
  }
}
