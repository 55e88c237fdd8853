import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import type { AdminResponse } from '../../src/admin/http/responses.ts'
import { singleNodeControl } from '../../src/admin/cluster/single-node-control.ts'
import type { AdminEvent } from '../../src/clients/access/audit.ts'
import { AdminApi } from '../../src/admin/http/api.ts'
import type { ClusterControl } from '../../src/admin/cluster/control.ts'
import { FakeControl, fakeTenants } from './fake-control.ts'
import { controlled, recordedLog } from './kit.ts'
import { route } from './routes/kit.ts'

const token = 'a'.repeat(43)
const readToken = 'r'.repeat(43)

interface Asked {
  readonly host?: string | undefined
  readonly authorization?: string | undefined
  readonly type?: string
  readonly body?: string | Uint8Array
}

function apiOf(control: ClusterControl = new FakeControl(), routes = controlled(control).routes) {
  const { log, lines } = recordedLog()
  const changes: string[] = []
  const audited = ({ event, action, party }: AdminEvent) => changes.push(`${event}: ${action} from ${party.remote}`)
  const api = new AdminApi({
    ...controlled(control),
    routes,
    tokens: [
      { secret: token, scope: 'admin' },
      { secret: readToken, scope: 'read' },
    ],
    host: 'Admin.Example',
    audited,
    log,
  })
  const ask = async (method: string, target: string, asked: Asked = {}) => {
    const given = { host: '127.0.0.1:18083', authorization: `Bearer ${token}`, type: 'application/json', ...asked }
    const headers = { host: given.host, authorization: given.authorization, 'content-type': given.type }
    const body = typeof given.body === 'string' ? Buffer.from(given.body) : (given.body ?? new Uint8Array())
    const header = (name: string) => headers[name as keyof typeof headers]
    return (await api.open({ method, target, header, remote: '192.0.2.7:4711' })).answer(body)
  }
  return { ask, lines, changes }
}

const problemFields = ['schemaVersion', 'error', 'type', 'title', 'status', 'detail']
const fields = ({ body }: AdminResponse) => JSON.parse(body) as Record<string, unknown>

describe('authentication', () => {
  for (const [name, asked, status] of [
    ['the token', {}, 200],
    ['the scheme in small letters', { authorization: `bearer ${token}` }, 200],
    ['no token', { authorization: undefined }, 401],
    ['an empty one', { authorization: 'Bearer ' }, 401],
    ['another one', { authorization: `Bearer ${'b'.repeat(43)}` }, 401],
    ['the beginning of it', { authorization: `Bearer ${token.slice(1)}` }, 401],
    ['another scheme', { authorization: `Basic ${token}` }, 401],
    ['an address', { host: '192.0.2.1' }, 200],
    ['an IPv6 address', { host: '[::1]:18083' }, 200],
    ['localhost', { host: 'localhost:1' }, 200],
    ['the name that it listens on', { host: 'admin.example:18083' }, 200],
  ] as const)
    test(`${name}: ${status}`, async () => {
      const answer = await apiOf().ask('GET', '/v1/cluster', asked)
      expect(answer.status).toBe(status)
      expect(fields(answer)['schemaVersion']).toBe(1)
      if (status !== 200) expect(Object.keys(fields(answer))).toEqual(problemFields)
    })

  test('a token that may only read', async () => {
    const { ask } = apiOf()
    const authorization = `Bearer ${readToken}`
    expect((await ask('GET', '/v1/cluster', { authorization })).status).toBe(200)
    const refused = await ask('POST', '/v1/cluster/evict', { authorization, body: '{"node":"b"}' })
    expect([refused.status, fields(refused)['error']]).toEqual([403, 'scope'])
  })

  test.each([
    ['', 200],
    ['payload=false', 200],
    ['payload=No', 200],
    ['payload=true', 403],
    ['payload=1', 403],
    ['payload', 403],
    ['payload=false&payload=true', 403],
    ['payload=true&payload=false', 403],
  ])('a token that may not read payloads, with "%s": %i', async (given, status) => {
    const query = z.object({ payload: z.stringbool().default(false) })
    const about = { method: 'GET', path: '/v1/x', summary: '', scope: 'read', payloadScope: 'operate' } as const
    const { ask } = apiOf(undefined, [route({ ...about, query, answer: z.object({}), handle: () => ({}) })])
    expect((await ask('GET', `/v1/x?${given}`, { authorization: `Bearer ${readToken}` })).status).toBe(status)
  })

  test('a thousand wrong tokens give ten log lines', async () => {
    const { ask, lines } = apiOf()
    for (let guess = 0; guess < 1000; guess++) await ask('GET', '/v1/cluster', { authorization: `Bearer ${guess}` })
    expect(lines.length).toBe(10)
    expect(JSON.stringify(lines)).not.toContain(token)
  })

  test('sends no CORS headers', async () => {
    const { ask } = apiOf()
    const preflight = await ask('OPTIONS', '/v1/cluster/evict')
    expect(preflight.status).toBe(405)
    for (const { headers } of [preflight, await ask('GET', '/v1/cluster')])
      expect(Object.keys(headers).filter((name) => name.startsWith('access-control'))).toEqual([])
  })
})

describe('requests', () => {
  const post = (body: string) => ({ body })
  for (const [method, target, asked, status, error] of [
    ['GET', '/', {}, 404, 'not-found'],
    ['GET', '/v1/cluster/', {}, 404, 'not-found'],
    ['GET', '/v1/%', {}, 404, 'not-found'],
    ['GET', '/v1/cluster%2froutes', {}, 404, 'not-found'],
    ['GET', 'http://evil.example/v1/cluster', {}, 404, 'not-found'],
    ['GET', '*', {}, 404, 'not-found'],
    ['GET', `/${'a/'.repeat(4000)}`, {}, 404, 'not-found'],
    ['POST', '/v1/cluster', {}, 405, 'method'],
    ['GET', '/v1/cluster/leave', {}, 405, 'method'],
    ['GET', '/v1/cluster/routes?verify&page=1', {}, 400, 'malformed'],
    ['HEAD', '/v1/cluster', {}, 405, 'method'],
    ['BREW', '/v1/cluster', {}, 405, 'method'],
    ['POST', '/v1/cluster/evict', {}, 400, 'malformed'],
    ['POST', '/v1/cluster/evict', post('{'), 400, 'malformed'],
    ['POST', '/v1/cluster/evict', { body: Uint8Array.of(0x22, 0xff, 0x22) }, 400, 'malformed'],
    ['POST', '/v1/cluster/evict', post('null'), 400, 'malformed'],
    ['POST', '/v1/cluster/evict', post('{"node":7}'), 400, 'malformed'],
    ['POST', '/v1/cluster/evict', post('{"node":"b","nodes":"c"}'), 400, 'malformed'],
    ['POST', '/v1/cluster/evict', { body: '{"node":"b"}', type: 'text/plain' }, 415, 'content-type'],
    ['POST', '/v1/cluster/evict', post('{"node":"nobody"}'), 404, 'no-such-node'],
    ['POST', '/v1/cluster/drain', post('{"clientsPerSecond":0}'), 400, 'malformed'],
    ['POST', '/v1/cluster/drain', post('{"clientsPerSecond":1e999}'), 400, 'malformed'],
    ['POST', '/v1/cluster/leave', {}, 409, 'would-lose'],
  ] as const)
    test(`${method} ${target.slice(0, 40)} ${'body' in asked ? String(asked.body) : ''}: ${status}`, async () => {
      const answer = await apiOf().ask(method, target, asked)
      expect([answer.status, fields(answer)['error']]).toEqual([status, error])
    })
})

describe('responses', () => {
  test('status', async () => {
    const control = new FakeControl()
    const { ask } = apiOf(control)
    expect(fields(await ask('GET', '/v1/cluster'))).toEqual({ schemaVersion: 1, ...control.status() })
  })

  test('ready: needs no token, and fails while the node is drained', async () => {
    const control = new FakeControl()
    const { ask } = apiOf(control)
    const ready = async () => {
      const answer = await ask('GET', '/ready', { authorization: undefined })
      return [answer.status, fields(answer)['ready']]
    }
    expect(await ready()).toEqual([200, true])
    control.state = 'draining'
    expect(await ready()).toEqual([503, false])
    expect((await ask('POST', '/ready')).status).toBe(405)
  })

  test('routes: returns the tables, and compares them on request', async () => {
    const control = new FakeControl()
    const { ask } = apiOf(control)
    const tables = control.routes()
    expect(fields(await ask('GET', '/v1/cluster/routes'))).toEqual({ schemaVersion: 1, tables })
    const verified = await control.verify()
    for (const query of ['?verify', '?verify=1', '?verify&verify'])
      expect(fields(await ask('GET', `/v1/cluster/routes${query}`))).toEqual({ schemaVersion: 1, tables, verified })
  })

  test('leave: succeeds when nothing is left behind, or when forced', async () => {
    const control = new FakeControl()
    const { ask } = apiOf(control)
    const refused = await ask('POST', '/v1/cluster/leave', { body: '{"force":false}' })
    expect([refused.status, control.done]).toEqual([409, []])
    expect(fields(refused)['detail']).toContain('3 sessions with 40 messages')
    const lost = { sessions: 3, messages: 40, waiting: [{ node: 'c', messages: 1200 }] }
    const answer = await ask('POST', '/v1/cluster/leave', { body: '{"force":true}' })
    expect([answer.status, fields(answer), control.done]).toEqual([
      200,
      { schemaVersion: 1, left: true, lost },
      ['leave'],
    ])
    control.behind = { sessions: 0, messages: 0, waiting: [] }
    expect((await ask('POST', '/v1/cluster/leave')).status).toBe(200)
  })

  test('drain', async () => {
    const control = new FakeControl()
    const { ask } = apiOf(control)
    const body = '{"clientsPerSecond":5}'
    expect(fields(await ask('POST', '/v1/cluster/drain', { body }))).toEqual({
      schemaVersion: 1,
      moved: 3,
      remaining: 0,
      waiting: [],
    })
    await ask('POST', '/v1/cluster/drain')
    expect(control.done).toEqual(['drain 5', 'drain 100'])
  })

  test('evict', async () => {
    const control = new FakeControl()
    const answer = await apiOf(control).ask('POST', '/v1/cluster/evict', { body: '{"node":"c"}' })
    expect(fields(answer)).toEqual({ schemaVersion: 1, node: 'c', lost: { messages: 1200, bytes: 98_304 } })
    expect(control.done).toEqual(['evict c'])
  })

  test('tenants', async () => {
    const answer = await apiOf().ask('GET', '/v1/tenants')
    expect(fields(answer)).toEqual({ schemaVersion: 1, ...fakeTenants() })
    expect((await apiOf().ask('POST', '/v1/tenants')).status).toBe(405)
  })

  test('reports internal errors only in the log', async () => {
    const control = new FakeControl()
    control.status = () => {
      throw new Error('secret detail')
    }
    const { ask, lines } = apiOf(control)
    const answer = await ask('GET', '/v1/cluster')
    expect([answer.status, answer.body.includes('secret')]).toEqual([500, false])
    expect(lines).toHaveLength(1)
  })
})

test('a single node reports a status with one node, and refuses the other commands', async () => {
  const { ask } = apiOf(singleNodeControl(7, { online: 2, size: 3 }))
  const status = fields(await ask('GET', '/v1/cluster'))
  expect(status).toMatchObject({
    state: 'serving',
    clients: 2,
    sessions: 3,
    nodes: [{ state: 'self', incarnation: 7 }],
  })
  for (const [method, target, body] of [
    ['GET', '/v1/cluster/routes', ''],
    ['POST', '/v1/cluster/leave', ''],
    ['POST', '/v1/cluster/drain', ''],
    ['POST', '/v1/cluster/evict', '{"node":"b"}'],
  ] as const) {
    const answer = await ask(method, target, { body })
    expect([answer.status, fields(answer)['error']]).toEqual([409, 'no-cluster'])
  }
})

test('logs each change, and refuses unauthorized ones', async () => {
  const { ask, changes } = apiOf()
  await ask('POST', '/v1/cluster/evict', { body: '{"node":"b"}' })
  await ask('POST', '/v1/cluster/evict', { body: '{"node":"b"}', authorization: 'Bearer wrong' })
  await ask('GET', '/v1/cluster')
  expect(changes).toEqual([
    'administration: /v1/cluster/evict {"node":"b"} from 192.0.2.7:4711',
    'log-in-denied: /v1/cluster/evict from 192.0.2.7:4711',
  ])
})

test('the audit log contains no payloads', async () => {
  const handle = () => ({})
  const body = z.looseObject({})
  const common = { summary: '', scope: 'operate', body, bodyBytes: 100_000, answer: z.object({}), handle } as const
  const { ask, changes } = apiOf(new FakeControl(), [
    route({ ...common, method: 'PUT', path: '/v1/message', query: z.object({ topic: z.string().optional() }) }),
  ])
  const change = { qos: 1, payload: 'secret', properties: { userProperties: {} } }
  await ask('PUT', '/v1/message?topic=a', { body: JSON.stringify(change) })
  await ask('PUT', '/v1/message', { body: JSON.stringify({ messages: [change, change] }) })
  expect(changes.map((change) => change.split(' from ')[0])).toEqual([
    'administration: PUT /v1/message?topic=a {"qos":1}',
    'administration: PUT /v1/message {"messages":2}',
  ])
})
