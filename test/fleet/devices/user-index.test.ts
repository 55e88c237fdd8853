import { expect, test } from 'vitest'
import { UserIndex } from '../../../src/fleet/devices/user-index.ts'
import { finish } from '../../../src/base/util/steps.ts'

function setUp(initial: Record<string, object>) {
  const users = new Map(Object.entries(initial))
  const index = new UserIndex({
    size: 0,
    get: (user) => users.get(user),
    names: () => users.keys(),
    accountOf: () => '',
  })
  const change = (user: string, value?: object): void => {
    if (value) users.set(user, value)
    else users.delete(user)
    index.changed(user)
  }
  const of = (user: string, tenant?: string) => {
    finish(index.update(1))
    return index.affiliationOf(index.numberFor({ user, tenant }))
  }
  return { index, change, of }
}

test('the index follows users that are added, changed, deleted and added again', () => {
  const { index, change, of } = setUp({ ann: { groups: ['a'], password: 'secret' } })
  expect([of('ann'), of('bob')]).toEqual([{ groups: ['a'] }, undefined])
  change('ann', { groups: ['b'], tenant: 'north' })
  change('bob', {})
  expect(of('ann')).toBeUndefined()
  expect([of('ann', 'north'), of('bob')]).toEqual([{ groups: ['b'], tenant: 'north' }, { groups: [] }])
  change('ann')
  expect(of('ann')).toBeUndefined()
  change('ann', { groups: ['c'] })
  expect([of('ann'), index.names]).toEqual([{ groups: ['c'] }, ['ann', 'bob']])
})

test('a walk that begins during the first update of another one has all users', () => {
  const { index, of } = setUp({ ann: {}, bob: {}, eve: {} })
  const first = index.update(1)
  first.next()
  expect([of('eve'), first.next().done, index.names]).toEqual([{ groups: [] }, true, ['ann', 'bob', 'eve']])
})

test('a reload reads the users of the old and the new files again, and no stored one', () => {
  const read: string[] = []
  const directoryOf = (inFiles: Record<string, { groups: string[] }>) => {
    const users = new Map(Object.entries({ stored: { groups: ['s'] }, hidden: { groups: ['h'] }, ...inFiles }))
    const get = (user: string) => (read.push(user), users.get(user))
    return { size: 0, get, names: () => users.keys(), namesInFiles: () => Object.keys(inFiles), accountOf: () => '' }
  }
  const first = new UserIndex(directoryOf({ gone: { groups: ['g'] }, hidden: { groups: ['f'] } }))
  finish(first.update(1))
  read.length = 0
  const index = first.reloaded(directoryOf({ added: { groups: ['a'] } }))
  finish(index.update(1))
  const groupsOf = (user: string) => index.affiliations[index.numberOf(user)!]?.groups
  expect(['stored', 'hidden', 'gone', 'added'].map(groupsOf)).toEqual([['s'], ['h'], undefined, ['a']])
  expect(read).not.toContain('stored')
})
