import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import type { OtherNodes } from '../../src/admin/cluster/across-nodes.ts'
import { AdminApi } from '../../src/admin/http/api.ts'
import { selectPage } from '../../src/admin/pages.ts'
import { AdminProblem, missing } from '../../src/admin/http/problem.ts'
import type { Route } from '../../src/admin/http/route.ts'
import { recordedLog } from './kit.ts'
import { listRoute, route } from './routes/kit.ts'

const token = 't'.repeat(43)

/** Admin routes that return named numbers. */
function numberRoutes(node: string, numbers: Readonly<Record<string, number>>): readonly Route[] {
  const item = z.object({ name: z.string(), number: z.number() })
  const items = Object.entries(numbers).map(([name, number]) => ({ name, number }))
  return [
    listRoute({
      path: '/v1/numbers',
      summary: 'Numbers',
      scope: 'read',
      query: { sort: z.enum(['name', 'number']).default('name'), descending: z.stringbool().default(false) },
      item,
      handle: ({ query }) =>
        selectPage(
          items,
          query,
          { value: (one) => one[query.sort], id: ({ name }) => name, descending: query.descending },
          (one) => one,
        ),
    }),
    route({
      method: 'DELETE',
      path: '/v1/numbers/:name',
      summary: 'Deletes a number',
      scope: 'operate',
      nodes: 'first',
      parameters: z.object({ name: z.string() }),
      answer: z.object({ deleted: z.number(), by: z.string() }),
      handle: ({ path }) => {
        const deleted = numbers[path.name]
        if (deleted === undefined) throw missing('message', path.name)
        return { deleted, by: node }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/sum',
      summary: 'Sum',
      scope: 'read',
      nodes: 'all',
      answer: z.object({ sum: z.number() }),
      handle: () => ({ sum: items.reduce((sum, { number }) => sum + number, 0) }),
    }),
  ]
}

/** Three nodes; `c` does not answer when `silent` is true, and has `routesOfC` if they are given. */
function threeNodes(
  data: Readonly<Record<string, Readonly<Record<string, number>>>>,
  silent = false,
  routesOfC?: readonly Route[],
) {
  const answers = new Map<string, Parameters<OtherNodes['serve']>[0]>()
  const audited: string[] = []
  const apis = Object.entries(data).map(([self, numbers]) => {
    const nodes: OtherNodes = {
      self,
      names: () => Object.keys(data).filter((name) => name !== self),
      ask: (node, request) =>
        silent && node === 'c' ? Promise.resolve(undefined) : answers.get(node)!(asJson(request)).then(asJson),
      serve: (answer) => answers.set(self, answer),
    }
    return new AdminApi({
      routes: (self === 'c' ? routesOfC : undefined) ?? numberRoutes(self, numbers),
      nodes,
      tokens: [{ secret: token, scope: 'admin' }],
      host: 'localhost',
      log: recordedLog().log,
      audited: ({ action, party }) => audited.push(`${self}: ${action} from ${party.remote}`),
    })
  })
  const ask = async (method: string, target: string): Promise<Record<string, unknown>> => {
    const headers: Record<string, string> = { host: 'localhost', authorization: `Bearer ${token}` }
    const head = { method, target, header: (name: string) => headers[name], remote: 'operator' }
    const { status, body } = await (await apis[0]!.open(head)).answer(new Uint8Array())
    return { ...(JSON.parse(body) as object), status }
  }
  return { ask, audited }
}

const asJson = <Value>(value: Value) => JSON.parse(JSON.stringify(value)) as Value

const data = { a: { one: 1, four: 4, seven: 7 }, b: { two: 2, five: 5 }, c: { three: 3, six: 6 } }

describe('a list', () => {
  for (const [name, query, expected] of [
    ['by name', '', ['five', 'four', 'one', 'seven', 'six', 'three', 'two']],
    ['by number', '&sort=number', ['one', 'two', 'three', 'four', 'five', 'six', 'seven']],
    ['descending', '&sort=number&descending=1', ['seven', 'six', 'five', 'four', 'three', 'two', 'one']],
    ['of one node', '&node=b', ['five', 'two']],
  ] as const)
    for (const limit of [1, 2, 3, 7, 100])
      test(`contains each item of all nodes once: ${name}, pages of ${limit}`, async () => {
        const { ask } = threeNodes(data)
        const found: string[] = []
        let cursor = ''
        do {
          const page = (await ask('GET', `/v1/numbers?limit=${limit}${query}${cursor}`)) as {
            items: { name: string }[]
            next?: string
          }
          expect(page.items.length).toBeLessThanOrEqual(limit)
          found.push(...page.items.map(({ name }) => name))
          cursor = page.next === undefined ? '' : `&cursor=${page.next}`
        } while (cursor !== '')
        expect(found).toEqual(expected)
      })

  test('contains an item once that is on two nodes while it is moved', async () => {
    const answer = await threeNodes({ a: { one: 1 }, b: { two: 2 }, c: { two: 2, three: 3 } }).ask('GET', '/v1/numbers')
    expect(answer).toMatchObject({ total: 3, items: [{ name: 'one' }, { name: 'three' }, { name: 'two' }] })
  })

  test('names a node whose release lacks the path, or has it only for another method', async () => {
    const otherMethod = numberRoutes('c', {}).map((one): Route => ({ ...one, method: 'PUT' }))
    for (const routes of [[], otherMethod])
      expect(await threeNodes(data, false, routes).ask('GET', '/v1/numbers')).toMatchObject({
        total: 5,
        unreachable: ['c'],
      })
  })

  test('names the nodes that did not answer', async () => {
    const answer = await threeNodes(data, true).ask('GET', '/v1/numbers')
    expect(answer).toMatchObject({ total: 5, unreachable: ['c'] })
    expect(await threeNodes(data, true).ask('GET', '/v1/sum')).toMatchObject({
      nodes: [
        { node: 'a', sum: 12 },
        { node: 'b', sum: 7 },
      ],
      unreachable: ['c'],
    })
  })

  test.each(['limit=0', 'limit=x', 'cursor=x', 'cursor=W10', 'sort=colour', 'sorts=name', 'node=d'])(
    'refuses %s, and names the parameter',
    async (query) => {
      const { status, detail } = await threeNodes(data).ask('GET', `/v1/numbers?${query}`)
      expect(status).toBe(query === 'node=d' ? 404 : 400)
      expect(detail).toContain(query.split('=')[0])
    },
  )
})

describe('a request for one item', () => {
  test('is answered by the node that has it, and audited there too', async () => {
    const { ask, audited } = threeNodes(data)
    expect(await ask('DELETE', '/v1/numbers/six')).toMatchObject({ deleted: 6, by: 'c' })
    expect(audited).toContain('c: DELETE /v1/numbers/six from operator')
  })

  test('says whether the item is missing, or may be on a node that did not answer', async () => {
    expect(await threeNodes(data).ask('DELETE', '/v1/numbers/ten')).toMatchObject({
      status: 404,
      error: 'no-such-message',
    })
    expect(await threeNodes(data, true).ask('DELETE', '/v1/numbers/six')).toMatchObject({
      status: 504,
      error: 'no-answer',
    })
  })
})

test('a problem of another node keeps its further fields', async () => {
  const failing = route({
    method: 'GET',
    path: '/v1/sum',
    summary: 'Sum',
    scope: 'read',
    answer: z.object({}),
    handle: () => Promise.reject(new AdminProblem(400, 'malformed', 'no', {}, { refused: [1] })),
  })
  const { ask } = threeNodes({ a: {}, c: {} }, false, [failing])
  expect(await ask('GET', '/v1/sum?node=c')).toMatchObject({ status: 400, refused: [1] })
})
