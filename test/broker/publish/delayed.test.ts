import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { TopicTable } from '../../../src/base/message/topic.ts'
import {
  isDelayed,
  parseDelayed,
  parseStoredTopic,
  storedTopic,
} from '../../../src/broker/publish/delayed/delayed-topic.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'
import { RawClient } from '../../support/raw.ts'

const topics = new TopicTable()

describe('topics', () => {
  test.each([
    ['$delayed/60/a/b', 60, 'a/b'],
    ['$delayed/0/a', 0, 'a'],
    ['$delayed/1893456000/a/', 1893456000, 'a/'],
    ['$tenant/north/$delayed/5/a', 5, '$tenant/north/a'],
  ])('%s is for %i, %s', (topic, seconds, name) => {
    expect(isDelayed(topics.named(topic))).toBe(true)
    expect(parseDelayed(topics.named(topic))).toEqual({ seconds, name })
  })

  test.each([
    '$delayed',
    '$delayed/',
    '$delayed/60',
    '$delayed/60/',
    '$delayed/-1/a',
    '$delayed/1.5/a',
    '$delayed/a/b',
    '$delayed/99999999999/a',
    '$delayed/5/$delayed/5/a',
  ])('%s is refused', (topic) => {
    expect(isDelayed(topics.named(topic))).toBe(true)
    expect(() => parseDelayed(topics.named(topic))).toThrow('$delayed/60/a/b')
  })

  test.each(['delayed/5/a', '$delayedx/5/a', 'a/$delayed/5/a', '$d'])('%s is an ordinary topic', (topic) =>
    expect(isDelayed(topics.named(topic))).toBe(false),
  )

  test.each([
    ['$delayed/999999999/a@1/b', 0, 'a@1/b'],
    ['$tenant/north/$delayed/1000000000/a', 1_000_000_000, '$tenant/north/a'],
  ])('%s is stored with the Unix time %i', (sent, unixSeconds, name) => {
    const topic = topics.named(sent)
    const stored = topics.named(storedTopic(topic, parseDelayed(topic), 30))
    expect(parseStoredTopic(stored)).toEqual({ expirySeconds: 30, unixSeconds, isOfExchange: false, name })
  })
})

const published = (client: InProcessClient) =>
  (client.takePackets() as IPublishPacket[]).filter(({ cmd }) => cmd === 'publish')

describe('a delayed message', () => {
  test.each([true, false])('follows No Local %s in a later session of its publisher', (nl) => {
    const hand = new InProcessBroker()
    hand.client('own').publish('$delayed/5/a').close()
    const own = hand.client('own').send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 0, nl }] })
    hand.advance(7000)
    expect(published(own)).toHaveLength(nl ? 0 : 1)
  })

  test('arrives when its time has come, with its options, under its topic', () => {
    const hand = new InProcessBroker()
    const subscriber = hand.client('subscriber')
    const subscription = { topic: 'a/#', qos: 1 as const, nl: false, rap: true, rh: 0 }
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [subscription] })
    const publisher = hand.client('publisher')
    const properties = { messageExpiryInterval: 30, contentType: 'text/plain' }
    publisher.publish('$delayed/60/a/b', 'later', { qos: 1, messageId: 7, retain: true, properties })
    expect(publisher.takePackets()).toMatchObject([{ cmd: 'puback', messageId: 7, reasonCode: 0 }])
    hand.advance(59_000)
    expect(published(subscriber)).toEqual([])
    expect(hand.broker.retained.size).toBe(0)
    hand.advance(2500)
    const [message] = published(subscriber)
    expect(message).toMatchObject({ topic: 'a/b', qos: 1, retain: true, properties })
    expect(message!.payload.toString()).toBe('later')
    expect(hand.broker.retained.size).toBe(1)
    expect(hand.broker.parts.delayed.size).toBe(0)
  })

  test('of QoS 2 is delayed once, although its PUBLISH is repeated', () => {
    const hand = new InProcessBroker()
    const subscriber = hand.client('subscriber').subscribe('a')
    const publisher = hand.client('publisher')
    for (const dup of [false, true]) publisher.publish('$delayed/1/a', 'x', { qos: 2, messageId: 7, dup })
    publisher.send({ cmd: 'pubrel', messageId: 7 })
    expect(publisher.takePackets().map(({ cmd }) => cmd)).toEqual(['pubrec', 'pubrec', 'pubcomp'])
    hand.advance(3000)
    expect(published(subscriber)).toHaveLength(1)
  })

  test('can be listed and cancelled', () => {
    const hand = new InProcessBroker()
    const { delayed } = hand.broker.parts
    const subscriber = hand.client('subscriber').subscribe('#')
    const publisher = hand.client('publisher')
    for (const seconds of [5, 3, 4]) publisher.publish(`$delayed/${seconds}/a/${seconds}`, 'x'.repeat(seconds))
    const listed = [...delayed.scheduled()].map(({ id }) => delayed.describe(id))
    expect(listed).toMatchObject([
      { id: 0, topic: 'a/5', payloadBytes: 5, qos: 0 },
      { id: 1, topic: 'a/3', payloadBytes: 3 },
      { id: 2, topic: 'a/4', payloadBytes: 4 },
    ])
    expect([delayed.remove(2), delayed.remove(2), delayed.remove(3)]).toEqual([true, false, false])
    hand.advance(10_000)
    expect(published(subscriber).map(({ topic }) => topic)).toEqual(['a/3', 'a/5'])
    expect(delayed.describe(0)).toBeUndefined()
  })

  test('is refused when the limit is reached, for a wrong topic and for a reserved one', () => {
    const hand = new InProcessBroker({ limits: { delayedMessages: 1 } })
    const publisher = hand.client('publisher')
    const reasonOf = (topic: string): unknown => {
      publisher.publish(topic, 'x', { qos: 1, messageId: 1 })
      return (publisher.takePackets()[0] as { reasonCode?: number }).reasonCode
    }
    expect(reasonOf('$delayed/soon/a')).toBe(0x90)
    expect(reasonOf('$delayed/5/$SYS/broker/version')).toBe(0x87)
    expect(reasonOf('$delayed/5/a')).toBe(0)
    expect(reasonOf('$delayed/5/a')).toBe(0x97)
  })

  test('needs the permission to publish to its own topic', async () => {
    const seen: string[] = []
    const hooks = {
      authorizePublish: (_: unknown, { topic }: { topic: string }) => seen.push(topic) > 0,
    }
    const hand = new InProcessBroker({ hooks })
    hand.client('publisher').publish('$delayed/5/a/b', 'x')
    await Promise.resolve()
    expect(seen).toEqual(['a/b'])
  })
})

test('random delays: each message arrives once, in the order of their times', () => {
  const hand = new InProcessBroker()
  hand.advance(1000)
  const random = new SeededRandom(5)
  const subscriber = hand.client('subscriber').subscribe('#')
  const publisher = hand.client('publisher')
  const expected: number[] = []
  const received: number[] = []
  // The first one is due last, so that the places of the others must not wait for it.
  publisher.publish('$delayed/5000/last', '-1')
  for (let round = 0; round < 60; round++) {
    for (let count = 0; count < 300; count++) {
      const seconds = random.below(20)
      publisher.publish(`$delayed/${seconds}/a`, String(hand.nowMs / 1000 + seconds))
      expected.push(hand.nowMs / 1000 + seconds)
    }
    hand.advance(1000)
    received.push(...published(subscriber).map(({ payload }) => Number(payload)))
  }
  const { delayed } = hand.broker.parts
  expect(delayed.next - delayed.head).toBeLessThan(30_000)
  hand.advance(25_000)
  received.push(...published(subscriber).map(({ payload }) => Number(payload)))
  expect(received).toEqual(expected.sort((a, b) => a - b))
  expect(delayed.size).toBe(1)
})

test('a broker that stops publishes no more of the messages that are due', () => {
  const hand = new InProcessBroker()
  const publisher = hand.client('publisher')
  for (let count = 0; count < 500; count++) publisher.publish('$delayed/1/a')
  const { delayed } = hand.broker.parts
  let sizeAtStop = 500
  for (let ticks = 0; ticks < 30 && sizeAtStop === 500; ticks++) {
    hand.atEndOfTurn(() => {
      sizeAtStop = delayed.size
      if (sizeAtStop < 500) hand.broker.stop()
    })
    hand.advance(100)
  }
  expect([sizeAtStop, delayed.size]).toEqual([400, 400])
})

test('delayed messages survive restarts', async () => {
  const data = temporaryFolder()
  const first = await startBroker({ data })
  const publisher = await RawClient.connect(first, 5, { clientId: 'publisher' })
  for (const [at, topic] of ['$delayed/3600/later', '$delayed/3600/cancelled', '$delayed/1/soon'].entries()) {
    publisher.send({ cmd: 'publish', topic, payload: topic, qos: 1, messageId: at + 1, dup: false, retain: true })
    await publisher.expect('puback')
  }
  await first.node.close()
  const second = await startBroker({ data })
  const { delayed } = second.node.broker.parts
  const find = (topic: string) =>
    [...delayed.scheduled()].map(({ id }) => delayed.describe(id)!).find((message) => message.topic === topic)
  expect(find('later')).toMatchObject({ payloadBytes: 19, retain: true })
  expect(delayed.remove(find('cancelled')!.id)).toBe(true)
  const subscriber = await RawClient.connect(second, 5, { clientId: 'subscriber' })
  await subscriber.subscribe('soon')
  expect((await subscriber.expect('publish')).payload?.toString()).toBe('$delayed/1/soon')
  await second.node.close()
  const third = await startBroker({ data })
  expect(third.node.broker.parts.delayed.size).toBe(1)
})
