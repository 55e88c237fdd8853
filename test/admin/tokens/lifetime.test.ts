import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { liveEvents, logIn } from '../dashboard/kit.ts'
import { groups } from '../people/kit.ts'
import { bearer, tokenFiles, tokenNode } from './kit.ts'

const reported = { attributes: { firmware: { filter: 'info/%u', value: 'payload.firmware' } } }

test('a token survives a restart, and no file, list or audit line has its secret', async () => {
  const first = await tokenNode()
  const token = await first.add({ name: 'backend', scope: 'operate' })
  expect(await first.post(token, '/v1/bans', { client: 'lamp' })).toMatchObject({ status: 200 })
  expect(JSON.stringify(await first.listed())).not.toContain(token)
  expect(await first.auditLines()).toMatchObject([
    { token: 'admin-token', target: { name: 'backend', scope: 'operate' }, outcome: 'done' },
    { token: 'backend', scope: 'operate', target: { client: 'lamp' } },
  ])
  const files = readdirSync(first.files.folder, { recursive: true, withFileTypes: true }).filter((one) => one.isFile())
  const having = (text: string) => files.filter((one) => readFileSync(join(one.parentPath, one.name)).includes(text))
  expect(having(token)).toEqual([])
  expect(having('backend').length, 'the audit log and the store').toBeGreaterThan(1)

  const { status, owner } = await tokenNode(first.files)
  expect(await Promise.all([token, owner, `${token}x`].map((one) => status(bearer(one))))).toEqual([200, 200, 401])
})

test('the last use advances once a minute, and the expiry ends the token, its login and its link', async () => {
  const { node, url, add, listed, ask, status, cookie, post } = await tokenNode()
  const startMs = Date.now()
  const wall = vi.spyOn(node.broker.parts.host.clock, 'wall').mockReturnValue(startMs)
  onTestFinished(() => wall.mockRestore())
  const at = (seconds: number): string => new Date(startMs + seconds * 1000).toISOString()
  const token = await add({ name: 'backend', scope: 'read', seconds: 300 })
  expect(await listed()).toEqual([
    { name: 'backend', scope: 'read', createdAt: at(0), expiresAt: at(300), expired: false },
  ])
  const browser = await cookie({ token })
  const { code }: Record<string, unknown> = await post(token, '/v1/login/codes', {})
  for (const [seconds, way, lastUse] of [
    [59, bearer(token), 0],
    [60, bearer(token), 60],
    [299, browser(), 299],
  ] as const) {
    wall.mockReturnValue(startMs + seconds * 1000)
    expect([await status(way), await listed()]).toMatchObject([200, [{ lastUsedAt: at(lastUse) }]])
  }
  wall.mockReturnValue(startMs + 300_000)
  expect(await (await ask(bearer(token))).json()).toMatchObject({
    status: 401,
    detail: `the API token backend expired at ${at(300)}`,
  })
  expect([await status(browser()), (await logIn(url, { code })).status]).toEqual([401, 401])
  expect(await listed()).toMatchObject([{ expired: true, lastUsedAt: at(299) }])
})

test('a request whose body arrives after the revocation has no effect', async () => {
  const { node, add, revoke } = await tokenNode()
  const token = await add({ name: 'backend', scope: 'operate' })
  const headers: Record<string, string> = { ...bearer(token), host: 'localhost', 'content-type': 'application/json' }
  const head = { method: 'POST', target: '/v1/bans', remote: '127.0.0.1:1', header: (name: string) => headers[name] }
  const opened = await node.api.open(head)
  await revoke('backend')
  expect(await opened.answer(Buffer.from('{"client":"lamp"}'))).toMatchObject({ status: 401 })
  expect(node.broker.bans.active).toBe(0)
})

test('a revocation ends requests, logins, links and event streams on three nodes', { tags: ['slow'] }, async () => {
  const files = tokenFiles()
  await initCluster(join(files.folder, 'cluster'))
  const start = (node: string, more: object = {}) =>
    tokenNode(files, { cluster: { directory: 'cluster', node, listen: '127.0.0.1:0', ...more } }, node)
  const a = await start('a')
  const seeds = { join: [a.node.cluster!.address] }
  const nodes = [a, await start('b', seeds), await start('c', seeds)]
  for (const { node } of nodes) await expect.poll(() => node.broker.parts.releases.upgradedNodes()).toHaveLength(2)
  const [token, kept] = [await a.add({ name: 'portal', scope: 'read' }), await a.add({ name: 'kept', scope: 'read' })]
  const uses = []
  for (const site of nodes) {
    await expect.poll(() => site.status(bearer(token))).toBe(200)
    const browser = await site.cookie({ token })
    const events = liveEvents(site.url, browser()['cookie']!)
    expect((await events.next()).done).toBe(false)
    const { code }: Record<string, unknown> = await site.post(token, '/v1/login/codes', {})
    uses.push({ site, browser, events, code })
  }

  expect(await nodes[1]!.revoke('portal')).toMatchObject({ status: 200, removed: 1 })
  for (const { site, browser, events, code } of uses) {
    const ofLogIn = await Promise.all(nodes.map(({ status, url }) => status(browser(url))))
    expect([await site.status(bearer(token)), ...ofLogIn]).toEqual([401, 401, 401, 401])
    expect([(await logIn(site.url, { code })).status, await site.status(bearer(kept))]).toEqual([401, 200])
    while (!(await events.next()).done);
  }

  // A new token with the name revives nothing.
  await a.add({ name: 'portal', scope: 'read' })
  expect([await a.status(bearer(token)), await a.status(uses[0]!.browser())]).toEqual([401, 401])
})

test('a cluster with a node of an older release gets no token', async () => {
  const { node, post, owner, listed } = await tokenNode()
  vi.spyOn(node.broker.parts.releases, 'olderNodes').mockReturnValue(['b'])
  expect(await post(owner, '/v1/tokens', { name: 'x', scope: 'read' })).toMatchObject({ error: 'older-nodes' })
  expect(await listed()).toEqual([])
})

test('an invalid token is rejected with the name of the field', async () => {
  const { post, owner, add, revoke, listed } = await tokenNode(tokenFiles(), { devices: reported })
  await add({ name: 'taken', scope: 'read' })
  for (const [fields, status, detail] of [
    [{ name: 'a b' }, 400, 'name: must be 1 to 64'],
    [{ name: 'taken' }, 409, 'the token taken already exists'],
    [{ name: 'admin-token' }, 409, 'a token file is named admin-token'],
    [{ scope: 'public' }, 400, 'scope: must be metrics'],
    [{ where: 'customer!=acme' }, 400, 'where: must be'],
    [{ where: 'firmware=1' }, 400, 'where: a limit cannot use the attribute "firmware"'],
    [{ group: '' }, 400, 'group: is empty'],
    [{ tenant: '' }, 400, 'tenant: must be'],
    [{ scope: 'admin', where: 'customer=acme' }, 400, 'where: cannot be combined with the scope admin'],
    [{ scope: 'metrics', tenant: 'north' }, 400, 'tenant: cannot be combined'],
    [{ filters: ['a'] }, 400, 'filters: cannot be combined with the scope read'],
    [{ scope: 'enrol' }, 400, 'groups: is required'],
    [{ scope: 'enrol', groups: [] }, 400, 'groups: is empty'],
    [{ scope: 'enrol', groups: ['meters', 'support'] }, 400, 'groups: support is in admin.groups'],
    [{ scope: 'publish' }, 400, 'filters: is required'],
    [{ scope: 'publish', filters: ['a/#/b'] }, 400, 'filters.0:'],
    [{ scope: 'publish', filters: ['a'], group: 'x' }, 400, 'group: cannot be combined'],
    [{ expiresAt: '2020-01-01T00:00:00Z' }, 400, 'expiresAt: must be in the future'],
    [{ seconds: 1, expiresAt: '2999-01-01T00:00:00Z' }, 400, 'seconds: cannot be combined'],
  ] as const)
    expect(await post(owner, '/v1/tokens', { name: 'new', scope: 'read', ...fields })).toMatchObject({
      status,
      detail: expect.stringContaining(detail) as string,
    })
  expect(await revoke('new')).toMatchObject({ status: 404, error: 'no-such-token' })
  expect(await listed()).toMatchObject([{ name: 'taken' }])
})

test('a reload cannot let devices report the attribute that limits a token', async () => {
  const more = {}
  const { add, reload, revoke } = await tokenNode(tokenFiles(), more)
  await add({ name: 'portal', scope: 'read', where: 'firmware=1' })
  Object.assign(more, { devices: reported })
  await expect(reload({ groups })).rejects.toThrow('the token portal would stop working')
  await revoke('portal')
  await reload({ groups })
})
