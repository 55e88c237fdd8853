import type { ServerResponse } from 'node:http'
import { describe, expect, test } from 'vitest'
import { connect, type ConnectOptions, type GodwitClient } from '../../../src/library/client/index.ts'
import { hangUp, ok, page, problem, type Reply, scriptedServer } from './rest-kit.ts'

const token = 'secret'
const command = { to: { devices: ['a'] }, topic: 't', payload: '' }

const requests = {
  read: (api: GodwitClient) => api.devices.show('a'),
  'read with POST': (api: GodwitClient) => api.sessions.get('a'),
  command: (api: GodwitClient) => api.commands.send(command),
  'command with a key': (api: GodwitClient) => api.commands.send({ ...command, idempotencyKey: 'k' }),
  deletion: (api: GodwitClient) => api.queues.purge('q'),
}
const cutOff: Reply = (response) =>
  response.writeHead(200, { 'content-length': 99 }).write('{', () => response.destroy())

describe('retries', () => {
  test.each<[keyof typeof requests, string, Reply[], string, number]>([
    ['read', 'a lost connection', [hangUp, ok()], 'ok', 2],
    ['read', 'half a response', [cutOff, ok()], 'ok', 2],
    ['read', 'the 502 of a proxy', [page(502), ok()], 'ok', 2],
    ['read', 'a silent node', [problem(504, 'no-answer'), ok()], 'ok', 2],
    ['read', 'only lost connections', [hangUp], 'unreachable', 2],
    ['read', 'a wrong token', [problem(401, 'unauthorized')], 'unauthorized', 1],
    ['read', 'a wrong path', [problem(404, 'not-found')], 'not-found', 1],
    ['read', 'the 404 of a proxy', [page(404)], 'bad-response', 1],
    ['read', 'a login page', [page(200)], 'bad-response', 1],
    ['read with POST', 'a lost connection', [hangUp, ok()], 'ok', 2],
    ['command', 'a lost connection', [hangUp, ok()], 'outcome-unknown', 1],
    ['command', 'the 504 of a proxy', [page(504), ok()], 'outcome-unknown', 1],
    ['command', 'a redirect', [page(301, { location: '/v1/commands' }), ok()], 'bad-response', 1],
    ['command', 'an overload', [problem(503, 'overloaded'), ok()], 'ok', 2],
    ['command', 'a full disk', [problem(503, 'not-stored'), ok()], 'not-stored', 1],
    ['command with a key', 'a lost connection', [hangUp, ok()], 'ok', 2],
    ['command with a key', 'a lost connection and a stop', [hangUp, problem(503, 'stopping')], 'outcome-unknown', 2],
    ['deletion', 'a lost connection', [hangUp, ok()], 'outcome-unknown', 1],
    ['deletion', 'a silent node', [problem(504, 'no-answer'), ok()], 'no-answer', 1],
  ])('a %s after %s', async (name, _, replies, outcome, count) => {
    const server = await scriptedServer(...replies)
    const ended = await requests[name](connect({ url: server.url, token, retries: 1 })).then(
      () => 'ok',
      (error: { code: string }) => error.code,
    )
    expect([ended, server.requests.length]).toEqual([outcome, count])
  })

  test('a change that could not be sent is known to have had no effect', async () => {
    const { url, close } = await scriptedServer(ok())
    close()
    await expect(requests.deletion(connect({ url, token, retries: 1 }))).rejects.toMatchObject({
      code: 'unreachable',
      message: expect.stringContaining('ECONNREFUSED') as string,
    })
  })

  test('a change without a response in time has an unknown outcome', async () => {
    const { url } = await scriptedServer(() => {})
    await expect(requests.deletion(connect({ url, token, timeoutMs: 20 }))).rejects.toMatchObject({
      code: 'outcome-unknown',
      message: expect.stringContaining('no response within 0.02 s') as string,
    })
  })
})

test('bounds its requests, and one that is aborted in the queue is never sent', async () => {
  const held: ServerResponse[] = []
  let isOpen = false
  const server = await scriptedServer((...all) => (isOpen ? ok()(...all) : held.push(all[0])))
  let sockets = 0
  server.server.on('connection', () => sockets++)
  const api = connect({ url: server.url, token, connections: 3 })
  const first = Array.from({ length: 100 }, () => api.status())
  const controller = new AbortController()
  const aborted = api.withSignal(controller.signal).queues.purge('q')
  const last = api.status()
  await expect.poll(() => held.length).toBe(3)
  controller.abort(new Error('enough'))
  await expect(aborted).rejects.toThrow('enough')
  expect(server.requests).toHaveLength(3)
  isOpen = true
  for (const response of held) response.end('{"schemaVersion":1}')
  await Promise.all([...first, last])
  expect(server.requests.map(({ line }) => line)).toEqual(Array(101).fill('GET /v1/status'))
  // `fetch` frees a connection just after the end of its response.
  expect(sockets).toBeLessThanOrEqual(6)
})

test('requests that wait for devices delay no others', async () => {
  const server = await scriptedServer(() => {}, ok({ id: 'a' }))
  const controller = new AbortController()
  const api = connect({ url: server.url, token, connections: 1 })
  const waiting = api.withSignal(controller.signal).commands.send({ ...command, wait: '5m' })
  await expect.poll(() => server.requests.length).toBe(1)
  expect(await api.devices.show('a')).toEqual({ id: 'a' })
  expect(JSON.parse(server.requests[0]!.body)).toMatchObject({ wait: 290 })
  controller.abort()
  await expect(waiting).rejects.toMatchObject({ name: 'AbortError' })
})

test('all() follows an empty page, and fails when a node is missing', async () => {
  const { url, requests } = await scriptedServer(
    ok({ items: [1], next: 'a' }),
    ok({ items: [], next: 'b' }),
    ok({ items: [2], next: 'c' }),
    ok({ items: [3], unreachable: ['b'] }),
  )
  const items: unknown[] = []
  const read = async (): Promise<void> => {
    for await (const item of connect({ url, token }).sessions.all({ state: 'online' })) items.push(item)
  }
  await expect(read()).rejects.toMatchObject({ code: 'no-answer', fields: { unreachable: ['b'] } })
  expect(items).toEqual([1, 2])
  expect(requests[2]!.line).toBe('GET /v1/sessions?limit=1000&state=online&cursor=b')
})

test('events keep the position on each node through an outage, and end with the token', async () => {
  const event = (number: number) => ({ number, at: `12:0${number}`, type: 'connected' })
  const { url, requests } = await scriptedServer(
    ok({ nodes: ['a', 'b'].map((node) => ({ node, next: 1, events: [event(1)] })) }),
    hangUp,
    ok({ nodes: [{ node: 'a', next: 7, missed: true, events: [event(7)] }], unreachable: ['b'] }),
    problem(401, 'unauthorized'),
  )
  const seen: unknown[] = []
  const read = async (): Promise<void> => {
    for await (const one of connect({ url, token, retries: 0 }).events()) seen.push(one)
  }
  await expect(read()).rejects.toMatchObject({ code: 'unauthorized' })
  expect(seen).toEqual([
    { type: 'missed', node: 'a' },
    { ...event(7), node: 'a' },
  ])
  expect(decodeURIComponent(requests[3]!.line)).toContain('after=a:7,b:1')
})

test('keeps the path of a proxy, and trims a token that was read from a file', async () => {
  const { url } = await scriptedServer((response, request) =>
    ok({ url: request.url, authorization: request.headers.authorization })(response, request, ''),
  )
  expect(await connect({ url: `${url}/godwit/`, token: 'secret\r\n' }).devices.show('a/b')).toEqual({
    url: '/godwit/v1/devices/a%2Fb',
    authorization: 'Bearer secret',
  })
})

test.each(['.', '..'])('the name "%s" does not lead to another route', async (name) => {
  const { url, requests } = await scriptedServer(ok())
  await expect(connect({ url, token }).commands.devices(name)).rejects.toMatchObject({ code: 'malformed' })
  expect(requests).toEqual([])
})

test.each([
  [{ url: 'mqtt://localhost:1883' }, 'url: '],
  [{ url: 'localhost:18083' }, 'url: '],
  [{ url: 'http://ann:secret@localhost' }, 'url: '],
  [{ token: undefined }, 'token: '],
  [{ token: 'a\nb' }, 'token: '],
  [{ connections: 0 }, 'connections: '],
  [{ retries: 1.5 }, 'retries: '],
  [{ timeout: 5 }, 'timeout: connect has no such option'],
])('rejects %j', (wrong, message) => {
  expect(() => connect({ url: 'http://localhost', token, ...wrong } as ConnectOptions)).toThrow(message)
})
