import type { IPublishPacket } from 'mqtt-packet'
import { expect, onTestFinished, test, vi } from 'vitest'
import { QueueScheduler } from '../../src/sessions/queue-scheduler.ts'
import type { SessionOptions } from '../cluster/support/client.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const levels = [0, 1, 2] as const
type QoS = (typeof levels)[number]

const sessions: Record<string, SessionOptions> = {
  'clean, MQTT 3': { version: 4 },
  'persistent, MQTT 3': { version: 4, clean: false },
  'clean, MQTT 5': { receiveMaximum: 2 },
  'persistent, MQTT 5': { receiveMaximum: 2, clean: false, expirySeconds: 1000 },
}

/** A broker with `count` retained messages below each of `a/` and `b/`, and a reader that logs what its application sees. */
function setUp(options: SessionOptions, retainedQos: readonly QoS[], count: number, bytes: number) {
  const cluster = new TestCluster(['a'])
  const publisher = cluster.client('a', 'publisher')
  const topics = ['a', 'b'].flatMap((root) => Array.from({ length: count }, (_, at) => `${root}/${10_000 + at}`))
  for (const [at, topic] of topics.entries())
    publisher.publish(topic, 'old'.padEnd(bytes), retainedQos[at % retainedQos.length], { retain: true })
  cluster.run(500)
  const reader = cluster.client('a', 'reader', options)
  const log: string[] = []
  const unanswered: IPublishPacket[] = []
  const unreleased = new Map<number | undefined, string>()
  reader.onPacket = (packet) => {
    if (packet.cmd === 'unsuback') log.push('UNSUBACK')
    if (packet.cmd === 'pubrel') log.push(unreleased.get(packet.messageId)!)
    if (packet.cmd !== 'publish') return
    if (!reader.acks && packet.qos > 0) unanswered.push(packet)
    if (packet.retain) expect(reader.subacks).not.toEqual([])
    const line = `${packet.topic}=${String(packet.payload).trim()}`
    // As in libmosquitto and Paho, the application gets a QoS 2 message at PUBREL.
    if (packet.qos === 2) unreleased.set(packet.messageId, line)
    else log.push(line)
  }
  const acknowledge = (): void => {
    for (const packet of unanswered.splice(0)) reader.answer(packet)
  }
  const expectNothingHeld = (): void => {
    const { broker } = cluster.machine('a')
    expect(broker.sessions.feedTotals).toEqual({ sessions: 0, heldBytes: 0 })
    expect(broker.pending).toBe(0)
    broker.checkInvariants()
  }
  const old = topics.map((topic) => `${topic}=old`)
  return { cluster, publisher, reader, log, topics, old, acknowledge, expectNothingHeld }
}

const mixes = Object.keys(sessions).flatMap((session) =>
  [[0], [1], [2], levels].flatMap((retained) =>
    levels.map((granted) => ({ session, retained: retained as readonly QoS[], granted })),
  ),
)

test.each(mixes)('retained messages come first: $session, retained $retained, granted $granted', (row) => {
  for (const live of levels) {
    // They exceed the in-flight window, and what one turn writes to the socket.
    const { cluster, reader, log, old, expectNothingHeld } = setUp(sessions[row.session]!, row.retained, 15, 12_000)
    reader.subscribe('a/#', row.granted)
    reader.subscribe('b/#', row.granted)
    reader.publish('a/marker', '1', live)
    reader.publish('b/10014', 'new', live)
    reader.unsubscribe('b/#')
    reader.publish('b/marker', 'unsubscribed', live)
    cluster.run(1000)
    expect(log.slice(0, old.length).toSorted(), `live QoS ${live}`).toEqual(old)
    expect(log.slice(old.length).filter((line) => line !== 'UNSUBACK')).toEqual(['a/marker=1', 'b/10014=new'])
    expect(log.indexOf('UNSUBACK')).toBeGreaterThanOrEqual(old.length)
    expectNothingHeld()
  }
})

const kinds = Object.keys(sessions).flatMap((session) => levels.map((live) => ({ session, live })))

test.each(kinds)('a slow reader keeps the order of all QoS levels: $session, first QoS $live', ({ session, live }) => {
  const { cluster, publisher, reader, log, old, acknowledge } = setUp({ ...sessions[session], acks: false }, [1], 25, 9)
  reader.subscribe('+/+', 1)
  cluster.run(100)
  for (let at = 0; at < 6; at++) publisher.publish('b/10024', String(at), levels[(live + at) % 3])
  for (let round = 0; round < 30; round++) {
    cluster.run(2000)
    acknowledge()
  }
  expect(log).toEqual([...old, ...[0, 1, 2, 3, 4, 5].map((at) => `b/10024=${at}`)])
})

test.each(kinds)('above the limit, no old value follows a newer one: $session, QoS $live', ({ session, live }) => {
  const rig = setUp({ ...sessions[session], acks: false }, [1, 0, 1], 30, 9)
  const { cluster, publisher, reader, log, topics, old } = rig
  reader.subscribe('+/+', 1)
  cluster.run(100)
  for (const topic of topics.slice(0, 40)) publisher.publish(topic, 'new', live)
  for (let at = 0; at < 9; at++) publisher.publish('a/large', 'x'.padEnd(2 ** 20), 0)
  for (const topic of topics.slice(40)) publisher.publish(topic, 'new', live)
  cluster.run(500)
  expect(log.filter((line) => line === 'a/large=x')).toHaveLength(9)
  reader.acks = true
  rig.acknowledge()
  cluster.run(2000)
  for (const [at, topic] of topics.entries())
    expect(log.filter((line) => line.startsWith(topic))).toEqual([old[at], `${topic}=new`])
  rig.expectNothingHeld()
})

test.each(Object.keys(sessions))('a client that acknowledges only after its UNSUBACK gets it: %s', (session) => {
  const { cluster, reader, log } = setUp({ ...sessions[session], acks: false }, [1], 30, 9)
  reader.subscribe('+/+', 1)
  reader.publish('a/marker', '1', 0)
  reader.unsubscribe('+/+')
  cluster.run(3000)
  expect(log).not.toContain('UNSUBACK')
  cluster.run(5000)
  expect(log.slice(-2)).toEqual(['a/marker=1', 'UNSUBACK'])
})

test.each(Object.keys(sessions))('the time of a search does not count against the client: %s', (session) => {
  const { cluster, publisher, reader, log, expectNothingHeld } = setUp(sessions[session]!, [0], 1600, 1)
  publisher.publish('z/1/config', 'old', 1, { retain: true })
  cluster.run(100)
  // Each turn takes as long as with thousands of other searches.
  const turns = vi.spyOn(QueueScheduler.prototype, 'atEndOfTurn')
  turns.mockImplementation((run) => void cluster.time.after(4000, run))
  onTestFinished(() => turns.mockRestore())
  reader.subscribe('+/+/config', 1)
  reader.publish('a/marker/config', '1', 0)
  cluster.run(7000)
  expect(log).toEqual([])
  cluster.run(20_000)
  expect(log).toEqual(['z/1/config=old', 'a/marker/config=1'])
  expectNothingHeld()
})

test.each(kinds)('held messages are accounted for at a disconnect: $session, QoS $live', ({ session, live }) => {
  const options = sessions[session]!
  const { cluster, publisher, reader, expectNothingHeld } = setUp({ ...options, acks: false }, [1], 30, 9)
  reader.subscribe('+/+', 2)
  cluster.run(100)
  publisher.publish('b/10029', 'new', live)
  cluster.run(100)
  reader.drop()
  cluster.run(100)
  const next = cluster.client('a', 'reader', options)
  cluster.run(1000)
  const expected = options.clean !== false ? [] : live === 0 ? ['old'] : ['old', 'new']
  expect(next.received.filter(({ topic }) => topic === 'b/10029').map(({ text }) => text.trim())).toEqual(expected)
  expectNothingHeld()
})

test.each(Object.keys(sessions))('a new SUBACK for a filter follows its held UNSUBACK: %s', (session) => {
  const { cluster, reader, log, old, expectNothingHeld } = setUp(sessions[session]!, [1], 30, 9)
  const { onPacket } = reader
  reader.onPacket = (packet) => (packet.cmd === 'suback' ? void log.push('SUBACK') : onPacket!(packet))
  reader.subscribe('+/+', 1)
  reader.unsubscribe('+/+')
  reader.subscribe('+/+', 1)
  reader.publish('a/marker', '1', 0)
  cluster.run(1000)
  expect(log.filter((line) => line.endsWith('SUBACK'))).toEqual(['SUBACK', 'UNSUBACK', 'SUBACK'])
  expect(log.slice(-old.length - 1)).toEqual([...old, 'a/marker=1'])
  expectNothingHeld()
})
