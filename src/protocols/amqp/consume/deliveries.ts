import { Outcome, type Ticket } from '../../../destinations/consumer.ts'
import type { FeedLink } from '../../../destinations/consumers/feed.ts'
import { type DeliveryVisitor, UnsettledDeliveries } from '../model/unsettled.ts'
import { invalid } from '../wire/errors.ts'

/** Who has got a delivery: a consumer, or `basic.get`. */
export interface Receiver {
  settle(link: FeedLink, ticket: Ticket, outcome: Outcome, confirmed?: () => void): void
}

type Delivery = Parameters<DeliveryVisitor<Receiver>>

/** The delivery tags of a channel, and the client's answers to them, which a transaction holds back. */
export class ChannelDeliveries {
  readonly #unsettled = new UnsettledDeliveries<Receiver>()
  #tag = 0
  /** The answers since the last commit. Undefined: the channel has no transactions. */
  #held: (readonly [Delivery, Outcome])[] | undefined = undefined
  /** The argument of `#answer`, so that an acknowledgement needs no closure. */
  #outcome: Outcome = Outcome.acknowledged

  get size(): number {
    return this.#unsettled.size
  }

  get oldestLink(): FeedLink | undefined {
    return this.#unsettled.oldestLink
  }

  /** The tag of a delivery that needs no answer. */
  nextTag(): number {
    return ++this.#tag
  }

  /** @returns its tag */
  add(ticket: Ticket, link: FeedLink, receiver: Receiver): number {
    this.#unsettled.add(++this.#tag, ticket, link, receiver)
    return this.#tag
  }

  /** @throws AmqpError 406 */
  answer(tag: number, multiple: boolean, outcome: Outcome): void {
    this.#outcome = outcome
    if (tag === 0 && multiple) this.#unsettled.removeAll(this.#answer)
    else if (!this.#unsettled.remove(tag, multiple, this.#answer)) throw invalid(`unknown delivery tag ${tag}`)
  }

  /** Gives back the messages that the client has not answered. @param hasCrashed one of them may have ended the connection */
  returnAll(hasCrashed = false): void {
    this.#unsettled.removeAll((_tag, ticket, link, receiver) => {
      if (hasCrashed) link.close(true)
      else receiver.settle(link, ticket, Outcome.returned)
    })
  }

  beginTransaction(): void {
    this.#held ??= []
  }

  /** Calls `then` when the acknowledgements are durable, or their queue is out of reach. */
  commit(then: () => void): void {
    const held = this.#held?.splice(0) ?? []
    let missing = held.length + 1
    const confirmed = (): void => {
      if (--missing === 0) then()
    }
    for (const [[, ticket, link, receiver], outcome] of held) receiver.settle(link, ticket, outcome, confirmed)
    confirmed()
  }

  /** The messages that the transaction has answered count as unanswered again. */
  rollback(): void {
    const all = this.#held?.splice(0).map(([delivery]) => delivery) ?? []
    if (all.length === 0) return
    this.#unsettled.removeAll((...delivery) => all.push(delivery))
    this.#unsettled.replace(all.sort(([a], [b]) => a - b))
  }

  readonly #answer: DeliveryVisitor<Receiver> = (tag, ticket, link, receiver) => {
    if (this.#held === undefined) receiver.settle(link, ticket, this.#outcome)
    else this.#held.push([[tag, ticket, link, receiver], this.#outcome])
  }
}
