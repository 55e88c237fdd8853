import { expect, test } from 'vitest'
import { DeletedUserSessions } from '../../src/admin/access/deleted-users.ts'
import { Accounts } from '../../src/access/authorization/accounts.ts'
import { Collections } from '../../src/collections/collections.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { EventQueue, quiet } from '../store/wal/log-folder.ts'

/** The node `old` has sessions of `lamp` that were last used a minute before and after now, and one of another user. */
function upgrading() {
  const clock = new EventQueue()
  const collections = new Collections(new MemoryStore(), clock)
  collections.sync = { whenApplied: (then) => then(), earlierNodes: () => ['old'] }
  const accounts = new Accounts(collections)
  const session = (client: string, user: string, ms: number) => ({
    client,
    user,
    since: new Date(clock.wall() + ms).toISOString(),
  })
  const old = {
    isUp: true,
    items: [session('before', 'lamp', -60_000), session('after', 'lamp', 60_000), session('other', 'ann', -60_000)],
  }
  const call = (method: string, _target: string, body?: { id?: string }): Promise<unknown> => {
    if (!old.isUp) return Promise.resolve({ items: [], unreachable: ['old'] })
    if (method !== 'GET') old.items = old.items.filter(({ client }) => client !== body!.id)
    return Promise.resolve({ items: old.items })
  }
  void new DeletedUserSessions({ accounts, host: { clock, log: quiet, random: undefined as never } }, () => ({ call }))
  const leftAfterTick = async (): Promise<string[]> => {
    clock.tick()
    await new Promise(setImmediate)
    return old.items.map(({ client }) => client)
  }
  return { accounts, users: collections.of('stored-users'), old, leftAfterTick }
}

const all = ['before', 'after', 'other']

test.each(['file', 'store'])('a deletion from the %s ends the sessions on an earlier release, once', async (home) => {
  const { accounts, users, old, leftAfterTick } = upgrading()
  const items = old.items
  users.set('lamp', { password: 'x' })
  if (home === 'store') users.delete('lamp')
  else {
    users.retire('lamp', 'lamp', accounts.ofFile('lamp'))
    expect(await leftAfterTick()).toEqual(all)
    accounts.remove('lamp')
  }
  expect(await leftAfterTick()).toEqual(['other'])
  old.items = items
  expect(await leftAfterTick()).toEqual(all)
})

test.each([
  [false, ['other']],
  [true, ['after', 'other']],
])('a node that did not answer is asked again; the name is in use again: %s', async (isReused, left) => {
  const { accounts, old, leftAfterTick } = upgrading()
  old.isUp = false
  accounts.remove('lamp')
  expect(await leftAfterTick()).toEqual(all)
  accounts.isInFiles = () => isReused
  old.isUp = true
  expect(await leftAfterTick()).toEqual(left)
})

test('with external users, the sessions end only when the name is in use again', async () => {
  const { accounts, leftAfterTick } = upgrading()
  accounts.hasExternalUsers = true
  accounts.remove('lamp')
  expect(await leftAfterTick()).toEqual(all)
  accounts.isInFiles = () => true
  expect(await leftAfterTick()).toEqual(['after', 'other'])
})
