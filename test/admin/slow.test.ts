import { expect, test } from 'vitest'
import { slowClients } from '../../src/admin/sessions/slow.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'

const page = { limit: 10, cursor: undefined }

function publish(client: InProcessClient, count: number): void {
  for (let messageId = 1; messageId <= count; messageId++) client.publish('t', 'x', { qos: 1, messageId })
}

function acknowledge(client: InProcessClient): void {
  for (const packet of client.takePackets())
    if (packet.cmd === 'publish') client.send({ cmd: 'puback', messageId: packet.messageId! })
}

test('clients without an acknowledgement, with a full window or with unsent data; the slowest first', () => {
  const hand = new InProcessBroker({ limits: { inflightMessages: 3 } })
  const [good, silent, late, stuck] = ['good', 'silent', 'late', 'stuck'].map((id) => hand.client(id).subscribe('t', 1))
  const publisher = hand.client('publisher')
  // A client that receives its first message after a long idle time is not slow.
  hand.advance(60_000)
  stuck!.confirmsWrites = false
  publish(publisher, 1)
  for (const client of [good!, late!]) acknowledge(client)
  hand.advance(5000)
  publish(publisher, 4)
  acknowledge(good!)
  acknowledge(good!)
  hand.advance(1000)
  const { items, total } = slowClients(hand.broker.sessions, { ...page, sort: 'unacknowledgedSeconds' })
  expect(total).toBe(3)
  expect(
    items.map(({ client, unacknowledgedSeconds, inFlight, window, queued }) => [
      client,
      unacknowledgedSeconds,
      inFlight,
      window,
      queued,
    ]),
  ).toEqual([
    ['stuck', 6, 3, 3, 2],
    ['silent', 6, 3, 3, 2],
    ['late', 1, 3, 3, 1],
  ])
  expect(slowClients(hand.broker.sessions, { ...page, sort: 'unsentBytes' }).items[0]).toMatchObject({
    client: 'stuck',
  })
  expect(silent!.closed).toBe(false)
})
