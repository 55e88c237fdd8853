import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseFilter, TopicTable } from '../../src/base/message/topic.ts'
import { SubscriptionTree } from '../../src/routing/tree.ts'
import { filters, naiveMatches, topicNames } from './naive.ts'

/** Each filter has its own subscriber, so a match shows which filters it has found, and how often. */
function subscriptions() {
  const subscriberOf = (filter: string) => ({ filter, online: true, freeSlots: 1, mayReceive: () => true })
  const tree = new SubscriptionTree<ReturnType<typeof subscriberOf>>()
  const held = new Map<string, ReturnType<typeof subscriberOf>>()
  const toggle = (filter: string) => {
    const subscriber = held.get(filter) ?? subscriberOf(filter)
    if (held.delete(filter)) return tree.unsubscribe(subscriber, parseFilter(filter))
    held.set(filter, subscriber)
    const grant = { qos: 0, noLocal: false, retainAsPublished: false, subscriptionId: 1 } as const
    return tree.subscribe(subscriber, parseFilter(filter), grant)
  }
  const search = (name: string, betweenSteps = () => {}) => {
    const topic = new TopicTable().named(name)
    let steps = 1
    for (const step = tree.matchInSteps(topic); !step(); steps++) betweenSteps()
    const isCached = !tree.mayBeSlow(topic)
    const found = tree.match(topic).deliveries.flatMap((one) => one.subscriptionIds!.map(() => one.subscriber.filter))
    expect(found.sort()).toEqual([...held.keys()].filter((filter) => naiveMatches(filter, name)).sort())
    return { steps, isCached }
  }
  return { toggle, search }
}

test('finds the same filters as a linear search', async () => {
  await fc.assert(
    fc.property(fc.array(filters), topicNames, (all, name) => {
      const { toggle, search } = subscriptions()
      all.forEach(toggle)
      search(name)
    }),
    { numRuns: 300 },
  )
})

const prefixes = Array.from({ length: 4096 }, (_, bits) =>
  Array.from({ length: 12 }, (_, at) => ((bits >> at) & 1 ? '+/' : 'a/')).join(''),
)
const name = `${'a/'.repeat(12)}end`

test.each([3, 7, 50])('continues after its branch was removed, when one of %d filters matches', (period) => {
  const { toggle, search } = subscriptions()
  const others = prefixes.map((prefix) => `${prefix}+/other`)
  others.forEach(toggle)
  prefixes.forEach((prefix, at) => at % period === 0 && toggle(prefix + ['#', '+', 'end', 'end/#'][(at / period) % 4]))
  const { steps, isCached } = search(name, () => others.slice(1).forEach(toggle))
  expect(steps).toBeGreaterThan(1)
  expect(isCached).toBe(true)
})

test('discards its result when a matching filter is added in a branch that it has left', () => {
  const { toggle, search } = subscriptions()
  for (const prefix of prefixes) toggle(`${prefix}end`)
  expect(search(name, () => void toggle('+/#')).isCached).toBe(false)
})
