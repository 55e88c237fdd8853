import { beforeEach, describe, expect, test } from 'vitest'
import { missingUsersAlarms } from '../../src/admin/alarms/missing-users.ts'
import type { FileUsers } from '../../src/node/file-users.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { listOf } from '../fleet/devices/kit.ts'
import { AuthFiles, quickHash } from '../support/auth.ts'
import { as, mayPublish, nodeOf, passwordLine } from './kit.ts'
import { assemblyOf } from '../cluster/support/node.ts'

let files: AuthFiles
beforeEach(() => void (files = new AuthFiles()))

const dayMs = 86_400_000

describe('a node', { tags: ['slow'] }, () => {
  const config = `listeners: [{ url: 'tcp://127.0.0.1:0' }]
auth: { users: users.yaml }
durability: os
streams: { log: { filter: 'log/#' } }
permissions:
  - effect: allow
    who: { groups: [lamps] }
    actions: [publish, subscribe, receive]
    topics: ['#', '$delayed/#', '$stream/log']`
  const lamp = { ...as('lamp', 'x'), clientId: 'panel', clean: false, properties: { sessionExpiryInterval: 3600 } }

  async function startWithLamp() {
    const entry = { password: await quickHash('x'), groups: ['lamps'] }
    const write = (...names: string[]): void =>
      void files.write(
        'users.yaml',
        `${JSON.stringify({ users: Object.fromEntries(names.map((name) => [name, entry])) })}\n`,
      )
    write('ann', 'lamp')
    const site = await nodeOf(files, config)
    const client = await site.connect(0, lamp)
    for (const filter of ['inbox', '$stream/log']) await client.subscribe(filter, 1)
    expect(await mayPublish(client, '$delayed/600/door')).toBe(true)
    return { site, client, write, hash: entry.password }
  }

  test.each([
    ['reload', 'reload'],
    ['reload', 'start'],
    ['start', 'reload'],
    ['start', 'start'],
  ])('keeps all for a user that is missing at a %s, and returns at a %s', async (first, second) => {
    const { write, client, ...started } = await startWithLamp()
    let { site } = started
    const apply = async (how: string): Promise<void> => {
      if (how === 'reload') return site.reload()
      await site.node.close()
      site = await nodeOf(files, config)
    }
    write('ann')
    await apply(first)
    if (first === 'reload') await client.expectDisconnect(0x87)
    expect(await site.codeOf(0, lamp)).toBe(0x86)
    await expect
      .poll(() => listOf(site.node.broker).find(({ id }) => id === 'panel')?.lastRefusal?.remedy)
      .toMatch(/^restore the file/)
    const ann = await site.connect(0, as('ann', 'x'))
    for (const topic of ['inbox', 'log/1']) expect(await mayPublish(ann, topic)).toBe(true)
    write('ann', 'lamp')
    await apply(second)
    const again = await site.connect(0, lamp)
    const topics = [(await again.expect('publish')).topic, (await again.expect('publish')).topic]
    expect(new Set(topics)).toEqual(new Set(['inbox', 'log/1']))
    expect(site.node.broker.parts.delayed.size).toBe(1)
    expect(await site.node.deleteMissingUsers(undefined, true)).toMatchObject({ users: 0 })
  })

  test.each([true, false])('gives the session to a stored user only with the same hash: %s', async (isSame) => {
    const { site, write, hash } = await startWithLamp()
    write('ann')
    await site.reload()
    await site.node.stored.change({ users: [['lamp', { password: isSame ? hash : await quickHash('x') }]] })
    await site.connect(0, lamp)
    expect(site.node.broker.sessions.get('panel')!.subscriptions.size > 0).toBe(isSame)
  })

  test.each([false, true])('knows a moved user with a new password, unless it was deleted: %s', async (isDeleted) => {
    const { site, write, hash } = await startWithLamp()
    write('ann')
    await site.reload()
    await site.node.stored.change({ users: [['lamp', { password: hash }]] })
    expect(await site.node.deleteMissingUsers(undefined, true)).toMatchObject({ users: 0 })
    if (isDeleted) await site.node.stored.change({ users: [['lamp', undefined]] })
    await site.node.stored.change({ users: [['lamp', { password: await quickHash('x') }]] })
    await site.connect(0, lamp)
    expect(site.node.broker.sessions.get('panel')!.subscriptions.size === 0).toBe(isDeleted)
  })
})

describe('the members of a cluster', () => {
  const ann = passwordLine('ann', 'x')
  const both = ann + passwordLine('lamp', 'x')

  function startCluster(hooks = {}) {
    const members = new Map<string, FileUsers>()
    const configOf = (users: string) => {
      files.write('passwd', users)
      return files.config('auth: { mosquitto: { password_file: passwd } }')
    }
    const cluster = new TestCluster(['a', 'b'], {
      joinsAll: true,
      hooks,
      configOf: () => configOf(both),
      withBroker: (broker, { name }) => void members.set(name, assemblyOf(broker).fileUsers),
    })
    cluster.until(() => cluster.machine('a').ready && cluster.machine('b').ready)
    const reload = (users: string, ...nodes: string[]): void => {
      for (const node of nodes) {
        const config = configOf(users)
        members.get(node)!.configure(config)
        assemblyOf(cluster.machine(node).broker).comparison!.use(config)
      }
      cluster.run(1000)
    }
    const passDays = (days: number): void => {
      for (const node of members.keys()) cluster.machine(node).stepClock(days * dayMs)
      cluster.run(61_000)
    }
    const state = () => ({
      missing: [...members].flatMap(([node, { missing }]) => (missing ? node : [])),
      deleted: [...members.keys()].filter((node) => cluster.machine(node).broker.parts.accounts.hasEnded('lamp', 'f')),
    })
    return { members, reload, passDays, state }
  }

  const deleted = { missing: [], deleted: ['a', 'b'] }

  test('delete a missing user after a week, which further reloads do not extend', () => {
    const { reload, passDays, state } = startCluster()
    reload(ann, 'a', 'b')
    passDays(6.9)
    reload(ann, 'a', 'b')
    expect(state()).toEqual({ missing: ['a', 'b'], deleted: [] })
    passDays(0.1)
    expect(state()).toEqual(deleted)
  })

  test.each([
    ['gets the file of the other', both, 'a', { missing: [], deleted: [] }],
    ['is followed by the other', ann, 'b', deleted],
  ])('keep a user that only one of them misses, until that one %s', (_, users, node, expected) => {
    const { reload, passDays, state } = startCluster()
    reload(ann, 'a')
    passDays(30)
    expect(state()).toEqual({ missing: ['a'], deleted: [] })
    reload(users, node)
    passDays(7)
    expect(state()).toEqual(expected)
  })

  test.each([
    ['has it', () => Promise.resolve({} as never), []],
    ['does not answer', () => Promise.reject(new Error('down')), ['a']],
    ['lacks it', () => Promise.resolve(undefined), ['a']],
  ])('ask the database for a missing user, which %s', async (_, lookUp, missing) => {
    const { members, reload, state } = startCluster()
    members.get('a')!.database = () => ({ lookUp })
    reload(ann, 'a')
    await new Promise(setImmediate)
    expect(state()).toEqual({ missing, deleted: [] })
  })

  test('keep a missing user that may log in by another method, until a new user has its name', () => {
    const { reload, passDays, state } = startCluster({ authenticate: () => undefined })
    reload(ann, 'a', 'b')
    expect(state()).toEqual({ missing: ['a', 'b'], deleted: [] })
    passDays(8)
    expect(state()).toEqual({ missing: [], deleted: [] })
    reload(ann + passwordLine('lamp', 'other'), 'a', 'b')
    expect(state()).toEqual(deleted)
  })

  test.each([ann, ''])('keep a user that returns with its hash (%#)', (between) => {
    const { reload, passDays, state } = startCluster()
    reload(between, 'a')
    passDays(6)
    reload(both, 'a')
    passDays(6)
    expect(state()).toEqual({ missing: [], deleted: [] })
  })

  test('all end the account and the alarm when the name returns to one with another hash', () => {
    const { reload, state } = startCluster()
    reload(ann, 'a', 'b')
    reload(ann + passwordLine('lamp', 'x', 2), 'a')
    expect(state()).toEqual(deleted)
  })

  test('do not miss a user that another one has deleted', async () => {
    const { members, reload, state } = startCluster()
    reload(ann, 'a')
    await members.get('a')!.delete('lamp', false)
    reload(ann, 'a')
    reload(ann, 'b')
    expect(state()).toEqual(deleted)
  })

  test('name the file in their alarm, also an empty one', () => {
    const { members, reload } = startCluster()
    reload('', 'a')
    expect(missingUsersAlarms(members.get('a')!.missing)).toMatchObject([
      {
        names: { file: `${files.folder}/passwd` },
        text: expect.stringMatching(/^2 users, .* from .*passwd,/) as string,
      },
    ])
  })
})
