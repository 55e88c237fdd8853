import { expect, test } from 'vitest'
import { operatedNode } from './operated.ts'

const message = { topic: 'door/open', payload: 'sesame', properties: { userProperties: [['a', 'sesame']] } }
const lamp = { id: 'lamp' }
const jobs = { name: 'jobs' }
const log = { name: 'log' }
const group = { ...log, group: 'g' }
const rule = { effect: 'deny', actions: ['publish'], topics: ['a'] }
const definition = { connector: 'missing', filter: 'a' }
const orders = { name: 'orders' }
const binding = { exchange: 'orders', destination: 'jobs', routingKey: 'new' }
const topics = { messages: 1, topics: ['door/open'] }

type Change = readonly [request: string, body: object | undefined, outcome: string, target: object]

/** Each route that changes something, in an order in which most succeed. */
const changes: readonly Change[] = [
  ['POST /v1/cluster/leave', { force: true }, 'failed', { force: true }],
  ['POST /v1/cluster/drain', {}, 'failed', { clientsPerSecond: 100 }],
  ['POST /v1/cluster/move-clients', { run: 'r', count: 1 }, 'failed', { count: 1 }],
  ['POST /v1/cluster/evict', { node: 'b' }, 'failed', { node: 'b' }],
  ['POST /v1/cluster/rebalance', undefined, 'done', {}],
  ['POST /v1/replica/rebuild', undefined, 'failed', {}],
  ['POST /v1/trace', { kind: 'client', value: 'lamp' }, 'done', { value: 'lamp' }],
  ['POST /v1/config/reload', { dryRun: true }, 'dry-run', {}],
  ['POST /v1/config/apply', { changes: [{ part: 'users', file: '/other.yaml' }] }, 'failed', {}],
  ['POST /v1/config/missing-users/delete', { name: 'u' }, 'done', { name: 'u' }],
  ['POST /v1/users', { name: 'u', password: 'sesame' }, 'failed', { name: 'u', newPassword: true }],
  ['POST /v1/users/update', { name: 'u', password: 'sesame' }, 'failed', { name: 'u', newPassword: true }],
  ['POST /v1/users/delete', { name: 'u' }, 'failed', { name: 'u' }],
  ['POST /v1/users/import', { lines: ['u:sesame'] }, 'failed', { lines: 1 }],
  [
    'POST /v1/users/csv/import',
    { users: [{ line: 2, name: 'u', user: { password: 'sesame' } }] },
    'failed',
    { users: [{ name: 'u' }] },
  ],
  ['POST /v1/users/export', {}, 'done', { cursor: '0' }],
  ['POST /v1/users/removed', { names: ['u'] }, 'done', { names: ['u'] }],
  ['POST /v1/groups/update', { name: 'g', add: ['u'] }, 'failed', { name: 'g', add: ['u'] }],
  ['POST /v1/groups/delete', { name: 'g' }, 'failed', { name: 'g' }],
  ['POST /v1/permissions', { ...rule, who: { users: ['u'] } }, 'failed', rule],
  ['POST /v1/permissions/delete', { id: 'r' }, 'failed', { id: 'r' }],
  [
    'POST /v1/access/apply',
    { users: [{ name: 'u', user: { password: 'sesame' } }] },
    'failed',
    { users: [{ name: 'u' }] },
  ],
  ['POST /v1/access/preview', { users: [{ name: 'u' }] }, 'dry-run', { users: [{ name: 'u', removed: true }] }],
  ['PUT /v1/log-level', { level: 'warn' }, 'done', { level: 'warn' }],
  ['POST /v1/devices/lamp/attributes', { attributes: { a: 'b' } }, 'done', { ...lamp, attributes: { a: 'b' } }],
  ['POST /v1/commands', { to: { devices: ['lamp'] }, topic: 'b', payload: 'sesame' }, 'done', { topic: 'b' }],
  ['POST /v1/commands/x/cancel', undefined, 'failed', { id: 'x' }],
  ['POST /v1/commands/x/pause', undefined, 'failed', { id: 'x' }],
  ['POST /v1/commands/x/resume', undefined, 'failed', { id: 'x' }],
  ['POST /v1/desired', { to: lamp, values: { level: 3 } }, 'failed', { to: lamp, values: { level: 3 } }],
  ['POST /v1/desired/delete', { to: lamp, attributes: ['level'] }, 'failed', { attributes: ['level'] }],
  ['DELETE /v1/desired/x', undefined, 'failed', { id: 'x' }],
  ['POST /v1/desired/x/resume', undefined, 'failed', { id: 'x' }],
  ['POST /v1/desired/resume', undefined, 'done', {}],
  ['POST /v1/devices/lamp/revoke', { reason: 'stolen' }, 'failed', { ...lamp, reason: 'stolen' }],
  ['DELETE /v1/devices/lamp', undefined, 'done', lamp],
  ['POST /v1/sessions/lamp/queue', { messages: [message] }, 'done', { ...lamp, ...topics }],
  ['POST /v1/session/queue/add', { ...lamp, messages: [message] }, 'done', { ...lamp, ...topics }],
  ['DELETE /v1/sessions/lamp/queue?dryRun=1', undefined, 'dry-run', lamp],
  ['POST /v1/session/queue/purge', lamp, 'done', lamp],
  ['POST /v1/sessions/nobody/disconnect', {}, 'failed', { id: 'nobody' }],
  ['POST /v1/session/disconnect', { id: 'nobody' }, 'failed', { id: 'nobody' }],
  ['POST /v1/sessions/disconnect', { client: 'fan-*' }, 'done', { client: 'fan-*' }],
  ['DELETE /v1/sessions/lamp', undefined, 'done', lamp],
  ['POST /v1/session/delete', { id: 'nobody' }, 'failed', { id: 'nobody' }],
  ['POST /v1/sessions/delete', { user: 'anna' }, 'done', { user: 'anna' }],
  ['POST /v1/sessions/drain', { count: 1 }, 'failed', { count: 1 }],
  ['PUT /v1/retained/message?topic=a', { payload: 'sesame' }, 'done', { topic: 'a' }],
  ['DELETE /v1/retained/message?topic=a', undefined, 'done', { topic: 'a' }],
  ['DELETE /v1/retained?filter=a/%23', undefined, 'done', { filter: 'a/#' }],
  ['POST /v1/messages', { messages: [{ ...message, tenant: 'north' }] }, 'done', { ...topics, tenants: ['north'] }],
  ['POST /v1/messages', { messages: [message, null] }, 'failed', { messages: 2 }],
  ['POST /v1/messages', { messages: [message, null], skipInvalid: true }, 'partial', { messages: 2 }],
  ['DELETE /v1/dead-letters/7', undefined, 'failed', { id: 7 }],
  ['POST /v1/dead-letters/7/publish', undefined, 'failed', { id: 7 }],
  ['POST /v1/dead-letters/replay', { reason: 'expired' }, 'done', { reason: 'expired' }],
  ['POST /v1/dead-letters/delete', { all: true, dryRun: true }, 'dry-run', { all: true }],
  ['POST /v1/delayed/delete', { filter: 'a/#' }, 'done', { filter: 'a/#' }],
  ['DELETE /v1/delayed/7', undefined, 'failed', { id: 7 }],
  ['PUT /v1/queues/jobs', { maxMessages: 'sesame' }, 'failed', jobs],
  ['PUT /v1/queues/jobs?token=sesame', {}, 'failed', jobs],
  ['PUT /v1/queues/jobs', { maxMessages: 9 }, 'done', { ...jobs, maxMessages: 9 }],
  ['POST /v1/queues/jobs/messages', message, 'done', { ...jobs, topic: 'door/open' }],
  ['DELETE /v1/queues/jobs/messages', undefined, 'done', jobs],
  ['DELETE /v1/queues/jobs', undefined, 'done', jobs],
  ['DELETE /v1/queues/jobs', undefined, 'failed', jobs],
  ['POST /v1/exchanges', { ...orders, type: 'topic' }, 'failed', { ...orders, type: 'topic' }],
  ['POST /v1/declared-queues', jobs, 'failed', jobs],
  ['POST /v1/bindings', binding, 'failed', binding],
  ['POST /v1/bindings/delete', binding, 'failed', binding],
  ['POST /v1/exchanges/delete', orders, 'failed', orders],
  ['PUT /v1/streams/log', {}, 'done', log],
  ['POST /v1/streams/log/messages', message, 'done', { ...log, topic: 'door/open' }],
  ['POST /v1/streams/log/groups/reset', { group: 'g', to: 0 }, 'done', group],
  ['POST /v1/streams/log/groups/rewind', { group: 'g', messages: 1 }, 'done', group],
  ['POST /v1/streams/log/groups/delete', { group: 'g' }, 'done', group],
  ['POST /v1/kafka/transactions/abort', { id: 'copy', user: 'ann' }, 'failed', { id: 'copy', user: 'ann' }],
  ['POST /v1/streams/log/trim', { before: 1 }, 'done', log],
  ['POST /v1/streams/log/replay', { client: 'nobody', since: 0 }, 'failed', { ...log, client: 'nobody' }],
  ['DELETE /v1/streams/log', undefined, 'done', log],
  ['POST /v1/outputs/jobs/pause', undefined, 'failed', jobs],
  ['POST /v1/outputs/jobs/resume', undefined, 'failed', jobs],
  ['POST /v1/outputs/jobs/rewind', { to: 'latest' }, 'failed', { ...jobs, to: 'latest' }],
  ['POST /v1/outputs/jobs/test', message, 'failed', { ...jobs, topic: 'door/open' }],
  ['POST /v1/outputs/jobs/messages', message, 'failed', { ...jobs, topic: 'door/open' }],
  ['DELETE /v1/outputs/jobs', undefined, 'failed', jobs],
  ['POST /v1/stored-outputs', { ...jobs, definition }, 'failed', jobs],
  ['PUT /v1/stored-outputs/jobs', { definition }, 'failed', jobs],
  ['DELETE /v1/stored-outputs/jobs', undefined, 'failed', jobs],
  ['POST /v1/output-drafts/propose', { topic: 'door/open', messages: [message] }, 'done', { topic: 'door/open' }],
  ['POST /v1/output-drafts/preview', { ...jobs, definition, messages: [message] }, 'failed', jobs],
  ['POST /v1/output-drafts/check-table', { ...jobs, definition }, 'failed', jobs],
  ['POST /v1/output-drafts/create-table', { ...jobs, definition }, 'failed', jobs],
  ['POST /v1/bans', { client: 'fan' }, 'done', { client: 'fan' }],
  ['POST /v1/bans/delete', { client: 'fan' }, 'done', { client: 'fan' }],
  [
    'POST /v1/tokens',
    { name: 'portal', scope: 'read', group: 'g' },
    'done',
    { name: 'portal', scope: 'read', group: 'g' },
  ],
  ['POST /v1/tokens/delete', { name: 'portal' }, 'done', { name: 'portal' }],
  ['POST /v1/login/codes', undefined, 'done', {}],
  ['DELETE /v1/login', undefined, 'done', {}],
]
/** They only read, or have a test below. */
const others = [
  'POST /v1/session/show',
  'POST /v1/session/queue/show',
  'POST /v1/why/outputs',
  'POST /v1/users/csv/read',
  'POST /v1/command-previews',
  'POST /v1/login',
]

test('each change has a line with its target and outcome, and without the content of messages', async () => {
  const { ask, operations, subscriber, auditLines } = await operatedNode()
  const requests = [...changes.map(([request]) => request.split('?')[0]!), ...others]
  const untested = operations.filter(({ method, path }) => {
    const pattern = new RegExp(`^${method} ${path.replace(/\{\w+\}/g, '[^/]+')}$`)
    return !requests.some((request) => pattern.test(request))
  })
  expect(untested).toEqual([])

  await subscriber('lamp', 'a')
  await ask('POST', '/v1/session/show', lamp)
  const expected = []
  for (const [request, body, outcome, target] of changes) {
    const [method, path] = request.split(' ') as [string, string]
    const { status } = await ask(method, path, body && JSON.stringify(body) + ' '.repeat(5000))
    expected.push({
      action: expect.stringContaining(path.split('?')[0]!) as string,
      scope: 'admin',
      status,
      outcome,
      target,
    })
  }
  const lines = await auditLines()
  expect(lines.filter(({ event }) => event === 'administration')).toMatchObject(expected)
  expect(lines.findLast(({ outcome }) => outcome === 'partial')).toMatchObject({ result: { accepted: 1, refused: 1 } })
  expect(lines).toContainEqual(
    expect.objectContaining({ event: 'administration-started', action: '/v1/cluster/drain' }),
  )
  expect(JSON.stringify(lines)).not.toContain('sesame')
})

test('a command has lines with its id, topic and size, and a preview has none', async () => {
  const { ask, subscriber, auditLines } = await operatedNode()
  await subscriber('lamp', 'a')
  const selection = { to: { devices: Array.from({ length: 150 }, () => 'lamp') }, topic: 'door/%c' }
  expect((await ask('POST', '/v1/command-previews', selection)).status).toBe(200)
  const { id } = JSON.parse(
    (await ask('POST', '/v1/commands', { ...selection, payload: 'sesame' })).text,
  ) as typeof lamp
  await ask('POST', `/v1/commands/${id}/cancel`)
  const lines = (await auditLines()).filter((line) => 'scope' in line)
  const result = { id, topic: 'door/%c', total: 1 }
  expect(lines).toMatchObject([
    { event: 'administration-started', target: { to: { devicesNotListed: 50 } } },
    { event: 'administration', outcome: 'done', result },
    { event: 'administration', action: `/v1/commands/${id}/cancel`, outcome: 'done', result },
  ])
  expect(JSON.stringify(lines)).not.toContain('sesame')
})

test('log-ins and refusals have a line, and repeated refusals are counted', async () => {
  const { ask, url, token, auditLines } = await operatedNode()
  await ask('POST', '/v1/login', { token: 'sesame' })
  const cookie = (await ask('POST', '/v1/login', { token })).headers.get('set-cookie')!.split(';')[0]!
  await fetch(`${url}/v1/login`)
  await fetch(`${url}/v1/login/codes`, { method: 'POST', headers: { cookie, origin: url } })
  await fetch(`${url}/v1/queues/jobs`, { method: 'DELETE', headers: { cookie, origin: 'http://other.example' } })
  for (let i = 0; i < 3; i++) await ask('GET', '/v1/status', undefined, { authorization: 'Bearer sesame' })
  const lines = await auditLines()
  expect(lines).toMatchObject([
    { event: 'log-in-denied', action: '/v1/login', status: 401 },
    { event: 'administration', action: 'dashboard log-in with the scope admin', outcome: 'done' },
    { event: 'refused', action: '/v1/login/codes', status: 403, error: 'scope' },
    { event: 'refused', action: 'DELETE /v1/queues/jobs', target: jobs, status: 403, error: 'origin' },
    { event: 'log-in-denied', action: 'GET /v1/status' },
    { event: 'log-in-denied', action: 'GET /v1/status', more: 2 },
  ])
  for (const secret of ['sesame', token, cookie.split('=')[1]!]) expect(JSON.stringify(lines)).not.toContain(secret)
})

test('each reload has a line', async () => {
  const { ask, write, command, file, auditLines } = await operatedNode()
  write('limits: { packetBytes: 5000 }')
  command.signal('SIGHUP')
  await command.err.until('the configuration was reloaded')
  write('limits: 5')
  command.signal('SIGHUP')
  await command.err.until('the new configuration is invalid')
  write('limits: { packetBytes: 5000 }\noverflow: reject')
  await ask('POST', '/v1/config/reload')
  expect((await auditLines()).filter(({ event }) => event === 'reload')).toMatchObject([
    { by: 'signal', outcome: 'done', target: { file, sections: ['limits'] } },
    { by: 'signal', outcome: 'failed', why: expect.stringContaining('limits: must be') as string },
    { by: 'admin-api', outcome: 'done', target: { sections: ['overflow'] } },
  ])
})
