import { describe, expect, test } from 'vitest'
import type { Observer } from '../../../src/clients/monitoring/observer.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { connectPacket } from '../../support/raw.ts'

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

/** The events, without their numbers and times. test/clients/monitoring/refusals.test.ts checks details and remedies. */
function eventsOf({ broker }: InProcessBroker, query = {}): object[] {
  const { events } = broker.parts.events.read({ limit: 1000, ...query })
  return events.map(({ number, wallMs, remote, detail: _detail, remedy: _remedy, ...event }) => {
    expect([number > 0, wallMs >= 0, remote === undefined || remote === '192.0.2.1:1']).toEqual([true, true, true])
    return Object.fromEntries(Object.entries(event).filter(([, value]) => value !== undefined))
  })
}

describe('each kind of event', () => {
  for (const [name, limits, cause, expected] of [
    [
      'connected and disconnected',
      {},
      (server) => void server.client('a').close(),
      [
        { type: 'connected', client: 'a', count: 1 },
        { type: 'disconnected', client: 'a', reason: 'the client closed without DISCONNECT', count: 1 },
      ],
    ],
    [
      'a refused client',
      { clientIdBytes: 3 },
      (server) => void server.open().send(connectPacket(5, { clientId: 'long' })),
      [
        {
          type: 'refused',
          packet: 'CONNECT',
          client: 'long',
          count: 1,
          reason: 'clientIdNotValid: the client ID is 4 bytes long; the limit is 3',
        },
      ],
    ],
    ['a connection that is closed before CONNECT', {}, (server) => void server.open().close(), []],
    [
      'a takeover',
      {},
      (server) => {
        server.client('a')
        server.client('a')
      },
      [
        { type: 'connected', client: 'a', count: 1 },
        { type: 'taken-over', client: 'a', by: '192.0.2.1:1', count: 1 },
        { type: 'disconnected', client: 'a', reason: 'sent away: sessionTakenOver', count: 1 },
        { type: 'connected', client: 'a', count: 1 },
      ],
    ],
    [
      'a full queue: the limit, and the dropped message',
      { queueMessages: 1 },
      (server) => {
        server.client('sub', kept).subscribe('t', 1).close()
        const publisher = server.client('pub')
        for (const messageId of [1, 2]) publisher.publish('t', 'x', { qos: 1, messageId })
      },
      [
        { type: 'limit', client: 'sub', topic: 't', reason: 'limits.queueMessages', count: 1 },
        { type: 'dropped', client: 'sub', topic: 't', reason: 'queue-full', count: 1 },
      ],
    ],
    [
      'a refused message',
      {},
      (server) => void server.client('pub').publish('$SYS/x', 'x'),
      [{ type: 'refused', packet: 'PUBLISH', client: 'pub', topic: '$SYS/x', reason: 'not-authorized', count: 1 }],
    ],
    [
      'a refused subscription',
      { subscriptionsPerSession: 1 },
      (server) => void server.client('sub').subscribe('a').subscribe('b'),
      [
        { type: 'limit', client: 'sub', topic: 'b', reason: 'limits.subscriptionsPerSession', count: 1 },
        {
          type: 'refused',
          packet: 'SUBSCRIBE',
          client: 'sub',
          topic: 'b',
          count: 1,
          reason: 'a session is limited to 1 subscriptions',
        },
      ],
    ],
  ] as [string, object, (server: InProcessBroker) => void, object[]][])
    test(name, () => {
      const server = new InProcessBroker({ limits })
      cause(server)
      const own = expected.some((event) => 'packet' in event || (event as { type: string }).type === 'limit')
      const shown = eventsOf(server)
      expect(own ? shown.filter((event) => !/connected/.test((event as { type: string }).type)) : shown).toEqual(
        expected,
      )
    })
})

test('repetitions within a second are one event with a count', () => {
  const server = new InProcessBroker()
  server.client('sub', kept).subscribe('#').close()
  const publisher = server.client('pub')
  const dropped = (): object[] => eventsOf(server, { type: 'dropped' })
  for (let times = 0; times < 100; times++) publisher.publish('t', 'x')
  const event = { type: 'dropped', client: 'sub', topic: 't', reason: 'offline' }
  expect(dropped()).toEqual([{ ...event, count: 1 }])
  server.advance(1000)
  expect(dropped()).toEqual([
    { ...event, count: 1 },
    { ...event, count: 99 },
  ])
})

test('many different drops fill neither the memory nor the list: above a limit they are only counted', () => {
  const server = new InProcessBroker()
  server.client('sub', kept).subscribe('#').close()
  const publisher = server.client('pub')
  for (let topic = 0; topic < 1000; topic++) publisher.publish(`t/${topic}`, 'x')
  server.advance(1000)
  const dropped = server.broker.parts.events.read({ type: 'dropped', limit: 1000 }).events
  expect(dropped).toHaveLength(9)
  expect(dropped.reduce((sum, { count }) => sum + count, 0)).toBe(1000)
})

test('a reader that continues gets each event once; one that comes too late is told so', () => {
  const server = new InProcessBroker()
  const { events } = server.broker.parts
  const seen: number[] = []
  let after = events.read({ limit: 1 }).next
  const read = (limit: number): boolean => {
    const page = events.read({ after, limit })
    seen.push(...page.events.map(({ number }) => number))
    after = page.next
    return page.missed
  }
  for (let round = 0; round < 20; round++) {
    for (let count = 0; count < round; count++) server.client(`c${count}`).close()
    expect(read(7)).toBe(false)
  }
  while (after < events.read({ limit: 1 }).next) read(7)
  expect(seen).toHaveLength(2 * 190)
  expect(seen).toEqual(seen.map((_, at) => seen[0]! + at))
  for (let count = 0; count < 5000; count++) events.limitReached('a test')
  expect(read(7)).toBe(true)
})

test('long texts of clients are cut', () => {
  const server = new InProcessBroker()
  server.client('sub', kept).subscribe('#').close()
  server.client('pub').publish('t'.repeat(60_000), 'x')
  expect(eventsOf(server, { type: 'dropped' })).toMatchObject([{ topic: 't'.repeat(500) }])
})

test('the host program gets the same events', () => {
  const seen: unknown[] = []
  const observer: Observer = {
    connected: (client) => seen.push(['connected', client]),
    disconnected: (client) => seen.push(['disconnected', client]),
    lost: (...loss) => seen.push(['lost', ...loss]),
  }
  const server = new InProcessBroker({ observer })
  const client = server.client('sub', kept).subscribe('t')
  client.close()
  const publisher = server.client('pub')
  publisher.publish('t', '1').publish('t', '2')
  expect(seen).toEqual([
    ['connected', { id: 'sub', username: undefined, tenant: undefined, remote: '192.0.2.1:1' }],
    ['disconnected', { id: 'sub', reason: 'the client closed without DISCONNECT' }],
    ['connected', { id: 'pub', username: undefined, tenant: undefined, remote: '192.0.2.1:1' }],
    ['lost', 'offline', 'sub', 't', false],
    ['lost', 'offline', 'sub', 't', false],
  ])
})
