import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { adminServices } from '../../../src/admin/services.ts'
import { commandMethods } from '../../../src/admin/commands/methods.ts'
import { localCalls } from '../../../src/admin/http/requests.ts'
import * as contracts from '../../../src/admin/api/contracts.ts'
import { pagesOf } from '../../../src/admin/api/index.ts'
import type { RouteAddress } from '../../../src/admin/api/paths.ts'
import type { RouteSpec } from '../../../src/admin/api/route.ts'
import { includes } from '../../../src/admin/api/scopes.ts'
import { CommandCatalog } from '../../../src/fleet/commands/catalog.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { RawClient } from '../../support/raw.ts'

const containing = (text: string): unknown => expect.stringContaining(text)
const off = { to: { all: true }, topic: 'd/%c/set', payload: 'off' } as const

/** The devices `a`, `b` and `c` are connected, and have no subscription. */
async function fleet() {
  const data = temporaryFolder()
  const tokens = (['read', 'command'] as const).map((scope) => ({ scope, file: join(data, scope) }))
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined, tokens }
  const broker = await startBroker({ data, config: { admin, durability: 'memory' } })
  const [c, a, b] = await Promise.all(['c', 'a', 'b'].map((clientId) => RawClient.connect(broker, 5, { clientId })))
  const askWith = (scope: string) => async (method: string, path: string, body?: object) => {
    const authorization = `Bearer ${readFileSync(join(data, scope), 'utf8').trim()}`
    const answer = await fetch(broker.node.admin! + path, {
      method,
      headers: { authorization, 'content-type': 'application/json' },
      ...(body && { body: JSON.stringify(body) }),
    })
    return { ...((await answer.json()) as object), status: answer.status } as Record<string, unknown>
  }
  onTestFinished(() => void vi.restoreAllMocks())
  return {
    broker,
    parts: adminServices(broker.node.broker),
    clients: { a: a!, b: b!, c: c! },
    ask: askWith('command'),
    askAsReader: askWith('read'),
    commands: commandMethods(localCalls(() => broker.node.api)),
  }
}

test('a bad request names its field, and sends nothing', async () => {
  const { ask, commands, parts } = await fleet()
  for (const [change, status, detail] of [
    [{ to: {} }, 400, /^to: /],
    [{ to: { silentSeconds: null } }, 400, /^to\.silentSeconds: /],
    [{ to: { groups: 'pumps' } }, 400, /^to: .*groups/],
    [{ to: { devices: ['a', 'x'] } }, 404, /^to\.devices: .*"x"/],
    [{ to: { group: 'pumps' } }, 409, /^to: no device matches group=pumps$/],
    [{ topic: 'd/+/set' }, 400, /^topic: /],
    [{ topic: '$SYS/x' }, 400, /^topic: /],
    [{ topic: 'd/%u/set' }, 400, /^topic: /],
    [{ answerTopic: 'd/#/e' }, 400, /^answerTopic: /],
    [{ answerTopic: 'r' }, 400, /^answerTopic: .*--answer-if.*--answer .*--any-answer/],
    [{ answerTopic: 'r', answer: true, succeedsIf: 'true' }, 400, /^answerTopic: a periodic report/],
    [{ answer: true, anyAnswer: true }, 400, /^anyAnswer: /],
    [{ answerTopic: 'r', answerIf: 'true', anyAnswer: true }, 400, /^anyAnswer: /],
    [{ stopAfterFailures: 1 }, 400, /^stopAfterFailures: a failure limit needs an answer/],
    [{ to: { where: 'battery>=3.5' } }, 400, /^to\.where: .*battery>=\+3\.5 .*battery>=v3\.5/],
    [{ succeedsIf: 'true' }, 400, /^succeedsIf: the command expects no answer/],
    [{ answerWithin: '1m' }, 400, /^answerWithin: the command expects no answer/],
    [{ answer: true, answerWithin: 0 }, 400, /^answerWithin: /],
    [{ maxInProgress: 5 }, 400, /^maxInProgress: .*expect an answer/],
    [{ answer: true, maxInProgress: 0 }, 400, /^maxInProgress: /],
    [{ stopAfterFailures: '0%' }, 400, /^stopAfterFailures: /],
    [{ stopAfterFailures: '101%' }, 400, /^stopAfterFailures: /],
    [{ stopAfterFailures: 0.1 }, 400, /^stopAfterFailures: /],
    [{ payload: { on: false } }, 400, /^payload: /],
    [{ payload: '*', encoding: 'base64' }, 400, /^payload: .*Base64/],
    [{ payload: 'x'.repeat(256 * 1024 + 1) }, 400, /^payload: 262145 bytes exceeds/],
    [{ devicesPerMinute: 1, expires: '10s' }, 400, /^(devicesPerMinute|expires): /],
    [{ wait: '1h' }, 400, /^wait: /],
  ] as const)
    expect(await ask('POST', '/v1/commands', { ...off, ...change })).toMatchObject({
      status,
      detail: expect.stringMatching(detail) as string,
    })
  vi.spyOn(parts.commands.submissions, 'check').mockReturnValueOnce({ kind: 'full', text: 'no room' })
  expect(await ask('POST', '/v1/commands', off)).toMatchObject({ status: 409, error: 'full', detail: 'no room' })
  expect(await commands.list()).toEqual({ items: [], total: 0 })
})

test('a failure limit is accepted with each kind of response', async () => {
  const { commands } = await fleet()
  // On one topic, each rollout would also warn that it waits for the first.
  let sent = 0
  const send = (more: object) => commands.send({ ...off, topic: `d/%c/${sent++}`, stopAfterFailures: 1, ...more })
  expect((await send({ answerTopic: 'r', anyAnswer: true })).warnings).toEqual([])
  expect((await send({ answerTopic: 'r', answerIf: 'payload.id == 7' })).warnings).toEqual([])
  expect(await send({ answer: true, answerWithin: '2m' })).toMatchObject({ warnings: [], answerWithin: 120 })
})

test('a preview counts the recipients, and sends nothing', async () => {
  const { ask, commands } = await fleet()
  const preview = (to: object, topic: string) => ask('POST', '/v1/command-previews', { to, topic })
  const example = { id: 'a', topic: 'd/a/100%' }
  expect(await preview(off.to, 'd/%c/100%%')).toMatchObject({ total: 3, connected: 3, example })
  expect(await preview({ group: 'none' }, 'd')).toMatchObject({ total: 0, example: null })
  expect(await preview(off.to, 'd/%u')).toMatchObject({ status: 400, detail: containing('no device can receive') })
  expect(await preview(off.to, 'd/#')).toMatchObject({ status: 400, detail: containing('topic: ') })
  expect((await commands.list()).total).toBe(0)
})

test('a repeated key returns the first command, also during the first request and without recipients', async () => {
  const { commands, clients, broker } = await fleet()
  const request = { ...off, to: { id: 'a', connected: true }, idempotencyKey: 'k' }
  const all = await Promise.all([request, request, request].map((one) => commands.send(one)))
  const { id } = all[0]!
  expect(all).toMatchObject([false, true, true].map((repeated) => ({ id, repeated })))
  await clients.a.disconnect()
  await expect.poll(() => broker.node.clients).toBe(2)
  const again = { ...request, to: { connected: true, id: 'a' }, payload: Buffer.from('off'), wait: 0 }
  expect(await commands.send(again)).toMatchObject({ id, repeated: true, devices: [{ id: 'a' }] })
  await expect(commands.send({ ...request, payload: 'on' })).rejects.toMatchObject({ status: 409, code: 'key-reused' })
  await expect(commands.send({ ...request, idempotencyKey: 'new' })).rejects.toMatchObject({ code: 'no-recipients' })
  expect((await commands.list()).total).toBe(1)
})

test('lists commands and recipients in pages, cancels, and sends again to those that it has not reached', async () => {
  const { commands, clients } = await fleet()
  await clients.b.subscribe('d/b/set', 1)
  const { id } = await commands.send({ ...off, payload: Uint8Array.of(0xff) })
  clients.b.send({ cmd: 'puback', messageId: (await clients.b.expect('publish')).messageId! })
  await expect.poll(() => commands.show(id)).toMatchObject({ states: { acknowledged: 1, waiting: 2 }, payload: '/w==' })
  const ids = []
  for await (const { items } of pagesOf((cursor?: string) => commands.devices(id, { limit: 2, cursor })))
    ids.push(items.map((item) => item.id))
  expect(ids).toEqual([['a', 'b'], ['c']])
  expect(await commands.devices(id, { state: 'waiting', limit: 1 })).toMatchObject({
    total: 2,
    items: [{ id: 'a', reason: 'not-subscribed', detail: containing('no subscription') }],
  })
  expect(await commands.cancel(id)).toMatchObject({ finished: true, results: { succeeded: 1, failed: 2 } })
  expect((await commands.devices(id, { result: 'succeeded' })).items).toMatchObject([{ id: 'b' }])
  expect(await commands.show(id)).toMatchObject({ statuses: { succeeded: 1, failed: 0, 'not-sent': 2 } })
  expect(await commands.devices(id, { status: 'not-sent', limit: 1 })).toMatchObject({
    total: 2,
    items: [{ id: 'a', status: 'not-sent', state: 'cancelled', result: 'failed' }],
  })

  const second = await commands.send({ ...off, to: { remainingIn: id } })
  expect(second.total).toBe(2)
  const first = await commands.list({ limit: 1 })
  expect(first).toMatchObject({ total: 2, items: [{ id: second.id }] })
  expect((await commands.list({ cursor: first.next })).items).toMatchObject([{ id }])
  expect(await commands.show('other')).toBeUndefined()
  await expect(commands.cancel('other')).rejects.toMatchObject({ code: 'no-such-command' })
})

test('lists the commands of one device with their senders, the open ones first', async () => {
  const { ask, commands } = await fleet()
  const waiting = await ask('POST', '/v1/commands', off)
  const earlier = await commands.cancel((await commands.send(off)).id)
  const later = await commands.cancel((await commands.send({ ...off, to: { devices: ['b'] } })).id)
  await commands.send({ ...off, to: { devices: ['a', 'c'] } })
  const first = await ask('GET', '/v1/devices/b/commands?limit=2')
  expect(first).toMatchObject({
    total: 3,
    items: [
      { id: 'b', state: 'waiting', command: { id: waiting['id'], sender: containing('the token') } },
      { id: 'b', state: 'cancelled', command: { id: later.id, sender: 'the host program' } },
    ],
  })
  const second = await ask('GET', `/v1/devices/b/commands?cursor=${first['next'] as string}`)
  expect(second['items']).toMatchObject([{ command: { id: earlier.id } }])
  for (const target of ['x/commands', 'b/commands?user=other', 'b/commands?tenant=other'])
    expect(await ask('GET', `/v1/devices/${target}`)).toMatchObject({ status: 404 })
})

test('the scope read does not see the conditions, which quote payloads', async () => {
  const { ask, askAsReader } = await fleet()
  const conditions = { answerIf: 'payload.token == "secret"', succeedsIf: 'payload.password == "secret"' }
  const { id } = await ask('POST', '/v1/commands', { ...off, answer: true, ...conditions })
  const path = `/v1/commands/${id as string}`
  expect(await ask('GET', path)).toMatchObject(conditions)
  for (const target of [path, '/v1/commands', '/v1/devices/a/commands']) {
    const text = JSON.stringify(await askAsReader('GET', target))
    expect([text.includes(id as string), text.includes('secret')], target).toEqual([true, false])
  }
})

test('a progress report shows until the answer, and the scope read sees neither it nor failsIf', async () => {
  const { ask, askAsReader, clients } = await fleet()
  await clients.a.subscribe('d/a/set', 1)
  const conditions = { answerTopic: 'd/%c/state', succeedsIf: 'payload == 1', failsIf: 'payload == "secret"' }
  const sent = await ask('POST', '/v1/commands', { ...off, to: { devices: ['a'] }, ...conditions, anyAnswer: true })
  expect(sent).toMatchObject(conditions)
  await clients.a.expect('publish')
  const path = `/v1/commands/${sent['id'] as string}`
  const first = async () => ((await ask('GET', `${path}/devices`))['items'] as object[])[0]
  clients.a.publish('d/a/state', 'secret-2')
  await expect.poll(first).toMatchObject({ status: 'delivered', progress: { payload: 'secret-2', isCut: false } })
  for (const target of [path, `${path}/devices`, '/v1/commands', '/v1/devices/a/commands'])
    expect(JSON.stringify(await askAsReader('GET', target))).not.toContain('secret')
  clients.a.publish('d/a/state', '1')
  await expect.poll(first).toMatchObject({ status: 'succeeded', answer: { payload: '1' } })
  expect(await first()).not.toHaveProperty('progress')
})

test('wait returns the answer, which the scope read does not see', async () => {
  const { ask, askAsReader, clients } = await fleet()
  await clients.a.subscribe('d/a/set', 1)
  const request = {
    ...off,
    to: { devices: ['a'] },
    payload: 'secret-1',
    answerTopic: 'd/%c/state',
    anyAnswer: true,
    wait: '1m',
  }
  const waiting = ask('POST', '/v1/commands', request)
  await clients.a.expect('publish')
  clients.a.publish('d/a/state', 'secret-2')
  const sent = await waiting
  const answer = { payload: 'secret-2', encoding: 'utf8', isCut: false }
  expect(sent).toMatchObject({ finished: true, answer: true, devices: [{ id: 'a', state: 'answered', answer }] })

  const path = `/v1/commands/${sent['id'] as string}`
  for (const target of [path, `${path}/devices`, '/v1/devices/a/commands'])
    expect(JSON.stringify(await ask('GET', target))).toContain('secret')
  for (const target of [path, `${path}/devices`, '/v1/commands', '/v1/devices/a/commands']) {
    const shown = await askAsReader('GET', target)
    expect([shown['status'], JSON.stringify(shown).includes('secret')]).toEqual([200, false])
  }
  expect(await askAsReader('POST', `${path}/cancel`)).toMatchObject({ status: 403 })
  expect(await ask('POST', `${path}/cancel`)).toMatchObject({ status: 200, cancelled: null })
})

test('waiting requests leave room for other requests, and are answered at a shutdown', async () => {
  const { ask, broker, parts } = await fleet()
  // The delivery watches a new command too, so only the repeats of its request are counted.
  await ask('POST', '/v1/commands', { ...off, idempotencyKey: 'k' })
  const watches = vi.spyOn(parts.commands, 'whenFinished')
  const waiting: Promise<object>[] = []
  for (const count of [35, 70]) {
    while (waiting.length < count) waiting.push(ask('POST', '/v1/commands', { ...off, idempotencyKey: 'k', wait: 300 }))
    await expect.poll(() => watches.mock.calls.length, { interval: 10 }).toBe(count)
  }
  expect((await fetch(`${broker.node.admin!}/livez`)).status).toBe(200)
  const closed = broker.node.close()
  for (const answer of await Promise.all(waiting)) expect(answer).toMatchObject({ status: 200, finished: false })
  await closed
})

test('a full disk refuses a command, and one that could not be stored is named', async () => {
  const { ask, commands, parts } = await fleet()
  const full = vi.spyOn(parts.store, 'full', 'get').mockReturnValue(true)
  expect(await ask('POST', '/v1/commands', off)).toMatchObject({ status: 503, error: 'disk-full' })
  expect((await commands.list()).total).toBe(0)
  full.mockRestore()
  vi.spyOn(parts.commands, 'whenConfirmed').mockImplementationOnce(
    () => void vi.spyOn(parts.store, 'stalled', 'get').mockReturnValue(true),
  )
  const refusal = await ask('POST', '/v1/commands', off)
  const { id } = (await commands.list()).items[0]!
  expect(refusal).toMatchObject({ status: 503, error: 'not-stored', id, detail: containing(id) })
  expect(await ask('POST', `/v1/commands/${id}/cancel`)).toMatchObject({ status: 409, error: 'full' })
  vi.restoreAllMocks()
})

test('the scope command adds only the routes of commands and desired values, also after a log-in to the dashboard', async () => {
  const routes = Object.values(contracts).flatMap((contract) => Object.values<RouteAddress & RouteSpec>(contract))
  const added = routes.filter(({ scope, payloadScope = scope }) => scope === 'command' || payloadScope === 'command')
  expect(added.map(({ path }) => path)).toEqual([
    '/v1/commands',
    '/v1/command-previews',
    '/v1/commands/:id/cancel',
    '/v1/commands/:id/pause',
    '/v1/commands/:id/resume',
    '/v1/desired',
    '/v1/desired/:id',
    '/v1/desired/delete',
    '/v1/desired/resume',
    '/v1/desired/:id/resume',
  ])
  const { ask } = await fleet()
  // Only `godwit start` has the routes of the configuration and of the log level.
  const others = routes.filter(
    ({ scope, path }) => !includes('command', scope) && !/^\/v1\/(config|log-level)/.test(path),
  )
  for (const { method, path } of others)
    expect(await ask(method, path.replace(/:\w+/g, 'x')), path).toMatchObject({ status: 403, error: 'scope' })
  // The scope includes inspect.
  expect(await ask('GET', '/v1/topics?payload=true')).toMatchObject({ status: 200 })
  const { code } = await ask('POST', '/v1/login/codes')
  expect(await ask('POST', '/v1/login', { code })).toMatchObject({ status: 200, scope: 'command' })
})

test('a command takes the share of its token, and the list has pages', async () => {
  const { ask, commands, parts } = await fleet()
  const ids = [
    (await ask('POST', '/v1/commands', off)).id,
    (await commands.send(off)).id,
    (await commands.send(off)).id,
  ]
  expect(ids.map((id) => parts.commands.get(id as string)!.sender)).toEqual([
    'the token command',
    'the host program',
    'the host program',
  ])
  const first = await commands.list({ limit: 2 })
  const second = await commands.list({ limit: 2, cursor: first.next })
  expect([first.total, second.total, [...first.items, ...second.items].map(({ id }) => id)]).toEqual([
    3,
    3,
    ids.toReversed(),
  ])
})

test('a preview, a command and a refusal say that clients without an id may be missing', async () => {
  const { ask, broker, commands } = await fleet()
  for (const _ of [1, 2]) await RawClient.connect(broker, 5, { clientId: '' })
  const doubts = { incomplete: [containing('incomplete')], isMissingDevices: true }
  expect(await ask('POST', '/v1/command-previews', { to: off.to, topic: off.topic })).toMatchObject(doubts)
  expect(await commands.show((await commands.send(off)).id)).toMatchObject(doubts)
  const refusal = await ask('POST', '/v1/commands', { ...off, to: { state: 'silent' } })
  expect(refusal).toMatchObject({ status: 409, detail: containing('incomplete') })
})

test('a name stands for the ID of one command, and the list can be searched', async () => {
  const { ask, commands } = await fleet()
  const request = { ...off, name: 'Firmware 2.1', idempotencyKey: 'k' }
  const { id } = await commands.send(request)
  const other = await commands.send({ ...off, to: { devices: ['b'] }, topic: 'reboot' })
  expect(await commands.send(request)).toMatchObject({ id, repeated: true })
  expect(await ask('GET', '/v1/commands/Firmware%202.1')).toMatchObject({ id, name: request.name })
  expect((await commands.devices(request.name)).total).toBe(3)
  expect(await commands.cancel(request.name)).toMatchObject({ id, finished: true })
  await expect(commands.send({ ...off, name: request.name })).rejects.toMatchObject({ code: 'name-taken' })
  for (const name of ['', '..', 'a/b', 'a ', 'a\n', 'x'.repeat(65), other.id])
    expect(await ask('POST', '/v1/commands', { ...off, name })).toMatchObject({
      status: 400,
      detail: containing('name: '),
    })
  const found = async (search: string) => (await commands.list({ search })).items.map((item) => item.id)
  for (const search of ['FIRM', id, 'all dev']) expect(await found(search)).toEqual([id])
  expect([await found('boot'), await found('nothing')]).toEqual([[other.id], []])
  const first = await commands.list({ search: 'e', limit: 1 })
  expect(first).toMatchObject({ total: 2, items: [{ id: other.id }] })
  expect((await commands.list({ search: 'e', cursor: first.next })).items).toMatchObject([{ id }])
})

test('of simultaneous continuations only one gets the devices', async () => {
  const { ask, commands } = await fleet()
  await commands.cancel((await commands.send({ ...off, name: 'fw', answer: true, stopAfterFailures: '5%' })).id)
  const request = { ...off, to: { remainingIn: 'fw' } }
  const warnings = [containing('failure limit')]
  expect(await ask('POST', '/v1/command-previews', request)).toMatchObject({ total: 3, warnings })
  const all = await Promise.allSettled([commands.send(request), commands.send(request)])
  expect(all).toMatchObject([
    { value: { total: 3, warnings } },
    { reason: { code: 'no-recipients', message: containing('Skipped 3 devices') } },
  ])
})

const limits = { stopAfterFailures: '5%', maxInProgress: 2, devicesPerMinute: 60, answerWithin: 600 }
const conditions = {
  answerTopic: 'r/%c',
  answerIf: 'payload.job == 7',
  succeedsIf: 'payload.ok',
  failsIf: 'payload.bad',
}
const rollout = { ...limits, ...conditions, answer: true }
const without = (field: keyof typeof rollout): object =>
  Object.fromEntries(Object.entries(rollout).filter(([name]) => name !== field))

// prettier-ignore
test.each<[string, object, object, object]>([
  ['remainingIn', rollout, { to: { remainingIn: 'fw' } }, rollout],
  ['remainingIn on another topic', rollout, { to: { remainingIn: 'fw' }, topic: 'other' }, rollout],
  ['failedIn', rollout, { to: { failedIn: 'fw' } }, rollout],
  ['failedIn on another topic', rollout, { to: { failedIn: 'fw' }, topic: 'logs', expires: '7d' }, { answer: false }],
  ['its own settings', rollout, { stopAfterFailures: 1, succeedsIf: 'true' }, { ...rollout, stopAfterFailures: 1, succeedsIf: 'true' }],
  ['correlation data for a topic', rollout, { answer: true }, without('answerTopic')],
  ['any answer for a condition', rollout, { anyAnswer: true }, without('answerIf')],
  ['an original with any answer', { ...without('answerIf'), anyAnswer: true }, {}, without('answerIf')],
  ['an original with correlation data', without('answerTopic'), {}, without('answerTopic')],
])('the settings of a continuation with %s', async (_, original, given, expected) => {
  const { commands, clients } = await fleet()
  await clients.a.subscribe('d/a/set', 1)
  await commands.send({ ...off, ...original, name: 'fw', expires: '7d' })
  clients.a.send({ cmd: 'puback', messageId: (await clients.a.expect('publish')).messageId!, reasonCode: 0x80 })
  await expect.poll(() => commands.show('fw')).toMatchObject({ statuses: { failed: 1 } })
  await commands.cancel('fw')
  const request = { ...off, to: { remainingIn: 'fw' }, idempotencyKey: 'k', ...given }
  const sent = await commands.send(request)
  expect(Object.fromEntries(Object.entries(sent).filter(([name]) => name in rollout))).toEqual(expected)
  expect(Date.parse(sent.expires) - Date.parse(sent.created)).toBe(7 * 86_400_000)
  expect(await commands.send(request)).toMatchObject({ id: sent.id, repeated: true })
})

test('a continuation does not accept any answer on a new topic', async () => {
  const { commands } = await fleet()
  await commands.cancel((await commands.send({ ...off, name: 'fw', answerTopic: 'r', anyAnswer: true })).id)
  await expect(commands.send({ ...off, to: { remainingIn: 'fw' }, answerTopic: 's' })).rejects.toThrow('--any-answer')
})

test('a preview rejects what sending rejects', async () => {
  const { ask, commands, parts } = await fleet()
  const { id } = await commands.send({ ...off, name: 'taken', idempotencyKey: 'k' })
  const compare = async (change: object): Promise<void> => {
    const preview = await ask('POST', '/v1/command-previews', { ...off, ...change })
    expect(preview['status']).toBeGreaterThanOrEqual(400)
    expect(await ask('POST', '/v1/commands', { ...off, ...change })).toEqual(preview)
  }
  for (const change of [
    { name: 'taken' },
    { idempotencyKey: 'k' },
    { answerTopic: 'd/#/e' },
    { answerTopic: 'd/%u', anyAnswer: true },
    { answerTopic: 'r' },
    { stopAfterFailures: 1 },
    { answer: true, answerIf: 'payload.(' },
    { succeedsIf: 'true' },
    { answerWithin: '1m' },
    { payload: '*', encoding: 'base64' },
    { devicesPerMinute: 1, expires: '10s' },
  ])
    await compare(change)
  const repeat = { ...off, name: 'taken', idempotencyKey: 'k' }
  expect(await ask('POST', '/v1/command-previews', repeat)).toMatchObject({ repeats: id, total: 3 })
  const room = vi.spyOn(CommandCatalog.prototype, 'limitBytes', 'get').mockReturnValue(1)
  await compare({})
  room.mockRestore()
  vi.spyOn(parts.store, 'full', 'get').mockReturnValue(true)
  await compare({})
})

test('pauses and resumes a command, and shows its stages', async () => {
  const { ask, askAsReader, commands } = await fleet()
  const { id } = await commands.send({ ...off, answer: true, stopAfterFailures: 1, maxInProgress: 2 })
  expect(await askAsReader('POST', `/v1/commands/${id}/pause`)).toMatchObject({ status: 403 })
  expect(await ask('POST', `/v1/commands/${id}/resume`)).toMatchObject({ status: 409, error: 'cannot-resume' })
  expect(await commands.pause(id)).toMatchObject({ paused: true, resumable: true, finished: false })
  expect(await commands.show(id)).toMatchObject({
    maxInProgress: 2,
    stages: [1, 2].map((size) => ({ size, statuses: { waiting: size } })),
  })
  expect((await commands.list()).items[0]).not.toHaveProperty('stages')
  expect(await commands.resume(id)).toMatchObject({ paused: false, resumable: false })
  await commands.cancel(id)
  expect(await ask('POST', `/v1/commands/${id}/pause`)).toMatchObject({ status: 409, error: 'cannot-pause' })
})
