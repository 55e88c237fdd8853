// @run slow
import { describe, expect, test } from 'vitest'
import { finish } from '../../src/base/util/steps.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'

const answers = { puback: 0x40, pubrec: 0x50, pubcomp: 0x70 }

interface Setup {
  /** The interval of the client's answers: its round trip, or the time between its polls or batches. */
  readonly everyMs: number
  /** The number of packets that it answers each time. By default, all that have arrived. */
  readonly packets?: number
  readonly qos?: 1 | 2
  readonly version?: 4 | 5
  readonly limits?: Partial<Limits>
  readonly payloadBytes?: number
  readonly filter?: string
}

/** A subscriber with a persistent session and no receive maximum. */
function subscriber({
  everyMs,
  packets = Infinity,
  qos = 1,
  version = 4,
  limits = {},
  payloadBytes = 1,
  filter = 'a',
}: Setup) {
  const server = new InProcessBroker({ limits })
  finish(server.broker.parts.stored.restore([]))
  const options = { clean: false, keepalive: 0, properties: { sessionExpiryInterval: 3600 } }
  let client = server.client('subscriber', options, version).subscribe(filter, qos)
  let unread: [answer: number, packetId: number][] = []
  const seen = { completed: 0, mostInFlight: 0 }

  function publish(count: number, retain = false): void {
    const payload = Buffer.alloc(payloadBytes)
    for (let at = 0; at < count; at++) server.broker.inject({ topic: retain ? `r/${at}` : 'a', payload, qos, retain })
    server.runTurns()
  }
  function subscribeToRetained(count: number): void {
    publish(count, true)
    client.subscribe('r/#', qos)
  }
  function reconnect(backlog = 0): void {
    client.send({ cmd: 'disconnect' })
    publish(backlog)
    unread = []
    client = server.open(version)
    client.send({ cmd: 'connect', protocolVersion: version, clientId: 'subscriber', ...options })
  }
  /** @returns the number of messages in flight */
  function read(): number {
    for (const { cmd, messageId } of client.takePackets()) {
      if (cmd === 'publish') unread.push([qos === 1 ? answers.puback : answers.pubrec, messageId!])
      else if (cmd === 'pubrel') unread.push([answers.pubcomp, messageId!])
    }
    seen.mostInFlight = Math.max(seen.mostInFlight, unread.length)
    return unread.length
  }
  function round(): void {
    server.advance(everyMs)
    read()
    const due = unread.splice(0, packets)
    seen.completed += due.filter(([type]) => type !== answers.pubrec).length
    if (due.length > 0) client.bytes(Buffer.from(due.flatMap(([type, id]) => [type, 2, id >> 8, id & 255])))
  }
  /** @returns the number of rounds until all is acknowledged */
  function drain(): number {
    let rounds = 0
    for (; read() > 0; rounds++) round()
    return rounds
  }
  return { server, seen, publish, subscribeToRetained, reconnect, read, round, drain }
}

describe.each<Setup>([
  { everyMs: 2000 },
  { everyMs: 1000, qos: 2 },
  { everyMs: 200 },
  { everyMs: 200, qos: 2 },
  { everyMs: 100, version: 5 },
  { everyMs: 50, limits: { inflightMessages: 100 } },
  { everyMs: 20, qos: 2 },
  { everyMs: 1 },
  { everyMs: 10, packets: 1 },
  { everyMs: 20, packets: 1, qos: 2 },
])('a device with %j has at most 20 messages in flight', (setup) => {
  test.each(['publish', 'subscribeToRetained', 'reconnect'] as const)('in a burst of 1,000 after %s', (cause) => {
    const device = subscriber(setup)
    device[cause](1000)
    device.drain()
    expect(device.seen).toEqual({ completed: 1000, mostInFlight: 20 })
  })

  test('in repeated bursts that it begins to read late', () => {
    const { server, seen, publish, drain } = subscriber(setup)
    for (let burst = 0; burst < 4; burst++) {
      publish(300)
      server.advance(2000)
      drain()
      server.advance(1000)
    }
    expect(seen).toEqual({ completed: 1200, mostInFlight: 20 })
  })
})

test.each<[Setup, perRound: number, mostInFlight: number]>([
  [{ everyMs: 1 }, 32, 40],
  [{ everyMs: 4 }, 100, 40],
  [{ everyMs: 1, limits: { inflightMessages: 25 } }, 32, 25],
  [{ everyMs: 1, limits: { inflightMessages: 20 } }, 32, 20],
  [{ everyMs: 5 }, 32, 20],
  [{ everyMs: 100 }, 32, 20],
  [{ everyMs: 1, packets: 1 }, 32, 20],
  [{ everyMs: 1, qos: 2 }, 32, 20],
])('a client with %j that gets 800 messages, %i in each round, has %i in flight', (setup, perRound, mostInFlight) => {
  const { seen, publish, round, drain } = subscriber(setup)
  for (let sent = 0; sent < 800; sent += perRound) {
    publish(perRound)
    round()
  }
  drain()
  expect(seen).toEqual({ completed: 800, mostInFlight })
})

test('a quick client catches up with 32 messages in each round, and starts the next burst with 20', () => {
  const { server, publish, read, round } = subscriber({ everyMs: 1 })
  const session = server.broker.parts.sessions.get('subscriber')!
  const waiting = Array.from({ length: 8 }, () => {
    publish(32)
    round()
    return session.waiting
  })
  expect(waiting).toEqual([0, 0, 0, 0, 0, 0, 0, 0])
  round()
  server.advance(600)
  publish(500)
  expect(read()).toBe(20)
})

test.each([1, 2] as const)(
  'with QoS %i, a device that sends DISCONNECT when it is overrun gets over 1,000 on each connection',
  (qos) => {
    const { seen, reconnect, read, round } = subscriber({ everyMs: 100, qos })
    const completedAtOverrun: number[] = []
    reconnect(3000)
    while (read() > 0) {
      round()
      if (read() <= 45) continue
      completedAtOverrun.push(seen.completed)
      reconnect()
    }
    expect([...completedAtOverrun, seen.completed]).toEqual([1070, 2140, 3000])
  },
)

test.each<[Setup, perSecond: number, seconds: number]>([
  [{ everyMs: 50 }, 2000, 2],
  [{ everyMs: 100 }, 300, 6],
  [{ everyMs: 200, version: 5 }, 150, 10],
  [{ everyMs: 300 }, 2000, 6],
  [{ everyMs: 300, filter: '$share/backends/a' }, 2000, 6],
  [{ everyMs: 100, qos: 2 }, 1000, 3],
  [{ everyMs: 100, limits: { queueMessages: 100 } }, 1000, 3],
  [{ everyMs: 100, payloadBytes: 20_000 }, 400, 2],
  [{ everyMs: 500 }, 100, 15],
  [{ everyMs: 1000 }, 100, 15],
  [{ everyMs: 3000 }, 20, 18],
])('a backend with %j keeps up with %i messages a second after %i s', (setup, perSecond, seconds) => {
  const { seen, publish, round, drain } = subscriber(setup)
  for (let ms = 0; ms < seconds * 1000; ms += setup.everyMs) {
    publish((perSecond * setup.everyMs) / 1000)
    round()
  }
  // QoS 2 needs a second round for the last messages.
  expect([drain(), seen.completed]).toEqual([setup.qos === 2 ? 1 : 0, perSecond * seconds])
})

test.each([
  [1, 55],
  [50, 56],
  [300, 57],
  [1000, 59],
])(
  'a backend that answers every %i ms gets a backlog of 5,000 within %i rounds, of which 51 are at 20',
  (everyMs, rounds) => {
    const { seen, reconnect, drain } = subscriber({ everyMs })
    reconnect(5000)
    expect(drain()).toBeLessThanOrEqual(rounds)
    expect(seen.completed).toBe(5000)
  },
)

test('the window of a backend grows before the pause of its publisher times out', () => {
  const { server, round } = subscriber({ everyMs: 300 })
  const publisher = server.client('publisher')
  const { backpressure } = server.broker.parts.sessions
  for (let messageId = 1; backpressure.full === 0; messageId++) publisher.publish('a', 'x', { qos: 1, messageId })
  for (let rounds = 0; rounds < 3; rounds++) round()
  expect([server.nowMs, backpressure.full]).toEqual([900, 0])
})

test('new messages restore the window of a backend that has reconnected under load', () => {
  const { publish, reconnect, read, round } = subscriber({ everyMs: 100 })
  publish(2000)
  round()
  reconnect()
  publish(1100)
  for (let rounds = 0; rounds < 3; rounds++) round()
  expect(read()).toBeGreaterThanOrEqual(80)
})
