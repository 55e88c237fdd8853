import type { Channel } from '../coordination/port/channel.ts'
import { announceMs } from './creation/missing-destinations.ts'
import type { Destinations } from './destinations.ts'
import type { HostedDestination } from './hosted-destination.ts'

/**
 * Retires the parts of this node that come after the part of another node, and deletes them when they are empty. Two nodes have a
 * destination after an evicted node has returned with it, or if its store is from before format 7.
 */
export class OutrankedParts {
  readonly #own: Destinations
  readonly #channel: Channel
  /** Since when a current part is outranked while all nodes are reachable. */
  readonly #sinceMs = new WeakMap<HostedDestination, number>()

  constructor(own: Destinations, channel: Channel) {
    this.#own = own
    this.#channel = channel
  }

  review(hosted: HostedDestination, nowMs: number): void {
    const { destination, life } = hosted
    const isOutranked = this.#own.directory.isOutranked(destination.address, hosted)
    const sinceMs = this.#sinceMs.get(hosted) ?? nowMs
    this.#sinceMs.delete(hosted)
    if (isOutranked && life.is('current') && this.#channel.reachesAll()) {
      if (nowMs - sinceMs >= announceMs) this.#retire(hosted)
      else this.#sinceMs.set(hosted, sinceMs)
    } else if (life.is('retired') && !isOutranked) hosted.advance('reinstate')
    else if (life.is('retired') && !destination.hasUnsent) this.#own.delete(destination.address)
  }

  /** Waits first for the messages that other nodes accepted before they knew the new host: those come only here. */
  #retire(hosted: HostedDestination): void {
    const { address } = hosted.destination
    this.#channel.whenForwarded(() => {
      if (this.#own.hosted.get(address) === hosted && this.#own.directory.isOutranked(address, hosted))
        hosted.advance('retire')
    })
  }
}
