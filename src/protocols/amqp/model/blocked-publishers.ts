import type { Broker } from '../../../broker/broker.ts'
import { checkClient, type Peer } from '../../../peers/connections/peer.ts'
import { whyFull } from '../../../store/port.ts'

/** A protocol that can tell its client why messages wait has `blocked`. Undefined: they no longer do. */
type Publisher = Peer & { blocked?(why: string | undefined): void }

/** The connections that have published while the disk or the memory is full. Those of AMQP get `connection.blocked`. */
export class BlockedPublishers {
  readonly #broker: Broker
  /** With what a held connection does first when it continues. */
  readonly #blocked = new Map<Publisher, (() => void) | undefined>()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  get isActive(): boolean {
    const { store, memory } = this.#broker.parts
    return store.full || memory.slowsPublishers
  }

  /**
   * Tells a publisher of the shortage, and holds it until that is over. A connection that also consumes is not held, because its
   * acknowledgements make space. Its messages are refused or slowed like those of other protocols.
   * @returns false: it is not held, and `resume` is not called
   */
  hold(peer: Publisher, resume: () => void): boolean {
    const { parts, consuming } = this.#broker
    peer.blocked?.(parts.store.full ? whyFull(parts.store) : 'the broker is low on memory')
    const { feeds, cancelled } = consuming.port.feedsOf(peer)
    const isHeld = feeds.size + cancelled.size === 0 && !peer.ended
    this.#blocked.set(peer, isHeld ? resume : undefined)
    if (isHeld) peer.hold()
    return isHeld
  }

  tick(): void {
    if (this.#blocked.size === 0) return
    for (const [peer, resume] of [...this.#blocked]) {
      // A client that has gone must not keep its memory and its exclusive queues.
      if (this.isActive && !peer.ended) continue
      this.#blocked.delete(peer)
      peer.blocked?.(undefined)
      if (resume === undefined) continue
      checkClient(peer, resume)
      peer.release()
    }
  }

  closed(peer: Publisher): void {
    this.#blocked.delete(peer)
  }
}
