import { expect, test } from 'vitest'
import { Message } from '../../../src/base/message/message.ts'
import { Topic } from '../../../src/base/message/topic.ts'
import { TopicActivity } from '../../../src/clients/monitoring/topic-activity.ts'

function start(memoryBytes = Infinity) {
  const activity = new TopicActivity({ wall: () => 0 })
  activity.fitInto(memoryBytes)
  activity.watch(0)
  const publish = (name: string, payload = Buffer.from('1'), clientId = 'c') =>
    activity.record(
      new Message(new Topic(name, Buffer.from(name)), 0, false, payload, 0, payload.length, undefined, Infinity, {
        clientId,
      }),
    )
  return { activity, publish, rate: (name: string) => activity.rateOf(activity.ordered.find(name)!) }
}

test('counts topics above the limit in their parents, and ends when nobody reads', () => {
  const { activity, publish, rate } = start(2 ** 22)
  for (let at = 0; at < 2000; at++) publish(`a/${at}`)
  activity.tick(2000)
  expect(activity.ordered.find('a')).toMatchObject({ messages: 2000, latest: undefined })
  expect(activity.ordered.size).toBeLessThan(1300)
  publish('a/2')
  expect([rate('a'), rate('a/1'), activity.incomplete]).toEqual([1000, 0.5, true])
  activity.tick(4000)
  expect([rate('a'), rate('a/1')]).toEqual([0.5, 0])
  activity.tick(60_000)
  expect([activity.ordered.size, activity.active]).toEqual([0, false])
})

test('values are shortened and then left out, so that they stay within their share of the memory', () => {
  const { activity, publish } = start(2 ** 22)
  for (let at = 0; at < 1000; at++) publish('0', Buffer.alloc(5000))
  expect(activity.valuesLeftOut).toBe(false)
  for (let at = 0; at < 500; at++) publish(`${at}`, Buffer.alloc(5000))
  const lengths = Array.from(activity.ordered.all(), ({ latest }) => latest!.start?.length ?? 0)
  expect(new Set(lengths)).toEqual(new Set([4096, 256, 0]))
  expect(lengths.reduce((a, b) => a + b)).toBeLessThanOrEqual(2 ** 22 / 32)
  expect(activity.valuesLeftOut).toBe(true)
})

test('a followed topic keeps copies of a limited number of values, bytes and publishers', () => {
  const { activity, publish } = start()
  const chunk = Buffer.from('first')
  publish('a', chunk)
  chunk.fill(0)
  const followed = activity.follow('a', 0)
  expect(followed.values).toMatchObject([{ start: 'first' }])
  for (let at = 0; at < 200; at++) publish('a', chunk, `client-${at}`)
  expect([followed.messages, followed.values.length, followed.publishers.size]).toEqual([201, 100, 25])
  for (let at = 0; at < 10; at++) publish('a', Buffer.alloc(100_000))
  expect(followed.values.map(({ start }) => start!.length)).toEqual([65_536, 65_536, 65_536])
  for (let at = 0; at < 32; at++) activity.follow(`other/${at}`, 0)
  expect(activity.follow('a', 0).messages).toBe(1)
})
