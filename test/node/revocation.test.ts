import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { IConnectPacket } from 'mqtt-packet'
import { beforeEach, expect, test, vi } from 'vitest'
import { banKey } from '../../src/clients/access/bans/bans.ts'
import { adminMethods } from '../../src/admin/methods.ts'
import type { RunningNode } from '../../src/node/node.ts'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { startBroker } from '../support/broker.ts'
import { as, mayPublish, nodeOf, passwordLine } from './kit.ts'

let files: AuthFiles
beforeEach(() => void (files = new AuthFiles()))

const config = `listeners: [{ url: 'tcp://127.0.0.1:0' }]
auth: { mosquitto: { password_file: passwd } }
streams: { log: { filter: 'log/#' } }`
const kept = { clientId: 'panel', clean: false, properties: { sessionExpiryInterval: 3600 } }
const will = { topic: 'door/will', payload: Buffer.from('open'), properties: { willDelayInterval: 600 } }
const lamp: Partial<IConnectPacket> = { ...as('lamp', 'x'), ...kept }
const storedLamp = { password: passwordLine('', 'x').slice(1, -1) }

type Site = Awaited<ReturnType<typeof nodeOf>>

function writeUsers(...names: string[]): void {
  files.write('passwd', ['ann', ...names].map((name) => passwordLine(name, 'x')).join(''))
}

/** With the same password, but another salt. */
function writeNewLamp(): void {
  files.write('passwd', passwordLine('ann', 'x') + passwordLine('lamp', 'x', 2))
}

function inject({ broker }: RunningNode, topic: string): void {
  broker.inject({ topic, payload: Buffer.from(topic), qos: 1, retain: false })
}

/** Connects `lamp` with a will and subscriptions, a delayed message and an open transaction. */
async function leaveThings({ connect }: Site, packet: Partial<IConnectPacket> = {}) {
  const client = await connect(0, { ...lamp, will, ...packet })
  for (const filter of ['inbox', '$stream/log']) await client.subscribe(filter, 1)
  for (const topic of ['$delayed/600/door/delayed', '$tx/1/door/half'])
    expect(await mayPublish(client, topic)).toBe(true)
  return client
}

async function watch({ connect }: Site) {
  const watcher = await connect(0, as('ann', 'x'))
  await watcher.subscribe('door/#')
  return watcher
}

function leftOn({ broker }: RunningNode) {
  const { sessions, delayed } = broker.parts
  const transactions = sessions.quotas.all.find(({ key }) => key === 'limits.transactions')!.used
  const session = sessions.get('panel')
  return { session: session !== undefined, will: session?.will !== undefined, delayed: delayed.size, transactions }
}

const everything = { session: true, will: true, delayed: 1, transactions: 1 }
const nothing = { session: false, will: false, delayed: 0, transactions: 0 }

async function restarted({ node }: Site, whileStopped = (): void => {}): Promise<Site> {
  await node.close()
  whileStopped()
  return nodeOf(files, config)
}

const replacements: [string, 'store' | 'file', (site: Site) => Promise<Site>][] = [
  [
    'in one change',
    'store',
    async (site) => {
      await site.node.stored.change({
        users: [
          ['lamp', undefined],
          ['lamp', storedLamp],
        ],
      })
      return site
    },
  ],
  [
    'before a crash has left no time for more',
    'store',
    async (site) => {
      site.node.broker.revocation.stop()
      await site.node.stored.change({
        users: [
          ['lamp', undefined],
          ['lamp', storedLamp],
        ],
      })
      return restarted(site)
    },
  ],
  [
    'by two reloads',
    'file',
    async (site) => {
      writeUsers()
      await site.reload()
      writeNewLamp()
      await site.reload()
      return site
    },
  ],
  [
    'after an empty file',
    'file',
    async (site) => {
      files.write('passwd', '')
      await site.reload()
      writeNewLamp()
      await site.reload()
      return site
    },
  ],
  [
    'after a start without it',
    'file',
    async (first) => {
      const site = await restarted(first, writeUsers)
      return restarted(site, writeNewLamp)
    },
  ],
]

async function startWith(kind: 'store' | 'file'): Promise<Site> {
  writeUsers(...(kind === 'file' ? ['lamp'] : []))
  const site = await nodeOf(files, config)
  if (kind === 'store') await site.node.stored.change({ users: [['lamp', storedLamp]] })
  return site
}

test.each(replacements)('a user who replaces another %s inherits nothing', async (_how, kind, replace) => {
  const first = await startWith(kind)
  await (await leaveThings(first)).drop()
  await expect.poll(() => first.node.clients).toBe(0)
  for (const topic of ['inbox', 'log/old']) inject(first.node, topic)
  const site = await replace(first)
  const watcher = await watch(site)
  await expect.poll(() => leftOn(site.node)).toEqual(nothing)
  const client = await site.connect(0, lamp)
  await client.subscribe('$stream/log', 1)
  inject(site.node, 'inbox')
  await client.expectQuiet()
  for (const topic of ['$tx/1/door/own', '$delayed/600/door/own']) expect(await mayPublish(client, topic)).toBe(true)
  await client.publish('$tx/1/$commit', '', { qos: 1, messageId: 2 }).expect('puback')
  expect(await watcher.expect('publish')).toMatchObject({ topic: 'door/own' })
  await watcher.expectQuiet()
  const again = await restarted(site)
  await again.connect(0, as('ann', 'x'))
  expect(leftOn(again.node)).toEqual({ ...nothing, session: true, delayed: 1 })
})

test.each(['store', 'file'] as const)(
  'a deletion from the %s withdraws the will of a connected client',
  async (kind) => {
    const site = await startWith(kind)
    const watcher = await watch(site)
    const client = await leaveThings(site, { will: { ...will, properties: {} } })
    writeUsers()
    await (kind === 'file' ? site.reload() : site.node.stored.change({ users: [['lamp', undefined]] }))
    await client.expectDisconnect(0x87)
    await site.node.deleteMissingUsers('lamp', false)
    await expect.poll(() => leftOn(site.node)).toEqual(nothing)
    await watcher.expectQuiet()
  },
)

test('a delayed message waits while its user is missing in the files', async () => {
  const site = await startWith('file')
  const watcher = await watch(site)
  const { delayed } = site.node.broker.publishing
  const isReady = vi.spyOn(delayed, 'isReady').mockReturnValue(false)
  const authorize = vi.spyOn(delayed, 'authorize')
  expect(await mayPublish(await site.connect(0, lamp), '$delayed/1/door/job')).toBe(true)
  writeUsers()
  await site.reload()
  isReady.mockRestore()
  await expect.poll(() => authorize).toHaveBeenCalled()
  await watcher.expectQuiet()
  expect(leftOn(site.node).delayed).toBe(1)
  writeUsers('lamp')
  await site.reload()
  expect(await watcher.expect('publish')).toMatchObject({ topic: 'door/job' })
})

test('each use is checked, also before a sweep has reached it', async () => {
  const site = await startWith('store')
  const watcher = await watch(site)
  await leaveThings(site)
  site.node.broker.revocation.stop()
  await site.node.stored.change({
    users: [
      ['lamp', undefined],
      ['lamp', storedLamp],
    ],
  })
  const client = await site.connect(0, lamp)
  expect(site.node.broker.sessions.get('panel')!.subscriptions.size).toBe(0)
  expect(await client.publish('$tx/1/$commit', '', { qos: 1, messageId: 2 }).expect('puback')).toMatchObject({
    reasonCode: 0x83,
  })
  await watcher.expectQuiet()
})

test.each(['store', 'file'] as const)('a user of the %s keeps everything with a new password', async (kind) => {
  const first = await startWith(kind)
  await leaveThings(first)
  if (kind === 'file') files.write('passwd', passwordLine('ann', 'x') + passwordLine('lamp', 'y'))
  else await first.node.stored.change({ users: [['lamp', { password: passwordLine('', 'y').slice(1, -1) }]] })
  await first.reload()
  const site = await restarted(first)
  await watch(site)
  expect(leftOn(site.node)).toEqual(everything)
})

test.each([
  [{ user: 'lamp' }, true],
  [{ client: 'panel' }, false],
  [{ address: '127.0.0.0/8', user: 'lamp' }, true],
  [{ address: '127.0.0.0/8', user: 'lamp' }, false],
])('the ban of %j withdraws all but the session, and says so (connected: %s)', async (target, isConnected) => {
  const site = await startWith('file')
  const watcher = await watch(site)
  const client = await leaveThings(site, isConnected ? { will: { ...will, properties: {} } } : {})
  if (!isConnected) await client.drop()
  await expect.poll(() => site.node.clients).toBe(isConnected ? 2 : 1)
  expect(await mayPublish(watcher, '$delayed/600/other')).toBe(true)
  const { bans } = adminMethods(() => site.node.api)
  expect(await bans.add(target)).toMatchObject({ note: expect.stringMatching(/sessions.* remain/) as string })
  await expect.poll(() => leftOn(site.node)).toEqual({ ...nothing, session: true, delayed: 1 })
  await bans.delete(target)
  const again = await site.connect(0, lamp)
  expect(await mayPublish(again, '$tx/1/door/rest')).toBe(false)
  await watcher.expectQuiet()
})

test.each(['reload', 'start', 'failed start'])('a %s with an empty or incomplete file ends no session', async (how) => {
  let site = await startWith('file')
  const whole = readFileSync(join(files.folder, 'passwd'), 'utf8')
  await (await site.connect(0, lamp)).disconnect()
  files.write('passwd', how === 'failed start' ? passwordLine('ann', 'x') : '')
  if (how === 'reload') await site.reload()
  else if (how === 'start') site = await restarted(site)
  else {
    await site.node.close()
    const taken = config.replace(':0', `:${(await startBroker()).port}`)
    await expect(nodeOf(files, taken)).rejects.toThrow()
  }
  files.write('passwd', whole)
  if (how === 'failed start') site = await nodeOf(files, config)
  else await site.reload()
  await site.connect(0, as('ann', 'x'))
  expect(site.node.broker.parts.accounts.hasEnded('lamp', undefined)).toBe(false)
  expect(leftOn(site.node).session).toBe(true)
})

test.each([
  ['the token user', true],
  ['a new stored user', false],
])('a session of an earlier release with a deleted name may be a token user’s; %s connects', async (_, isKept) => {
  files.write('key.pem', tokenKey)
  writeUsers()
  const withTokens = config.replace('auth: {', 'auth: { jwt: { key: key.pem, issuer: i, audience: a },')
  const first = await nodeOf(files, withTokens)
  const byToken = {
    ...kept,
    username: 'token',
    password: Buffer.from(await token({ sub: 'lamp', exp: 4_000_000_000 })),
  }
  await (await first.connect(0, byToken)).subscribe('inbox', 1)
  const { sessions } = first.node.broker.parts
  sessions.get('panel')!.account = undefined
  sessions.record(sessions.get('panel')!)
  await first.node.close()
  const site = await nodeOf(files, withTokens)
  for (const user of [storedLamp, undefined]) await site.node.stored.change({ users: [['lamp', user]] })
  await site.connect(0, as('ann', 'x'))
  expect(leftOn(site.node).session).toBe(true)
  if (!isKept) await site.node.stored.change({ users: [['lamp', storedLamp]] })
  await site.connect(0, isKept ? byToken : lamp)
  expect(site.node.broker.parts.sessions.get('panel')!.subscriptions.size).toBe(isKept ? 1 : 0)
})

test('a user who moves from a file to the store keeps its session until it is deleted there', async () => {
  const site = await startWith('file')
  await (await site.connect(0, lamp)).disconnect()
  await site.reload(config.replace(/auth: .*/, 'auth: { stored: true }'))
  await site.node.stored.change({
    users: [
      ['lamp', storedLamp],
      ['other', storedLamp],
      ['other', undefined],
    ],
  })
  await site.connect(0, as('lamp', 'x'))
  expect(leftOn(site.node).session).toBe(true)
  await site.node.stored.change({ users: [['lamp', undefined]] })
  await expect.poll(() => leftOn(site.node)).toEqual(nothing)
})

test('a ban that ends before its withdrawal is complete withdraws all the same', async () => {
  const site = await startWith('file')
  await (await leaveThings(site)).drop()
  await expect.poll(() => site.node.clients).toBe(0)
  const { stored } = site.node.broker.bans
  stored.set(banKey({ user: 'lamp' }), { user: 'lamp', reason: '', createdMs: 0 })
  stored.delete(banKey({ user: 'lamp' }))
  await expect.poll(() => leftOn(site.node)).toEqual({ ...nothing, session: true })
  await expect.poll(() => site.codeOf(0, lamp)).toBe(0)
})

test('a ban for a reconnect loop withdraws nothing', async () => {
  const site = await startWith('file')
  const client = await leaveThings(site)
  const { bans, revocation } = site.node.broker
  bans.stored.set('["panel",null,null,null]', { client: 'panel', reason: '', createdMs: 0, automatic: true })
  await client.expectDisconnect(0x98)
  revocation.start()
  await watch(site)
  expect(leftOn(site.node)).toEqual(everything)
})
