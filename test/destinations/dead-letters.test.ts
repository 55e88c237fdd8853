import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import type { WatchedNode } from '../../src/admin/alarms/alarms.ts'
import { LossAlarms } from '../../src/admin/alarms/losses.ts'
import type { DeadLetterPolicy } from '../../src/destinations/dead-letters.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'

const policy: DeadLetterPolicy = { filters: ['#'], messages: 100, seconds: 3600 }
const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }

/** A broker with a client `lamp` that has subscribed to everything. */
function brokerWith(deadLetters: DeadLetterPolicy | undefined, limits = {}) {
  const hand = new InProcessBroker({ deadLetters, limits })
  const lamp = hand.client('lamp', persistent).subscribe('#', 1)
  lamp.takePackets()
  const letters = () => {
    const { deadLetters } = hand.broker.parts
    return [...deadLetters.numbers()].map((id) => deadLetters.letter(id)!)
  }
  const watcher = new LossAlarms({} as WatchedNode, hand.broker.parts)
  const alarms = () => [...watcher.problems(hand.broker.parts.clock.now())]
  return { hand, lamp, publisher: hand.client('publisher'), letters, alarms }
}

describe('a QoS 1 message becomes a dead letter', () => {
  test('when the queue is full', () => {
    const { hand, lamp, publisher, letters } = brokerWith(policy, { queueMessages: 1 })
    const monitor = hand.client('monitor').subscribe('$dlq/#')
    monitor.takePackets()
    lamp.close()
    const properties = { contentType: 'text/plain', userProperties: { shop: 'north' } }
    for (const text of ['first', 'second']) publisher.publish('order/1', text, { qos: 1, messageId: 1, properties })
    const [letter] = letters()
    expect(letters()).toHaveLength(1)
    expect(letter).toMatchObject({
      reason: 'queue-full',
      client: 'lamp',
      topic: 'order/1',
      count: 1,
      tenant: undefined,
    })
    expect(Buffer.from(letter!.message.payload()).toString()).toBe('second')
    const [published] = monitor.takePackets() as IPublishPacket[]
    expect(published).toMatchObject({
      topic: '$dlq/queue-full/order/1',
      properties: {
        contentType: 'text/plain',
        userProperties: { shop: 'north', 'dlq-reason': 'queue-full', 'dlq-client': 'lamp', 'dlq-count': '1' },
      },
    })
  })

  test('when it expires, when its session ends, and when the client refuses it', () => {
    const { hand, lamp, publisher, letters } = brokerWith(policy)
    publisher.publish('refused', 'x', { qos: 1, messageId: 1 })
    const [{ messageId }] = lamp.takePackets() as [IPublishPacket]
    lamp.send({ cmd: 'puback', messageId: messageId!, reasonCode: 0x80 })
    lamp.close()
    publisher.publish('expired', 'x', { qos: 1, messageId: 1, properties: { messageExpiryInterval: 5 } })
    publisher.publish('unread', 'x', { qos: 1, messageId: 1 })
    hand.advance(90_000)
    expect(letters().map(({ reason, topic }) => `${reason} ${topic}`)).toEqual([
      'refused-by-client refused',
      'expired expired',
      'session-ended unread',
    ])
  })
})

test.each([
  ['the feature is off', undefined, 'order/1', 1],
  ['no filter matches', { ...policy, filters: ['invoice/#'] }, 'order/1', 1],
  ['there are no filters', { ...policy, filters: [] }, 'order/1', 1],
  ['it has QoS 0', policy, 'order/1', 0],
] as const)('no dead letter: %s', (_name, deadLetters, topic, qos) => {
  const { lamp, publisher, letters } = brokerWith(deadLetters, { queueMessages: 0 })
  lamp.close()
  publisher.publish(topic, 'x', { qos, ...(qos > 0 && { messageId: 1 }) })
  expect(letters()).toEqual([])
})

test('the oldest dead letters are removed when there are too many, and all when their time is over', () => {
  const { hand, lamp, publisher, letters } = brokerWith({ ...policy, messages: 3 }, { queueMessages: 0 })
  lamp.close()
  for (let at = 0; at < 5; at++) publisher.publish(`a/${at}`, 'x', { qos: 1, messageId: 1 })
  expect(letters().map(({ topic }) => topic)).toEqual(['a/2', 'a/3', 'a/4'])
  hand.advance(3_601_000)
  expect(letters()).toEqual([])
})

test('the log counts the letters that are deleted because of their age, in one line a minute', () => {
  const { hand, lamp, publisher, letters } = brokerWith({ ...policy, seconds: 5 }, { queueMessages: 1 })
  const counts = () =>
    hand.log.filter(({ message }) => message.includes('because they expired')).map(({ fields }) => fields['count'])
  lamp.close()
  for (const payloads of ['abc', 'd']) {
    for (const payload of payloads) publisher.publish('a', payload, { qos: 1, messageId: 1 })
    hand.advance(10_000)
    expect([letters(), counts()]).toEqual([[], [2]])
  }
  hand.broker.parts.deadLetters.policy = undefined
  hand.advance(60_000)
  expect([letters(), counts()]).toEqual([[], [2, 1]])
})

test('the queue of a clean session ends without dead letters or an alarm', () => {
  const { hand, lamp, publisher, letters, alarms } = brokerWith(policy)
  lamp.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['#'] })
  const backend = hand.client('backend', { properties: { receiveMaximum: 1 } }).subscribe('a', 1)
  for (const text of 'abc') publisher.publish('a', text, { qos: 1, messageId: 1 })
  backend.close()
  expect([hand.broker.parts.ledger.lost['session-ended'], letters(), alarms()]).toEqual([3, [], []])
})

describe('at the limit', () => {
  /** Each message for one of the offline clients becomes a dead letter. */
  function site(messages: number, limits = {}) {
    const { hand, lamp, publisher, letters, alarms } = brokerWith(
      { ...policy, messages },
      { queueMessages: 0, ...limits },
    )
    lamp.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['#'] })
    const lose = (client: string, count: number): void => {
      hand.client(client, persistent).subscribe(client, 1).close()
      for (let at = 0; at < count; at++) publisher.publish(client, 'x'.repeat(500), { qos: 1, messageId: 1 })
    }
    return { lose, alarms, of: (id: string) => letters().filter(({ client }) => client === id).length }
  }

  test.for([
    ['number', 40, {}],
    ['size', 1000, { deadLetterBytes: 30_000 }],
  ] as const)('of their %s, a client with many letters replaces only its own', ([, messages, limits]) => {
    const { lose, of } = site(messages, limits)
    lose('early', 10)
    lose('flood', 200)
    lose('late', 8)
    lose('flood', 200)
    expect([of('early'), of('late')]).toEqual([10, 8])
    expect(of('flood')).toBeLessThan(40)
  })
})

test('the letters of expired messages raise no alarm, and only use space that others do not need', () => {
  const { hand, lamp, publisher, letters, alarms } = brokerWith({ ...policy, messages: 3 })
  const texts = () => letters().map(({ message }) => Buffer.from(message.payload()).toString())
  hand
    .client('meter', { clean: false, properties: { sessionExpiryInterval: 9999 } })
    .subscribe('m', 1)
    .close()
  lamp.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['#'] })
  lamp.subscribe('l', 1)
  const expire = (payloads: string): void => {
    for (const text of payloads)
      publisher.publish('m', text, { qos: 1, messageId: 1, properties: { messageExpiryInterval: 1 } })
    hand.advance(20_000)
  }
  const refuse = (payloads: string): void => {
    for (const text of payloads) {
      publisher.publish('l', text, { qos: 1, messageId: 1 })
      const { messageId } = lamp.takePackets().at(-1) as IPublishPacket
      lamp.send({ cmd: 'puback', messageId: messageId!, reasonCode: 0x80 })
    }
  }
  expire('abcd')
  expect([texts(), alarms()]).toEqual([['b', 'c', 'd'], []])
  refuse('XY')
  expire('ef')
  expect(texts()).toEqual(['X', 'Y', 'f'])
  refuse('Z')
  expire('g')
  expect(texts()).toEqual(['X', 'Y', 'Z'])
  expect(alarms()).toMatchObject([{ alarm: 'dead-letters', reason: 'refused-by-client' }])
})

test('an alarm announces the expiry of dead letters, and another one reports it', () => {
  const { hand, lamp, publisher, alarms } = brokerWith(policy, { queueMessages: 0 })
  lamp.close()
  for (const text of 'ab') publisher.publish('a', text, { qos: 1, messageId: 1 })
  expect(alarms()).toMatchObject([{ alarm: 'dead-letters', reason: 'queue-full' }])
  hand.advance(2_000_000)
  expect(alarms()).toEqual([])
  hand.advance(800_000)
  expect(alarms()).toMatchObject([
    { alarm: 'dead-letters', text: 'the oldest dead letter will be deleted within 1 hour, 2 waiting in total' },
  ])
  hand.advance(801_000)
  expect(alarms()).toMatchObject([{ alarm: 'dropped', text: '2 dead letters expired without being replayed' }])
})
