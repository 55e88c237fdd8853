import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { AuthFiles } from '../support/auth.ts'
import { as, mayPublish, nodeOf, passwordLine } from './kit.ts'

let files: AuthFiles
beforeEach(() => void (files = new AuthFiles()))

const config = `listeners: [{ url: 'tcp://127.0.0.1:0' }]
auth: { mosquitto: { password_file: passwd } }
limits: { deduplicationSeconds: 60 }
durability: os`
const lamp = { ...as('lamp', 'x'), clientId: 'panel', clean: false, properties: { sessionExpiryInterval: 3600 } }
const storedLamp = { password: passwordLine('', 'x').slice(1, -1) }
const ann = passwordLine('ann', 'x')

type Site = Awaited<ReturnType<typeof nodeOf>>
type Home = 'store' | 'file'

function start(users = ann): Promise<Site> {
  files.write('passwd', users)
  return nodeOf(files, config)
}

async function restart({ node }: Site, users: string): Promise<Site> {
  await node.close()
  return start(users)
}

function reload(site: Site, users: string): Promise<void> {
  files.write('passwd', users)
  return site.reload()
}

async function define(site: Site, home: Home, exists: boolean): Promise<void> {
  if (home === 'store') return site.node.stored.change({ users: [['lamp', exists ? storedLamp : undefined]] })
  await reload(site, ann + (exists ? passwordLine('lamp', 'x') : ''))
  await site.node.deleteMissingUsers('lamp', false)
}

/** Sends a message and a transaction, always with the same ids. @returns the topics that a subscriber gets */
async function send({ connect }: Site): Promise<string[]> {
  const [watcher, client] = await Promise.all([connect(0, as('ann', 'x')), connect(0, as('lamp', 'x'))])
  await watcher.subscribe('door/#')
  const properties = { userProperties: { 'producer-id': 'p', 'message-id': '1' } }
  await client.publish('door/id', 'x', { qos: 1, messageId: 1, properties }).expect('puback')
  for (const topic of ['$tx/1/door/tx', '$tx/1/$commit', 'door/end'])
    await client.publish(topic, '', { qos: 1, messageId: 1 }).expect('puback')
  const topics: string[] = []
  while (topics.at(-1) !== 'door/end') topics.push((await watcher.expect('publish')).topic as string)
  await Promise.all([client.disconnect(), watcher.disconnect()])
  return topics.slice(0, -1)
}

const both = ['door/id', 'door/tx']

test('each new user with an old name has its own ids of messages and transactions', async () => {
  const site = await start()
  for (const home of ['store', 'store', 'file', 'file', 'store'] as const) {
    await define(site, home, true)
    expect([home, await send(site), await send(site)]).toEqual([home, both, []])
    await define(site, home, false)
  }
})

test('a stored user who moves to a file keeps everything until it is removed there', async () => {
  let site = await start()
  await define(site, 'store', true)
  await send(site)
  const client = await site.connect(0, lamp)
  expect(await mayPublish(client, '$delayed/600/door')).toBe(true)
  await client.disconnect()
  await define(site, 'file', true)
  await define(site, 'store', false)
  site = await restart(site, ann + passwordLine('lamp', 'x'))
  expect(await send(site)).toEqual([])
  const left = (): number[] => [Number(!!site.node.broker.sessions.get('panel')), site.node.broker.parts.delayed.size]
  expect(left()).toEqual([1, 1])
  await define(site, 'file', false)
  await expect.poll(left).toEqual([0, 0])
})

test.each([
  ['store', 'store'],
  ['store', 'file'],
  ['file', 'store'],
  ['file', 'file'],
] as const)('what an earlier release stores stays if it reuses a name of the %s in the %s', async (first, second) => {
  const site = await start()
  const { accounts, collections } = site.node.broker.parts
  await define(site, first, true)
  await define(site, first, false)
  // As 0.3.0 and 0.4.0 have recorded a removal while a node of 0.2.0 was a member.
  const removals = collections.of<object>('removed-users')
  if (first === 'file') removals.set('lamp', { ...removals.get('lamp'), duringUpgrade: true })
  expect(accounts.hasEnded('lamp', undefined)).toBe(true)
  if (second === 'file') await define(site, 'file', true)
  else collections.of('stored-users').rows.receive('lamp', `z0000000000000${JSON.stringify(storedLamp)}`)
  expect(accounts.hasEnded('lamp', undefined)).toBe(false)
  await define(site, second, false)
  expect(accounts.hasEnded('lamp', undefined)).toBe(true)
})

/** `lamp` of a file has a session and a delayed message. */
async function startWithLamp(): Promise<Site> {
  const site = await start(ann + passwordLine('lamp', 'x'))
  const client = await site.connect(0, lamp)
  expect(await mayPublish(client, '$delayed/600/door')).toBe(true)
  await client.disconnect()
  return site
}

function hasAll({ node: { broker } }: Site): boolean {
  return broker.sessions.get('panel') !== undefined && broker.parts.delayed.size === 1
}

test('no cut within a line of a file deletes a user', async () => {
  const whole = ann + passwordLine('bob', 'x') + '# lamps\n' + passwordLine('lamp', 'x')
  let site = await startWithLamp()
  for (let length = 1; length < whole.lastIndexOf('$'); length++)
    if (whole[length - 1] !== '\n')
      await expect(async () => reload(site, whole.slice(0, length))).rejects.toThrow(/passwd/)
  await expect(restart(site, ann.trim())).rejects.toThrow(/passwd: appears to be truncated.*"lamp" is missing/)
  site = await start(whole.trim())
  await site.connect(0, as('ann', 'x'))
  expect(hasAll(site)).toBe(true)
  // The file had no last line feed before, either.
  await reload(site, ann.trim())
  expect(await site.node.deleteMissingUsers(undefined, true)).toMatchObject({ names: ['bob', 'lamp'] })
})

test.each([
  ['an empty file', '', 1, true],
  ['an empty file', '', 2, false],
  ['another hash', ann + passwordLine('lamp', 'x', 3), 2, true],
  ['another user only', ann, 1, true],
  ['another user only', ann, 2, false],
])('a start with %s decides whether the next user is the same one (%#)', async (_, between, salt, isSame) => {
  let site = await restart(await startWithLamp(), between)
  await site.codeOf(0, as('ann', 'x'))
  site = await restart(site, ann + passwordLine('lamp', 'x', salt))
  await site.connect(0, as('lamp', 'x'))
  await expect.poll(() => hasAll(site)).toBe(isSame)
})

test('a user without a session that a start has missed leaves no ids to a new one', async () => {
  let site = await start(ann + passwordLine('lamp', 'x'))
  await send(site)
  site = await restart(await restart(site, ann), ann + passwordLine('lamp', 'x', 2))
  expect(await send(site)).toEqual(both)
})

test('a user whose weak hash the node has replaced continues after an empty file', async () => {
  const yaml = config.replace(/auth: .*/, 'auth: { users: users.yaml }')
  files.write('users.yaml', `users:\n  lamp:\n    password: "${storedLamp.password}"\n`)
  const site = await nodeOf(files, yaml)
  await (await site.connect(0, lamp)).disconnect()
  const read = (): string => readFileSync(join(files.folder, 'users.yaml'), 'utf8')
  await expect.poll(read).toMatch(/argon2/)
  for (const text of ['', read()]) {
    files.write('users.yaml', text)
    await site.reload()
  }
  expect(site.node.broker.parts.accounts.generationOf('lamp')).toBeUndefined()
})

test.each([false, true])('a member misses the user of a moved session only if its file had it: %s', async (had) => {
  await initCluster(join(files.folder, 'cluster'))
  const yaml = `${config}\ncluster: { directory: cluster, node: b, listen: '127.0.0.1:0' }`
  files.write('passwd', ann + (had ? passwordLine('lamp', 'x') : ''))
  const first = await nodeOf(files, yaml)
  await (await first.connect(0, { ...lamp, ...as('ann', 'x') })).disconnect()
  // As after a drain: its user has never logged in here.
  const { sessions } = first.node.broker
  sessions.record(Object.assign(sessions.get('panel')!, { username: 'lamp' }))
  await first.node.close()
  files.write('passwd', ann)
  const { node, connect } = await nodeOf(files, yaml)
  await connect(0, as('ann', 'x'))
  expect(node.broker.sessions.get('panel')?.username).toBe('lamp')
  await node.deleteMissingUsers(undefined, false)
  await expect.poll(() => node.broker.sessions.get('panel')?.username).toBe(had ? undefined : 'lamp')
})

test.each([
  [false, ann, 'disabled'],
  [false, ann + passwordLine('lamp', 'y'), 'kept'],
  [true, ann, 'kept'],
  [true, ann + passwordLine('lamp', 'y'), 'deleted'],
  [true, ann + passwordLine('lamp', 'x'), 'kept'],
])('the deletions of a reload are known before it (%#)', async (wasEmpty, users, fate) => {
  const site = await startWithLamp()
  if (wasEmpty) await reload(site, '')
  files.write('passwd', users)
  const expected =
    fate === 'kept' ? undefined : { users: 1, names: ['lamp'], sessions: 1, disabled: Number(fate === 'disabled') }
  expect(await site.node.deletionsOf(files.config(config))).toEqual(expected)
  await site.reload()
  await expect.poll(() => hasAll(site)).toBe(fate !== 'deleted')
})
