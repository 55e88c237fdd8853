import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseFilter, type Topic, TopicTable } from '../../src/base/message/topic.ts'
import type { Delivery, Grant, Subscriber } from '../../src/routing/delivery.ts'
import { SubscriberTable } from '../../src/routing/subscriber-table.ts'
import { SubscriptionTree } from '../../src/routing/tree.ts'
import { filters, naiveMatches, topicNames } from './naive.ts'
import { caseCount } from '../support/size.ts'

interface Session extends Subscriber {
  readonly name: string
}
const mayReceive = (): boolean => true
// Most filters have a level "a" or "b", so these client IDs make them `OwnFilters`. Two subscribers can have one ID.
const sessions: Session[] = [undefined, 'a', 'a', 'b'].map((clientId, at) => ({
  name: `s${at}`,
  online: true,
  freeSlots: 1,
  mayReceive,
  ...(clientId && { clientId, subscriberNumber: 0 }),
}))
const plain: Grant = { qos: 0, noLocal: false, retainAsPublished: false, subscriptionId: 0 }

/** The contents of a delivery, in an order that does not depend on the tree. */
function told(delivery: Delivery<Session> | undefined): object | undefined {
  if (delivery === undefined) return undefined
  const { subscriber, qos, retainAsPublished, subscriptionIds } = delivery
  return {
    to: subscriber.name,
    qos,
    retainAsPublished,
    ids: subscriptionIds && [...subscriptionIds].sort((a, b) => a - b),
  }
}

/** Subscriptions in a list that is searched linearly. */
class Naive {
  readonly held = new Map<
    string,
    { session: Session; text: string; filter: string; group: string | undefined; grant: Grant }
  >()

  subscribe(session: Session, text: string, grant: Grant): boolean {
    const key = `${session.name} ${text}`
    const replaced = this.held.has(key)
    this.held.set(key, { session, text, ...split(text), grant })
    return replaced
  }

  unsubscribe(session: Session, text: string): boolean {
    return this.held.delete(`${session.name} ${text}`)
  }

  deliveries(topic: string): object[] {
    return sessions.flatMap((session) => {
      const all = [...this.held.values()].filter(
        (held) => held.session === session && held.group === undefined && naiveMatches(held.filter, topic),
      )
      const own = all.filter(({ grant }) => !grant.noLocal)
      return all.length === 0
        ? []
        : [{ all: merge(session, all), own: own.length === 0 ? undefined : merge(session, own) }]
    })
  }

  groups(topic: string): string[] {
    const matching = [...this.held.values()].filter(
      ({ group, filter }) => group !== undefined && naiveMatches(filter, topic),
    )
    return matching.map(({ session, text }) => `${text} ${session.name}`).sort()
  }
}

function split(text: string): { filter: string; group: string | undefined } {
  const [share, group, ...filter] = text.split('/')
  return share === '$share' ? { filter: filter.join('/'), group } : { filter: text, group: undefined }
}

function merge(session: Session, held: readonly { grant: Grant }[]): object {
  const ids = [...new Set(held.map(({ grant }) => grant.subscriptionId))].filter((id) => id > 0)
  return {
    to: session.name,
    qos: Math.max(...held.map(({ grant }) => grant.qos)),
    retainAsPublished: held.some(({ grant }) => grant.retainAsPublished),
    ids: ids.length === 0 ? undefined : ids.sort((a, b) => a - b),
  }
}

const grants: fc.Arbitrary<Grant> = fc.record({
  qos: fc.constantFrom(0, 1, 2),
  noLocal: fc.boolean(),
  retainAsPublished: fc.boolean(),
  subscriptionId: fc.constantFrom(0, 0, 1, 2, 268_435_455),
})
const anySession = fc.constantFrom(...sessions)
const text = fc.oneof(
  { weight: 4, arbitrary: filters },
  fc.tuple(fc.constantFrom('g', 'h', 'a'), filters).map(([group, filter]) => `$share/${group}/${filter}`),
)
const step = fc.oneof(
  fc.record({ do: fc.constant('subscribe' as const), session: anySession, text, grant: grants }),
  fc.record({ do: fc.constant('unsubscribe' as const), session: anySession, text }),
  // Choose an existing subscription, so that most unsubscribes have an effect.
  fc.record({ do: fc.constant('drop' as const), which: fc.nat(30) }),
  fc.record({ do: fc.constant('match' as const), topic: topicNames }),
)

test('any sequence of subscribe, unsubscribe and match agrees with a list of subscriptions', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const table = new TopicTable()
      const interests = new Set<string>()
      const tree = new SubscriptionTree<Session>({
        onChange: ({ name: session }, { filter, group }, present) => {
          const name = `${session} ${group === undefined ? filter : `$share/${group}/${filter}`}`
          // Called once for each change.
          expect(interests.has(name)).toBe(!present)
          if (present) interests.add(name)
          else interests.delete(name)
        },
      })
      // A topic object can cache the routes of two trees.
      const otherTree = new SubscriptionTree<Session>()
      const naive = new Naive()
      const seen = new Set<Topic>()
      const check = (topic: Topic) => {
        const { deliveries, groups } = tree.match(topic)
        const got = deliveries.map((delivery) => ({ all: told(delivery), own: told(delivery.own) }))
        const expected = naive.deliveries(topic.name)
        // `assert`, because `expect` would take most of the time.
        assert.equal(got.length, expected.length)
        if (expected.length > 0) expect(got).toEqual(expect.arrayContaining(expected))
        for (const delivery of deliveries) assert.equal(delivery.own?.own, delivery.own)
        const members = groups.flatMap((group) =>
          sessions
            .filter((session) => naive.held.has(`${session.name} $share/${group.group}/${group.filter}`))
            .map((session) => `$share/${group.group}/${group.filter} ${session.name}`),
        )
        assert.deepEqual(members.sort(), naive.groups(topic.name))
        for (const group of groups) expect(sessions).toContain(group.pick(topic)?.subscriber)
        const other = otherTree.match(topic)
        assert.deepEqual(
          other.deliveries.map((delivery) => ({ all: told(delivery), own: told(delivery.own) })),
          got,
        )
        assert.deepEqual(
          other.groups.map(({ name }) => name),
          groups.map(({ name }) => name),
        )
      }
      const remove = (session: Session, text: string) => {
        otherTree.unsubscribe(session, parseFilter(text))
        expect(tree.unsubscribe(session, parseFilter(text))).toBe(naive.unsubscribe(session, text))
      }
      for (const step of steps) {
        if (step.do === 'subscribe') {
          otherTree.subscribe(step.session, parseFilter(step.text), step.grant)
          expect(tree.subscribe(step.session, parseFilter(step.text), step.grant)).toBe(
            naive.subscribe(step.session, step.text, step.grant),
          )
        } else if (step.do === 'unsubscribe') remove(step.session, step.text)
        else if (step.do === 'drop') {
          const held = [...naive.held.values()][step.which]
          if (held) remove(held.session, held.text)
        } else seen.add(table.named(step.topic))
        // Check all topics after each change, to detect cached routes that are outdated.
        for (const topic of seen) check(topic)
        expect(tree.size).toBe(naive.held.size)
        expect([...interests].sort()).toEqual([...naive.held.keys()].sort())
      }
      for (const { session, text } of [...naive.held.values()]) remove(session, text)
      expect([tree.size, tree.nodes, tree.levels, interests.size]).toEqual([0, 0, 0, 0])
    }),
    { numRuns: caseCount(15, 250) },
  )
})

test('a cached match is the same object until a subscription that touches it changes', () => {
  const tree = new SubscriptionTree<Session>()
  const [one, two] = sessions as [Session, Session]
  const topic = new TopicTable().named('site/1/temp')
  tree.subscribe(one, parseFilter('site/+/temp'), plain)
  const { deliveries } = tree.match(topic)
  tree.subscribe(two, parseFilter('site/+/level'), plain)
  tree.subscribe(one, parseFilter('site/+/temp'), { ...plain })
  expect(tree.match(topic).deliveries).toBe(deliveries)
  tree.subscribe(two, parseFilter('site/1/#'), plain)
  expect(new Set(tree.match(topic).deliveries.map(({ subscriber }) => subscriber))).toEqual(new Set([one, two]))
  expect(deliveries.length, 'an array that was handed out').toBe(1)
  tree.subscribe(two, parseFilter('site/1/#'), { ...plain, qos: 2 })
  expect(tree.match(topic).deliveries.find(({ subscriber }) => subscriber === two)?.qos).toBe(2)
})

test('subscriptions to other topics do not remove cached matches', () => {
  const tree = new SubscriptionTree<Session>()
  const [one, two] = sessions as [Session, Session]
  const table = new TopicTable()
  for (let i = 0; i < 100; i++) tree.subscribe(one, parseFilter(`site/+/device/${i}/#`), plain)
  const hot = Array.from({ length: 100 }, (_, i) => table.named(`site/7/device/${i}/temp`))
  const before = hot.map((topic) => tree.match(topic).deliveries)
  for (let i = 100; i < 400; i++) {
    tree.subscribe(two, parseFilter(`site/+/device/${i}/#`), plain)
    tree.subscribe(two, parseFilter(`site/7/device/${i}/temp`), plain)
  }
  const kept = hot.filter((topic, i) => tree.match(topic).deliveries === before[i]).length
  expect(kept).toBeGreaterThan(95)
})

test('two trees may share a topic, and a topic may move to another tree', () => {
  const [one, two] = sessions as [Session, Session]
  const topic = new TopicTable().named('a')
  const trees = [new SubscriptionTree<Session>(), new SubscriptionTree<Session>()] as const
  trees[0].subscribe(one, parseFilter('a'), plain)
  trees[1].subscribe(two, parseFilter('a'), plain)
  for (let round = 0; round < 3; round++) {
    expect(trees[0].match(topic).deliveries[0]?.subscriber).toBe(one)
    expect(trees[1].match(topic).deliveries[0]?.subscriber).toBe(two)
  }
})

test('a thousand overlapping filters of one session give one delivery', () => {
  const tree = new SubscriptionTree<Session>()
  const [one] = sessions as [Session]
  for (let bits = 0; bits < 1024; bits++) {
    const filter = Array.from({ length: 10 }, (_, i) => (bits & (1 << i) ? '+' : 'a')).join('/')
    tree.subscribe(one, parseFilter(filter), { ...plain, subscriptionId: bits + 1 })
  }
  const { deliveries } = tree.match(new TopicTable().named('a/a/a/a/a/a/a/a/a/a'))
  expect(deliveries.length).toBe(1)
  expect(deliveries[0]?.subscriptionIds?.length).toBe(1024)
})

test(
  'matches with very many subscribers are removed from the cache, oldest first, and computed again',
  { tags: 'slow' },
  () => {
    const tree = new SubscriptionTree<Session>()
    const manySubscribers = Array.from({ length: 20_000 }, (_, i) => ({
      name: `c${i}`,
      online: true,
      freeSlots: 1,
      mayReceive,
    }))
    for (const session of manySubscribers) tree.subscribe(session, parseFilter('#'), plain)
    const table = new TopicTable()
    const topics = Array.from({ length: 60 }, (_, i) => table.named(`t/${i}`))
    const routes = topics.map((topic) => tree.match(topic))
    const held = routes.reduce((sum, route) => sum + route.deliveries.length, 0)
    expect(held).toBe(1_000_000)
    for (const topic of topics) expect(tree.match(topic).deliveries.length).toBe(20_000)
  },
)

test('tables grow, shrink and reuse their space', { tags: 'slow' }, () => {
  const tree = new SubscriptionTree<Session>()
  const [one] = sessions as [Session]
  const table = new TopicTable()
  for (let round = 0; round < 2; round++) {
    for (let i = 0; i < 20_000; i++) tree.subscribe(one, parseFilter(`device-number-${i}/${i % 7}`), plain)
    for (let i = 0; i < 20_000; i += 97)
      expect(tree.match(table.named(`device-number-${i}/${i % 7}`)).deliveries.length).toBe(1)
    expect(tree.nodes).toBe(40_000)
    for (let i = 0; i < 20_000; i++)
      expect(tree.unsubscribe(one, parseFilter(`device-number-${i}/${i % 7}`))).toBe(true)
    expect(tree.nodes).toBe(0)
    expect(tree.bytes).toBeLessThan(200_000)
  }
})

test.each([{}, { subscriberNumber: 0 }])(
  'a subscriber with %j has a number in each table until its last subscription ends',
  (field) => {
    const tables = [new SubscriberTable<Session>(), new SubscriberTable<Session>()]
    const [one, two, three] = sessions.map((session) => ({ ...session, ...field })) as [Session, Session, Session]
    tables[1]!.addSubscription(three)
    expect(tables.map((table) => table.addSubscription(one))).toEqual([1, 2])
    expect(tables[0]!.find(three)).toBe(0)
    for (const [at, table] of tables.entries()) {
      const number = at + 1
      expect(table.addSubscription(one)).toBe(number)
      expect(table.slot(number).subscriber).toBe(one)
      table.retire(number)
      table.removeSubscription(number)
      expect(table.find(one)).toBe(number)
      table.removeSubscription(number)
      expect([table.find(one), table.get(number)]).toEqual([0, undefined])
      expect([table.addSubscription(two), table.isRetired(number)]).toEqual([number, false])
    }
    expect(one).toEqual({ ...sessions[0], ...field })
  },
)

test('levels with few and with many children agree with a set of filters', async () => {
  const names = ['a', 'b', '0'].flatMap((parent) => Array.from({ length: 14 }, (_, child) => `${parent}/${child}`))
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...names), { minLength: 150, maxLength: 150 }), (toggled) => {
      const tree = new SubscriptionTree<Session>()
      const table = new TopicTable()
      const held = new Set<string>()
      const toggle = (name: string): void => {
        if (held.delete(name)) assert(tree.unsubscribe(sessions[0]!, parseFilter(name)))
        else {
          held.add(name)
          assert(!tree.subscribe(sessions[0]!, parseFilter(name), plain))
        }
        assert.equal(tree.match(table.named(name)).deliveries.length, held.has(name) ? 1 : 0)
      }
      toggled.forEach(toggle)
      held.forEach(toggle)
      expect([tree.nodes, tree.levels]).toEqual([0, 0])
    }),
  )
})

test('the tables take under 200 bytes for a device with three filters of its own', () => {
  const tree = new SubscriptionTree<Session>()
  const devices = 10_000
  for (let at = 0; at < devices; at++) {
    const device = { ...sessions[0]!, subscriberNumber: 0 }
    for (const end of ['set', 'config', 'update/#']) tree.subscribe(device, parseFilter(`d/${1e14 + at}/${end}`), plain)
  }
  expect(tree.bytes / devices).toBeLessThan(200)
})

test('matching a topic does not visit every combination of "+"', () => {
  const levels = 12
  const pace = { steps: 0 }
  const tree = new SubscriptionTree<Session>({ pace })
  const subscribe = (filter: string) => tree.subscribe(sessions[0]!, parseFilter(filter), plain)
  const match = (topic: string) => {
    const before = pace.steps
    const { length } = tree.match(new TopicTable().named(topic)).deliveries
    return { deliveries: length, steps: before - pace.steps }
  }
  for (let number = 0; number < 2 ** levels; number++)
    subscribe(Array.from({ length: levels }, (_, at) => ((number >> at) & 1 ? '+' : 'a')).join('/') + '/end')
  const begin = 'a/'.repeat(levels)
  expect(match(`${begin}end`)).toEqual({ deliveries: 1, steps: (2 ** (levels + 1) - 1) >> 6 })
  expect(match(`${begin}other`)).toEqual({ deliveries: 0, steps: 0 })
  // Filters have this level, but at other positions.
  expect(match(`${begin}a`)).toEqual({ deliveries: 0, steps: 0 })
  subscribe('a/a/#')
  expect(match(`${begin}other`)).toEqual({ deliveries: 1, steps: 0 })
})
