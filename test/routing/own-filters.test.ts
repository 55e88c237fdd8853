import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseFilter, TopicTable } from '../../src/base/message/topic.ts'
import type { Grant, Subscriber } from '../../src/routing/delivery.ts'
import { SubscriptionTree } from '../../src/routing/tree.ts'
import { caseCount } from '../support/size.ts'
import { naiveMatches } from './naive.ts'

const grant = (qos: 0 | 1 | 2 = 1, subscriptionId = 0): Grant => ({
  qos,
  noLocal: false,
  retainAsPublished: false,
  subscriptionId,
})

function device(clientId: string): Subscriber {
  return { clientId, subscriberNumber: 0, online: false, freeSlots: 1, mayReceive: () => true }
}

function setUp() {
  const tree = new SubscriptionTree<Subscriber>()
  const table = new TopicTable()
  const recipients = (topic: string) =>
    tree.match(table.named(topic)).deliveries.map(({ subscriber, qos }) => `${subscriber.clientId} ${qos}`)
  return { tree, table, recipients }
}

test.each([
  ['m', 'm', true],
  ['m', 'd/m/set', true],
  ['m', '/m//', true],
  ['m', 'd/mm/m/#', true],
  ['m', 'd/mm', false],
  ['m', '+/m', false],
  ['m', 'd.e/m', false],
  ['m', '$tenant/m/#', false],
  ['m', `m/${'x'.repeat(300)}`, false],
  ['a/b', 'd/a/b', false],
  ['#', 'd/#', false],
  ['+', 'd/+', false],
  ['ü', 'd/ü', false],
  ['', 'd//x', false],
])('the filter of client "%s" for %s needs no node: %s', (id, filter, isOwn) => {
  const { tree } = setUp()
  const subscriber = device(id)
  tree.subscribe(subscriber, parseFilter(filter), grant())
  expect(tree.nodes === 0).toBe(isOwn)
  expect([tree.unsubscribe(subscriber, parseFilter(filter)), tree.size, subscriber.subscriberNumber]).toEqual([
    true,
    0,
    0,
  ])
})

test('a filter that went to the trie stays one subscription when a pattern becomes free', () => {
  const { tree, recipients } = setUp()
  const [first, second] = [device('first'), device('second')]
  for (let at = 0; at < 32; at++) tree.subscribe(first, parseFilter(`first/${at}`), grant())
  expect([tree.nodes, recipients('first/31')]).toEqual([0, ['first 1']])
  tree.subscribe(second, parseFilter('second/x'), grant())
  expect(tree.nodes).toBe(2)
  tree.unsubscribe(first, parseFilter('first/31'))
  expect(tree.subscribe(second, parseFilter('second/x'), grant(2))).toBe(true)
  expect([tree.size, recipients('first/31'), recipients('second/x')]).toEqual([32, [], ['second 2']])
  tree.unsubscribe(second, parseFilter('second/x'))
  expect(recipients('second/x')).toEqual([])
})

test('a subscription keeps the cached matches of other devices', () => {
  const { tree, table } = setUp()
  tree.subscribe(device('m1'), parseFilter('d/m1/set'), grant())
  const { deliveries } = tree.match(table.named('d/m1/set'))
  tree.subscribe(device('m2'), parseFilter('d/m2/set'), grant())
  expect(tree.match(table.named('d/m1/set')).deliveries).toBe(deliveries)
})

test('a retired subscriber gets nothing, and its successor with the same client ID does', () => {
  const { tree, recipients } = setUp()
  const [old, next] = [device('m'), device('m')]
  tree.subscribe(old, parseFilter('d/m'), grant(0))
  tree.retire(old)
  tree.subscribe(next, parseFilter('d/m'), grant(2))
  expect(recipients('d/m')).toEqual(['m 2'])
})

const ids = ['m', 'mm', 'n', 'd']
const level = fc.constantFrom(...ids, 'set', 'se', '', 'x.y')
const names = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map((levels) => levels.join('/'))
  .filter((name) => name !== '')
const change = fc.record({
  who: fc.nat(ids.length - 1),
  filter: fc.tuple(names, fc.constantFrom('', '', '/#', '/+')).map((parts) => parts.join('')),
  granted: fc.option(fc.constantFrom(grant(0), grant(1), grant(1), grant(2, 7)), { nil: undefined, freq: 8 }),
})

test('with more patterns than bits, new topics and searches in steps agree with a list of subscriptions', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(change, fc.array(names)), { maxLength: 150, size: 'max' }), (steps) => {
      const tree = new SubscriptionTree<Subscriber>()
      const devices = ids.map(device)
      const held = ids.map(() => new Map<string, Grant>())
      for (const [{ who, filter, granted }, topics] of steps) {
        const own = held[who]!
        const [some = filter] = own.keys()
        if (granted === undefined) expect(tree.unsubscribe(devices[who]!, parseFilter(some))).toBe(own.delete(some))
        else {
          expect(tree.subscribe(devices[who]!, parseFilter(filter), granted)).toBe(own.has(filter))
          own.set(filter, granted)
        }
        // A new table has no cached match, so each topic can take the shortcut for one that begins like the last.
        const table = new TopicTable()
        for (const [at, name] of [filter.replace(/[#+]/, 'set'), ...topics].entries()) {
          const topic = table.named(name)
          if (at % 3 === 2) for (const step = tree.matchInSteps(topic); !step(););
          const found = tree.match(topic).deliveries.map(({ subscriber, qos }) => `${subscriber.clientId} ${qos}`)
          const expected = held.flatMap((grants, index) => {
            const levels = [...grants].filter(([text]) => naiveMatches(text, name)).map(([, { qos }]) => qos)
            return levels.length === 0 ? [] : [`${ids[index]} ${Math.max(...levels)}`]
          })
          expect(found.sort().join()).toBe(expected.sort().join())
        }
      }
    }),
    { numRuns: caseCount(10, 200) },
  )
})
