import type { Ticket } from '../consumer.ts'
import type { FeedLink } from './feed.ts'

/** The deliveries to a client that are not settled, by the low bits of their packet ids. A Map would allocate for each. */
export class Deliveries {
  /** 0: the slot is free. The length is a power of two. */
  #ids = new Uint16Array(1)
  #tickets: (Ticket | undefined)[] = [undefined]
  #links: (FeedLink | undefined)[] = [undefined]

  add(packetId: number, ticket: Ticket, link: FeedLink): void {
    while (this.#ids[this.#slotOf(packetId)] !== 0 && this.#ids[this.#slotOf(packetId)] !== packetId) this.#grow()
    const slot = this.#slotOf(packetId)
    this.#ids[slot] = packetId
    this.#tickets[slot] = ticket
    this.#links[slot] = link
  }

  linkOf(packetId: number): FeedLink | undefined {
    const slot = this.#slotOf(packetId)
    return this.#ids[slot] === packetId ? this.#links[slot] : undefined
  }

  /** Removes a delivery that exists. */
  take(packetId: number): Ticket {
    const slot = this.#slotOf(packetId)
    const ticket = this.#tickets[slot]!
    this.#ids[slot] = 0
    this.#tickets[slot] = this.#links[slot] = undefined
    return ticket
  }

  all(): (readonly [packetId: number, ticket: Ticket, link: FeedLink])[] {
    return [...this.#ids].flatMap((id, slot) =>
      id === 0 ? [] : [[id, this.#tickets[slot]!, this.#links[slot]!] as const],
    )
  }

  #slotOf(packetId: number): number {
    return packetId & (this.#ids.length - 1)
  }

  #grow(): void {
    const all = this.all()
    const slots = this.#ids.length * 2
    this.#ids = new Uint16Array(slots)
    this.#tickets = new Array<undefined>(slots).fill(undefined)
    this.#links = new Array<undefined>(slots).fill(undefined)
    for (const delivery of all) this.add(...delivery)
  }
}
