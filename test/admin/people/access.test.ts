import { request } from 'node:http'
import { expect, test } from 'vitest'
import * as contracts from '../../../src/admin/api/contracts.ts'
import type { RouteAddress } from '../../../src/admin/api/paths.ts'
import type { RouteSpec } from '../../../src/admin/api/route.ts'
import { includes, tokenScopes } from '../../../src/admin/api/scopes.ts'
import { AuthFiles, quickHash, token, tokenKey } from '../../support/auth.ts'
import { logIn } from '../dashboard/kit.ts'
import { basic, groups, type Headers, peopleNode, writeUsers } from './kit.ts'

const proxy = { addresses: ['127.0.0.0/8'], userHeader: 'X-Forwarded-User', groupsHeader: 'X-Forwarded-Groups' }
const named = (user: string, all: string): Headers => ({ 'x-forwarded-user': user, 'x-forwarded-groups': all })

function staff(more: Record<string, object> = {}): AuthFiles {
  const files = new AuthFiles()
  writeUsers(files, { ann: { groups: ['support', 'admins'] }, bea: { groups: ['support'] }, ...more })
  return files
}

test('only the right password of a person gives a scope, and all other answers are the same', async () => {
  const newPassword = { password: await quickHash('new') }
  const others = {
    pump: { groups: ['pumps'] },
    north: { groups: ['admins'], tenant: 'north' },
    gone: { groups: ['admins'], disabled: true },
    bound: { groups: ['admins'], clientId: 'bound' },
    changed: { groups: ['admins'], ...newPassword, oldPassword: await quickHash('pw'), oldPasswordUntil: 'used' },
  }
  const { url, ask, auditLines } = await peopleNode(staff(others), { groups }, { tenants: { north: {} } })
  expect(await (await ask(basic('ann'))).json()).toMatchObject({ user: 'ann', scope: 'admin' })
  expect(await (await logIn(url, { user: 'bea', password: 'pw' })).json()).toMatchObject({ user: 'bea', scope: 'read' })
  const refused = await Promise.all([
    ...[...Object.keys(others), 'sesame'].map((user) => ask(basic(user))),
    ask(basic('ann', 'sesame')),
    logIn(url, { user: 'bea', password: '' }),
  ])
  const answers = refused.map(async (one) => `${one.status} ${one.headers.get('www-authenticate')} ${await one.text()}`)
  expect([...new Set(await Promise.all(answers))]).toEqual([
    expect.stringMatching(/^401 Bearer .*wrong user name or password.*must not belong to a tenant/),
  ])
  const lines = await auditLines()
  expect(lines).toContainEqual(expect.objectContaining({ user: 'bea', action: 'dashboard log-in with the scope read' }))
  expect(lines).toContainEqual(expect.objectContaining({ user: 'north', why: 'the user belongs to a tenant' }))
  expect(JSON.stringify(lines)).not.toContain('sesame')
})

test('without admin.groups, or without log-ins of clients, no password is checked', async () => {
  const listeners = [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
  for (const [admin, more] of [
    [{}, {}],
    [{ groups }, { auth: undefined, listeners }],
  ]) {
    const { ask, status, hashed } = await peopleNode(staff(), admin, more)
    expect([await status(basic('ann')), await status(named('ann', 'admins')), hashed]).toEqual([401, 401, []])
    expect(await (await ask({}, 'GET', '/v1/login/methods')).json()).toMatchObject({ password: false })
  }
})

test('each way to log in opens the routes of its scope and no others', async () => {
  const byScope = Object.fromEntries(tokenScopes.map((scope) => [scope, scope]))
  const files = staff(Object.fromEntries(tokenScopes.map((scope) => [scope, { groups: [scope] }])))
  const { node, url, cookie } = await peopleNode(files, { groups: byScope, proxy })
  // Only `godwit start` has the routes of the configuration and of the log level.
  const routes = Object.values(contracts)
    .flatMap((contract) => Object.values<RouteAddress & RouteSpec>(contract))
    .filter(({ path }) => !/^\/v1\/(config|log-level)/.test(path))
  // The log-ins come first: the checks block the event loop, and the server may then close an idle connection as it is reused.
  const scopes = tokenScopes.map((scope) => ({ scope, ways: [basic(scope), named(scope, scope)] }))
  for (const { scope, ways } of scopes) {
    if (scope === 'metrics') expect((await logIn(url, { user: scope, password: 'pw' })).status).toBe(403)
    else ways.push((await cookie({ user: scope, password: 'pw' }))())
  }
  for (const { scope, ways } of scopes) {
    for (const way of ways) {
      const headers: Headers = { ...way, host: new URL(url).host, origin: url }
      for (const { method, path, ...route } of routes) {
        const target = path.replace(/:\w+/g, 'x') + (route.payloadScope ? '?payload=true' : '')
        const opened = await node.api.open({ method, target, remote: '127.0.0.1:1', header: (name) => headers[name] })
        // A body that is no JSON stops an allowed request before its handler.
        const { status } = await opened.answer(Buffer.from('x'))
        const isAllowed = includes(scope, route.payloadScope ?? route.scope)
        expect(status, `${JSON.stringify(way)} ${method} ${target}`).toBe(isAllowed ? 415 : 403)
      }
    }
  }
})

test('many requests with one password cost one hash, and only they may have a large body', async () => {
  const { node, status, hashed } = await peopleNode(staff())
  const statuses = await Promise.all(Array.from({ length: 30 }, () => status(basic('bea'))))
  expect([new Set(statuses), hashed.length]).toEqual([new Set([200]), 1])
  const bodyBytes = async (sent: Headers): Promise<number> => {
    const header = (name: string): string | undefined => ({ host: 'localhost', ...sent })[name]
    return (await node.api.open({ method: 'POST', target: '/v1/messages', remote: '127.0.0.1:1', header })).bodyBytes
  }
  expect([await bodyBytes(basic('ann')), await bodyBytes(basic('ann', 'x'))]).toEqual([16 * 2 ** 20, 65_536])
})

test('other web pages can use neither a password nor the proxy', async () => {
  const { url, status } = await peopleNode(staff(), { groups, proxy })
  for (const way of [basic('ann'), named('ann', 'admins')]) {
    expect(await status({ ...way, origin: 'http://127.0.0.1:1' })).toBe(403)
    expect(await status({ ...way, 'sec-fetch-site': 'cross-site' })).toBe(403)
    expect(await status({ ...way, origin: url }, 'POST', '/v1/login/codes')).toBe(403)
    const rebound = new Promise((resolve) =>
      request(`${url}/metrics`, { headers: { ...way, host: 'page.example' }, agent: false }, (answer) =>
        resolve(answer.resume().statusCode),
      ).end(),
    )
    expect(await rebound).toBe(401)
  }
  expect([await status(basic('ann'), 'DELETE'), await status(named('ann', 'admins'), 'DELETE')]).toEqual([200, 403])
})

test.each([
  [{}, 'staff,admins', 'chess|admins'],
  [{ groupsHeader: 'X-Auth-Request-Groups' }, 'staff,admins', 'chess|admins'],
  [{ groupsHeader: 'X-Authentik-Groups' }, 'staff|admins', 'Sales, admins'],
  [{ groupsSeparator: '|' }, 'staff|admins', 'Sales, admins'],
])('a header of groups has one separator: %j', async (settings, ofMember, ofStranger) => {
  const { ask } = await peopleNode(staff(), { groups, proxy: { ...proxy, ...settings } })
  const header = 'groupsHeader' in settings ? settings.groupsHeader : 'x-forwarded-groups'
  const answerTo = async (text: string) => (await ask({ 'x-forwarded-user': 'bea', [header]: text })).text()
  expect(await answerTo(ofMember)).toContain('"scope":"admin"')
  expect(await answerTo(ofStranger)).toMatch(/403.*admin\.groups/)
})

test('a proxy without userHeader names an address, but no person', async () => {
  const { url, status, auditLines } = await peopleNode(staff(), { groups, proxy: { addresses: proxy.addresses } })
  const forwarded = { ...named('eve', 'admins'), 'x-forwarded-for': '192.0.2.9', origin: url }
  expect(await status(forwarded, 'GET', '/v1/users')).toBe(401)
  expect(await status({ ...forwarded, ...basic('bea') }, 'DELETE', '/v1/sessions/x')).toBe(403)
  expect(await auditLines()).toContainEqual(
    expect.objectContaining({ user: 'bea', remote: expect.stringContaining('192.0.2.9') as string }),
  )
})

test('only a trusted proxy can name a person and an address', async () => {
  const { url, ask, status, reload, read, auditLines } = await peopleNode(staff(), { groups, proxy })
  const from = { 'x-forwarded-for': '198.51.100.1, 192.0.2.9', origin: url }
  const zoe = { ...named(Buffer.from('zoë').toString('latin1'), 'staff, support'), ...from }
  expect(await (await ask({ ...zoe, authorization: 'Bearer of-the-proxy' })).json()).toMatchObject({ user: 'zoë' })
  expect(await status(zoe, 'DELETE', '/v1/sessions/x')).toBe(403)
  expect(await (await ask(named('eve', 'staff'))).text()).toMatch(/403.*eve.*staff.*admin\.groups/)
  const bearer = { authorization: `Bearer ${read('data/admin-token')}` }
  expect(await (await ask({ ...zoe, ...bearer })).json()).toMatchObject({ scope: 'admin' })

  await reload({ groups, proxy: { ...proxy, userHeader: 'X-authentik-username', groupsHeader: 'X-authentik-groups' } })
  const authentik = { 'x-authentik-username': 'zoe', 'x-authentik-groups': 'authentik Users|admins' }
  expect(await (await ask(authentik)).json()).toMatchObject({ user: 'zoe', scope: 'admin' })
  expect(await status(zoe)).toBe(401)
  await reload({ groups, proxy: { ...proxy, addresses: ['192.0.2.1'] } })
  expect(await status(zoe)).toBe(401)
  await status({ ...bearer, ...from }, 'DELETE', '/v1/sessions/y')
  const lines = await auditLines()
  expect(lines).toContainEqual(expect.objectContaining({ user: 'zoë', remote: '192.0.2.9:0', status: 403 }))
  expect(lines.find(({ token }) => token === 'admin-token')!['remote']).toMatch(/^127\.0\.0\.1:/)
})

test('a ban applies to each request of a person', async () => {
  const { node, status, cookie } = await peopleNode(staff(), { groups, proxy })
  const ways = [basic('ann'), named('ann', 'admins'), (await cookie({ user: 'ann', password: 'pw' }))()]
  await node.api.call('POST', '/v1/bans', { user: 'ann' })
  expect(await Promise.all([...ways, basic('bea')].map((way) => status(way)))).toEqual([403, 403, 403, 200])
})

test('a log-in with a signed token ends when that expires, or when the users file disables its name', async () => {
  const files = staff()
  files.write('key.pem', tokenKey)
  const jwt = { issuer: 'i', audience: 'a', key: 'key.pem', claims: { groups: 'groups' } }
  const { ask, status, cookie, reload } = await peopleNode(files, { groups }, { auth: { users: 'users.yaml', jwt } })
  const exp = Math.floor(Date.now() / 1000) + 600
  const zoe = await cookie({ user: 'any', password: await token({ sub: 'zoe', groups: ['support'], exp }) })
  const expiresAt = new Date(exp * 1000).toISOString()
  expect(await (await ask(zoe())).json()).toMatchObject({ user: 'zoe', scope: 'read', expiresAt })
  writeUsers(files, { zoe: { disabled: true } })
  await reload()
  expect(await status(zoe())).toBe(401)
})

test('people are not listed as devices that have never connected', async () => {
  const files = staff({ pump: { groups: ['pumps'] }, north: { groups: ['admins'], tenant: 'north' } })
  const { node, reload } = await peopleNode(files, { groups }, { tenants: { north: {} } })
  const listed = async (): Promise<string[]> =>
    ((await node.api.call('GET', '/v1/devices')) as { items: { id: string }[] }).items.map(({ id }) => id).sort()
  expect(await listed()).toEqual(['north', 'pump'])
  await reload({ groups: { admins: 'admin' } })
  await expect.poll(listed).toEqual(['bea', 'north', 'pump'])
})

test.each([
  ['groups: [admins]', 'must be a map from groups to scopes'],
  ['groups: { admins: root }', 'admin.groups.admins: must be metrics, read'],
  ['proxy: { userHeader: X-User }', 'addresses'],
  ["proxy: { addresses: ['::1'], userHeader: X-User }", 'needs groupsHeader'],
  ["proxy: { addresses: ['::1'], groupsHeader: X-Groups }", 'add: userHeader: X-Forwarded-User'],
  ["proxy: { addresses: ['::1'], groupsSeparator: '|' }", 'add: userHeader: X-Forwarded-User'],
  ['proxy: { addresses: [proxy.example] }', 'admin.proxy.addresses'],
  [
    "proxy: { addresses: ['::1'], groupsHeader: 'X: Y' }",
    'admin.proxy.groupsHeader: "X: Y": must be an HTTP header name',
  ],
])('admin: { %s } is refused', (keys, message) => {
  expect(() => new AuthFiles().config(`admin: { ${keys} }`)).toThrow(message)
})
