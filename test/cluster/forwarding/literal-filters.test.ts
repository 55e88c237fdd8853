import { expect, test } from 'vitest'
import { flatFilterOf } from '../../../src/base/message/amqp/dotted-levels.ts'
import { parseFilter, type Topic, TopicTable } from '../../../src/base/message/topic.ts'
import { KeyedHash } from '../../../src/base/util/keyed-hash.ts'
import type { RemoteNode } from '../../../src/cluster/forwarding/full-subscriptions.ts'
import { isLiteral } from '../../../src/cluster/forwarding/literal-filters.ts'
import { NodeDelivery, RemoteSubscriptions } from '../../../src/cluster/forwarding/subscriptions.ts'
import { filterKey } from '../../../src/cluster/gossip/keys.ts'
import type { Match } from '../../../src/routing/delivery.ts'
import { SubscriptionTree } from '../../../src/routing/tree.ts'
import { NodeRows } from '../../../src/store/tables/node-rows.ts'
import { Column } from '../../../src/store/tables/packed-keys.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'
import { WeakHash } from '../../support/weak-hash.ts'

interface Peer extends RemoteNode {
  readonly name: string
}

const peers = ['a', 'b', 'c'].map((name): Peer => ({
  name,
  reachable: true,
  online: true,
  freeSlots: 1,
  mayReceive: () => true,
}))
const peer = peers[0]!

function setUp(hash = new KeyedHash('cluster')) {
  const rows = new NodeRows()
  rows.useHash(hash)
  const subscriptions = new RemoteSubscriptions<Peer>([1, 2], ({ name }) => rows.keysOf(name), hash)
  return { rows, subscriptions, topics: new TopicTable() }
}

function shown({ deliveries, groups }: Match<Peer, NodeDelivery<Peer>>): string {
  const texts = deliveries.map(({ subscriber, recipients, isPersistent, hasAwaiting, hasOthers }) =>
    [subscriber.name, recipients, isPersistent, hasAwaiting, hasOthers].join(),
  )
  return [...texts, ...groups.map(({ name }) => name)].sort().join(' ')
}

for (const [filter, expected] of [
  ['d/7/set', true],
  ['d/7/update/#', true],
  ['$aws/things/7/shadow/#', true],
  ['$tenant/acme/d/#', true],
  ['$tenant/acme/#', false],
  ['#', false],
  ['d/7/+', false],
  ['v1.0/7', false],
  ['d/ü', false],
] as const)
  test(`the filter ${filter} is in the ${expected ? 'table' : 'tree'}`, () => {
    expect(isLiteral(parseFilter(filter))).toBe(expected)
  })

searchSeeds('finds the same nodes as one tree of all filters, even if hashes collide', [4, 200], (seed) => {
  const random = new SimulationRandom(seed)
  const { rows, subscriptions, topics } = setUp(seed % 2 === 0 ? new KeyedHash('a') : new WeakHash('a'))
  const model = new SubscriptionTree({ newDelivery: (node: Peer) => new NodeDelivery(node) })
  // The long levels make filters on both sides of the length limit.
  const levels = ['a', 'a', 'b', 'axb', 'ayb', '', '$x', 'ü', 'a.b', 'x'.repeat(252), 'x'.repeat(254)]
  const nameOf = (words: readonly string[]): string => {
    const name = Array.from({ length: 1 + random.below(3) }, () => random.pick(words)).join('/') || '/'
    return random.chance(0.2) ? `$tenant/t/${name}` : name
  }
  const filters = Array.from({ length: 400 }, () => nameOf([...levels, '+']) + random.pick(['', '/#']))
  filters.push('#', '/#', '$tenant/#', '$tenant/t/#', flatFilterOf('a/b')!, flatFilterOf('a/b/#')!)
  const check = (topic: Topic): void => {
    const [found, expected] = [shown(subscriptions.match(topic)), shown(model.match(topic))]
    if (found !== expected) expect(found, topic.name).toBe(expected)
    expect(new Set(subscriptions.spellingsOf(topic))).toEqual(new Set(model.spellingsOf(topic)))
  }
  for (const removals of [0.9, 0.3, 0.7]) {
    for (let left = 1500; left > 0; left--) {
      const [node, filter] = [random.pick(peers), random.pick(filters)]
      const value = random.chance(removals) ? 0 : random.pick([1, 3, 7, 15, 19, 3 + 16 * 200])
      const matching = topics.named(filter.replace(/\/?#$/, '').replaceAll('+', 'a') || 'a')
      // The change must outdate a match that is current.
      check(matching)
      // The other columns change before or after the route, or not at all.
      for (const column of [Column.current, Column.stored])
        if (random.chance(0.7)) rows.keysOf(node.name).set(filterKey(filter), column, random.pick([value, 0, 3]))
      if (random.chance(0.1)) {
        const parsed = parseFilter(`$share/g/${filter}`)
        subscriptions.changed(node, `gg/${filter}`, value)
        if (value === 0) model.unsubscribe(node, parsed)
        else model.subscribe(node, parsed, { qos: 1, noLocal: false, retainAsPublished: false, subscriptionId: 0 })
      } else if (random.chance(0.9)) {
        subscriptions.changed(node, filterKey(filter), value)
        if (value === 0) model.unsubscribe(node, parseFilter(filter))
        else model.subscribePacked(node, parseFilter(filter), value)
      }
      check(topics.named(nameOf(levels)))
      check(matching)
    }
    subscriptions.checkInvariants()
  }
})

test('a route that outlasts the table of an evicted node keeps its key', () => {
  const { rows, subscriptions, topics } = setUp()
  const nodesOf = () => subscriptions.match(topics.named('d/7/set')).deliveries.map(({ subscriber }) => subscriber)
  subscriptions.changed(peer, 'fd/7/set', 3)
  rows.release(peer.name)
  subscriptions.checkInvariants()
  expect(nodesOf()).toEqual([peer])
  subscriptions.changed(peer, 'fd/7/set', 0)
  rows.release(peer.name)
  subscriptions.changed(peer, 'fd/7/set', 0)
  expect([nodesOf(), rows.byNode.size]).toEqual([[], 0])
})

test('the routes of devices take only an index beyond the table of their node', () => {
  const { rows, subscriptions } = setUp()
  const keys = Array.from({ length: 2000 }, (_, id) => [`fd/${id}/set`, `fd/${id}/update/#`]).flat()
  for (const key of keys) rows.keysOf(peer.name).set(key, Column.current, 3)
  const [tables, before] = [rows.bytes, subscriptions.bytes]
  for (const key of keys) subscriptions.changed(peer, key, 3)
  expect(rows.bytes).toBe(tables)
  expect((subscriptions.bytes - before) / keys.length).toBeGreaterThan(8)
  expect((subscriptions.bytes - before) / keys.length).toBeLessThan(22)
})
