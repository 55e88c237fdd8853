import { expect, test, vi } from 'vitest'
import { api, type InputOf, pagesOf } from '../../../src/admin/api/index.ts'
import { searchedMessages, searchMs } from '../../../src/admin/destinations/search.ts'
import { Message } from '../../../src/base/message/message.ts'
import { DestinationCluster, queue, stream } from '../../destinations/destination-cluster.ts'
import { SimOperator } from '../sim-operator.ts'
import { finish } from '../../../src/base/util/steps.ts'

type Query = Omit<InputOf<typeof api.streams.peek>, 'name'>

function start(address: string, settings: Parameters<DestinationCluster['configure']>[1], nodes = 'ab') {
  const operator = new SimOperator('a', () => new DestinationCluster(nodes).configure(address, settings))
  const cluster = operator.cluster as DestinationCluster
  /** Lets the nodes run, because a search waits for their turns and disks. */
  async function settled<T>(answer: Promise<T>): Promise<T> {
    const ended = Promise.allSettled([answer])
    while (!(await Promise.race([ended, new Promise((resolve) => setImmediate(resolve))]))) cluster.run(1)
    return answer
  }
  const [route, name] = address === queue ? [api.queues.peek, 'q'] : [api.streams.peek, 's']
  const page = (query: Query) => settled(operator.call(route, { name, payload: true, ...query }))
  async function find(query: Query): Promise<string[]> {
    const found: string[] = []
    for await (const { items } of pagesOf((cursor?: string) => page({ ...query, cursor })))
      found.push(...items.map(({ payload }) => payload!))
    return found
  }
  return { cluster, operator, settled, page, find }
}

test.each([
  [stream, { node: 'a' }],
  [stream, { node: 'b' }],
  [stream, { partitions: 3 }],
  [queue, { node: 'b' }],
  [queue, { partitions: 3 }],
])(
  'each filter finds what a model finds in %s with %j, also in segments after a restart',
  async (address, settings) => {
    const { cluster, page, find } = start(address, { ...settings, key: 'level:2' })
    // Its copy begins the record of each message.
    cluster.persistentSubscriber('a', 'backend', '#')
    const clients = ['a', 'b', 'a'].map((node, at) => cluster.client(node, `c${at}`, { username: `u${at % 2}` }))
    const numbers = [...Array(30).keys()]
    const textOf = (n: number): string => (n === 4 ? 'garbled' : JSON.stringify({ n }))
    for (const n of numbers) {
      clients[n % 3]!.publish(`t/${n % 5}`, textOf(n), 1, { userProperties: { 'message-id': `m${n}` } })
      cluster.run(200)
    }
    const { items } = await page({})
    const timeBefore = (n: number): number => Date.parse(items[n]!.at) - 50
    const cases: [Query, (n: number) => boolean][] = [
      [{ filter: '+/2' }, (n) => n % 5 === 2],
      [{ publisher: 'c2' }, (n) => n % 3 === 2],
      [{ user: 'u0', key: '3' }, (n) => n % 3 !== 1 && n % 5 === 3],
      [{ messageId: 'm1' }, (n) => n === 1],
      [{ since: timeBefore(7), until: timeBefore(19) }, (n) => n >= 7 && n < 19],
      [{ where: 'payload.n < 20 && client == "c1"' }, (n) => n < 20 && n % 3 === 1 && n !== 4],
      [{ publisher: 'nobody' }, () => false],
    ]
    const compare = async (): Promise<void> => {
      for (const [query, matches] of cases) {
        const expected = numbers.filter(matches).map(textOf)
        expect(await find({ ...query, limit: 4 }), JSON.stringify(query)).toEqual(expected)
        expect(await find({ ...query, limit: 3, newest: true })).toEqual(expected.toReversed())
      }
    }
    await compare()
    for (const node of 'ab') {
      const { broker, process } = cluster.machine(node)
      for (const { destination } of broker.destinations.hosted.values())
        process.enter(() => {
          finish(destination.logs[0]!.closeTail())
          broker.parts.store.sync()
        })
      cluster.powerCycle(node)
    }
    await compare()
    expect((await page({ where: 'payload.n == 5' })).items).toMatchObject([{ publisher: { client: 'c2', user: 'u0' } }])
    const { search } = await page({ where: 'payload.n == 99' })
    expect(search).toMatchObject({ scanned: 30, remaining: 0, unknownPublisher: 0, unreadable: 1 })
  },
)

test('a search through long partitions has pages with progress, and keeps the order of time', async () => {
  const { cluster, page, find } = start(stream, { partitions: 2 }, 'a')
  const { broker, process } = cluster.machine('a')
  const { topics, clock } = broker.parts
  const logs = [...broker.destinations.hosted.values()].map(({ destination }) => destination.logs[0]!)
  const add = (partition: number, topic: string, text: string, count = 1): void => {
    const message = new Message(topics.named(topic), 1, false, Buffer.from(text))
    process.enter(() => logs[partition]!.appendBatch(Array<Message>(count).fill(message), Math.floor(clock.wall())))
    cluster.run(100)
  }
  add(0, 't/other', '', searchedMessages + 5)
  add(0, 't/wanted', 'first')
  add(1, 't/wanted', 'second')
  add(1, 't/other', '', searchedMessages + 5)
  expect(await page({ filter: 't/none', partition: 0 })).toMatchObject({
    items: [],
    isPartial: true,
    search: { scanned: searchedMessages, remaining: 6 },
  })
  expect(await find({ filter: 't/wanted' })).toEqual(['first', 'second'])
  expect(await find({ filter: 't/wanted', newest: true })).toEqual(['second', 'first'])

  // Reading now takes time, so that a page ends long before the first match.
  const now = clock.now.bind(clock)
  let spentMs = 0
  const slow = vi.spyOn(clock, 'now').mockImplementation(() => now() + (spentMs += searchMs / 1000))
  const early = await page({ filter: 't/wanted' })
  slow.mockRestore()
  expect(early.items).toEqual([])
  expect(early.search!.scanned).toBeLessThan(1000)
  const rest = await page({ filter: 't/wanted', cursor: early.next })
  expect(rest.items.map(({ payload }) => payload)).toEqual(['first', 'second'])
})

test('wills and delayed messages have their publisher, and messages without one are counted', async () => {
  const { cluster, operator, settled, page, find } = start(stream, { node: 'b' })
  const client = cluster.client('a', 'pump', { username: 'ann', will: { topic: 't/a', payload: 'will' } })
  cluster.publish(client, '$delayed/2/t/a', ['delayed'])
  client.drop()
  cluster.publish(cluster.client('a', 'pump', { username: 'x'.repeat(600) }), 't/a', ['long name'])
  cluster.run(5000)
  await settled(operator.call(api.streams.add, { name: 's', topic: 't/a', payload: 'added' }))
  expect(await find({ publisher: 'pump', user: 'ann' })).toEqual(['will', 'delayed'])
  expect(await page({ where: 'client != "pump"' })).toMatchObject({ items: [], search: { unknownPublisher: 2 } })
})

test('a search tests large payloads in steps, and follows the priorities of a queue', async () => {
  const { cluster, page } = start(queue, { partitions: 2, priorities: true })
  const list = [...Array(20_000).keys()]
  for (const n of [1, 7, 3, 5]) cluster.send('a', [JSON.stringify({ list, n })], { priority: String(n) }, `t/${n}`)
  const { items } = await page({ where: 'payload.n != 3 && payload.list.all(x, x >= 0)', payload: false })
  expect(items.map(({ topic }) => topic)).toEqual(['t/7', 't/5', 't/1'])
})

test('a search fails if its stream leaves the node meanwhile', async () => {
  const { cluster, operator, settled } = start(stream, {}, 'a')
  const { broker, process } = cluster.machine('a')
  const answer = operator.call(api.streams.peek, { name: 's', filter: '#' })
  await new Promise((resolve) => setImmediate(resolve))
  process.enter(() => broker.destinations.delete(stream))
  await expect(settled(answer)).rejects.toThrow('moved or deleted during the search')
})

test('a search names the node that it lacks', async () => {
  const { cluster, page } = start(stream, { partitions: 4 })
  cluster.crash('b')
  cluster.run(5000)
  expect((await page({ filter: '#' })).unreachable).toEqual(['b'])
})

test('dead letters are found by publisher, key, id and payload, and keep the publisher in a drain', async () => {
  const settings = { node: 'b', key: 'level:2', maxMessages: 1, overflow: 'dead-letter' } as const
  const { cluster, operator, settled } = start(queue, settings)
  const large = 'x'.repeat(100_000)
  for (const n of [0, 1, 2, 3]) cluster.send('a', [JSON.stringify({ n, large })], { 'message-id': `m${n}` }, `t/${n}`)
  const topicsOf = async (query: InputOf<typeof api.deadLetters.list>) =>
    (await settled(operator.call(api.deadLetters.list, query))).items.map(({ topic }) => topic)
  for (const query of [{ publisher: 'client-1' }, { key: '1' }, { messageId: 'm1' }, { where: 'payload.n == 1' }])
    expect(await topicsOf(query), JSON.stringify(query)).toEqual(['t/1'])
  const { search } = await settled(operator.call(api.deadLetters.list, { where: 'payload.n.x' }))
  expect(search).toMatchObject({ scanned: 3, remaining: 0, unreadable: 3 })
  const result = cluster.drain('b')
  cluster.until(() => result() !== undefined, 60_000)
  expect(await topicsOf({ publisher: 'client-1', node: 'a' })).toEqual(['t/1'])
})

test.each<[Query, string]>([
  [{ where: 'payload.n ==' }, 'where: '],
  [{ where: 'topic' }, 'must evaluate to true or false'],
  [{ where: 'key == "a"' }, 'only in an output'],
  [{ filter: 'a/#/b' }, 'filter: '],
  [{ since: '2030' }, 'since: '],
  [{ filter: '#', last: 2 }, 'use newest and limit'],
])('%j is refused', async (query, why) => {
  await expect(start(stream, {}, 'a').page(query)).rejects.toThrow(why)
})
