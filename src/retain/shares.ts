import {
  type Quota,
  type Quotas,
  sessionShareOf,
  sessionShareUsedUp,
  shareUsedUp,
  anonymous,
} from '../base/quotas/quotas.ts'
import type { PackedRetained } from '../store/records/packed-message.ts'
import type { HashKey } from '../routing/path.ts'
import { noVolume, PublisherVolumes, type RetainedVolume } from './publisher-volumes.ts'

/** A payload of ten bytes in its packed form. It is less than the tenth that a share leaves, even of the smallest message. */
const shortStateBytes = 12
const maxReservePercent = 10

export interface RetainedLimits {
  readonly messages: number
  readonly bytes: number
  readonly tombstoneBytes?: number
}

/** The limit that prevents a message from being retained. */
export interface RetainedRefusal {
  readonly limit: 'retainedMessages' | 'retainedBytes'
  /** Whether it is a limit of the tenant. */
  readonly isQuota: boolean
}

/** A message that is about to be retained. */
export interface RetainedDemand {
  readonly owner: string
  /** The session key of its publisher; undefined: no client has published it. */
  readonly publisher: string | undefined
  /** Its topic has no message yet. */
  readonly isNew: boolean
  /** Its size less that of the message that it replaces. */
  readonly moreBytes: number
}

/** A share that has no space for a `RetainedDemand`. */
export interface RetainedShareRefusal extends Pick<RetainedRefusal, 'limit'> {
  readonly why: string
}

/** The shares of users and clients in the limits of retained messages. */
export class RetainedShares {
  readonly quotas: Quotas
  readonly retainedMessages: Quota
  readonly retainedBytes: Quota
  readonly #publishers: PublisherVolumes
  /**
   * Space above the limits. Each side of a partition checks shares on its own, so together they can use up what the shares should
   * have left for other owners. Those messages are acknowledged, and cannot be removed.
   */
  #reservePercent = 0

  constructor(
    quotas: Quotas,
    limits: { readonly retainedMessages: number; readonly retainedBytes: number },
    hashKey: HashKey,
  ) {
    this.quotas = quotas
    this.retainedMessages = quotas.create('limits.retainedMessages', () => this.withReserve(limits.retainedMessages))
    this.retainedBytes = quotas.create('limits.retainedBytes', () => this.withReserve(limits.retainedBytes))
    this.#publishers = new PublisherVolumes(hashKey)
    this.retainedMessages.visitClients = (visit) => this.#publishers.visit('messages', visit)
    this.retainedBytes.visitClients = (visit) => this.#publishers.visit('bytes', visit)
  }

  /** The share of the owner or the publisher that has no space in the limits of the node. */
  refusal(demand: RetainedDemand): RetainedShareRefusal | undefined {
    // Mostly there would be space even if all messages were of this publisher, which then need not be looked up.
    if (this.#refusalWith(demand, this.retainedMessages.used, this.retainedBytes.used) === undefined) return undefined
    const { messages, bytes } = this.#volumeOf(demand)
    return this.#refusalWith(demand, messages, bytes)
  }

  #refusalWith(demand: RetainedDemand, ownMessages: number, ownBytes: number): RetainedShareRefusal | undefined {
    const { owner, isNew, moreBytes } = demand
    const ofCount = isNew ? this.retainedMessages.refusal(owner, 1, ownMessages) : undefined
    if (ofCount !== undefined) return { limit: 'retainedMessages', why: ofCount }
    const ofBytes = moreBytes > 0 ? this.retainedBytes.refusal(owner, moreBytes, ownBytes) : undefined
    return ofBytes === undefined ? undefined : { limit: 'retainedBytes', why: ofBytes }
  }

  /** `refusal` for the limits of a tenant, which has `used` of them. */
  refusalInTenant(
    demand: RetainedDemand,
    tenant: string,
    limits: Readonly<RetainedVolume>,
    used: Readonly<RetainedVolume>,
  ): RetainedShareRefusal | undefined {
    const refusal = (limit: RetainedShareRefusal['limit'], unit: keyof RetainedVolume, more: number) => {
      if (more <= 0 || limits[unit] === Infinity) return undefined
      const ofOwner = this[limit].of(demand.owner)
      const most = this.quotas.shareInTenant(limits[unit], used[unit], ofOwner)
      if (ofOwner + more > most) return { limit, why: shareUsedUp(demand.owner, `tenants.${tenant}.${limit}`) }
      const own = this.#volumeOf(demand)[unit]
      if (own === 0 || own + more <= sessionShareOf(most, ofOwner, own)) return undefined
      return { limit, why: sessionShareUsedUp(`tenants.${tenant}.${limit}`) }
    }
    return (
      refusal('retainedMessages', 'messages', demand.isNew ? 1 : 0) ??
      refusal('retainedBytes', 'bytes', demand.moreBytes)
    )
  }

  /** Counts a message that has an owner. All messages of an owner then refer to one text. */
  charge(message: PackedRetained, publisher: string | undefined, bytes: number): void {
    const { owner } = message
    if (owner === undefined) return
    this.retainedMessages.take(owner, 1)
    message.owner = this.retainedBytes.take(owner, bytes).owner
    if (publisher !== undefined) message.publisherNumber = this.#publishers.add(publisher, bytes)
  }

  /** Changes the size of a message that is counted. */
  resize({ owner, publisherNumber }: PackedRetained, moreBytes: number): void {
    if (owner === undefined || moreBytes === 0) return
    this.retainedBytes.take(owner, moreBytes)
    this.retainedBytes.release(owner, 0)
    if (publisherNumber !== 0) this.#publishers.addBytes(publisherNumber, moreBytes)
  }

  release({ owner, publisherNumber, bytes }: PackedRetained): void {
    if (owner === undefined) return
    this.retainedMessages.release(owner, 1)
    this.retainedBytes.release(owner, bytes)
    if (publisherNumber !== 0) this.#publishers.remove(publisherNumber, bytes)
  }

  /** A message of another node has found no space. */
  openReserve(): void {
    this.#reservePercent = Math.min(maxReservePercent, 100 - this.retainedMessages.percentOf(anonymous))
  }

  withReserve(limit: number): number {
    return this.#reservePercent === 0 ? limit : limit + Math.floor((limit * this.#reservePercent) / 100)
  }

  /** Closes the reserve when it is no longer needed. */
  tick(): void {
    const hasRoom = ({ used, limit }: Quota): boolean => used * 100 <= limit * (100 - 2 * this.#reservePercent)
    if (hasRoom(this.retainedMessages) && hasRoom(this.retainedBytes)) this.#reservePercent = 0
  }

  /** A bridge or an output is its own owner, so it has nobody to leave space for within its share. */
  #volumeOf({ owner, publisher }: RetainedDemand): Readonly<RetainedVolume> {
    return publisher === undefined || owner.startsWith('$') ? noVolume : this.#publishers.of(publisher)
  }
}

export function demandOf(
  message: PackedRetained,
  kept: PackedRetained | undefined,
  owner: string,
  addedBytes = 0,
): RetainedDemand {
  return {
    owner,
    publisher: message.publisher,
    isNew: kept === undefined,
    moreBytes: growthOf(message, kept, addedBytes),
  }
}

/** The bytes that must fit into the limits. A short state needs none, so that "offline" always replaces "online". */
export function growthOf(message: PackedRetained, kept: PackedRetained | undefined, addedBytes = 0): number {
  const more = addedBytes + (kept === undefined ? message.bytes : message.contentBytes - kept.contentBytes)
  if (more <= 0 || more > shortStateBytes) return more
  return message.unstampedLength - (message.publisher?.length ?? 0) <= shortStateBytes ? 0 : more
}

/** @param more difference in bytes; may be negative */
export function exceeded(
  messages: number,
  bytes: number,
  isNew: boolean,
  more: number,
  limits: RetainedLimits,
): RetainedRefusal['limit'] | undefined {
  if (isNew && messages >= limits.messages) return 'retainedMessages'
  return more > 0 && bytes + more > limits.bytes ? 'retainedBytes' : undefined
}
