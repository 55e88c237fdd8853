import { describe, expect, test } from 'vitest'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const many = 70_000

describe('abuse 20: QoS 2 state', () => {
  test('delivers once and acknowledges each of 70,000 PUBLISH packets with one packet id and no PUBREL', () => {
    const server = new InProcessBroker()
    const to = server.client('to').subscribe('a', 2)
    const from = server.client('from')
    to.discardPackets()
    let answers = 0
    for (let i = 0; i < many; i += 100) {
      const again = {
        cmd: 'publish',
        topic: 'a',
        payload: 'x',
        qos: 2,
        dup: i > 0,
        retain: false,
        messageId: 7,
      } as const
      from.send(...Array.from({ length: 100 }, () => again))
      answers += from.takePackets().filter(({ cmd }) => cmd === 'pubrec').length
    }
    expect(answers).toBe(many)
    expect(to.takePackets()).toHaveLength(1)
    expect([...server.broker.sessions.get('from')!.incoming()]).toEqual([7])
    expect(server.broker.ledger.published).toBe(1)
  })

  for (const [name, version] of [
    ['and MQTT 5 is sent away then', 5],
    ['and 3.1.1, which has no receive maximum, is answered', 4],
  ] as const)
    test(`stores one bit per packet id for 70,000 messages without PUBREL, ${name}`, () => {
      const server = new InProcessBroker()
      const from = server.client('from', {}, version)
      for (let i = 0; i < many && !from.closed; i++)
        from.publish('a', 'x', { qos: 2, messageId: (i % 65_535) + 1 }).discardPackets()
      const { published } = server.broker.ledger
      expect(published).toBe(65_535)
      expect([...(server.broker.sessions.get('from')?.incoming() ?? [])].length).toBeLessThanOrEqual(65_535)
      expect(from.closed).toBe(version === 5)
    })

  for (const qos of [1, 2] as const)
    test(
      `never reuses the packet id of an unacknowledged message, and respects the limits, QoS ${qos}`,
      { tags: ['slow'] },
      () => {
        const server = new InProcessBroker()
        // Without a receive maximum, the window would start small.
        const to = server.client('to', { properties: { receiveMaximum: 10_000 } }).subscribe('a', qos)
        const from = server.client('from')
        const sent: number[] = []
        to.discardPackets()
        for (let i = 0; i < many; i += 100) {
          for (let at = 0; at < 100; at++) from.publish('a', 'x', { qos: 1, messageId: 1 })
          from.discardPackets()
          sent.push(...to.takePackets().map((packet) => (packet as { messageId: number }).messageId))
          // Publishers are delayed once, for a second.
          if (server.nowMs < 2000) server.advance(1000)
        }
        server.advance(2000)
        const { inflightMessages, queueMessages } = defaultLimits
        expect(sent).toHaveLength(inflightMessages)
        expect(new Set(sent).size).toBe(sent.length)
        const { ledger, pending } = server.broker
        expect(pending).toBeLessThanOrEqual(inflightMessages + queueMessages + 10)
        expect(ledger.lost['queue-full']).toBe(many - pending)
      },
    )
})
