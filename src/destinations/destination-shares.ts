import { type Share, shareUsedUp } from '../base/quotas/quotas.ts'
import type { Client } from '../clients/connections/client.ts'
import { holderOfAddress } from './address.ts'
import { declarationOf } from './definition.ts'
import type { HostedDestination } from './hosted-destination.ts'
import { BacklogCharge } from './queue/backlog-memory.ts'

/** What counts like one session in the share of its owner: a queue, or all temporary queues of one connection. */
export interface JointUse {
  storedBytes: number
  bindingBytes: number
}

/** Tombstones may enlarge a stream by this part after its share is used up. */
const tombstoneMargin = 1 / 32

/** Counts a destination in the shares of its owner: its stored bytes, its memory, and the number of destinations. */
export class DestinationShares {
  /** The size of its messages in the store, which its logs keep up to date. */
  readonly stored = { bytes: 0 }
  jointUse: JointUse = { storedBytes: 0, bindingBytes: 0 }
  /** Undefined: the destination is deleted, or is being changed. */
  space: Share | undefined = undefined
  /** Only a queue has one. */
  backlog: BacklogCharge | undefined = undefined
  readonly #hosted: HostedDestination
  /** How alarms name it, see `namedHolder`. A temporary queue has the name of its connection. */
  #holder: string
  /** Only a temporary queue has one. */
  #reserve: Share | undefined = undefined
  /** Only for a queue of a client. It may be forgotten, so it must leave space for the other queues of its owner. */
  #hasOwnShare = false
  /** The part of `stored` that `space` has counted. */
  #countedBytes = 0
  /** `#countedBytes` when the share was found to be used up. Infinity: the share has space. */
  #bytesAtFullShare = Infinity

  constructor(hosted: HostedDestination) {
    this.#hosted = hosted
    this.#holder = holderOfAddress(hosted.address)
  }

  /** Names the share that is used up. Undefined: all have space. */
  get usedUp(): string | undefined {
    const { shareOwner, context } = this.#hosted
    if (this.backlog?.isFull) return shareUsedUp(shareOwner, context.destinations.backlogMemory.quota.key)
    return this.#bytesAtFullShare === Infinity ? undefined : shareUsedUp(shareOwner, context.space.key)
  }

  /** Whether the disk or the share is nearly full. Leaves a margin, because space is freed only at the end of a turn. */
  isSpaceShort(): boolean {
    return this.#hosted.context.parts.store.full || this.space?.hasSpace(this.#countedBytes / 4) === false
  }

  admitsTombstones(bytes: number): boolean {
    return this.#countedBytes + bytes <= this.#bytesAtFullShare * (1 + tombstoneMargin)
  }

  /** Counts the new bytes, and tells whether a share is used up. */
  checkFull(): boolean {
    const { isTemporary, isFull, context } = this.#hosted
    const share = this.space!
    this.countBytes()
    // A full disk refuses all messages, with its own reason.
    const lacksSpace = this.#isFull(share) && (isTemporary || !context.parts.store.full)
    if (!lacksSpace) this.#bytesAtFullShare = Infinity
    else if (this.#bytesAtFullShare === Infinity) this.#bytesAtFullShare = this.#countedBytes
    if (lacksSpace && !isFull) share.quota.countRefusal(share.owner)
    return lacksSpace || this.backlog?.isFull === true
  }

  countBytes(): void {
    const { destinations, space, parts } = this.#hosted.context
    const more = this.stored.bytes - this.#countedBytes
    this.#countedBytes += more
    this.jointUse.storedBytes += more
    this.space!.add(more)
    this.#reserve?.add(more)
    space.holders.add(this.space!.owner, this.#holder, more)
    if (!destinations.queues.store.hasDisk) parts.sessions.queued.bytes += more
  }

  /** Counts a temporary queue together with the others of its connection. Call it before the queue has bindings. */
  join(creator: Client): void {
    const { usesOfCreators } = this.#hosted.context
    this.release()
    this.jointUse = usesOfCreators.getOrInsert(creator, this.jointUse)
    this.#holder = creator.session?.holder ?? this.#holder
    this.take()
  }

  take(): void {
    const { context, state, shareOwner, isTemporary, queue } = this.#hosted
    const { space, clientDestinations, destinations } = context
    const client = state.origin === 'client' ? shareOwner : undefined
    this.#hasOwnShare = client !== undefined && (queue !== undefined || declarationOf(state.definition) !== undefined)
    this.space = space.take(shareOwner, this.#countedBytes, this.#holder)
    this.jointUse.storedBytes += this.#countedBytes
    if (isTemporary) this.#reserve = space.reserve?.take(shareOwner, this.#countedBytes)
    this.backlog = queue && new BacklogCharge(destinations.backlogMemory, client, this.#holder)
    if (client === undefined) return
    clientDestinations.counts.take(client, isTemporary, 1, this.#holder)
    if (state.lastMove !== undefined) clientDestinations.movedHere++
    queue?.dispatcher.chargeTo(client)
  }

  /** Call it before the state of the destination changes. */
  release(): void {
    if (this.space === undefined) return
    const { context, state, isTemporary, queue } = this.#hosted
    const { owner } = this.space
    context.space.release(owner, this.#countedBytes, this.#holder)
    this.jointUse.storedBytes -= this.#countedBytes
    this.#reserve?.quota.release(owner, this.#countedBytes)
    if (state.origin === 'client') context.clientDestinations.counts.release(owner, isTemporary, 1, this.#holder)
    if (state.origin === 'client' && state.lastMove !== undefined) context.clientDestinations.movedHere--
    queue?.dispatcher.chargeTo(undefined)
    this.backlog?.release()
    this.space = this.#reserve = this.backlog = undefined
  }

  /** Bindings count like subscriptions of the user that has made them. */
  takeMemory(user: string, bytes: number): void {
    this.#hosted.context.parts.sessions.sessionMemory.take(user, this.#hosted.isTemporary, bytes, this.#holder)
  }

  releaseMemory(user: string, bytes: number): void {
    this.#hosted.context.parts.sessions.sessionMemory.release(user, this.#hosted.isTemporary, bytes, this.#holder)
  }

  #isFull(share: Share): boolean {
    const own = this.jointUse.storedBytes
    if (!(this.#hasOwnShare ? share.isFullFor(own) : share.isFull)) return false
    if (this.#reserve?.isFullFor(own) !== false)
      return !(this.#hosted.state.origin === 'client' && share.admitsSmallQueue(this.#countedBytes))
    share.allowExcess()
    return false
  }
}
