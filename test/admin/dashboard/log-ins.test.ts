import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DashboardLogIns } from '../../../src/admin/dashboard/log-ins.ts'
import { ReplicatedTable, type TableDeclaration } from '../../../src/coordination/tables/table.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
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

  await expect.poll(() => readFileSync(file, 'utf8')).toContain('dashboard log-in')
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

const grantOf = (fingerprint: string) => ({ scope: 'read', token: { fingerprint } }) as const

function logInsAt(wall: () => number) {
  let rows: ReplicatedTable<unknown> | undefined
  const open = <T>(declaration: TableDeclaration<T>): ReplicatedTable<T> => {
    const table = new ReplicatedTable(new MemoryStore(), declaration)
    rows = table as ReplicatedTable<unknown>
    return table
  }
  const logIns = new DashboardLogIns({ clock: { wall }, random: new SeededRandom(1) }, { open }, 'a')
  return { logIns, rows: rows! }
}

test.each([
  ['createCode', 'redeem', 10],
  ['create', 'find', 720],
] as const)('%s gives each token up to 64 secrets, which %s accepts for %i minutes', (create, find, minutes) => {
  let nowMs = 0
  const { logIns } = logInsAt(() => nowMs)
  const isValid = ({ secret }: { secret: string }): boolean => logIns[find](secret) !== undefined
  const [first, second] = [logIns[create](grantOf('ann')), logIns[create](grantOf('ann'))]
  const many = Array.from({ length: 70 }, () => {
    nowMs++
    return logIns[create](grantOf('bob'))
  })
  expect(many.filter(isValid)).toEqual(many.slice(-64))
  nowMs = minutes * 60_000 - 1
  expect(isValid(first)).toBe(true)
  nowMs++
  expect(isValid(second)).toBe(false)
})

test('a node that has missed a log-out does not bring the log-in back, and old rows are forgotten', () => {
  let nowMs = 0
  const { logIns, rows } = logInsAt(() => nowMs)
  const { secret } = logIns.create(grantOf('ann'))
  const [key, row] = logIns.find(secret)!
  expect(JSON.stringify([...rows])).not.toContain(secret)
  logIns.end(key)
  for (let later = 0; later < 70; later++) {
    rows.receive(key, row)
    expect(logIns.find(secret)).toBeUndefined()
    nowMs++
    logIns.create(grantOf('ann'))
  }
  nowMs += 720 * 60_000
  logIns.create(grantOf('bob'))
  expect(rows.size).toBe(1)
})
