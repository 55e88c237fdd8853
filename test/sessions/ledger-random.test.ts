// @run slow
import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { accountOfNode, accountsOfClients, accountsOfTopics } from '../../src/admin/messages/accounting.ts'
import { totalOf } from '../../src/sessions/losses.ts'
import { DurabilityRules } from '../../src/sessions/durability.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { SeededRandom } from '../support/random.ts'
import { bySize } from '../support/size.ts'

const sum = (counts: Record<string, number>): number => Object.values(counts).reduce((all, one) => all + one, 0)

/** A client that counts what it has received or acknowledged. */
class CountingClient {
  link: InProcessClient | undefined = undefined
  published = 0
  delivered = 0
  readonly #unanswered: number[] = []
  #messageId = 0

  constructor(
    readonly hand: InProcessBroker,
    readonly id: string,
  ) {}

  connect(clean: boolean): void {
    this.link?.close()
    this.#unanswered.length = 0
    if (clean) this.published = this.delivered = 0
    const properties = { sessionExpiryInterval: 3600, receiveMaximum: 3, maximumPacketSize: 100 }
    this.link = this.hand.client(this.id, { clean, properties })
  }

  publish(topic: string, qos: 0 | 1, bytes: number): void {
    if (!this.link) return
    this.published++
    this.link.publish(topic, 'x'.repeat(bytes), {
      qos,
      ...(qos === 1 && { messageId: (this.#messageId++ % 1000) + 1 }),
    })
  }

  /** Reads everything, and acknowledges either all messages or none. */
  read(acknowledges: boolean): void {
    for (const packet of (this.link?.takePackets() ?? []) as IPublishPacket[]) {
      if (packet.cmd !== 'publish') continue
      if (packet.qos === 0) this.delivered++
      else this.#unanswered.push(packet.messageId!)
    }
    if (!acknowledges) return
    for (const messageId of this.#unanswered.splice(0)) {
      this.delivered++
      this.link!.send({ cmd: 'puback', messageId })
    }
  }
}

describe('after each step of random traffic, all messages are accounted for', () => {
  for (const overflow of ['drop-newest', 'drop-oldest', 'reject'] as const)
    for (const seed of bySize([1], [1, 2, 3]))
      test(`${overflow}, seed ${seed}`, () => {
        const random = new SeededRandom(seed)
        const below = (limit: number): number => random.below(limit)
        const hand = new InProcessBroker({
          limits: { queueMessages: 5 },
          durabilityPolicy: { durability: 'memory', rules: new DurabilityRules([]), overflow },
        })
        const clients = ['a', 'b', 'c', 'd'].map((id) => new CountingClient(hand, id))
        for (const client of clients) client.connect(true)
        for (let step = 0; step < 400; step++) {
          const client = clients[below(clients.length)]!
          const topic = `t/${below(3)}/${below(3)}`
          const action = below(12)
          if (action < 7) client.publish(topic, below(2) as 0 | 1, below(20) === 0 ? 200 : 3)
          else if (action === 7) client.link?.subscribe(below(3) === 0 ? '#' : topic, below(2) as 0 | 1)
          else if (action === 8) client.link?.subscribe(`$share/group/t/${below(3)}/#`, 1)
          else if (action === 9) client.connect(below(5) === 0)
          else if (action === 10 && client.link) {
            client.read(true)
            client.link.close()
            client.link = undefined
          }
          // A subscriber with a full queue delays publishers for up to a second.
          hand.advance(1100)
          for (const one of clients) one.read(below(3) > 0)

          const { ledger, sessions, pending } = hand.broker
          const node = accountOfNode(ledger)
          expect(node.published).toBe(node.unmatched + node.matched + node.refused)
          expect([node.copies, node.queued]).toEqual([node.delivered + node.queued + sum(node.dropped), pending])
          const topics = accountsOfTopics(ledger, 1000)
          const total = (pick: (one: (typeof topics)[number]) => number): number =>
            topics.reduce((all, one) => all + pick(one), 0)
          expect(total(({ published }) => published)).toBe(node.published)
          expect(total(({ copies }) => copies)).toBe(node.copies)
          expect(total(({ passedOn }) => passedOn)).toBe(node.delivered + node.queued)
          expect(total((one) => sum(one.dropped))).toBe(totalOf(ledger.lost))
          const { items } = accountsOfClients(sessions, { limit: 100, cursor: undefined, sort: 'copies' })
          const seen = Object.fromEntries(
            items.map(({ client: id, published, delivered }) => [id, [published, delivered]]),
          )
          expect(seen).toEqual(Object.fromEntries(clients.map((one) => [one.id, [one.published, one.delivered]])))
        }
        expect(hand.broker.ledger.lostTotal).toBeGreaterThan(0)
      })
})
