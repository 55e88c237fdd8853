import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Topic, TopicTable } from '../../src/base/message/topic.ts'
import { FilterIndex } from '../../src/routing/filter-index.ts'
import { filters, naiveMatches, topicNames } from './naive.ts'

/** Without filters, a change deletes its key. */
const changes = fc.array(fc.tuple(fc.nat(5), fc.option(fc.array(filters, { maxLength: 4 }))), { maxLength: 30 })

test('after each change, cached and new topics find the values of a naive map, once and in its order', async () => {
  await fc.assert(
    fc.property(changes, fc.array(topicNames, { minLength: 1, maxLength: 8 }), (steps, names) => {
      const topics = new TopicTable()
      const index = new FilterIndex<number, number>()
      const model = new Map<number, { value: number; own: string[] }>()
      for (const [value, [key, own]] of steps.entries()) {
        if (own === null) {
          index.delete(key)
          model.delete(key)
        } else {
          index.set(key, value, own)
          model.set(key, { value, own })
        }
        const found = (topic: Topic): number[] => index.matching(topic).map((one) => one.value)
        const expected = names.map((name) =>
          [...model.values()].filter((one) => one.own.some((it) => naiveMatches(it, name))).map((one) => one.value),
        )
        expect(names.map((name) => found(topics.named(name)))).toEqual(expected)
        expect(names.map((name) => found(new Topic(name, Buffer.from(name))))).toEqual(expected)
        expect([[...index.keys()], index.get(key)]).toEqual([[...model.keys()], model.get(key)?.value])
      }
    }),
    { numRuns: 150 },
  )
})
