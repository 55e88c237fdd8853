import { expect, test } from 'vitest'
import { AuthFiles } from '../../support/auth.ts'
import { basic, groups, type Headers, peopleNode, writeUsers } from './kit.ts'

const permissions = [{ effect: 'allow', who: 'everybody', actions: ['read'], topics: ['#'] }]

/** The stored user ann is an admin, and the stored user pump is in two groups. `post` acts as ann by default. */
async function start() {
  const files = new AuthFiles()
  writeUsers(files, { bea: { groups: ['support'] } })
  const { node, url, read, status } = await peopleNode(files, { groups }, { permissions })
  await node.api.call('POST', '/v1/users', { name: 'ann', password: 'pw', groups: ['admins'] })
  await node.api.call('POST', '/v1/users', { name: 'pump', groups: ['pumps', 'north'] })
  const token = { authorization: `Bearer ${read('data/admin-token')}` }
  const post = async (path: string, body: object, caller: Headers = basic('ann')): Promise<Record<string, unknown>> => {
    const headers = { ...caller, 'content-type': 'application/json' }
    const answer = await fetch(`${url}/v1/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })
    return { ...((await answer.json()) as object), status: answer.status }
  }
  return { post, token, status, get: (path: string) => node.api.call('GET', `/v1/${path}`) }
}

test('a ban that would lock out its caller needs force', async () => {
  const { post, token, status } = await start()
  for (const ban of [{ address: '127.0.0.0/8' }, { user: 'ann' }, { user: 'ann', address: '127.0.0.1', tenant: '' }]) {
    expect(await post('bans', ban)).toMatchObject({ status: 409, error: 'needs-force' })
    expect((await post('bans', { ...ban, dryRun: true })).warnings).toEqual([expect.stringContaining('locks you out')])
  }
  const others = [{ address: '192.0.2.0/24' }, { user: 'ann', tenant: 'north' }, { address: '127.0.0.1', client: 'x' }]
  for (const ban of others) expect(await post('bans', ban)).toMatchObject({ status: 200 })
  expect(await post('bans', { user: 'bea' }, token)).toMatchObject({ status: 200 })
  expect(await status(basic('ann'))).toBe(200)
  expect(await post('bans', { user: 'ann', force: true })).toMatchObject({ status: 200 })
  expect(await status(basic('ann'))).toBe(403)
})

test('a second ban keeps the reason, and shortens the first only with force', async () => {
  const { post, get } = await start()
  await post('bans', { client: 'lamp', seconds: 60, reason: 'stolen' })
  expect(await post('bans', { client: 'lamp' })).toMatchObject({ status: 200, reason: 'stolen' })
  const permanent = await get('bans')
  expect(await post('bans', { client: 'lamp', seconds: 3600 })).toMatchObject({ status: 409, error: 'needs-force' })
  expect(await post('bans', { client: 'lamp', seconds: 3600, force: true, dryRun: true })).toHaveProperty('warnings')
  expect(await get('bans')).toEqual(permanent)
  await post('bans', { client: 'lamp', seconds: 3600, force: true })
  expect(await get('bans')).toMatchObject({ items: [{ reason: 'stolen', expiresAt: expect.any(String) as string }] })
})

test("a preview says when a change ends the caller's login", async () => {
  const { post, token } = await start()
  const endsLogin = async (path: string, body: object, caller?: Headers): Promise<boolean> => {
    const { preview } = await post(path, { ...body, dryRun: true }, caller)
    return (preview as { endsLogin?: true }).endsLogin ?? false
  }
  for (const [path, body, ends] of [
    ['users/update', { name: 'ann', generatePassword: true }, true],
    ['users/update', { name: 'ann', removeGroups: ['admins'] }, true],
    ['users/delete', { name: 'ann' }, true],
    ['groups/update', { name: 'admins', remove: ['ann'] }, true],
    ['groups/delete', { name: 'admins' }, true],
    ['users/update', { name: 'ann' }, false],
    ['users/delete', { name: 'pump' }, false],
  ] as const) {
    expect(await endsLogin(path, body), `${path} ${JSON.stringify(body)}`).toBe(ends)
    expect(await endsLogin(path, body, token)).toBe(false)
  }
})

test('addGroups and removeGroups keep the other groups', async () => {
  const { post, get } = await start()
  await post('users/update', { name: 'pump', addGroups: ['beta', 'pumps'], removeGroups: ['north'] })
  expect(await get('users?search=pump')).toMatchObject({ items: [{ groups: ['pumps', 'beta'] }] })
  expect(await post('users/update', { name: 'pump', groups: [], addGroups: ['x'] })).toMatchObject({ status: 400 })
})

test('blank names are rejected, and unknown names are reported', async () => {
  const { post, get } = await start()
  for (const [path, field] of [
    ['users', 'name'],
    ['bans', 'user'],
    ['bans', 'client'],
  ] as const)
    expect((await post(path, { [field]: '  ' })).detail).toBe(`${field}: must not consist only of spaces`)
  expect(await post('bans', { client: '  ', literal: true })).toMatchObject({ status: 200 })

  const who = { users: ['bea', 'pump', 'pmup'], groups: ['support', 'pumps', 'pupms'] }
  const { warnings } = await post('permissions', {
    effect: 'deny',
    who,
    actions: ['read'],
    topics: ['#'],
    dryRun: true,
  })
  expect(warnings).toEqual([expect.stringContaining('named "pmup"'), expect.stringContaining('group "pupms"')])
  expect(await get('permissions/test?action=pub&topic=a&user=pmup')).toMatchObject({ unknownUser: true })
  expect(await get('permissions/test?action=pub&topic=a&user=pump')).not.toHaveProperty('unknownUser')
})
