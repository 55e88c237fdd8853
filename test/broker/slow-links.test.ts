import mqttPacket from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'

test.each([
  [1000, false],
  [100, true],
])('a packet takes longer than the keep alive at %i bytes a second: closed is %s', (rate, closed) => {
  const server = new InProcessBroker()
  const client = server.client('camera', { keepalive: 10 })
  const packet = mqttPacket.generate(
    { cmd: 'publish', topic: 'a', payload: Buffer.alloc(100_000), qos: 0, dup: false, retain: false },
    { protocolVersion: 5 },
  )
  for (let second = 0; second < 40; second++) {
    client.bytes(packet.subarray(second * rate, (second + 1) * rate))
    server.advance(1000)
  }
  expect(client.closed).toBe(closed)
  client.bytes(packet.subarray(40 * rate, -1))
  server.advance(16_000)
  expect(client.closed).toBe(true)
})

/** A subscriber whose socket takes none of these messages. */
function congested(qos: 1 | 2, sizes: number[]) {
  const server = new InProcessBroker({ limits: { stallSeconds: 30 } })
  const slow = server.client('slow').subscribe('a', qos)
  const other = server.client('other').subscribe('command')
  slow.discardPackets()
  slow.confirmsWrites = false
  sizes.forEach((size, at) => other.publish('a', Buffer.alloc(size), { qos, messageId: 1 + at }))
  other.discardPackets()
  return { server, slow, other }
}

test('a client is read while large messages wait for it', () => {
  const { slow, other } = congested(1, [1_000_000, 1_900_000])
  slow.publish('command', 'stop', { qos: 1, messageId: 1 })
  expect(other.takePackets()).toMatchObject([{ topic: 'command' }])
})

test.each([
  ['puback', 'new', 1],
  ['puback', 'repeated', 1],
  ['pubrec', 'new', 2],
  ['pubrec', 'repeated', 2],
] as const)('only a new acknowledgement is progress: %s, %s', (cmd, kind, qos) => {
  const { server, slow } = congested(qos, Array<number>(8).fill(20_000))
  const ids = slow.takePackets().map(({ messageId }) => messageId!)
  for (const id of ids) {
    slow.send({ cmd, messageId: kind === 'new' ? id : ids[0]! })
    server.advance(10_000)
  }
  expect([ids.length, slow.closed]).toEqual([8, kind === 'repeated'])
})

/** A device that resumes a session with 1,100 messages of 1 kB. */
function resumed() {
  const server = new InProcessBroker()
  const options = { clientId: 'device', clean: false }
  server.client('device', options, 4).subscribe('a', 1).send({ cmd: 'disconnect' })
  const publisher = server.client('publisher')
  for (let messageId = 1; messageId <= 1100; messageId++)
    publisher.publish('a', Buffer.alloc(1024), { qos: 1, messageId })
  const device = server.open(4)
  device.send({ cmd: 'connect', ...options })
  const ids: number[] = []
  function inFlight(): number {
    for (const { cmd, messageId } of device.takePackets()) if (cmd === 'publish') ids.push(messageId!)
    return ids.length
  }
  function acknowledge(count: number): void {
    inFlight()
    for (const messageId of ids.splice(0, count)) device.send({ cmd: 'puback', messageId })
  }
  return { inFlight, acknowledge }
}

test('on a fast link, the window for a backlog grows from the second round trip on', () => {
  const { inFlight, acknowledge } = resumed()
  for (const window of [15, 20, 140, 700, 225, 0]) {
    expect(inFlight()).toBe(window)
    acknowledge(window)
  }
})

/** Backends, each of which acknowledges only when it is told to. */
function backends(filter: string, count: number, limits: Partial<Limits> = {}, properties = {}) {
  const server = new InProcessBroker({ limits: { queueMessages: 100_000, ...limits } })
  const members = Array.from({ length: count }, (_, at) => {
    const client = server.client(`backend${at}`, { properties }).subscribe(filter, 2)
    const ids: number[] = []
    function inFlight(): number {
      for (const { cmd, messageId } of client.takePackets()) if (cmd === 'publish') ids.push(messageId!)
      return ids.length
    }
    function acknowledge(most = Infinity): void {
      inFlight()
      const packets = ids.splice(0, most).flatMap((id) => [0x40, 2, id >> 8, id & 255])
      client.bytes(Buffer.from(packets))
    }
    return { inFlight, acknowledge }
  })
  function publish(messages: number, payload = '', qos: 1 | 2 = 1): void {
    for (let at = 0; at < messages; at++) {
      server.broker.inject({ topic: 'a', payload: Buffer.from(payload), qos, retain: false })
    }
    server.runTurns()
  }
  /** The first backend acknowledges 2,000 messages at once. */
  function warmUp(): void {
    publish(2000)
    while (members[0]!.inFlight() > 0) members[0]!.acknowledge()
  }
  return { server, members, backend: members[0]!, publish, warmUp }
}

test.each([
  ['by default', {}, {}, 4000],
  ['within its receive maximum', {}, { receiveMaximum: 1500 }, 1500],
  ['within a configured limit', { inflightMessages: 1024 }, {}, 1024],
])('the window of a fast client grows %s', (_, limits, properties, window) => {
  const { server, backend, publish, warmUp } = backends('a', 1, limits, properties)
  warmUp()
  server.advance(600)
  publish(4100)
  expect(backend.inFlight()).toBe(window)
})

test('the window shrinks for a client that has become slow', () => {
  const { server, backend, publish, warmUp } = backends('a', 1)
  warmUp()
  publish(6000)
  for (let second = 0; second < 10; second++) {
    server.advance(1000)
    backend.acknowledge(400)
  }
  expect(backend.inFlight()).toBe(1024)
})

test.each([
  ['with QoS 2', '', 2],
  ['that take much memory', 'x'.repeat(4096), 1],
] as const)('messages %s do not use a grown window', (_, payload, qos) => {
  const { server, backend, publish, warmUp } = backends('$share/g/a', 1)
  warmUp()
  server.advance(600)
  publish(1500, payload, qos)
  expect(backend.inFlight()).toBe(1024)
})

test('a member with a grown window is preferred to one that has stopped', () => {
  const { server, members, backend, publish, warmUp } = backends('$share/g/a', 2)
  warmUp()
  warmUp()
  warmUp()
  server.advance(600)
  const waiting = (): number => server.broker.parts.sessions.get('backend1')!.outbox!.waiting
  const before = waiting()
  publish(1500)
  expect([backend.inFlight(), members[1]!.inFlight(), waiting()]).toEqual([1500, 20, before])
})
