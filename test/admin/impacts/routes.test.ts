import { expect, test } from 'vitest'
import { expectationOf, expecting, type Impact, previewOf } from '../../../src/admin/api/impact.ts'
import { api, type ApiRoute } from '../../../src/admin/api/index.ts'
import { paths, type RouteAddress } from '../../../src/admin/api/paths.ts'
import { eventually } from '../../support/stored-outputs.ts'
import { operatedNode } from '../operated.ts'
import { cases } from './cases.ts'
import { siteWith } from './kit.ts'

/** A route other than a GET belongs here if it deletes nothing. Otherwise it needs a preview, and a row in `cases`. */
const notDestructive = {
  'only reads':
    'access.exportUsers access.removedUsers access.preview commands.preview userCsv.read sessions.show sessionQueue.show outputs.test outputs.why storedOutputs.propose storedOutputs.preview storedOutputs.checkTable',
  adds: 'access.addUser tokens.add commands.send desired.set declaredQueues.add exchanges.add bindings.add messages.publish retained.set queues.add streams.add outputs.add sessionQueue.add sessionQueue.addByPath storedOutputs.create storedOutputs.createTable traces.start',
  'sends again': 'deadLetters.publish streams.replay streams.rewindGroup replica.rebuild',
  'pauses or resumes':
    'commands.pause commands.resume desired.resume desired.resumeChange outputs.pause outputs.resume',
  moves: 'cluster.drain cluster.moveClients partitions.rebalance sessions.drain',
  'changes a setting, and has `dryRun`':
    'access.updateUser access.updateGroup access.addRule userCsv.import storedOutputs.update',
  'applies an edit that was made in a file': 'config.apply',
  "concerns the caller's login or the log": 'logIn.create logIn.delete logIn.code logLevel.set',
}

const names = new Map(
  Object.entries(paths).flatMap(([group, routes]) =>
    Object.entries<RouteAddress>(routes).map(([name, route]) => [route, `${group}.${name}`] as const),
  ),
)

test('each route that can change something is either in the table or known not to be destructive', () => {
  const changing = [...names].filter(([{ method }]) => method !== 'GET').map(([, name]) => name)
  const listed = [...cases.map(({ route }) => names.get(route)!), ...Object.values(notDestructive).join(' ').split(' ')]
  expect(listed.sort()).toEqual(changing.sort())
})

test.each(cases.map((one) => [names.get(one.route)!, one] as const))(
  '%s does what its preview counts',
  async (_, one) => {
    const route = one.route as ApiRoute<object>
    const { call, input, impact, measure } = await one.prepare()
    const before = await measure()
    const preview = await call(previewOf(route), { ...input, preview: true })
    expect(expectationOf(preview.impact)).toBe(expectationOf(impact))
    const outdated = call(expecting(route), { ...input, expect: 'messages:99' })
    await expect(outdated).rejects.toMatchObject({ status: 409, code: 'changed' })
    expect(await measure()).toEqual(before)

    await call(expecting(route), { ...input, expect: expectationOf(impact) })
    const done = async (): Promise<Impact> => {
      const changes = Object.entries(await measure()).map(([kind, now]) => [kind, before[kind as keyof Impact]! - now])
      return Object.fromEntries(changes.filter(([, change]) => change !== 0)) as Impact
    }
    await eventually(done).toEqual(impact)
  },
)

test('a session whose client has reconnected since the preview is kept, and the problem has the new counts', async () => {
  const { call, sleeper, connect } = await siteWith()
  await sleeper('lamp')
  const { impact } = await call(previewOf(api.sessions.delete), { id: 'lamp', preview: true })
  await connect('lamp')
  await expect(
    call(expecting(api.sessions.delete), { id: 'lamp', expect: expectationOf(impact) }),
  ).rejects.toMatchObject({
    fields: { impact: { sessions: 1, clients: 1 } },
  })
  expect(await call(api.sessions.show, { id: 'lamp' })).toMatchObject({ state: 'online' })
})

test('an offset beyond the end of a stream deletes and skips nothing', async () => {
  const { call, send } = await siteWith({ streams: { log: { filter: 'log' } } })
  await send('log', 3)
  const beyond = 'offset 20270101 is beyond the end of the stream at offset 3'
  await expect(call(api.streams.trim, { name: 'log', before: '20270101' })).rejects.toThrow(`before: ${beyond}`)
  await expect(call(api.streams.resetGroup, { name: 'log', group: 'g', to: 20270101 })).rejects.toThrow(`to: ${beyond}`)
  expect(await call(api.streams.trim, { name: 'log', before: 3 })).toEqual({ messages: 3 })
})

test('previews count all partitions, and the following pages', async () => {
  const { call, send } = await siteWith({ streams: { log: { filter: 'log/#', partitions: 3 } } })
  await send('log/%n', 9, true)
  const impactOf = async <Input extends object>(route: ApiRoute<Input>, input: NoInfer<Input>): Promise<string> =>
    expectationOf((await call(previewOf(route), { ...input, preview: true })).impact)
  const group = { name: 'log', group: 'audit' }
  await call(api.streams.resetGroup, { ...group, to: 'earliest' })
  expect(await impactOf(api.streams.resetGroup, { ...group, to: 'latest' })).toBe('skippedMessages:9')
  await call(api.streams.resetGroup, { ...group, to: 'latest' })
  expect(await impactOf(api.streams.resetGroup, { ...group, to: 'earliest' })).toBe('repeatedMessages:9')
  expect(await impactOf(api.streams.trim, { name: 'log', before: 'latest' })).toBe('messages:9')
  expect(await call(api.streams.trim, { name: 'log', before: 'latest' })).toEqual({ messages: 9 })

  const page = { filter: 'log/#', limit: 2 }
  expect(await impactOf(api.retained.deleteAll, page)).toBe('retainedMessages:9')
  const { next } = await call(api.retained.deleteAll, page)
  expect(await impactOf(api.retained.deleteAll, { ...page, cursor: next })).toBe('retainedMessages:7')
})

test('a preview is not audited as a change, and a misspelt one changes nothing', async () => {
  const { ask, auditLines } = await operatedNode()
  await ask('PUT', '/v1/queues/jobs', {})
  const statuses = []
  for (const query of ['preview=true', 'preview=false', 'preview', 'preview=true&expect=', 'expect=3'])
    statuses.push((await ask('DELETE', `/v1/queues/jobs?${query}`)).status)
  statuses.push((await ask('POST', '/v1/queues/jobs/messages?preview=true', { topic: 'a', payload: 'b' })).status)
  expect(statuses).toEqual([200, 400, 400, 400, 400, 400])
  expect(JSON.parse((await ask('GET', '/v1/queues/jobs')).text)).toMatchObject({ messages: 0 })
  const done = (await auditLines()).filter(({ outcome }) => outcome === 'done')
  expect(done).toMatchObject([{ action: 'PUT /v1/queues/jobs' }])
})
