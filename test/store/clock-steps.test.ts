import { describe, expect, test } from 'vitest'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { Message } from '../../src/base/message/message.ts'
import { jsonCodec } from '../../src/store/tables/codecs.ts'
import { DestinationCluster, earliest, queue, stream } from '../destinations/destination-cluster.ts'
import { everyNth } from '../support/selection.ts'

// All kinds of state with a time are created on a node, its wall clock is set, and the test observes when each ends.

const hour = 3600
const year = 365 * 24 * hour
const today = 1_800_000_000
const lifetime = 30
const downtime = 6

interface ClockStep {
  /** The wall clock at the first start, in seconds. */
  readonly boot: number
  readonly by: number
  /** `before a stop`: the node is stopped and started after the step. */
  readonly when: 'running' | 'before a stop' | 'stopped'
}

const sizes = [
  ['no step', today, 0],
  ['two hours ahead', today, 2 * hour],
  ['two hours back', today, -2 * hour],
  ['fifty years ahead', today, 50 * year],
  ['back to 1970', today, -today],
  ['back before 1970', today, -today - hour],
  ['from 1970 to today', 0, today],
  ['from before 1970 to today', -hour, today],
] as const

const combinations = sizes
  .flatMap(([name, boot, by]) =>
    (['running', 'before a stop', 'stopped'] as const).map((when) => ({ name, boot, by, when })),
  )
  // A stopped node cannot tell this step from downtime.
  .filter(({ by, when }) => !(when === 'stopped' && by === 2 * hour))
const steps = everyNth(combinations, 2, 1)

class SteppedNode extends DestinationCluster {
  constructor(bootSeconds: number) {
    const limits = { deduplicationSeconds: lifetime, transactionSeconds: lifetime, unusedSeconds: lifetime }
    super('', { limits })
    this.time.setMs = bootSeconds * 1000 - this.time.wall()
    this.add('a')
    this.run(1000)
  }

  get broker() {
    return this.machine('a').broker
  }

  get wallSeconds(): number {
    return this.time.wall() / 1000
  }

  stream(address = stream): MessageStream {
    return this.destination(address) as MessageStream
  }

  hasDelayed(topic: string): boolean {
    const { delayed } = this.broker.parts
    return [...delayed.scheduled()].some(({ id }) => delayed.describe(id)!.topic === topic)
  }

  /** @returns the simulated time of the last start */
  perform({ by, when }: ClockStep): number {
    if (when !== 'stopped') this.time.setMs += by * 1000
    this.run(1500)
    if (when === 'running') return 0
    // The node knows only the time of its last write.
    this.machine('a').store.sync()
    this.run(100)
    this.crash('a', 'power')
    if (when === 'stopped') this.time.setMs += by * 1000
    this.run(downtime * 1000)
    this.restart('a')
    return this.time.now()
  }
}

interface TimedState {
  create(node: SteppedNode): unknown
  exists(node: SteppedNode): boolean
  /** Its time begins again at a start. */
  readonly restarts?: true
  /** Its time stands still while the node is down. */
  readonly pauses?: true
}

const ids = { 'producer-id': 'p', 'message-id': '1' }
const declare = (node: SteppedNode, address: string, settings: object = {}) =>
  node.broker.destinations.declare(
    address,
    { ...(address.startsWith('$queue') ? queueDefaults : streamDefaults), ...settings },
    'api',
  )
const retention = (address: string, offsets: number): TimedState => ({
  create(node) {
    Object.assign(declare(node, address, { maxAgeSeconds: lifetime }).destination.tailLimit, { offsets })
    node.send('a', ['0', '1', '2'], undefined, address)
  },
  exists: (node) => node.destination(address).messages > 0,
})

const states: Record<string, TimedState> = {
  delay: {
    create: (node) => node.send('a', ['x'], undefined, `$delayed/${lifetime}/delay`),
    exists: (node) => node.hasDelayed('delay'),
  },
  'retention of the tail': retention('$stream/tail', 100),
  'retention of segments': retention('$stream/segments', 1),
  compaction: {
    create(node) {
      declare(node, '$stream/compact', { compact: true, compactAfterSeconds: lifetime })
      node.send('a', ['old', 'new'], undefined, '$stream/compact')
    },
    exists: (node) => node.destination('$stream/compact').messages === 2,
  },
  'expiry in a queue': {
    create(node) {
      declare(node, '$queue/expiry')
      node.client('a', 'expiry').publish('$queue/expiry', 'x', 1, { expiry: lifetime })
    },
    exists: (node) => node.destination('$queue/expiry').messages === 1,
  },
  'dead letter': {
    create({ broker: { parts } }) {
      parts.deadLetters.policy = { filters: ['none'], messages: 10, seconds: lifetime }
      parts.deadLetters.add('too-many-attempts', queue, new Message(parts.topics.named('x'), 1, false, Buffer.of()), 1)
    },
    exists: ({ broker }) => [...broker.parts.deadLetters.numbers()].includes(0),
  },
  deduplication: {
    create(node) {
      declare(node, '$stream/once')
      node.send('a', ['x'], ids, '$stream/once')
    },
    exists(node) {
      node.send('a', ['x'], ids, '$stream/once')
      return node.destination('$stream/once').messages === 1
    },
  },
  transaction: {
    create: (node) => node.send('a', ['x'], undefined, '$tx/1/half'),
    exists: (node) => node.machine('a').store.table('transactions', jsonCodec()).size === 1,
    restarts: true,
  },
  'unused queue': {
    create: (node) => node.consume('a', '$queue/unused/none').disconnect(),
    exists: (node) => node.hostsOf('$queue/unused').length === 1,
    pauses: true,
  },
  'unused group': {
    create(node) {
      declare(node, '$stream/groups')
      node.consume('a', '$share/g/$stream/groups').disconnect()
    },
    exists: (node) => node.stream('$stream/groups').group('g') !== undefined,
    pauses: true,
  },
}

/** Runs the node. @returns the simulated time at which each state was first missing */
function observeEnds(node: SteppedNode, probes: Record<string, () => boolean>, seconds: number): Map<string, number> {
  const ends = new Map<string, number>()
  for (const untilMs = node.time.now() + seconds * 1000; node.time.now() < untilMs; node.run(500))
    for (const [name, exists] of Object.entries(probes))
      if (!ends.has(name) && !exists()) ends.set(name, node.time.now())
  return ends
}

describe.each(steps)('$name, $when', (step) => {
  test('each duration ends after its lifetime', () => {
    const node = new SteppedNode(step.boot)
    const all = Object.entries(states)
    const createdMs = all.map(([, state]) => (state.create(node), node.time.now()))
    const startMs = node.perform(step)
    const probes = Object.fromEntries(all.map(([name, state]) => [name, () => state.exists(node)]))
    const ends = observeEnds(node, probes, lifetime + 3)
    const uncounted = step.when === 'stopped' && step.by !== 0 ? downtime : 0
    const wrong = all.flatMap(([name, { restarts, pauses }], at) => {
      const paused = pauses && step.when !== 'running' ? downtime : uncounted
      const sinceMs = restarts ? Math.max(startMs, createdMs[at]!) : createdMs[at]! + paused * 1000
      const seconds = ((ends.get(name) ?? Infinity) - sinceMs) / 1000
      return seconds > lifetime - 0.5 && seconds < lifetime + 2.5 ? [] : [[name, seconds]]
    })
    expect(wrong).toEqual([])
  })

  test('a Unix time is due by the clock as it is set', () => {
    const node = new SteppedNode(step.boot)
    const times = { before: today + 20, after: Math.max(today, step.boot + step.by) + 20 }
    node.send('a', ['x'], undefined, `$delayed/${times.before}/before`)
    node.perform(step)
    node.run(1000)
    node.send('a', ['x'], undefined, `$delayed/${times.after}/after`)
    for (let count = 0; count < 20; count++, node.run(1000))
      for (const [topic, seconds] of Object.entries(times))
        if (node.wallSeconds < seconds || node.wallSeconds > seconds + 1)
          expect([topic, node.hasDelayed(topic)]).toEqual([topic, node.wallSeconds < seconds])
  })

  test('`ts` is what the clock showed, and a search by time uses the corrected clock', () => {
    const node = new SteppedNode(step.boot)
    Object.assign(declare(node, stream).destination.tailLimit, { offsets: 1 })
    const arrivals: { wallMs: number; nowMs: number }[] = []
    const send = () => {
      arrivals.push({ wallMs: node.time.wall(), nowMs: node.time.now() })
      node.send('a', ['x'], undefined, stream)
      node.run(2000)
    }
    for (let count = 0; count < 3; count++) send()
    node.perform(step)
    node.run(1000)
    for (let count = 0; count < 2; count++) send()
    node.powerCycle('a')

    const stamps: number[] = []
    const reader = node.client('a', 'reader')
    reader.onPacket = (packet) => {
      if (packet.cmd === 'publish') stamps.push(Number(packet.properties!.userProperties!.ts) / 1000)
    }
    reader.subscribe(stream, 0, earliest.with)
    node.until(() => stamps.length === arrivals.length)
    for (const [at, { wallMs }] of arrivals.entries())
      if (wallMs >= 0) expect(Math.abs(stamps[at]! - wallMs)).toBeLessThan(100)

    // A clock that has lost the date corrects nothing, and neither does a step while a node with a date was stopped.
    const isCorrected = step.boot + step.by > year && (step.when !== 'stopped' || step.by === 0 || step.boot < year)
    const leadMs = node.time.wall() - node.time.now()
    const uncountedMs = step.when === 'stopped' && step.by !== 0 ? downtime * 1000 : 0
    const times = arrivals.map(({ wallMs, nowMs }, at) =>
      isCorrected && at < 3 ? nowMs + leadMs + uncountedMs : wallMs,
    )
    for (const atMs of times.map((ms) => ms - 1000))
      expect(node.stream().offsetOf({ atMs })).toBe(times.findIndex((ms) => ms >= atMs))
  })
})

test.each([
  ['a right clock', today, 0, 20],
  ['1970', 0, today, lifetime],
  ['a clock that was ahead', today + year, -year, lifetime],
])('messages that an earlier release has stored with %s are not deleted early', (_, boot, by, seconds) => {
  const node = new SteppedNode(boot)
  const state = retention(stream, 1)
  state.create(node)
  node.run((lifetime - 20 - downtime - 2) * 1000)
  node.stream().arrivals.delete()
  const startMs = node.perform({ boot, by, when: 'stopped' })
  node.powerCycle('a')
  const endMs = observeEnds(node, { stream: () => state.exists(node) }, lifetime).get('stream')!
  expect(Math.abs((endMs - startMs) / 1000 - seconds)).toBeLessThan(1)
})

test('a Unix time that an earlier release has stored in 1970 is due by the corrected clock', () => {
  const node = new SteppedNode(0)
  const { delayed, topics, store } = node.broker.parts
  const expiresAtMs = (today + 20) * 1000 - 500 - store.offsetMs
  const message = new Message(topics.named('$delayed/0/old'), 1, false, Buffer.of(), 0, 0, undefined, expiresAtMs)
  message.persistent = true
  if (delayed.add(message, undefined)) store.endMessage(message)
  node.perform({ boot: 0, by: today, when: 'stopped' })
  observeEnds(node, {}, today + 19 - node.wallSeconds)
  expect(node.hasDelayed('old')).toBe(true)
  node.run(2000)
  expect(node.hasDelayed('old')).toBe(false)
})

test('a clock that is set again and again deletes nothing, and its record stays small', () => {
  const node = new SteppedNode(today)
  declare(node, stream, { maxAgeSeconds: hour })
  const client = node.client('a', 'publisher')
  for (let count = 0; count < 300; count++) {
    node.time.setMs += (count % 2 === 0 ? 1 : -1) * (2 * hour + count) * 1000
    node.publish(client, stream, ['x'])
  }
  node.powerCycle('a')
  expect(node.stream().messages).toBe(300)
  expect(node.stream().arrivals.exported()).toHaveLength(256)
})

test.each([
  ['in 1970', -1_700_000_000],
  ['before 1970', -today],
])('a queue that is created %s does not outrank an older one', (_, by) => {
  const cluster = new DestinationCluster('ab')
  const create = (node: string) => cluster.machine(node).broker.destinations.declare(queue, queueDefaults, 'api')
  cluster.partition(['a'], ['b'])
  create('b')
  cluster.run(2000)
  cluster.machine('a').stepClock(by * 1000)
  const later = create('a')
  const { directory } = cluster.machine('a').broker.destinations
  cluster.heal()
  cluster.until(() => directory.nodesOf(queue).length === 2)
  expect(directory.nodesOf(queue)).toEqual(['b', 'a'])
  cluster.machine('a').stepClock(-by * 1000)
  cluster.run(200)
  expect(later.state.createdSeconds).toBeCloseTo(cluster.time.wall() / 1000, -1)
  expect(directory.nodesOf(queue)).toEqual(['b', 'a'])
})

test.each([
  ['a delay', () => 30],
  ['a Unix time', (node: SteppedNode) => Math.floor(node.wallSeconds) + 30],
])('delayed messages with %s keep their order when the first is moved in its queue', (_, secondsOf) => {
  const node = new SteppedNode(today)
  node.persistentSubscriber('a', 'lamp', 'lamp').disconnect()
  node.send('a', ['on', 'off', 'dim'], undefined, `$delayed/${secondsOf(node)}/lamp`)
  const { delayed } = node.broker.parts
  const other = node.client('a', 'other')
  for (let count = 0; count < 4100; count++) other.publish('$delayed/0/other', '', 0)
  node.until(() => delayed.next > 4100 && delayed.size === 3)
  node.send('a', ['x'], undefined, '$delayed/0/other')
  expect(delayed.head).toBe(1)
  node.powerCycle('a')
  const lamp = node.client('a', 'lamp', { clean: false, expirySeconds: 100 })
  node.until(() => lamp.texts.length === 3)
  expect(lamp.texts).toEqual(['on', 'off', 'dim'])
  expect(node.machine('a').store.table('delayed-schedule', jsonCodec()).size).toBe(0)
})
