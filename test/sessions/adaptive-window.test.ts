// @run slow
import type { IConnectPacket } from 'mqtt-packet'
import { expect, test, vi } from 'vitest'
import { type Definitions, queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { finish } from '../../src/base/util/steps.ts'

const answers = { puback: 0x40, pubrec: 0x50, pubcomp: 0x70 }

interface Setup {
  readonly qos?: 1 | 2
  readonly destinations?: Definitions
  readonly limits?: Partial<Limits>
  readonly properties?: IConnectPacket['properties']
}

/** A subscriber that handles its packets in order, and only when it is told to. */
function consumer({ qos = 1, limits = {}, properties = {}, destinations }: Setup = {}) {
  const server = new InProcessBroker({ limits, destinations })
  finish(server.broker.parts.stored.restore([]))
  const client = server.client('consumer', { properties, keepalive: 0 }).subscribe('a', qos)
  const unread: [answer: number, packetId: number][] = []
  function read(): typeof unread {
    for (const { cmd, messageId } of client.takePackets()) {
      if (cmd === 'publish') unread.push([qos === 1 ? answers.puback : answers.pubrec, messageId!])
      else if (cmd === 'pubrel') unread.push([answers.pubcomp, messageId!])
    }
    return unread
  }
  /** @returns the number of packets that it has answered */
  function answer(most = Infinity): number {
    const packets = read().splice(0, most)
    if (packets.length > 0) client.bytes(Buffer.from(packets.flatMap(([type, id]) => [type, 2, id >> 8, id & 255])))
    return packets.length
  }
  function publish(count: number, retain = false): void {
    for (let at = 0; at < count; at++)
      server.broker.inject({ topic: retain ? `r/${at}` : 'a', payload: Buffer.from('x'), qos, retain })
    server.runTurns()
  }
  /** The number of packets in each of several rounds, at whose end all are answered. */
  function rounds(count: number, ms: number): number[] {
    return Array.from({ length: count }, () => {
      server.advance(ms)
      return answer()
    })
  }
  const session = server.broker.parts.sessions.get('consumer')!
  return { server, client, session, read, answer, publish, rounds }
}

test('the acknowledgements of a client are read early only while messages wait for them', () => {
  const { session, answer, publish } = consumer()
  const readSoon = (session.connection!.transport.readSoon = vi.fn())
  publish(20)
  expect(readSoon).not.toHaveBeenCalled()
  publish(1)
  answer()
  publish(1)
  expect(readSoon).toHaveBeenCalledOnce()
})

test('the window of a slow client grows only by the ten messages of a probe', () => {
  const { server, read, answer, publish } = consumer()
  publish(3000)
  let most = 0
  for (let handled = 0; handled < 3000; handled++) {
    most = Math.max(most, read().length)
    server.advance(200)
    expect(answer(1)).toBe(1)
  }
  expect(most).toBe(30)
})

test('the window of a client that needs 15 s for each message stays small', () => {
  const { server, session, answer, publish } = consumer()
  publish(300)
  for (let handled = 0; handled < 60; handled++) {
    server.advance(15_000)
    expect(session.outbox!.unacked).toBeLessThanOrEqual(40)
    answer(1)
  }
})

test.each(['pubrec', 'pubcomp'] as const)('with QoS 2, the window stays small if the work precedes %s', (slow) => {
  const { server, session, read, answer, publish } = consumer({ qos: 2 })
  publish(500)
  while (read().length > 0) {
    if (read()[0]![0] === answers[slow]) server.advance(200)
    answer(1)
    expect(session.outbox!.unacked).toBeLessThanOrEqual(20)
  }
  expect(session.pending).toBe(0)
})

test.each([
  [1, [20, 20, 30, 1024, 1024, 4096, 8192]],
  [2, [20, 20, 20, 20, 30, 30, 1024, 1024]],
] as const)('with QoS %i, a client that is 200 ms away gets %j', (qos, windows) => {
  const { publish, rounds } = consumer({ qos })
  publish(qos === 1 ? 15_000 : 2000)
  expect(rounds(windows.length, 200)).toEqual(windows)
})

test('a client that acknowledges every ten seconds gets the normal window after 30 s, and no more', () => {
  const { publish, rounds } = consumer()
  publish(5000)
  expect(rounds(6, 10_000)).toEqual([40, 160, 640, 1024, 1024, 1024])
})

test('such a client keeps its window while 100 messages a second arrive', () => {
  const { server, session, answer, publish } = consumer()
  const waiting: number[] = []
  for (let second = 1; second <= 120; second++) {
    publish(100)
    server.advance(1000)
    if (second % 10 !== 0) continue
    waiting.push(session.outbox!.waiting)
    answer()
  }
  // The window is only a little larger than a batch, so the backlog of the start shrinks slowly.
  expect(waiting.slice(2).map((count, at) => waiting[at + 1]! - count)).toEqual([-360, ...Array<number>(9).fill(24)])
})

test('a client that waits for a batch of 1,000 messages has it after a minute', () => {
  const { server, read, publish } = consumer()
  publish(2000)
  server.advance(61_000)
  expect(read()).toHaveLength(1024)
  server.advance(60_000)
  expect(read()).toHaveLength(1024)
})

test('the window shrinks within two seconds when a fast client becomes slow', () => {
  const { server, session, answer, publish, rounds } = consumer()
  publish(3000)
  rounds(4, 1)
  for (let handled = 0; handled < 10; handled++) {
    server.advance(200)
    answer(1)
  }
  expect(session.outbox!.window).toBe(20)
})

test('a burst after an idle time begins with a small window', () => {
  const { server, read, publish, rounds } = consumer()
  publish(1500)
  expect(rounds(5, 1)).toEqual([20, 20, 160, 800, 500])
  server.advance(11_000)
  publish(500)
  expect(read()).toHaveLength(20)
})

test('retained messages follow the window', () => {
  const { client, publish, rounds } = consumer()
  publish(1500, true)
  client.subscribe('r/#', 1)
  expect(rounds(52, 1)).toEqual([...Array<number>(51).fill(20), 480])
})

test.each<[string, Setup, number[]]>([
  ['a receive maximum is used at once', { properties: { receiveMaximum: 500 } }, [500, 500, 500]],
  ['a configured limit is a maximum', { limits: { inflightMessages: 100 } }, [20, 20, 100]],
  ['a small configured limit applies from the start', { limits: { inflightMessages: 5 } }, [5, 5, 5]],
])('%s', (_, setup, windows) => {
  const { publish, rounds } = consumer(setup)
  publish(1500)
  expect(rounds(3, 1)).toEqual(windows)
})

test('messages that the client skips leave its window free', () => {
  const { server, session, read, answer, publish } = consumer()
  for (let skipped = 0; skipped < 50; skipped++) {
    publish(2)
    expect(read()).toHaveLength(2)
    read().shift()
    answer()
    server.advance(1000)
  }
  publish(100)
  expect([read().length, session.outbox!.unacked]).toEqual([20, 70])
})

test('messages that wait for the pace of a client do not count in limits.queueMessages', () => {
  const { server, session, publish } = consumer({ limits: { queueMessages: 10 } })
  publish(1100)
  expect([session.pending, server.broker.ledger.lost['queue-full']]).toEqual([1034, 66])
})

test.each([
  ['$stream/s', {}, [20, 40, 160]],
  ['$stream/s', { 'consumer-prefetch': '100' }, [100, 100, 100]],
  ['$queue/q', { 'consumer-prefetch': '100' }, [100, 100, 100]],
])('a consumer of %s with %j gets %j', (topic, userProperties, windows) => {
  const definition = { ...(topic === '$queue/q' ? queueDefaults : streamDefaults), filter: 'a' }
  const { server, client, read, publish, rounds } = consumer({ destinations: new Map([[topic, definition]]) })
  client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['a'] })
  const properties = Object.keys(userProperties).length > 0 ? { userProperties } : {}
  client.send({ cmd: 'subscribe', messageId: 2, subscriptions: [{ topic, qos: 1 }], properties })
  publish(500)
  server.advance(100)
  expect([read().length, ...rounds(1, 11_000), ...rounds(1, 100)]).toEqual(windows)
})

test('the window of a consumer of a stream grows with its first acknowledgements', () => {
  const destinations = new Map([['$stream/s', { ...streamDefaults, filter: 'a' }]])
  const { client, publish, rounds } = consumer({ destinations })
  client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['a'] })
  client.subscribe('$stream/s', 1)
  publish(500)
  expect(rounds(3, 100)).toEqual([20, 80, 400])
})

test('a client with one message in flight needs no timer', () => {
  const { server, answer, publish } = consumer()
  const { wheel } = server.broker.parts.sessions
  let timers = 0
  wheel.schedule = () => void timers++
  for (let sent = 0; sent < 50; sent++) {
    publish(1)
    answer()
  }
  expect(timers).toBe(0)
  publish(21)
  expect(timers).toBe(1)
})
