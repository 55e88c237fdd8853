import { describe, expect, test } from 'vitest'
import { congestedBytes } from '../../../src/mqtt/send-buffer.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { caseCount } from '../../support/size.ts'

/** TEST_CASES sets the number of retained messages. */
const many = caseCount(50_000, 50_000)

describe('abuse 24: very many retained messages', () => {
  function filled(): InProcessBroker {
    const server = new InProcessBroker()
    const payload = Buffer.alloc(100)
    for (let i = 0; i < many; i++) server.broker.inject({ topic: `t/${i}`, payload, qos: 0, retain: true })
    return server
  }

  test(
    `sends ${many} retained messages once each to a subscriber of #, at the speed of its socket, and serves others meanwhile`,
    { tags: 'slow' },
    () => {
      const server = filled()
      const to = server.client('to')
      const other = server.client('other')
      to.confirmsWrites = false
      to.subscribe('#')
      let [rounds, received] = [0, 0]
      const seen = new Set<string>()
      while (seen.size < many && rounds++ < many) {
        // A quarter of the unsent bytes that a socket may have, and one more message.
        expect(to.connection.heldBytes).toBeLessThan(congestedBytes / 4 + 1000)
        for (const packet of to.takePackets())
          if (packet.cmd === 'publish') {
            received++
            seen.add(packet.topic)
          }
        other.send({ cmd: 'pingreq' })
        expect(other.takePackets()).toMatchObject([{ cmd: 'pingresp' }])
        to.confirmWrites()
      }
      expect([received, seen.size]).toEqual([many, many])
      expect(rounds).toBeGreaterThan((many * 100) / congestedBytes)
    },
  )

  test('does not retain a message on a new topic above the limit, and counts it', () => {
    const server = new InProcessBroker({ limits: { retainedMessages: 10, retainedBytes: 2000 } })
    const client = server.client('from')
    for (let i = 0; i < 20; i++) client.publish(`t/${i}`, 'x', { retain: true })
    // One client leaves a tenth for the others.
    expect([server.broker.retained.size, server.broker.ledger.notRetained]).toEqual([9, 11])
    for (const topic of ['u/1', 'u/2']) server.client(topic).publish(topic, 'x', { retain: true })
    expect([server.broker.retained.size, server.broker.ledger.notRetained]).toEqual([10, 12])
    client.publish('t/1', Buffer.alloc(5000), { retain: true })
    expect(server.broker.ledger.notRetained).toBe(13)
  })
})
