// @run slow
import { expect, test } from 'vitest'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { bySize } from '../support/size.ts'

const answers = { puback: 0x40, pubrec: 0x50, pubcomp: 0x70 }
const total = 66_000

/** A subscriber that leaves out its first answer of one type, and gives all others. */
function forgetful(missing: keyof typeof answers, clean: boolean, filter = 'a', limits: Partial<Limits> = {}) {
  const server = new InProcessBroker({ limits })
  const qos = missing === 'puback' ? 1 : 2
  const options = { clientId: 'consumer', clean, keepalive: 0 }
  const client = server.client('consumer', options, 4).subscribe(filter, qos)
  const received: string[] = []
  let hasForgotten = false
  function answer(from: InProcessClient = client): void {
    for (let packets = from.takePackets(); packets.length > 0; packets = from.takePackets()) {
      const bytes: number[] = []
      for (const packet of packets) {
        if (packet.cmd === 'publish') received.push(String(packet.payload))
        else if (packet.cmd !== 'pubrel') continue
        const type = packet.cmd === 'pubrel' ? 'pubcomp' : qos === 1 ? 'puback' : 'pubrec'
        if (type === missing && !hasForgotten) hasForgotten = true
        else bytes.push(answers[type], 2, packet.messageId! >> 8, packet.messageId! & 255)
      }
      if (bytes.length > 0) from.bytes(Buffer.from(bytes))
    }
  }
  for (let at = 0; at < total; at++) {
    server.broker.inject({ topic: 'a', payload: Buffer.from(String(at)), qos, retain: false })
    if (at % 500 !== 499) continue
    server.runTurns()
    answer()
  }
  function expectAllDelivered(repeated: string[]): void {
    const { ledger, pending } = server.broker
    expect(received.slice(total)).toEqual(repeated)
    expect(received.slice(0, total).every((text, at) => text === String(at))).toBe(true)
    expect([ledger.copies, ledger.delivered, pending]).toEqual([total, total, 0])
    server.broker.parts.sessions.get('consumer')!.outbox!.checkInvariants()
  }
  return { server, client, options, received, answer, expectAllDelivered }
}

test.each([
  ['puback', 'clean', '$share/g/a', ['0']],
  ['puback', 'persistent', 'a', ['0']],
  ['pubrec', 'clean', 'a', []],
  ['pubcomp', 'persistent', 'a', []],
  ...bySize([], [
    ['puback', 'clean', 'a', []],
    ['pubcomp', 'clean', 'a', []],
  ] as const),
] as const)('without one %s, a %s session on %s continues and repeats %j', (missing, kind, filter, repeated) => {
  const { server, client, received, answer, expectAllDelivered } = forgetful(missing, kind === 'clean', filter)
  server.advance(9000)
  answer()
  expect(received).toHaveLength(65_534)
  server.advance(2000)
  answer()
  expectAllDelivered([...repeated])
  expect(client.closed).toBe(false)
  expect(server.log).toMatchObject([{ fields: { client: 'consumer', messages: 1 } }])
  expect(server.broker.parts.events.read({ type: 'warning', limit: 9 }).events).toMatchObject([{ client: 'consumer' }])
})

test('without one pubrec, a persistent session gets the message again on a new connection', () => {
  const { server, client, options, received, answer, expectAllDelivered } = forgetful('pubrec', false)
  server.advance(11_000)
  expect(client.closed).toBe(true)
  answer(server.open(4).send({ cmd: 'connect', ...options }))
  expect(received.splice(65_534, 1)).toEqual(['0'])
  expectAllDelivered([])
})

test('a full queue does not wait ten seconds for the missing answer', () => {
  const { server, answer } = forgetful('puback', true, 'a', { queueMessages: total - 65_534 })
  const publisher = server.client('publisher').publish('a', 'more', { qos: 1, messageId: 1 })
  expect(publisher.connection.isHeld).toBe(true)
  server.advance(900)
  const { ledger } = server.broker
  expect(server.broker.parts.sessions.get('consumer')!.outbox!.isOutOfPacketIds).toBe(false)
  answer()
  expect([ledger.delivered, ledger.lost['queue-full']]).toEqual([total + 1, 0])
})
