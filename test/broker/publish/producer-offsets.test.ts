import { describe, expect, test } from 'vitest'
import { formatProducerOffset } from '../../../src/base/message/producer-offset.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { connectPacket } from '../../support/raw.ts'
import { offlineSubscriber, payloads, powerCut, Producer, runEvents, seeds, send, smallStore } from './producer.ts'

const numbering = { clientId: 'bridge', properties: { userProperties: { 'producer-offset': '1' } } }
const marked = (value: string) => ({ properties: { userProperties: { 'producer-offset': value } } })
const at = (offset: number, atMs = 1000 + offset, producer = 'p') =>
  marked(formatProducerOffset(offset, atMs, producer))

function setUp(options: ConstructorParameters<typeof InProcessBroker>[0] = {}) {
  const server = new InProcessBroker(options)
  return { server, subscriber: server.client('subscriber').subscribe('#'), bridge: server.client('bridge', numbering) }
}

describe('on one node', () => {
  test('CONNACK offers it only to a client that asks', () => {
    const server = new InProcessBroker()
    const offers = [numbering, { clientId: 'other' }].map((connect) =>
      JSON.stringify(server.open().send(connectPacket(5, connect)).takePackets()).includes('"producer-offset":"1"'),
    )
    expect(offers).toEqual([true, false])
  })

  test.each([
    ['a repeat', [at(1), at(2), at(1), at(2), at(3)], '014'],
    ['gaps', [at(0), at(9), at(0), at(9)], '01'],
    ['a producer that is named once', [at(1), marked('2 1002'), marked('2 1002')], '01'],
    ['another producer', [at(5), at(5, 1005, 'q'), at(5)], '01'],
    ['a clock that is set back', [at(1), at(2, 7), at(1), at(2, 7)], '01'],
    ['a restored producer', [at(1), at(2), at(3), at(1), at(2, 5000), at(3, 5000), at(1), at(2, 5000)], '01245'],
    ['a restored producer without a clock', [at(1), at(2), at(3), at(2, 7), at(3, 8), at(3, 8)], '01234'],
  ])('%s', (_, messages, delivered) => {
    const { subscriber, bridge } = setUp()
    for (const [index, options] of messages.entries()) expect(send(bridge, 'a', String(index), options)).toBe(0)
    expect(payloads(subscriber).join('')).toBe(delivered)
  })

  test('the property reaches no subscriber, and has no effect for other clients', () => {
    const { server, subscriber, bridge } = setUp()
    const options = { properties: { userProperties: { 'producer-offset': '1 1 p', unit: 'K' } } }
    for (const client of [bridge, server.client('other')]) send(client, 'a', '', options)
    const received = subscriber.takePackets().filter((packet) => packet.cmd === 'publish')
    expect(received.map(({ properties }) => ({ ...properties?.userProperties }))).toEqual([
      { unit: 'K' },
      { unit: 'K' },
    ])
  })

  test.each([0, 1, 2])('other properties stay as they are when it is at position %i', (position) => {
    const { subscriber, bridge } = setUp()
    const others = Object.entries({ a: '1', b: '2' })
    const sent = [...others.slice(0, position), ['producer-offset', '1 1 p'] as const, ...others.slice(position)]
    send(bridge, 'a', '', { properties: { userProperties: Object.fromEntries(sent) } })
    const received = subscriber.takePackets().find((packet) => packet.cmd === 'publish')
    expect(Object.entries(received!.properties!.userProperties!)).toEqual(others)
  })

  test.each(['', '1', '1 2', 'a 2 p', '-1 2 p'])('the value "%s" closes the connection', (value) => {
    const { subscriber, bridge } = setUp()
    expect([send(bridge, 'a', '', marked(value)), bridge.closed, payloads(subscriber)]).toEqual([undefined, true, []])
  })

  test('no message passes a refused one until the producer goes back', () => {
    const { subscriber, bridge } = setUp()
    const attempts = [
      [1, 'a'],
      [2, '$SYS/a'],
      [3, 'a'],
      [4, 'a'],
      [1, 'a'],
      [2, 'a'],
      [3, '$SYS/a'],
      [4, 'a'],
      [4, 'a'],
    ] as const
    const reasons = attempts.map(([offset, topic]) => send(bridge, topic, String(offset), at(offset)))
    expect(reasons).toEqual([0, 0x87, 0x97, 0x97, 0, 0, 0x87, 0x97, 0])
    expect(payloads(subscriber)).toEqual(['1', '2', '4'])
  })
})

test('users have separate offsets, and one with many loses only its own', () => {
  const cluster = new TestCluster(['a'], { logIns: true, limits: { deduplicationIds: 10 } })
  const subscriber = cluster.client('a', 'subscriber', { username: 'ann' })
  cluster.subscribe(subscriber, '#', 0)
  const [ann, bob] = ['ann', 'bob'].map((user) => new Producer(cluster, 'a', user, { ...numbering, clientId: user }))
  ann!.send('t', 'ann', at(1))
  bob!.send('t', 'bob', at(1))
  for (let count = 0; count < 20; count++) bob!.send('t', '', at(1, 1, `p${count}`))
  ann!.send('t', 'ann', at(1))
  bob!.send('t', 'bob', at(1))
  cluster.run(10)
  expect(subscriber.texts.filter(Boolean)).toEqual(['ann', 'bob', 'bob'])
})

describe.each(seeds)('each message arrives once and in order, seed %i', (seed) => {
  const networkConditions = { latencyMs: [1, 3], syncMs: [1, 20], spikeProbability: 0 } as const

  /** In each round the producer sends all messages again, and ten more. */
  function run(cluster: TestCluster, nodeOf: (round: number) => string, interrupt: () => void): void {
    const received = offlineSubscriber(cluster, 'a')
    for (let round = 1; round <= 4; round++) {
      const producer = new Producer(cluster, nodeOf(round), undefined, numbering)
      // Of two first connections on nodes that do not know of each other's, either may be taken over.
      if (round === 1) cluster.run(50)
      for (let offset = 0; offset < round * 10; offset++) {
        producer.start('t/a', String(offset), at(offset))
        runEvents(cluster, cluster.random.below(3))
      }
      if (round < 4) interrupt()
      else cluster.until(() => producer.reasons.has(40))
    }
    const numbers = received().map(Number)
    expect(numbers).toEqual(Array.from({ length: 40 }, (_, offset) => offset))
  }

  test('with power cuts of the receiver', () => {
    const cluster = new TestCluster(['a'], { networkConditions, keeps: smallStore }, seed)
    run(
      cluster,
      () => 'a',
      () => powerCut(cluster, 'a'),
    )
  })

  test('when the producer changes its node', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], { networkConditions }, seed)
    run(
      cluster,
      (round) => 'abc'[round % 3]!,
      () => {},
    )
  })
})

test.each(['disk', 'memory'] as const)('other nodes know the offset of a node that is down (%s)', (stores) => {
  const cluster = new TestCluster(['a', 'b'], { stores })
  const received = offlineSubscriber(cluster, 'a')
  new Producer(cluster, 'b', undefined, numbering).send('t/a', '1', at(1))
  cluster.run(100)
  cluster.crash('b')
  cluster.run(100)
  const producer = new Producer(cluster, 'a', undefined, numbering)
  for (const offset of [1, 2]) producer.send('t/a', String(offset), at(offset))
  expect(received()).toEqual(['1', '2'])
})
