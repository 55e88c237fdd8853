import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { Aedes } from 'aedes'
import { Aedes as Aedes1 } from 'aedes-1'
import type { Packet } from 'mqtt-packet'
import { describe, expect, onTestFinished, test } from 'vitest'
import { RetainedMemory } from '../../../src/outputs/bridges/retained-memory.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { serveWithAedes } from '../../support/aedes.ts'
import { searchSeeds } from '../../support/search.ts'
import { breakingProxy, eventually, numbers, partsOf, scriptedRemote, startSite, watch } from './kit.ts'
import { variants } from './reconnects.ts'
import { both, SimulatedPair } from './simulated-pair.ts'
import { bySize } from '../../support/size.ts'

const plain = variants['plain MQTT 3.1.1']
const live = { retain: false }

/** Loses the first packet of a type from the bridge, and the rest of its connection. */
function loseFrom(pair: SimulatedPair, cmd: Packet['cmd']): void {
  let isLosing = false
  pair.upstream = (packet) => {
    if (isLosing && packet.cmd === 'connect') pair.upstream = (later) => later
    else if ((isLosing ||= packet.cmd === cmd)) return undefined
    return packet
  }
}

function passesOnce(seed: number, print?: (line: string) => void): void {
  const random = new SimulationRandom(seed)
  const pair = new SimulatedPair({ ...plain, ...both(2), urls: ['there', 'alias'], roundRobin: seed % 2 === 1 }, seed)
  const { world } = pair
  if (print) pair.trace(print)
  const sides = ['here', 'there'] as const
  for (const side of sides) world.persistentSubscriber(side, 'app', 't/#').disconnect()
  world.run(3000)
  for (const text of numbers(20)) {
    const side = random.pick(sides)
    print?.(`${side} ${text}`)
    pair.publish(side, `t/${side}/${random.below(3)}`, text, 2, { retain: side === 'there' })
    world.run(random.pick([0, 5, 10, 20, 30, 110, 160, 2000]))
    const restarts = random.chance(0.3)
    if (restarts) pair.restart('here', random.pick(['kill', 'power'] as const))
    else if (random.chance(0.3)) {
      pair.cut()
      pair.reconnect(0)
    }
  }
  pair.reconnect()
  for (const side of sides) {
    const app = world.client(side, 'app', { clean: false, expirySeconds: 1000 })
    world.run(1000)
    expect(app.texts.toSorted(), side).toEqual(numbers(20).toSorted())
  }
}

searchSeeds('plain MQTT 3.1.1: QoS 2 passes `both` once through restarts and changes of URL', [2, 300], passesOnce, 84)

test('a message with QoS 2 from a new URL shows that the broker has it, although connections end before SUBACK', () => {
  expect(() => passesOnce(390_014_777)).not.toThrow()
})

describe('plain MQTT 3.1.1', () => {
  test('a broker that has granted QoS 2 keeps it, although connections end before the first PUBCOMP', () => {
    const pair = new SimulatedPair({ ...plain, ...both(2) })
    pair.world.run(3000)
    const got = pair.watch('there')
    const levels = new Set<number>()
    let lost = 0
    pair.upstream = (packet) => {
      if (packet.cmd === 'publish' && packet.topic === 't/a') levels.add(packet.qos)
      return packet.cmd === 'pubrel' && lost < 5 ? undefined : packet
    }
    pair.restart('here', 'kill')
    pair.reconnect()
    pair.publish('here', 't/a', 'x', 2, live)
    for (; lost < 5; lost++) {
      pair.world.run(300)
      pair.cut()
      pair.reconnect()
    }
    pair.cut()
    pair.reconnect(3000)
    expect([[...levels], got()]).toEqual([[2], ['t/a x']])
  })

  test.each([0, 4, 12])('a message retained %i ms after the SUBSCRIBE at another URL stays', (delayMs) => {
    const pair = new SimulatedPair({ ...plain, ...both(2), urls: ['there', 'alias'], roundRobin: true }, 1)
    const { world } = pair
    world.run(3000)
    // The first topics fill the window, so the copy of the last one waits.
    for (const text of numbers(100)) pair.publish('there', `t/${text}`, text, 2, { retain: true })
    pair.cut()
    pair.reconnect()
    expect(pair.retained('here')).toContain('t/99 99')
    let hasSubscribed = false
    pair.upstream = (packet) => ((hasSubscribed ||= packet.cmd === 'subscribe'), packet)
    pair.cut()
    pair.heal()
    world.until(() => hasSubscribed)
    world.run(delayMs)
    pair.publish('there', 't/99', 'new', 2, { retain: true })
    world.run(10_000)
    expect(pair.retained('there')).toContain('t/99 new')
  })

  test('above 200,000 topics, the oldest is forgotten with a warning', () => {
    const { delivered } = new RetainedMemory(Object.assign(new Map(), { under: () => [] }))
    const payload = Buffer.from('x')
    for (const topic of numbers(200_000)) delivered.set(topic, payload)
    expect([delivered.has('0', payload), delivered.warning]).toEqual([true, undefined])
    delivered.set('more', payload)
    expect([delivered.has('0', payload), delivered.has('1', payload)]).toEqual([false, true])
    expect(delivered.warning).toContain('retained messages can repeat')
  })

  test.each(['out', 'in'])('a third broker with `%s` retains a message, and delivers it once', async (key) => {
    const [first, second, third] = [await startSite(), await startSite(), await startSite()]
    const proxy = await breakingProxy(first.port, () => Infinity)
    const next = key === 'out' && { c: { url: third.url, out: 't/#' } }
    await second.reload(
      undefined,
      partsOf({ bridges: { b: { url: proxy.url, in: 't/#', qos: 2, ...plain }, ...next } }),
    )
    if (key === 'in') await third.configure({ url: second.url, in: 't/#' }).then(third.connected)
    await second.connected()
    const watchers = [await watch(second.port), await watch(third.port)]
    first.publish('t/a', 'x', { qos: 2, retain: true })
    await watchers[1]!.has(['t/a x'])
    proxy.cut()
    await eventually(() => third.retained('t/a')).toBe('x')
    first.publish('t/b', 'end')
    await eventually(() => watchers.map(({ got }) => got.at(-1))).toEqual(['t/b end', 't/b end'])
    for (const { got } of watchers) expect(got).toEqual(['t/a x', 't/b end'])
  })

  test.each([
    [1, { protocol: 'auto' }],
    [1, { protocol: '3.1.1' }],
    // Aedes 2 has MQTT 5, so it is not recognized. It repeats messages to every client that asks for their retain flag.
    [2, { protocol: '3.1.1', bridgeFlag: false }],
  ])('is used for Aedes %i with %j, so no old message returns', async (version, settings) => {
    const aedes = await (version === 1 ? Aedes1 : Aedes).createBroker()
    const server = createServer({ noDelay: true }, (socket) => serveWithAedes(aedes, socket))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => (server.close(), aedes.close()))
    const { port } = server.address() as AddressInfo
    const proxy = await breakingProxy(port, () => Infinity)
    const local = await startSite({ url: proxy.url, both: 't/#', ...settings })
    const [here, there] = [await watch(local.port), await watch(port, 't/#', { protocolVersion: 4 })]
    await local.connected()
    await there.client.publishAsync('t/other', 'x', { qos: 1, retain: true })
    await here.has(['t/other x'])
    local.publish('t/lamp', 'on', { retain: true })
    await local.shows({ sent: 1 })
    await there.client.publishAsync('t/other', 'y', { qos: 1, retain: true })
    await eventually(() => here.got.at(-1)).toBe('t/other y')
    await local.configure({ url: proxy.url, both: 't/#', ...settings, keepAliveSeconds: 50 })
    await local.connected()
    await there.client.publishAsync('t/end', 'x', { qos: 1 })
    await eventually(() => here.got).toContain('t/end x')
    expect(here.got).toEqual(['t/other x', 't/lamp on', 't/other y', 't/end x'])
  })
})

describe('URLs of separate brokers', () => {
  function changeTo(pair: SimulatedPair, url: string): void {
    pair.world.run(300)
    pair.cut()
    pair.onlyUrl = url
    pair.reconnect(3000)
  }
  function setUp(): SimulatedPair {
    const pair = new SimulatedPair({ ...both(2), urls: ['there', 'spare', 'last'] })
    pair.world.run(3000)
    return pair
  }

  test('an incoming QoS 2 message is recognised when the bridge returns', () => {
    const pair = setUp()
    const got = pair.watch('here')
    loseFrom(pair, 'pubrec')
    pair.publish('there', 't/a', 'first', 2, live)
    changeTo(pair, 'spare')
    pair.publish('spare', 't/a', 'second', 2, live)
    changeTo(pair, 'there')
    expect(got()).toEqual(['t/a first', 't/a second'])
  })

  test('a packet id that one may hold is not used for a new exchange at another', () => {
    const pair = setUp()
    const ids = new Set<number | undefined>()
    pair.upstream = (packet) => (packet.cmd === 'publish' ? void ids.add(packet.messageId) : packet)
    pair.publish('here', 't/a', 'x', 2, live)
    for (const url of ['spare', 'last', 'there']) changeTo(pair, url)
    expect(ids.size).toBe(3)
  })

  test('an outgoing QoS 2 message that the first has accepted is released there, and not sent to the second', () => {
    const pair = setUp()
    for (const url of ['spare', 'there']) changeTo(pair, url)
    // These free the unknown packet ids.
    for (const text of numbers(2)) pair.publish('here', 't/a', text, 2, live)
    pair.world.run(1000)
    const [there, spare] = [pair.watch('there'), pair.watch('spare')]
    loseFrom(pair, 'pubrel')
    pair.publish('here', 't/a', 'x', 2, live)
    changeTo(pair, 'spare')
    const sent: string[] = []
    pair.upstream = (packet) => (sent.push(packet.cmd), packet)
    changeTo(pair, 'there')
    expect([there(), spare(), sent.filter((cmd) => cmd.startsWith('pub'))]).toEqual([['t/a x'], [], ['pubrel']])
  })
})

test.for([false, true])('a broker without QoS 2 gets each message once; it has a session: %s', async (hasSession) => {
  const remote = await scriptedRemote()
  remote.connack = () => ({ sessionPresent: hasSession || remote.accepted.length > 0 })
  remote.closesAt = 'pubrel'
  const bridge = { url: remote.url, out: 'a', qos: 2, protocol: '3.1.1' }
  const local = await startSite()
  for (const n of [0, 1]) {
    await local.configure({ ...bridge, keepAliveSeconds: 50 + n })
    local.publish('a', String(n), { qos: 2 })
    await local.shows({ sent: n + 1, warning: 'the remote broker does not support QoS 2: set `qos: 1`' })
  }
  expect(remote.accepted).toEqual(numbers(2))
})

test.for([0, 1] as const)(
  'while QoS %i fills the remote queue, a missing retained message stays',
  { tags: ['slow'] },
  (qos) => {
    const pair = new SimulatedPair({ ...both(), out: [] }, 1, { filters: [] })
    for (const topic of ['t/kept', 't/deleted', 't/seen']) pair.publish('there', topic, 'x')
    pair.world.run(3000)
    pair.cut()
    pair.world.run(20)
    pair.publish('there', 't/deleted', '', 0)
    let inFlight = qos === 0 ? 100 : 20
    const other = { cmd: 'publish', topic: 't/other', payload: 'x', qos, retain: false, dup: false } as const
    pair.upstream = (packet) => (packet.cmd === 'puback' && packet.messageId! >= 1000 ? undefined : packet)
    pair.answers = (packet) => {
      if (packet.cmd === 'publish' && packet.topic === 't/kept' && inFlight >= 20) return []
      if (packet.cmd !== 'pingresp') return [packet]
      return [...numbers(inFlight).map((n) => ({ ...other, messageId: 1000 + Number(n) })), packet]
    }
    // Each tick of the bridge causes a round trip with a full window.
    if (qos === 1) pair.world.time.lazy = bySize(8, 1)
    pair.reconnect(qos === 0 ? 6000 : 130_000)
    pair.world.time.lazy = 1
    expect(pair.retained('here')).toContain('t/kept x')
    inFlight = 2
    pair.world.run(8000)
    expect(pair.retained('here').sort()).toEqual(['t/kept x', 't/seen x'])
  },
)

test('a QoS 2 message that is repeated without DUP is delivered once', () => {
  const pair = new SimulatedPair({ ...plain, ...both(2) })
  pair.world.run(3000)
  const got = pair.watch('here')
  pair.answers = (packet) => [packet.cmd === 'publish' ? { ...packet, dup: false } : packet]
  loseFrom(pair, 'pubrec')
  pair.publish('there', 't/a', 'x', 2, live)
  pair.world.run(300)
  pair.cut()
  pair.reconnect(3000)
  expect(got()).toEqual(['t/a x'])
})

test('a broker without retained messages gets none again at a reconnect', () => {
  const pair = new SimulatedPair(both(2))
  let sent = 0
  pair.upstream = (packet) => ((sent += Number(packet.cmd === 'publish' && packet.topic === 't/a')), packet)
  pair.answers = (packet) => [
    packet.cmd === 'connack' ? { ...packet, properties: { ...packet.properties, retainAvailable: false } } : packet,
  ]
  pair.cut()
  pair.reconnect()
  pair.publish('here', 't/a', 'x', 2)
  pair.world.run(1000)
  pair.cut()
  pair.reconnect()
  expect([sent, pair.retained('here')]).toEqual([1, ['t/a x']])
})

test('retained messages that come before SUBSCRIBE without a session do not undo local changes', () => {
  const pair = new SimulatedPair({ ...plain, ...both() })
  const topics = ['t/changed', 't/deleted']
  for (const topic of topics) pair.publish('here', topic, 'old')
  pair.world.run(3000)
  pair.cut()
  pair.publish('here', 't/changed', 'new')
  pair.publish('here', 't/deleted', '')
  const early = topics.map((topic): Packet => ({
    cmd: 'publish',
    topic,
    payload: 'old',
    qos: 0,
    retain: true,
    dup: false,
  }))
  pair.answers = (packet) => (packet.cmd === 'connack' ? [{ ...packet, sessionPresent: false }, ...early] : [packet])
  pair.reconnect()
  expect([pair.retained('here'), pair.retained('there')]).toEqual([['t/changed new'], ['t/changed new']])
})

test('the repetition of a QoS 1 message that still waits is left out', () => {
  const pair = new SimulatedPair({ ...plain, ...both() })
  pair.world.run(3000)
  const got = pair.watch('here')
  // The retained message waits for the subscriptions, and the others behind it.
  const first = { cmd: 'publish', topic: 't/a', payload: 'x', qos: 0, retain: true, dup: false } as const
  const job = { ...first, topic: 't/job', qos: 1, retain: false, messageId: 999 } as const
  pair.answers = (packet) =>
    packet.cmd === 'connack' ? [{ ...packet, sessionPresent: false }, first, job, { ...job, dup: true }] : [packet]
  pair.cut()
  pair.reconnect()
  expect(got()).toEqual(['t/a x', 't/job x'])
})
