import { expect, test } from 'vitest'
import { as, mayPublish, nodeOf } from '../../node/kit.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'

const yaml = `listeners: [{ url: 'tcp://127.0.0.1:0' }]
auth: { users: users.yaml }
rewrite:
  - { from: '#', to: north/$1, who: { groups: [north] } }
  - { from: '#', to: south/$1, who: { groups: [south] } }`

test.for([
  ['file', 'north', 'south'],
  ['store', 'north', 'south'],
  ['store', 'north', 'none'],
  ['store', 'none', 'south'],
] as const)('the clients of a user in the %s follow it from the group %s to %s', async ([place, from, to]) => {
  const files = new AuthFiles()
  const userIn = (group: string) => ({ password, groups: [group] })
  const password = await quickHash('pw')
  const write = (users: object) =>
    files.write('users.yaml', JSON.stringify({ users: { backend: { password }, ...users } }))
  write({})
  const { node, connect, reload } = await nodeOf(files, yaml)
  const moveTo = async (group: string): Promise<void> => {
    if (place === 'store') return void node.broker.parts.collections.of('stored-users').set('lamp', userIn(group))
    write({ lamp: userIn(group) })
    await reload()
  }
  const mounted = (group: string, topic: string): string => (group === 'none' ? topic : `${group}/${topic}`)
  const filtersOf = (id: string): string[] => [...node.broker.sessions.get(id)!.subscriptions.keys()]
  await moveTo(from)
  const [lamp, backend] = [
    await connect(0, { ...as('lamp', 'pw'), clientId: 'lamp' }),
    await connect(0, as('backend', 'pw')),
  ]
  await lamp.subscribe('set')
  await backend.subscribe('#')
  expect(filtersOf('lamp')).toEqual([mounted(from, 'set')])

  await moveTo(to)
  await expect.poll(() => filtersOf('lamp')).toEqual([mounted(to, 'set')])
  expect(await mayPublish(lamp, 'state')).toBe(true)
  expect(await backend.expect('publish')).toMatchObject({ topic: mounted(to, 'state') })
})
