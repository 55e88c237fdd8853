import type { Packet } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { numbers } from './kit.ts'
import { variants } from './reconnects.ts'
import { both, SimulatedPair } from './simulated-pair.ts'

const live = { retain: false }

describe.each(Object.entries(variants))('`out` with %s', (_, variant) => {
  const setUp = () => {
    const pair = new SimulatedPair({ ...variant, ...both(), in: [] }, 1, { maxBytes: 20_000, overflow: 'drop-oldest' })
    pair.publish('there', 't/foreign', 'x')
    for (const topic of ['t/a', 't/b']) pair.publish('here', topic, 'old')
    pair.world.run(2000)
    return pair
  }
  const losses: Record<string, (pair: SimulatedPair) => void> = {
    'an update that has expired in the buffer': (pair) => pair.publish('here', 't/a', 'new', 1, { expiry: 1 }),
    'a deletion that the buffer has dropped': (pair) => {
      pair.publish('here', 't/a', '')
      for (const n of numbers(40)) pair.publish('here', 't/other', n.padEnd(1000), 1, live)
    },
  }

  test.each(Object.entries(losses))('%s deletes the remote message once, also after a restart', (_, lose) => {
    const pair = setUp()
    const got = pair.watch('there')
    pair.cut()
    lose(pair)
    pair.world.run(2000)
    pair.restart('here', 'power')
    pair.reconnect(30_000)
    expect(pair.retained('there')).toEqual(['t/b old', 't/foreign x'])
    expect(got().filter((line) => line.startsWith('t/a'))).toEqual(['t/a '])
  })

  test('an update that has expired in the buffer also deletes the message of another client', () => {
    const pair = setUp()
    pair.cut()
    pair.publish('here', 't/foreign', 'new', 1, { expiry: 1 })
    pair.world.run(2000)
    pair.reconnect()
    expect(pair.retained('there')).toEqual(['t/a old', 't/b old'])
  })

  test('a message that expires after it was sent is removed there; an ordinary deletion is not repeated', () => {
    const pair = setUp()
    const got = pair.watch('there')
    pair.publish('here', 't/a', 'new', 1, { expiry: 2 })
    pair.publish('here', 't/b', '')
    pair.world.run(30_000)
    expect(pair.retained('there')).toEqual(['t/foreign x'])
    expect(got()).toEqual(['t/a new', 't/b ', ...(variant.protocol === '5' ? [] : ['t/a '])])
  })
})

describe('an equal message of another client passes', () => {
  const plain = variants['plain MQTT 3.1.1']
  const connected = (qos: 0 | 1 | 2 = 1) => {
    const pair = new SimulatedPair({ ...plain, ...both(qos) })
    pair.world.run(3000)
    return pair
  }
  /** The remote broker acknowledges the messages of `t/denied`, and discards them. */
  const deny = (packet: Packet): Packet =>
    packet.cmd === 'publish' && packet.topic === 't/denied' ? { ...packet, topic: 'nowhere' } : packet
  const publishOnBoth = (pair: SimulatedPair, topic: string, betweenMs: number): void => {
    pair.publish('here', topic, 'x', 1, live)
    pair.world.run(betweenMs)
    pair.publish('there', topic, 'x', 1, live)
    pair.world.run(3000)
  }

  test.for([0, 1, 2] as const)('after a message with QoS %i was sent twice and has arrived once', (qos) => {
    const pair = connected(qos)
    const got = pair.watch('here')
    pair.upstream = () => undefined
    pair.publish('here', 't/a', 'x', 2, live)
    pair.world.run(100)
    pair.cut()
    pair.upstream = (packet) => packet
    pair.reconnect(400)
    pair.publish('there', 't/a', 'x', 1, live)
    pair.world.run(3000)
    expect(got()).toEqual(['t/a x', 't/a x'])
  })

  test('after a message that was sent before the first SUBSCRIBE has arrived', () => {
    const pair = new SimulatedPair({ ...plain, ...both() })
    pair.upstream = (packet) => (packet.cmd === 'subscribe' ? undefined : packet)
    pair.world.run(3000)
    const got = pair.watch('here')
    pair.cut()
    pair.upstream = (packet) => packet
    pair.publish('here', 't/a', 'x', 1, live)
    pair.reconnect(500)
    pair.publish('there', 't/a', 'x', 1, live)
    pair.world.run(3000)
    expect(got()).toEqual(['t/a x', 't/a x'])
  })

  test('on a topic whose last echo has not come', () => {
    const pair = connected()
    pair.upstream = deny
    pair.publish('here', 't/denied', 'first', 1, live)
    pair.world.run(3000)
    const got = pair.watch('here')
    publishOnBoth(pair, 't/denied', 20)
    expect(got()).toEqual(['t/denied x', 't/denied x'])
  })

  test('after a round trip, if echoes come with the acknowledgement', () => {
    const pair = connected()
    const got = pair.watch('here')
    pair.upstream = deny
    pair.publish('here', 't/a', 'x', 1, live)
    publishOnBoth(pair, 't/denied', 500)
    expect(got()).toEqual(['t/a x', 't/denied x', 't/denied x'])
  })

  test('after a round trip, if the retained messages of a subscription come before that', () => {
    const pair = new SimulatedPair({ ...variants['MQTT 3.1.1'], ...both(), out: [] }, 1, { filters: [] })
    for (const topic of ['t/a', 't/b']) pair.publish('there', topic, 'x')
    pair.world.run(3000)
    const got = pair.watch('here')
    pair.cut()
    pair.world.run(20)
    pair.publish('there', 't/a', '', 0)
    pair.reconnect(600)
    pair.publish('there', 't/a', 'x')
    pair.world.run(3000)
    expect(got()).toEqual(['t/a x'])
  })
})

test('a broker that hides the messages of the bridge gets them once more, and not at each start', () => {
  const pair = new SimulatedPair({ ...variants['MQTT 3.1.1'], ...both() })
  pair.upstream = (packet) =>
    packet.cmd === 'unsubscribe' && packet.unsubscriptions[0]!.startsWith('$')
      ? { ...packet, unsubscriptions: ['other'] }
      : packet
  pair.world.run(3000)
  const got = pair.watch('there')
  pair.publish('here', 't/a', 'x')
  for (const _ of numbers(3)) {
    pair.world.run(6000)
    pair.restart('here')
  }
  pair.world.run(6000)
  expect([got(), pair.retained('here')]).toEqual([['t/a x', 't/a x'], ['t/a x']])
})

describe.each(Object.entries(variants))('`in` with %s', (_, variant) => {
  const setUp = () => {
    const pair = new SimulatedPair({ ...variant, ...both(), out: [] })
    for (const topic of ['t/a', 't/b']) pair.publish('there', topic, 'old')
    pair.world.run(3000)
    pair.cut()
    pair.loseData('there')
    pair.reconnect()
    return pair
  }

  test('keeps its retained messages if the remote broker loses its data, also at later connects', () => {
    const pair = setUp()
    expect([pair.retained('there'), pair.retained('here')]).toEqual([[], ['t/a old', 't/b old']])
    pair.restart('here', 'power')
    pair.reconnect()
    expect(pair.retained('here')).toEqual(['t/a old', 't/b old'])
  })

  test('repairs missed deletions again when the remote broker has all its messages', () => {
    const pair = setUp()
    for (const topic of ['t/a', 't/b']) pair.publish('there', topic, 'new')
    pair.cut()
    pair.reconnect()
    pair.cut()
    pair.world.run(100)
    pair.publish('there', 't/a', '', 0)
    pair.reconnect()
    expect(pair.retained('here')).toEqual(['t/b new'])
  })
})
