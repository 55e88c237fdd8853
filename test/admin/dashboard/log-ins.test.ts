import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DashboardLogIns } from '../../../src/admin/dashboard/log-ins.ts'
import { startAdministered } from '../../cli/administered.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { SeededRandom } from '../../support/random.ts'
import { cookieOf, liveEvents, logIn, openLink } from './kit.ts'

test('the link of godwit dashboard logs in once, and logging out ends the event stream', async () => {
  const file = join(temporaryFolder(), 'audit.log')
  const broker = await startAdministered({ config: { audit: { file } } })
  const { url, code, cookie } = await openLink((await broker.run(['dashboard'])).out)
  const ask = (method: string, path = '/v1/login') => fetch(url + path, { method, headers: { cookie, origin: url } })
  expect(await (await ask('GET')).json()).toMatchObject({ scope: 'admin', webSockets: [broker.ws] })
  expect((await logIn(url, { code })).status).toBe(401)
  expect((await ask('POST', '/v1/login/codes')).status).toBe(403)

  const events = liveEvents(url, cookie)
  await events.next()
  expect((await ask('DELETE')).headers.get('set-cookie')).toContain('Max-Age=0')
  while (!(await events.next()).done);
  expect((await ask('GET')).status).toBe(401)

  await expect.poll(() => readFileSync(file, 'utf8'), { timeout: 10_000 }).toContain('dashboard log-in')
  const logs = readFileSync(file, 'utf8') + JSON.stringify(broker.log)
  for (const secret of [code, cookie.split('=')[1]!]) expect(logs).not.toContain(secret)
})

test('a cookie has the scope of its token', async () => {
  const data = temporaryFolder()
  const tokens = (['read', 'metrics'] as const).map((scope) => ({ scope, file: join(data, scope) }))
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined, tokens }
  const url = (await startBroker({ data, config: { admin } })).node.admin!
  const [read, metrics] = tokens.map(({ file }) => ({ token: readFileSync(file, 'utf8') }))
  const answer = await logIn(url, read!)
  expect(answer.headers.get('set-cookie')).toMatch(
    new RegExp(`^godwit-${new URL(url).port}=[\\w-]{32}; Max-Age=\\d+; Path=/v1; HttpOnly; SameSite=Strict$`),
  )
  const get = (path: string) => fetch(url + path, { headers: { cookie: cookieOf(answer) } })
  const answers = await Promise.all([
    ...['/v1/topics', '/v1/topics?payload=true', '/v1/users'].map(get),
    ...[metrics!, { token: 'wrong' }, {}].map((body) => logIn(url, body)),
    logIn(url, read!, 'http://127.0.0.1:1'),
  ])
  expect(answers.map(({ status }) => status)).toEqual([200, 403, 403, 403, 401, 400, 403])
})

test('other pages cannot use the cookie', async () => {
  const { url, cookie } = await openLink((await startAdministered()).node.dashboardLink()!)
  for (const [method, headers, status] of [
    ['GET', { origin: 'http://127.0.0.1:1' }, 403],
    ['GET', { 'sec-fetch-site': 'same-site' }, 403],
    ['DELETE', {}, 403],
    ['DELETE', { origin: 'null' }, 403],
    ['GET', { authorization: 'Bearer wrong' }, 401],
    ['GET', { 'sec-fetch-site': 'same-origin' }, 200],
  ] as const) {
    const answer = await fetch(`${url}/v1/login`, { method, headers: { cookie: `a=b; ${cookie}`, ...headers } })
    expect([method, headers, answer.status]).toEqual([method, headers, status])
  }
})

test.each([
  ['codes', 10],
  ['cookies', 720],
] as const)('%s expire after %i minutes, and each scope has up to 64', (kind, minutes) => {
  let nowMs = 0
  const all = new DashboardLogIns({ clock: { wall: () => nowMs }, random: new SeededRandom(1) })[kind]
  const admin = all.create('admin')
  const readers = Array.from({ length: 70 }, () => all.create('read'))
  expect(readers.filter((one) => all.isValid(one))).toEqual(readers.slice(-64))
  nowMs = minutes * 60_000 - 1
  expect(all.find(admin.secret)).toBe(admin)
  nowMs++
  expect(all.find(admin.secret)).toBeUndefined()
})
