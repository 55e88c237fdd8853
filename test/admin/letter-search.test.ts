import { expect, test } from 'vitest'
import { AcrossNodes, type OtherNodes } from '../../src/admin/cluster/across-nodes.ts'
import { adminServices } from '../../src/admin/services.ts'
import { deadLetterRoutes } from '../../src/admin/routes/stored-messages.ts'
import { searchedLetters } from '../../src/admin/stored/letter-search.ts'
import { api, type ApiCall, httpRequestOf, type InputOf } from '../../src/admin/api/index.ts'
import type { Bytes } from '../../src/base/host.ts'
import { Message } from '../../src/base/message/message.ts'
import type { MessageLoss } from '../../src/sessions/losses.ts'
import { useClock } from './alarms/kit.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'

type Filters = InputOf<typeof api.deadLetters.list> & InputOf<typeof api.deadLetters.deleteAll>

function addLetter({ node }: TestBroker, source: string, topic: string, reason: MessageLoss = 'expired'): void {
  const { deadLetters, topics } = node.broker.parts
  deadLetters.add(reason, source, new Message(topics.named(topic), 1, false, Buffer.from('x')), 1)
}

/** The routes of dead letters of two brokers, as those of one cluster. */
async function twoNodes() {
  const brokers = { a: await startBroker(), b: await startBroker() }
  const answers = new Map<string, Parameters<OtherNodes['serve']>[0]>()
  const callsOf = (self: 'a' | 'b'): ApiCall => {
    const routes = deadLetterRoutes(adminServices(brokers[self].node.broker), self)
    const parse = (method: string, target: string, body: Bytes) => {
      const { pathname, searchParams } = new URL(target, 'http://node')
      const id = /\/(\d+)$/.exec(pathname)?.[1]
      const route = routes.find((one) => one.method === method && one.path === pathname.replace(/\d+$/, ':id'))!
      const query = Object.fromEntries(searchParams)
      const sent = JSON.parse(Buffer.from(body).toString() || '{}') as object
      const input = { path: { id: Number(id) }, query: route.query?.parse(query), body: route.body?.parse(sent), call }
      return { route, input: input as never }
    }
    const others: OtherNodes = {
      self,
      names: () => [self === 'a' ? 'b' : 'a'],
      ask: (node, request) => answers.get(node)!(request),
      serve: (answer) => void answers.set(self, answer),
    }
    const across = new AcrossNodes(others, async ({ method, target }, body) => {
      const { route, input } = parse(method, target, body)
      return await route.handle(input)
    })
    const call: ApiCall = (address, { node, ...fields }: { node?: string }) => {
      const { target, body } = httpRequestOf(address, fields)
      const bytes = Buffer.from(body ? JSON.stringify(body) : '')
      const { route, input } = parse(address.method, target, bytes)
      return across.run(route, input, node, { method: address.method, target, remote: '' }, bytes) as never
    }
    return call
  }
  callsOf('b')
  const call = callsOf('a')
  const search = async (filters: Filters, limit: number) => {
    const found: string[] = []
    let cursor: string | undefined
    do {
      const page = await call(api.deadLetters.list, { ...filters, limit, cursor })
      found.push(...page.items.map(({ node, topic }) => `${node} ${topic!}`))
      cursor = page.next
    } while (cursor !== undefined)
    return found
  }
  return { brokers, call, search }
}

test('a search and a removal select the same letters', async () => {
  const pass = useClock()
  const { brokers, call, search } = await twoNodes()
  const add = (...letter: [string, string, MessageLoss?]) =>
    [brokers.a, brokers.b].map((one) => addLetter(one, ...letter))
  add('$queue/jobs', 'job/1', 'too-many-attempts')
  add('$queue/jobs@north', '$tenant/north/job/2')
  const between = Date.now() + 1_800_000
  pass(3600)
  add('$output/jobs', 'plant/3', 'output-rejected')
  add('$share/g/$stream/jobs', 'job/4')
  for (const [filters, topics] of [
    [{ queue: 'jobs' }, ['job/1']],
    [{ queue: 'jobs@north' }, ['job/2']],
    [{ queue: 'jobs', tenant: 'north' }, ['job/2']],
    [{ queue: 'job' }, []],
    [{ output: 'jobs' }, ['plant/3']],
    [{ stream: 'jobs' }, ['job/4']],
    [{ filter: 'job/+' }, ['job/1', 'job/4']],
    [{ reason: 'expired' }, ['job/2', 'job/4']],
    [{ since: new Date(between).toISOString() }, ['job/4', 'plant/3']],
    [{ until: Math.floor(between / 1000) }, ['job/1', 'job/2']],
    [{ olderSeconds: 1800, filter: 'job/#' }, ['job/1']],
    [{ output: 'jobs', until: between }, []],
  ] as [Filters, string[]][]) {
    const expected = ['a', 'b'].flatMap((node) => topics.map((topic) => `${node} ${topic}`))
    expect((await search(filters, 1)).sort(), JSON.stringify(filters)).toEqual(expected)
    const { messages } = await call(api.deadLetters.deleteAll, { ...filters, dryRun: true })
    expect(messages, JSON.stringify(filters)).toBe(expected.length)
  }
  expect(await call(api.deadLetters.deleteAll, { since: between })).toMatchObject({ messages: 4 })
  expect((await search({}, 10)).sort()).toEqual(['a job/1', 'a job/2', 'b job/1', 'b job/2'])
  for (const since of ['2030', 'yesterday', '2030-02-30'])
    expect(() => call(api.deadLetters.list, { since })).toThrow('must be a time')
})

test('a request searches a part of the letters, and the pages leave out none', { tags: ['slow'] }, async () => {
  const pass = useClock()
  const { brokers, call, search } = await twoNodes()
  const expected: string[] = []
  // Only a has so many that a search of b reaches further back.
  for (let at = 0; at < searchedLetters + 500; at++)
    for (const node of at % 5 === 0 ? (['a', 'b'] as const) : (['a'] as const)) {
      const isWanted = at % 100 === 0 && at < 500
      if (isWanted) pass(2)
      addLetter(brokers[node], isWanted ? '$queue/wanted' : '$queue/other', `t/${at}`)
      if (isWanted) expected.unshift(`${node} t/${at}`)
      if (at === 499) pass(2)
    }
  const first = await call(api.deadLetters.list, { queue: 'wanted' })
  expect([first.items, first.isPartial, typeof first.next]).toEqual([[], true, 'string'])
  expect(await search({ queue: 'wanted' }, 3)).toEqual(expected)
})
