import type { Message } from '../../base/message/message.ts'
import { asError } from '../../base/message/reason.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Client } from '../../clients/connections/client.ts'
import { CatchUpBudget } from '../../sessions/held-traffic.ts'
import { Session } from '../../sessions/session.ts'
import { isBacklogged } from '../../store/port.ts'

type WaitParts = Pick<BrokerServices, 'tree' | 'clock' | 'store'>

/** A paused client gets no PINGRESP, so the pause stays well below the usual keep alive. */
const maxWaitMs = 10_000

interface WaitingMessage {
  readonly from: Client
  readonly message: Message
  readonly then: () => void
  readonly untilMs: number
}

/**
 * Pauses the publisher of a QoS 1 or 2 message while the retained messages of its persistent subscribers are queued ahead of it.
 * All publishers share one budget per turn, so other clients are served meanwhile. A publisher waits only for the broker's own
 * work, never for a subscriber's acknowledgements.
 */
export class RetainedWaits {
  readonly #parts: WaitParts
  readonly #budget = new CatchUpBudget().refill()
  /** In the order in which they continue. */
  readonly #waiting = new Set<WaitingMessage>()
  #isScheduled = false

  constructor(parts: WaitParts) {
    this.#parts = parts
  }

  /** @param then called when the message can be routed, perhaps at once; not if the connection was closed meanwhile */
  whenQueued(from: Client, message: Message, then: () => void): void {
    this.#schedule()
    if (this.#queueAheadOf(message)) return then()
    this.#waiting.add({ from, message, then, untilMs: this.#parts.clock.now() + maxWaitMs })
    from.hold()
  }

  /** @returns false if the message must wait */
  #queueAheadOf(message: Message): boolean {
    for (const other of this.#parts.tree.match(message.topic).deliveries) {
      const { subscriber, own } = other
      const delivery = subscriber === message.publisher ? own : other
      if (delivery === undefined || !(subscriber instanceof Session)) continue
      if (subscriber.retainedFeeds?.queueAhead(message, delivery, this.#budget) === false) return false
    }
    return true
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    const { clock, store } = this.#parts
    const runSoon = (): void => clock.endOfTurn(() => this.#run())
    if (isBacklogged(store)) store.whenDurable(store.sync(), runSoon)
    else runSoon()
  }

  #run(): void {
    const { clock, tree } = this.#parts
    this.#isScheduled = false
    this.#budget.refill()
    for (const waiting of [...this.#waiting]) {
      if (this.#budget.isSpent) break
      const { from, message, then, untilMs } = waiting
      this.#waiting.delete(waiting)
      if (from.state === 'closed') continue
      try {
        if (clock.now() < untilMs && !this.#queueAheadOf(message)) {
          this.#waiting.add(waiting)
          continue
        }
        // Otherwise, all waiting messages would be routed in one turn.
        this.#budget.steps -= tree.match(message.topic).deliveries.length
        then()
      } catch (error) {
        from.fail(asError(error))
      }
      from.release()
    }
    if (this.#waiting.size > 0) this.#schedule()
  }
}
