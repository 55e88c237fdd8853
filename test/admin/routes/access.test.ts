import { expect, test } from 'vitest'
import { AuthFiles } from '../../support/auth.ts'
import { adminNode } from '../node.ts'

async function start() {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret', groups: ['ops'] }, Bob: { password: 'secret' } })
  files.write('acl', 'user Bob\ntopic read x\ntopic write y\n')
  const { auth, permissions } = files.config(`auth: { users: users.yaml, mosquitto: { acl_file: acl } }
permissions:
  - { effect: allow, who: { groups: [ops] }, actions: [publish], topics: ['plant/#'] }`)
  const { ask, broker } = await adminNode({ config: { auth, permissions } })
  return { broker, get: (path: string) => ask('GET', `/v1/${path}`) }
}

test('lists users without hashes, and rules, in pages', async () => {
  const { get } = await start()
  const { items, ...page } = await get('users?limit=1')
  expect(items).toEqual([
    { name: 'ann', password: 'argon2id', scram: false, tenant: null, groups: ['ops'], source: 'users', readOnly: true },
  ])
  expect(page).toMatchObject({ total: 2, next: '1', methods: ['users'] })
  for (const query of ['cursor=1', 'search=bO'])
    expect(await get(`users?${query}`)).toMatchObject({ items: [{ name: 'Bob' }] })
  expect(await get('permissions?limit=2')).toMatchObject({
    items: [
      { number: 1, line: 3, actions: ['publish'] },
      { number: null, topics: ['x'] },
    ],
    next: '2',
  })
  expect(await get('permissions?cursor=2')).toMatchObject({ items: [{ topics: ['y'] }], total: 3 })
})

test('tests the rules in use with the groups of the user', async () => {
  const { get, broker } = await start()
  const ask = (query: string) => get(`permissions/test?action=pub&user=ann&${query}`)
  expect(await ask('topic=plant/1')).toMatchObject({ allowed: true, decisions: [{ rule: { line: 3 } }] })
  expect(await ask('topic=plant/1&retain=true')).toMatchObject({ allowed: false })
  expect(await ask('topic=%23')).toMatchObject({ status: 400, detail: expect.stringMatching(/^topic: /) as string })
  await broker.reload(undefined, { permissions: [] })
  expect(await ask('topic=plant/1')).toMatchObject({ allowed: false })
})
