import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { passwordLine } from '../../node/kit.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { liveEvents, logIn } from '../dashboard/kit.ts'
import { basic, groups, peopleNode, writeUsers } from './kit.ts'

const ann = { user: 'ann', password: 'pw' }
const admin = { groups: ['admins'] }

function filesOf(users: Record<string, object> = { ann: admin }): AuthFiles {
  const files = new AuthFiles()
  writeUsers(files, users)
  return files
}

test('a change of the user or of its scope ends a log-in for good, and other changes do not', async () => {
  const files = filesOf()
  const { status, cookie, reload } = await peopleNode(files)
  for (const [change, entry, keys, expected] of [
    ['another group of admin.groups', admin, { groups: { ...groups, others: 'read' } }, 200],
    ['a removal', undefined, { groups }, 401],
    ['a password', { ...admin, password: await quickHash('new') }, { groups }, 401],
    ['a group', { groups: ['admins', 'others'] }, { groups }, 401],
    ['disabled', { ...admin, disabled: true }, { groups }, 401],
    ['a scope', admin, { groups: { admins: 'read' } }, 401],
    ['no admin.groups', admin, {}, 401],
  ] as const) {
    const browser = await cookie(ann)
    writeUsers(files, { other: {}, ...(entry && { ann: entry }) })
    await reload(keys)
    writeUsers(files, { ann: admin })
    await reload({ groups })
    expect(await status(browser()), change).toBe(expected)
  }
})

test(
  'a change of a stored user applies to its next request, and ends its event stream',
  { tags: ['slow'] },
  async () => {
    const { node, url, ask, status, cookie } = await peopleNode(filesOf({ other: {} }))
    const user = { password: await quickHash('pw'), ...admin }
    await node.stored.change({ users: [['ann', user]] })
    const browser = await cookie(ann)
    const events = liveEvents(url, browser()['cookie']!)
    await events.next()
    expect(await status(basic('ann'))).toBe(200)
    await node.stored.change({ users: [['ann', { ...user, groups: ['support'] }]] })
    expect(await (await ask(basic('ann'))).json()).toMatchObject({ scope: 'read' })
    while (!(await events.next()).done);
    await node.stored.change({ users: [['ann', undefined]] })
    expect([await status(browser()), await status(basic('ann'))]).toEqual([401, 401])
    expect(await (await ask(browser())).text()).toContain('you have been logged out')
  },
)

test('a reload adds and revokes tokens, with their log-ins and codes', async () => {
  const files = filesOf()
  const tokenIn = (file: string) => ({ tokens: [{ file, scope: 'read' }] })
  const { url, ask, status, cookie, reload, read } = await peopleNode(files, tokenIn('bob'))
  const bearer = (file: string) => ({ authorization: `Bearer ${read(file)}` })
  const [bob, owner, browser] = [bearer('bob'), bearer('data/admin-token'), await cookie({ token: read('bob') })]
  const { code } = (await (await ask(bob, 'POST', '/v1/login/codes')).json()) as { code: string }

  writeFileSync(join(files.folder, 'bad'), 'short', { mode: 0o600 })
  await expect(reload(tokenIn('bad'))).rejects.toThrow('contains no API token')
  expect([await status(bob), await status(browser())]).toEqual([200, 200])

  rmSync(join(files.folder, 'data/admin-token'))
  await reload(tokenIn('eve'))
  const ways = [bob, owner, browser(), bearer('eve'), bearer('data/admin-token')]
  expect(await Promise.all(ways.map((way) => status(way)))).toEqual([401, 401, 401, 200, 200])
  expect((await logIn(url, { code })).status).toBe(401)
})

test('a log-in survives the replacement of a weak hash and a restart, unless its token is gone', async () => {
  const weak = passwordLine('ann', 'pw').slice('ann:'.length, -1)
  const files = filesOf({ ann: { ...admin, password: weak } })
  const first = await peopleNode(files, { groups, tokens: [{ file: 'bob', scope: 'read' }] })
  const tokens = ['data/admin-token', 'bob'].map((file) => ({ token: first.read(file) }))
  const browsers = await Promise.all([ann, ...tokens].map(first.cookie))
  await expect.poll(() => first.read('users.yaml')).toContain('argon2id')
  expect(await first.status(browsers[0]!())).toBe(200)
  await first.node.close()
  const { url, status } = await peopleNode(files)
  expect(await Promise.all(browsers.map((browser) => status(browser(url))))).toEqual([200, 200, 401])
})

test('a log-in works on each node, which names its person, and ends on all', { tags: ['slow'] }, async () => {
  const files = filesOf()
  await initCluster(join(files.folder, 'cluster'))
  const start = (node: string, more: object, keys: object) =>
    peopleNode(files, keys, { cluster: { directory: 'cluster', node, listen: '127.0.0.1:0', ...more } }, node)
  const a = await start('a', {}, { groups, tokens: [{ file: 'bob', scope: 'read' }] })
  const person = await a.cookie(ann)
  const b = await start('b', { join: [a.node.cluster!.address] }, { groups })
  const bob = await a.cookie({ token: a.read('bob') })
  for (const browser of [person, bob]) await expect.poll(() => b.status(browser(b.url))).toBe(200)
  await b.status(person(b.url), 'DELETE', '/v1/sessions/x?node=a')

  await b.status(person(b.url), 'DELETE')
  await expect.poll(() => a.status(person())).toBe(401)
  await a.reload({ groups })
  await expect.poll(() => b.status(bob(b.url))).toBe(401)
  expect(await a.auditLines()).toContainEqual(
    expect.objectContaining({ action: 'DELETE /v1/sessions/x', user: 'ann', scope: 'admin' }),
  )
})
