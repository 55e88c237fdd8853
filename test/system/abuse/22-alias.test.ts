import { describe, expect, test } from 'vitest'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const most = defaultLimits.topicAliases
/** PUBLISH with QoS 0, a topic of one letter or none, and an alias. */
const aliased = (topic: string, alias: number) =>
  Buffer.from([0x30, 6 + topic.length, 0, topic.length, ...Buffer.from(topic), 3, 0x23, alias >> 8, alias & 255])

describe('abuse 22: topic aliases', () => {
  // An alias out of range is refused with 0x94, an unknown one with a protocol error (MQTT 5.0, 3.3.4 and 3.3.2.3.4).
  for (const [name, topic, alias, reason] of [
    ['0', 'a', 0, Reason.topicAliasInvalid],
    ['above the maximum', 'a', most + 1, Reason.topicAliasInvalid],
    ['the largest there is', 'a', 65_535, Reason.topicAliasInvalid],
    ['never set', '', 1, Reason.protocolError],
  ] as const)
    test(`${name}: 0x${reason.toString(16)}, and the message is not published`, () => {
      const server = new InProcessBroker()
      const client = server.client('alias').bytes(aliased(topic, alias))
      expect(client.takePackets()).toMatchObject([{ cmd: 'disconnect', reasonCode: reason }])
      expect(server.broker.ledger.published).toBe(0)
    })

  test('each connection starts without aliases, even if its session continues', () => {
    const server = new InProcessBroker()
    const keeping = { clean: false, properties: { sessionExpiryInterval: 100 } }
    const before = server.client('alias', keeping).subscribe('a')
    before.bytes(aliased('a', most)).bytes(aliased('', most))
    expect(server.broker.ledger.published).toBe(2)
    before.close()
    const after = server.client('alias', keeping).bytes(aliased('', most))
    expect(after.takePackets()).toMatchObject([{ cmd: 'disconnect', reasonCode: Reason.protocolError }])
  })

  test('a client cannot use the aliases of another client', () => {
    const server = new InProcessBroker()
    server.client('one').bytes(aliased('a', 1))
    expect(server.client('two').bytes(aliased('', 1)).closed).toBe(true)
  })
})
