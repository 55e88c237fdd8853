import { expect, test, vi } from 'vitest'
import { explainDelivery } from '../../src/admin/messages/why.ts'
import { adminServices } from '../../src/admin/services.ts'
import { SessionAdmin } from '../../src/admin/sessions/sessions.ts'
import { SubscriptionAdmin } from '../../src/admin/sessions/subscriptions.ts'
import type { SortKey } from '../../src/admin/api/pages.ts'
import { finish } from '../../src/base/util/steps.ts'
import { godwit } from '../cli/godwit.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { RawClient } from '../support/raw.ts'
import { adminNode } from './node.ts'

const replies = (count: number): string[] => Array.from({ length: count }, (_, at) => `reply/${at}`)

/** The session `large` has these subscriptions. */
function start(filters: readonly string[]) {
  const server = new InProcessBroker()
  const { broker } = server
  const client = server.client('large', { clean: false }, 4)
  for (let at = 0; at < filters.length; at += 500) {
    const subscriptions = filters.slice(at, at + 500).map((topic) => ({ topic, qos: 1 as const }))
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions })
  }
  const services = adminServices(broker)
  const sessions = new SessionAdmin(services, 'a')
  return { server, broker, client, sessions, subscriptions: new SubscriptionAdmin(services, 'a', sessions.index) }
}

test.for([
  ['the controller of a home', replies(5000), 5000],
  ['many filters', replies(10_100), 10_000],
  ['long filters', replies(40).map((filter) => filter.padEnd(2 ** 15, 'x')), 32],
] as const)('the details of a session with %s', { tags: ['slow'] }, ([, filters, shown]) => {
  const details = start(filters).sessions.details({ id: 'large' })
  expect(details.filters.map(({ filter }) => filter)).toEqual(filters.slice(0, shown))
  expect([details.subscriptions, details.omitted?.filters ?? 0]).toEqual([filters.length, filters.length - shown])
})

test.for([undefined, 'reply/1', 'none'])(
  'the pages of a large session are complete, with filter %s',
  async (filter) => {
    const { server, subscriptions } = start(replies(700))
    for (const id of ['a', 'z']) server.client(id).subscribe('reply/1', 0)
    const all = ['a reply/1', ...replies(700).map((each) => `large ${each}`), 'z reply/1']
    const expected = all.filter((line) => line.includes(` ${filter ?? ''}`)).sort()
    const found: string[] = []
    for (let cursor: SortKey | undefined, isFirst = true; isFirst || cursor; isFirst = false) {
      const page = await subscriptions.list({ filter, limit: 50, cursor })
      expect(page.total).toBe(expected.length)
      found.push(...page.items.map((item) => `${item.client} ${item.filter}`))
      cursor = page.keys.at(-1)
    }
    expect(found).toEqual(expected)
  },
)

test('requests serve other clients while they visit the subscriptions of one session', async () => {
  const { server, broker, subscriptions } = start(replies(3200))
  const { clock } = broker.parts
  vi.spyOn(clock, 'now').mockImplementation(() => (server.nowMs += 2))
  const turns = vi.spyOn(clock, 'endOfTurn').mockImplementation((run) => queueMicrotask(run))
  for (const request of [
    () => subscriptions.list({ cursor: undefined, limit: 2 }),
    () => subscriptions.list({ cursor: undefined, limit: 2, filter: 'none' }),
    () => subscriptions.match({ cursor: undefined, limit: 2, topic: 'reply/7' }),
  ]) {
    turns.mockClear()
    await request()
    expect(turns.mock.calls.length).toBeGreaterThan(40)
  }
  const possible = { topic: 'reply/7', qos: 1, retain: false, size: 1 } as const
  expect([...explainDelivery(broker, 'large', undefined, possible)].length).toBeGreaterThan(40)
})

test('answers name a limited number of matching filters', async () => {
  const levels = (bits: number): string =>
    Array.from({ length: 7 }, (_, at) => ((bits >> at) & 1 ? '+' : 't')).join('/')
  const { broker, subscriptions } = start(Array.from({ length: 128 }, (_, bits) => levels(bits)))
  const topic = levels(0)
  const [recipient] = (await subscriptions.match({ cursor: undefined, limit: 2, topic })).items
  expect([recipient!.filters.length, recipient!.omitted?.filters]).toEqual([100, 28])
  const { checks } = finish(explainDelivery(broker, 'large', undefined, { topic, qos: 1, retain: false, size: 1 }))
  expect(checks[1]!.found).toContain('and 28 more')
})

test('a large session gets nothing from its end on, and leaves the tree over several turns', () => {
  const { server, broker, client } = start([...replies(10_100), '$share/g/jobs'])
  const recipients = (topic: string): string[] => {
    const { deliveries, groups } = broker.tree.match(broker.parts.topics.named(topic))
    return [...deliveries, ...groups.flatMap((group) => [...group.deliveries])].map(
      ({ subscriber }) => subscriber.clientId,
    )
  }
  server.client('other').subscribe('reply/10099', 1)
  client.close()
  expect([recipients('reply/10099').sort(), recipients('jobs')]).toEqual([['large', 'other'], ['large']])
  broker.sessions.end(broker.sessions.get('large')!)
  expect([recipients('reply/10099'), recipients('jobs'), broker.tree.size]).toEqual([['other'], [], 10_101])
  server.client('large').subscribe('reply/10099', 1)
  server.runTurns()
  expect([recipients('reply/10099').sort(), broker.tree.size]).toEqual([['large', 'other'], 2])
  broker.checkInvariants()
})

test.for(['bytes', 'unsentBytes', 'sessionBytes'] as const)('the order by bytes counts %s', async (field) => {
  const { server, sessions } = start(replies(10))
  const culprit = server.client('culprit', { clean: false }, 4)
  for (const filter of field === 'sessionBytes' ? replies(300) : []) culprit.subscribe(filter, 0)
  culprit.subscribe('t', field === 'bytes' ? 1 : 0)
  if (field === 'bytes') culprit.close()
  if (field === 'unsentBytes') culprit.confirmsWrites = false
  server.client('publisher').publish('t', 'x'.repeat(50_000), { qos: 1, messageId: 1 })
  const { items } = await sessions.list({ sort: 'bytes', descending: true, limit: 1, cursor: undefined })
  expect(items[0]!.client).toBe('culprit')
  expect(items[0]![field] / items[0]!.totalBytes).toBeGreaterThan(0.9)
})

test('the commands put the largest session first, and say what they leave out', { tags: ['slow'] }, async () => {
  const { broker, data } = await adminNode()
  await RawClient.connect(broker, 5, { clientId: 'a' })
  const client = await RawClient.connect(broker, 5, { clientId: 'large' })
  for (const filter of replies(34)) await client.subscribe(filter.padEnd(2 ** 15, 'x'), 1)
  const list = await godwit(['sessions', 'ls', '--sort', 'bytes', '--descending', '--data', data])
  const [head, first] = list.out.split('\n').map((line) => line.split('\t'))
  expect([first![0], Number(first![head!.indexOf('TOTAL')]) > 2 ** 20]).toEqual(['large', true])
  const shown = await godwit(['sessions', 'show', 'large', '--data', data])
  expect(shown.out).toContain('2 subscriptions; "godwit subs ls --client large" lists all')
})
