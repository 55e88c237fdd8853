import { expect, test } from 'vitest'
import { TopicActivity } from '../../src/services/monitoring/topic-activity.ts'

test('counts topics above the limit in their parents, and ends when nobody reads', () => {
  const activity = new TopicActivity()
  activity.watch(0)
  for (let at = 0; at < 21_000; at++) activity.count(`a/${at}`, 1)
  activity.tick(2000)
  expect(activity.ordered.find('a')).toMatchObject({ messages: 21_000, rate: 10_500 })
  expect([activity.ordered.size, activity.incomplete]).toEqual([20_000, true])
  activity.tick(4000)
  expect(activity.ordered.find('a/1')).toMatchObject({ messages: 1, rate: 0 })
  activity.tick(60_000)
  expect([activity.ordered.size, activity.active]).toEqual([0, false])
})
