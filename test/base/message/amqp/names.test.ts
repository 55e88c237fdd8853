import { expect, test } from 'vitest'
import {
  decodeName,
  encodeName,
  levelOfWord,
  routeOf,
  routeOfTopic,
  topicOfRoute,
} from '../../../../src/base/message/amqp/names.ts'
import { noOrigin, withAmqp } from '../../../../src/base/message/origin.ts'
import { topicMatches, TopicTable } from '../../../../src/base/message/topic.ts'
import { SimulationRandom } from '../../../sim/random.ts'

test.each([
  ['', 'jobs', '$queue/jobs'],
  ['', 'celery@host.celery.pidbox', '$queue/celery~40host.celery.pidbox'],
  ['amq.topic', 'a.b/c', 'a/b.c'],
  ['amq.topic', '', '~'],
  ['amq.topic', 'a.+.#', 'a/~2B/~23'],
  ['amq.topic', 'ü.~41~', 'ü/~41~'],
  ['logs', '', '$amqp/logs'],
  ['logs', '.', '$amqp/logs//'],
  ['a/b', 'ü.x/y.~\0', '$amqp/a~2Fb/ü/x~2Fy/~7E~00'],
])('the exchange "%s" and the key "%s" have the topic %s', (exchange, routingKey, topic) => {
  expect(topicOfRoute(exchange, routingKey)).toBe(topic)
  expect(routeOfTopic(topic)).toEqual({ exchange, routingKey })
})

test('any route has a valid topic in a tenant, which gives the route back and matches the filter of its words', () => {
  const random = new SimulationRandom(1)
  const topics = new TopicTable()
  const parts = ['a', '.', '.', '/', '+', '#', '*', '~', '2B', '\0', '\n', '\u0085', '\uffff', 'ü', '😀', '@', ':']
  const text = (most: number): string =>
    Array.from({ length: random.below(most) }, () => parts[random.below(parts.length)]).join('')
  for (let round = 0; round < 500; round++) {
    const exchange = `x${text(4)}`
    const routingKey = round % 25 === 0 ? '.'.repeat(90 + round / 25) : text(8)
    const topic = topics.named(`$tenant/north/${topicOfRoute(exchange, routingKey)}`)
    expect(routeOf({ topic, origin: noOrigin })).toEqual({ exchange, routingKey })
    expect(decodeName(encodeName(routingKey))).toBe(routingKey)
    expect(() => topics.named(`$tenant/north/${topicOfRoute('amq.topic', routingKey)}`)).not.toThrow()
    const filter = `$amqp/${encodeName(exchange)}/${levelOfWord(routingKey.split('.')[0]!, exchange)}/#`
    expect(topicMatches(filter, topic.shown)).toBe(routingKey !== '')
  }
})

test('a message for a stream has the default exchange, and one for an alternate exchange its first one', () => {
  const topics = new TopicTable()
  expect(routeOf({ topic: topics.named('$stream/a~40b'), origin: noOrigin })).toEqual({
    exchange: '',
    routingKey: 'a@b',
  })
  const origin = withAmqp(noOrigin, { firstExchange: 'first' })
  expect(routeOf({ topic: topics.named('$amqp/other/a/b'), origin })).toEqual({ exchange: 'first', routingKey: 'a.b' })
})
