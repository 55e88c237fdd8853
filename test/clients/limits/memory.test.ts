import { describe, expect, test, vi } from 'vitest'
import type { MemoryGauge } from '../../../src/base/host.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { connectPacket } from '../../support/raw.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const limitBytes = 1_000_000

/** Simulated memory use, and the number of garbage collections. */
class FakeMemoryGauge implements MemoryGauge {
  share = 0
  useful: number | undefined = undefined
  heapShare = 0
  heapLimitBytes = 0
  collected = 0
  /** Memory that remains after a garbage collection. */
  live: number | undefined = undefined

  read() {
    return {
      residentBytes: this.share * limitBytes,
      usefulBytes: (this.useful ?? this.share) * limitBytes,
      heapShare: this.heapShare,
    }
  }

  collect() {
    this.collected++
    if (this.live !== undefined) this.share = this.live
  }
}

function setup() {
  const gauge = new FakeMemoryGauge()
  const server = new InProcessBroker({ memory: { gauge, limitBytes } })
  const at = (share: number) => {
    gauge.share = share
    server.advance(100)
  }
  const steps = () => server.log.map(({ message }) => message)
  return { gauge, server, at, steps, ledger: server.broker.ledger }
}

const stepMessages = [
  'low memory: dropping QoS 0 messages for slow clients',
  'low memory: rejecting new clients, subscriptions and retained topics',
  'low memory: throttling publishers to one packet per second',
  'low memory: disconnecting the clients that use the most memory',
]
const again = 'memory use is back to normal'

test('each level starts at its limit, ends 5% below it, and is reported once', () => {
  const { at, steps, server } = setup()
  const seen: string[][] = []
  for (const share of [0.74, 0.75, 0.71, 0.81, 0.76, 0.74, 0.86, 0.91, 0.86, 0.84, 0.69, 0.76, 0.69]) {
    server.log.length = 0
    at(share)
    seen.push(steps())
  }
  expect(seen).toEqual([
    [],
    [stepMessages[0]],
    [],
    [stepMessages[1]],
    [],
    [],
    [stepMessages[2]],
    [stepMessages[3]],
    [],
    [],
    [again],
    // Logs at most one warning per minute.
    [],
    [again],
  ])
  server.advance(61_000)
  server.log.length = 0
  at(0.8)
  expect(server.log[0]).toMatchObject({
    message: stepMessages[1],
    fields: { limitBytes, queuedBytes: 0, unsentBytes: 0 },
  })
})

test('counts reserved free memory up to a tenth, and all of it at the last level', () => {
  const { at, gauge, server, steps } = setup()
  gauge.useful = 0.5
  at(0.94)
  expect(steps()).toEqual([])
  at(0.96)
  expect(steps()).toEqual([stepMessages[3]])
  server.advance(100)
})

test('a new subscription with QoS 0 gets all retained messages at the first step', () => {
  const { at, server } = setup()
  const device = server.client('device')
  for (let number = 0; number < 1000; number++) device.publish(`config/${number}`, 'x'.repeat(500), { retain: true })
  const controller = server.client('controller')
  controller.takePackets()
  at(0.76)
  const packets = controller.subscribe('config/#').takePackets()
  expect(packets.filter(({ cmd }) => cmd === 'publish')).toHaveLength(1000)
})

test('the heap limit of V8 applies, too', () => {
  const { gauge, at, steps } = setup()
  gauge.heapShare = 0.81
  at(0.1)
  expect(steps()).toEqual([stepMessages[1]])
})

test.each([
  { share: 0.25, heapShare: 0.1, spare: 0.325 },
  { share: 0.5, heapShare: 0.1, spare: 0.2 },
  { share: 0.25, heapShare: 0.55, spare: 0.1 },
  { share: 0.8, heapShare: 0.1, spare: -0.04 },
])('with $share of the limit and $heapShare of the heap in use, $spare is spare', ({ spare, ...use }) => {
  const { gauge, server } = setup()
  Object.assign(gauge, use, { heapLimitBytes: limitBytes / 2 })
  expect(server.broker.parts.memory.spareBytes() / limitBytes).toBeCloseTo(spare)
})

test('collects garbage if too little is spare, but not for each question', () => {
  const { gauge, server } = setup()
  const { memory } = server.broker.parts
  Object.assign(gauge, { share: 0.7, live: 0.25 })
  expect([memory.spareBytes(0) < limitBytes / 10, gauge.collected]).toEqual([true, 0])
  expect(memory.spareBytes(limitBytes) / limitBytes).toBeCloseTo(0.4)
  memory.spareBytes(limitBytes)
  expect(gauge.collected).toBe(1)
})

test.each([
  { share: 0.84, live: 0.84, isExhausted: false },
  { share: 0.9, live: 0.79, isExhausted: false },
  { share: 0.86, live: 0.81, isExhausted: true },
])('with $share in use and $live alive, the memory is exhausted: $isExhausted', ({ isExhausted, ...use }) => {
  const { gauge, server } = setup()
  Object.assign(gauge, use)
  expect(server.broker.parts.memory.isExhausted()).toBe(isExhausted)
})

test('collects garbage before it disconnects clients, but not at each check', () => {
  const { gauge, server, at, steps } = setup()
  gauge.live = 0.3
  at(0.95)
  expect([gauge.collected, steps()]).toEqual([1, []])
  gauge.live = undefined
  gauge.share = 0.76
  server.advance(3000)
  expect(gauge.collected).toBeLessThanOrEqual(1 + 3000 / 300)
})

test.each([
  { from: 0.55, to: 0.66, collected: 1 },
  { from: 0.6, to: 0.66, collected: 0 },
  { from: 0.2, to: 0.45, collected: 0 },
])('growth from $from to $to of a small limit causes $collected early collections', ({ from, to, collected }) => {
  const { gauge, server, at, steps } = setup()
  at(from)
  at(to)
  server.advance(3000)
  expect([gauge.collected, steps()]).toEqual([collected, []])
})

test('garbage right after an early collection sheds no load', () => {
  const { gauge, at, steps } = setup()
  gauge.live = 0.55
  for (const share of [0.55, 0.66, 0.76]) at(share)
  expect([gauge.collected, steps()]).toEqual([2, []])
})

test('garbage in the pause after a collection refuses no client', () => {
  const { gauge, at, steps } = setup()
  gauge.live = 0.6
  for (const share of [0.76, 0.81]) at(share)
  expect([gauge.collected, steps()]).toEqual([2, []])
})

test.each([
  [0.66, false],
  [0.76, true],
])('a collection at %d of the limit compacts the heap and frees cached topics: %s', (share, isShort) => {
  const { gauge, server, at } = setup()
  const collect = vi.spyOn(gauge, 'collect')
  const { topics } = server.broker.parts
  const cached = topics.named('a')
  for (const next of [0.55, share]) at(next)
  expect([collect.mock.calls, topics.named('a') !== cached]).toEqual([[[isShort]], isShort])
})

test('growth far from a large limit is left to V8', () => {
  const use = { residentBytes: 2 ** 30, usefulBytes: 2 ** 29, heapShare: 0 }
  const gauge = { read: () => use, collect: vi.fn<() => void>() }
  const server = new InProcessBroker({ memory: { gauge, limitBytes: 2 ** 31 } })
  server.advance(100)
  use.usefulBytes *= 2
  server.advance(100)
  expect(gauge.collect).not.toHaveBeenCalled()
})

test('incomplete packets may use an eighth of the limit; above it, clients with large ones are disconnected', () => {
  const { server, ledger } = setup()
  const begun = (id: string, bytes: number) =>
    server.client(id).bytes(Buffer.concat([Buffer.from([0x30, 0xff, 0xff, 0x1f]), Buffer.alloc(bytes)]))
  const [one, two, small] = [begun('one', 70_000), begun('two', 70_000), begun('small', 1000)]
  expect([one.closed, two.closed, small.closed]).toEqual([false, true, false])
  expect(ledger.refusals.get('quotaExceeded')).toBe(1)
  // Closed connections do not count.
  const three = begun('three', 40_000)
  expect([one.closed, three.closed]).toEqual([false, false])
  one.close()
  expect(begun('four', 70_000).closed).toBe(false)
})

test('the user with the most incomplete packets loses connections, however small each packet is', () => {
  const memory = { gauge: new FakeMemoryGauge(), limitBytes: 8 * limitBytes }
  const server = new InProcessBroker({ memory, hooks: { authenticate: () => true } })
  const begun = (username: string, at: number, bytes: number) =>
    server
      .client(username + at, { username })
      .bytes(Buffer.concat([Buffer.from([0x30, 0xff, 0xff, 0x1f]), Buffer.alloc(bytes)]))
  const holders = Array.from({ length: 40 }, (_, at) => begun('eve', at, 20_000))
  expect(holders.filter(({ closed }) => closed)).toHaveLength(0)
  expect(begun('ann', 0, 300_000).closed).toBe(false)
  expect(server.broker.parts.turn.input.bytes).toBeLessThan(limitBytes)
  expect(holders.some(({ closed }) => !closed)).toBe(true)
})

test('long topics of aliases count like incomplete packets, until they are replaced or their client leaves', () => {
  const { server } = setup()
  const client = server.client('a')
  const isClosedBy = (topicAlias: number) =>
    client.publish('x'.repeat(15_000), '', { properties: { topicAlias } }).closed
  expect([1, 1, 1, 2, 3].map(isClosedBy)).toEqual([false, false, false, false, true])
  expect(server.broker.parts.turn.input.bytes).toBe(0)
})

test.each([
  [8, 20, false],
  [32, 20, true],
  [8, 500, true],
])('%i aliases of %i bytes for each of 20 clients: disconnects are %s', (count, length, isLimited) => {
  const { server } = setup()
  const clients = Array.from({ length: 20 }, (_, at) => server.client(`${at}`))
  for (const client of clients)
    for (let topicAlias = 1; topicAlias <= count; topicAlias++)
      client.publish(`${topicAlias}`.padEnd(length), '', { properties: { topicAlias } })
  expect(clients.some(({ closed }) => closed)).toBe(isLimited)
})

test('the topics for which the broker sets aliases have a total length', () => {
  const client = setup()
    .server.client('a', { properties: { topicAliasMaximum: 32 } })
    .subscribe('#')
  for (let at = 0; at < 32; at++) client.publish(`${at}`.padEnd(500))
  expect(
    client.takePackets().filter((packet) => packet.cmd === 'publish' && packet.properties?.topicAlias),
  ).toHaveLength(6)
})

test('the broker sets no alias for a long topic', () => {
  const { server } = setup()
  const client = server.client('a', { properties: { topicAliasMaximum: 5 } }).subscribe('#')
  client.discardPackets()
  client.publish('x'.repeat(1000)).publish('short')
  expect(client.takePackets()[1]).toMatchObject({ topic: 'short', properties: { topicAlias: 1 } })
})

test('tombstones are limited in bytes, and those of long topics are dropped first', () => {
  const { retained } = setup().server.broker.parts
  const names = ['short', ...['a', 'b', 'c'].map((letter) => letter.repeat(30_000))]
  for (const [ms, name] of names.entries()) retained.clear({ name }, { ms, count: 0, node: 'a' })
  expect(names.map((name) => retained.tombstone(name) !== undefined)).toEqual([true, false, true, true])
})

describe('the levels', () => {
  test('level 1: drops QoS 0 messages to slow clients only', () => {
    const { server, at, ledger } = setup()
    const [slow, quick] = [server.client('slow').subscribe('a'), server.client('quick').subscribe('a')]
    slow.confirmsWrites = false
    const from = server.client('from')
    const send = () => {
      for (let i = 0; i < 100; i++) from.publish('a', Buffer.alloc(1000))
    }
    send()
    expect(ledger.lost.congested).toBe(0)
    at(0.76)
    send()
    // One message is accepted while its publisher is delayed.
    server.advance(1200)
    expect(ledger.lost.congested).toBe(99)
    expect(quick.takePackets().filter(({ cmd }) => cmd === 'publish')).toHaveLength(200)
    at(0.6)
    send()
    expect(ledger.lost.congested).toBe(99)
  })

  test('level 2: refuses new clients, filters and retained topics, and serves existing ones', () => {
    const { server, at, ledger } = setup()
    const client = server.client('here').subscribe('a', 1)
    client.publish('kept', 'one', { retain: true })
    at(0.81)
    for (const [version, wanted] of [
      [5, [{ cmd: 'connack', reasonCode: Reason.serverBusy }]],
      [4, []],
    ] as const) {
      const late = server.open(version).send(connectPacket(version, { clientId: 'late' }))
      expect(late.takePackets()).toMatchObject(wanted)
      expect(late.closed).toBe(true)
    }
    client.discardPackets()
    expect(client.subscribe('b', 1).takePackets()).toMatchObject([{ cmd: 'suback', granted: [Reason.quotaExceeded] }])
    client.publish('kept', 'two', { retain: true })
    client.publish('new', 'x', { retain: true })
    expect(server.broker.retained.get('kept')?.payload().toString()).toBe(Buffer.from('two').toString())
    expect(server.broker.retained.get('new')).toBeUndefined()
    expect(ledger.notRetained).toBe(1)
    client.discardPackets()
    client.publish('a', 'hello', { qos: 1, messageId: 1 })
    expect(client.takePackets()).toMatchObject([{ cmd: 'publish' }, { cmd: 'puback', reasonCode: 0 }])
    expect(Object.fromEntries(ledger.refusals)).toEqual({ serverBusy: 2, quotaExceeded: 1 })
    at(0.7)
    server.client('late')
  })

  test('level 2: a device resumes its session and gets its messages, until level 3 is near', () => {
    const { server, at } = setup()
    server.client('known', { clean: false }, 4).subscribe('set', 1).close()
    server.client('backend').publish('set', 'off', { qos: 1, messageId: 1 })
    const connect = (clientId: string, clean = false) => server.open(4).send(connectPacket(4, { clientId, clean }))
    at(0.84)
    expect(connect('known').closed).toBe(true)
    at(0.81)
    expect(connect('new').closed).toBe(true)
    expect(connect('known', true).closed).toBe(true)
    const device = connect('known')
    expect(device.takePackets()).toMatchObject([{ returnCode: 0, sessionPresent: true }, { topic: 'set' }])
    expect(device.subscribe('set', 1).takePackets()).toMatchObject([{ granted: [1] }])
  })

  test.each([
    { share: 0.81, heapShare: 0.5, setting: 'memory.limitBytes' },
    { share: 0.5, heapShare: 0.81, setting: '--max-old-space-size' },
  ])('level 2: the remedy names $setting if that is the nearer limit', ({ share, heapShare, setting }) => {
    const { server, gauge, at } = setup()
    gauge.heapShare = heapShare
    at(share)
    server.open(5).send(connectPacket(5, { clientId: 'late' }))
    expect(server.log.at(-1)).toMatchObject({ fields: { remedy: expect.stringContaining(setting) as string } })
  })

  test('level 3: reads one packet per second from publishers', () => {
    const { server, at, ledger } = setup()
    const publishers = Array.from({ length: 20 }, (_, at) => server.client(`p${at}`))
    const frame = { cmd: 'publish', topic: 'a', payload: 'x', qos: 0, dup: false, retain: false } as const
    at(0.86)
    for (const publisher of publishers) publisher.send(...Array.from({ length: 50 }, () => frame))
    expect(ledger.published).toBe(20)
    server.advance(5000)
    // Of twenty clients, a tenth is disconnected at each tick.
    expect(ledger.published).toBeGreaterThanOrEqual(120)
    expect(ledger.published).toBeLessThanOrEqual(20 * 10)
    at(0.7)
    expect(ledger.published).toBe(1000)
  })

  test('level 4: disconnects the clients with the most memory, and no more than necessary', () => {
    const { server, gauge, at, ledger } = setup()
    const clients = [300, 110, 100, 50].map((kilobytes) => {
      const client = server.client(`${kilobytes}`)
      client.subscribe(`to/${kilobytes}`)
      client.confirmsWrites = false
      return { client, kilobytes }
    })
    const from = server.client('from')
    for (const { kilobytes } of clients) from.publish(`to/${kilobytes}`, Buffer.alloc(kilobytes * 1000))
    // An incomplete packet needs memory as well.
    const unfinished = server.client('unfinished')
    unfinished.bytes(Buffer.concat([Buffer.from([0x30, 0xff, 0xff, 0x1f]), Buffer.alloc(120_000)]))
    // The excess is larger than the memory of the two largest clients.
    gauge.live = 0.85 + 0.4
    at(1.35)
    const gone = () => clients.filter(({ client }) => client.closed).map(({ kilobytes }) => kilobytes)
    expect([gone(), unfinished.closed]).toEqual([[300], true])
    expect(ledger.refusals.get('quotaExceeded')).toBe(2)
    gauge.live = undefined
    at(0.5)
    server.advance(2000)
    expect(gone()).toEqual([300])
    expect(from.closed).toBe(false)
  })
})
