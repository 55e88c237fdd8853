// @run alone
import { cpSync, existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import type { Hooks } from '../../src/clients/connections/hooks.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { defaultStore } from '../../src/node/config/store.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { startAdministered } from '../cli/administered.ts'
import { passwordLine } from '../node/kit.ts'
import { eventually, scriptedRemote } from '../outputs/bridges/kit.ts'
import { temporaryFolder } from '../support/broker.ts'
import { connectPacket, RawClient } from '../support/raw.ts'
import { formatOfFolder } from './golden/folders.ts'
import { setWallClock } from './golden/make-queues.ts'
import { goldenPart, readExpected, saveExpected } from './golden/parts.ts'
import { format } from '../../src/base/platform/files/store-format.ts'

// Stores with the state that needs a whole node: a bridge, the mark of another broker's bridge, an output to a topic, presence, and
// stored users, rules and bans. Release 5f7f5628 has written state-6/services.

const here = fileURLToPath(new URL('golden/', import.meta.url))
/** A user that its file has lost is deleted after a week, and each stored sample is younger than that at this time. */
const nowMs = Date.parse('2027-01-05T00:00:00Z')
const never = 0xffff_ffff
const persistent = { clean: false, properties: { sessionExpiryInterval: never } }
const numbering = { properties: { userProperties: { 'producer-offset': '1' } } }
const incoming = { cmd: 'publish', topic: 'down/a', qos: 2, retain: false, dup: false } as const

goldenPart('state', async (to) => {
  setWallClock(nowMs)
  const clientId = await makeServices(join(to, 'services'))
  saveExpected(join(to, '..', `expected-${format}`), 'bridge-client-id', clientId)
})

test('a new store has the same content as the stored ones', async () => {
  setWallClock(nowMs)
  const folder = temporaryFolder()
  const clientId = await makeServices(folder)
  expect(await expectServices(folder, true)).toBe(clientId)
})

test.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'services'))))('%s', async (name) => {
  setWallClock(nowMs)
  const clientId = await expectServices(join(here, name, 'services'), formatOfFolder(name) >= 7)
  // The remote broker knows the session of the bridge by this id.
  expect(clientId).toBe(readExpected(formatOfFolder(name), 'bridge-client-id'))
})

async function startSite(data: string, filters: readonly string[], hooks: Hooks = {}, fileUser = 'filed') {
  const remote = await scriptedRemote()
  remote.granted = () => 2
  const file = {
    auth: { mosquitto: { password_file: 'passwd' } },
    permissions: [{ effect: 'deny', who: 'everybody', actions: ['publish'], topics: ['secret'] }],
    presence: true,
    outputs: { copy: { filter: 'raw/#', to: 'topic', topic: "'copy/' + levels[1]" } },
    bridges: { cloud: { url: remote.url, out: ['up/#'], in: filters.map((filter) => ({ filter, qos: 2 })) } },
  }
  const readFile = (name: string): string =>
    name.endsWith('passwd') ? passwordLine(fileUser, 'secret') : JSON.stringify(file)
  const loaded = loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile })
  const { auth, permissions, presence, outputs, destinations } = loaded
  const store = { ...defaultStore, segmentBytes: 16_384 }
  const config = { auth, permissions, presence, outputs, destinations, store }
  const site = await startAdministered(
    { hasher: blockingHasher, hooks, limits: { sessionExpirySeconds: never }, config },
    data,
  )
  await eventually(() => remote.of('subscribe').length + remote.of('unsubscribe').length).toBeGreaterThan(0)
  const logIn = (username: string, clientId: string) => ({ clientId, username, password: Buffer.from('secret') })
  return {
    site,
    remote,
    run: async (line: string) =>
      expect(await site.run(line.split(' '), { input: 'secret' })).toMatchObject({ code: 0 }),
    connect: (clientId: string, more = {}) => RawClient.connect(site, 5, { ...logIn('ann', clientId), ...more }),
    answerTo: async (username: string, clientId: string) => {
      const client = await RawClient.open(site)
      return (await client.send(connectPacket(5, logIn(username, clientId))).expect('connack')).reasonCode
    },
  }
}

/** Writes a store as a kill leaves it. @returns the client id of the bridge, which is random */
async function makeServices(to: string): Promise<string> {
  const data = temporaryFolder()
  const filters = ['down/#', 'removed/#']
  const { site, run, connect: logIn } = await startSite(data, filters)
  await (await logIn('filed', { username: 'filed' })).disconnect()
  for (const user of ['ann', 'deleted', 'banned']) await run(`users add ${user} --group staff`)
  await run('users rm deleted --yes')
  await run('acl set allow publish,retain,will,subscribe,receive # $events/# --group staff')
  await run('bans add --user banned')
  await run('bans add --client loop')
  await site.node.close()

  // What follows is only in the log.
  let willChecks = 0
  const authorizePublish: Hooks['authorizePublish'] = (_, { will }) =>
    !will || ++willChecks === 1 || new Promise(() => {})
  const { remote, connect } = await startSite(data, filters, { authorizePublish }, 'other')
  const will = { topic: 'state/a', payload: 'waits for a hook', qos: 1, retain: true }
  await (await connect('lost', { ...persistent, will })).drop()
  await eventually(() => willChecks).toBe(2)
  const inbox = await connect('inbox', persistent)
  for (const filter of ['down/#', 'copy/#', 'edge/#', '$events/disconnected/online']) await inbox.subscribe(filter, 2)
  await inbox.disconnect()
  const online = await connect('online', numbering)
  await online.subscribe('copy/#', 0)
  await publish(online, 'edge/a', 'numbered 1', offset(1))
  await publish(online, 'raw/a', 'copied')
  await online.expect('publish')
  remote.send({ ...incoming, payload: 'not released', messageId: 7 })
  await eventually(() => remote.of('pubrec')).toHaveLength(1)
  remote.answer = () => 'silent'
  await publish(online, 'up/a', 'not confirmed')
  await eventually(() => remote.of('publish')).toHaveLength(1)
  for (const part of ['store.json', 'log', 'index']) cpSync(join(data, part), join(to, part), { recursive: true })
  return remote.of('connect')[0]!.clientId
}

/** @returns the client id of the bridge */
async function expectServices(golden: string, isFormat7: boolean): Promise<string> {
  const data = temporaryFolder()
  cpSync(golden, data, { recursive: true })
  const { site, remote, connect, answerTo } = await startSite(data, ['down/#'], {}, 'other')
  // Only the store knows the user that the file has lost.
  expect(site.node.broker.parts.accounts.generationOf('filed')).toBeUndefined()
  await site.node.deleteMissingUsers(undefined, false)
  if (isFormat7) await eventually(() => site.node.broker.parts.accounts.generationOf('filed')).toBeDefined()
  if (isFormat7) await eventually(() => site.node.broker.parts.retained.get('state/a')?.payloadLength).toBe(16)
  expect([await answerTo('deleted', 'a'), await answerTo('banned', 'a'), await answerTo('ann', 'loop')]).toEqual([
    0x86, 0x8a, 0x8a,
  ])
  await eventually(() => remote.accepted).toEqual(['not confirmed'])
  await eventually(() => remote.of('unsubscribe')).toMatchObject([{ unsubscriptions: ['removed/#'] }])
  remote.send({ ...incoming, payload: 'not released', messageId: 7, dup: true })
  remote.send({ ...incoming, payload: 'new', messageId: 8 })
  await eventually(() => remote.of('pubrec')).toHaveLength(2)
  const edge = await connect('edge', numbering)
  for (const n of [1, 2]) await publish(edge, 'edge/a', `numbered ${n}`, offset(n))
  await publish(edge, 'raw/a', 'last')

  const inbox = await connect('inbox', persistent)
  const texts: string[] = []
  while (texts.at(-1) !== 'last') texts.push(String((await inbox.expect('publish')).payload))
  const crashed: unknown = expect.stringMatching(/"user":"ann".*"broker-crashed"/)
  expect(texts).toEqual(['numbered 1', 'copied', 'not released', crashed, 'new', 'numbered 2', 'last'])
  return remote.of('connect')[0]!.clientId
}

function offset(n: number): object {
  return { properties: { userProperties: { 'producer-offset': `${n} ${1_700_000_000_000 + n} edge` } } }
}

async function publish(client: RawClient, topic: string, text: string, more: object = {}): Promise<void> {
  const { reasonCode } = await client.publish(topic, text, { qos: 1, messageId: 1, ...more }).expect('puback')
  expect(reasonCode).toBeLessThan(0x80)
}
