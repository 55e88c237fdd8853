import { cpSync, existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { readTextFile } from '../../src/cli/support/read-file.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { startNode } from '../../src/node/node.ts'
import { starterRules } from '../../src/node/starter-rules.ts'
import { godwit } from '../cli/godwit.ts'
import { goldenPart } from '../store/golden/parts.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { as, logInAt, mayPublish, passwordLine } from './kit.ts'

const url = 'tcp://127.0.0.1:0'
const permissions = [{ effect: 'allow', who: 'everybody', actions: ['publish'], topics: ['allowed'] }]
const firstUser = { GODWIT_FIRST_USER: 'ann', GODWIT_FIRST_PASSWORD: 'pw' }
const withPasswords = { mosquitto: { password_file: 'passwd' } }
const silent = { debug() {}, info() {}, warn() {}, error() {} }

/** The files and the data directory of a broker that is started several times. */
class Installation {
  readonly files = new AuthFiles()
  readonly data = join(this.files.folder, 'data')

  constructor() {
    this.files.write('passwd', passwordLine('bob', 'pw'))
    this.files.write('acl', 'pattern readwrite allowed\n')
  }

  /** @param settings undefined: there is no configuration file */
  async start(settings: object | undefined, env: Record<string, string> = {}) {
    const config = settings && this.files.write('godwit.yaml', JSON.stringify({ listeners: [{ url }], ...settings }))
    const flags = { config, data: this.data, admin: 'off', ...(!settings && { listen: [url] }) }
    const hasher = { ...blockingHasher, close: () => Promise.resolve() }
    const node = await startNode(loadConfig({ flags, env, readFile: readTextFile }), silent, { hasher })
    onTestFinished(() => node.close())
    /** The topics among these to which a user of the last listener may publish. */
    const allowed = async (user: string | undefined, ...topics: string[]): Promise<string[]> => {
      const port = Number(/:(\d+)/.exec(node.listeners.at(-1)!.url)![1])
      const [client, code] = await logInAt(port, { clientId: `of-${user}`, ...(user && as(user, 'pw')) })
      expect(code).toBe(0)
      const found: string[] = []
      for (const topic of topics) if (await mayPublish(client, topic)) found.push(topic)
      return found
    }
    const post = (target: string, body: object) => node.api.call('POST', target, body)
    const addUser = (name: string) => post('/v1/users', { name, password: 'pw' })
    const storedRules = () => node.broker.parts.collections.of('stored-rules')
    return { allowed, post, addUser, storedRules, close: () => node.close() }
  }
}

describe('the starter rules', () => {
  const topics = ['devices/ann/state', 'devices/meter/state', 'other']

  test.for([
    ['a first user', undefined],
    ['a first user and a file', {}],
    ['permissions: stored', { permissions: 'stored', auth: withPasswords }],
  ] as const)('restrict a new installation with %s, also after a restart', async ([, settings]) => {
    const site = new Installation()
    const first = await site.start(settings, firstUser)
    await first.addUser('meter')
    expect(await first.allowed('meter', ...topics)).toEqual(['devices/meter/state'])
    await first.close()
    const second = await site.start(settings, firstUser)
    expect(await second.allowed('meter', ...topics)).toEqual(['devices/meter/state'])
    expect(await second.allowed('ann', ...topics)).toEqual(topics)
  })

  test.for([{ permissions }, { permissions: 'allow-all' }, { auth: withPasswords }])(
    'are not added to %j',
    async (settings) => expect((await new Installation().start(settings, firstUser)).storedRules().size).toBe(0),
  )

  test.for([
    ['a user', { auth: { stored: true } }],
    ['a client with a password', { auth: withPasswords }],
    ['an anonymous client', {}],
  ] as const)('are not imposed on an installation that has had %s', async ([what, settings]) => {
    const site = new Installation()
    const before = await site.start(settings)
    if (what === 'a user') await before.addUser('meter')
    else await before.allowed(what === 'an anonymous client' ? undefined : 'bob', 'other')
    await before.close()
    await expect(site.start({ ...settings, permissions: 'stored' })).rejects.toThrow(/: permissions: allow-all$/)
    const after = await site.start(undefined, firstUser)
    await after.addUser('lamp')
    expect(await after.allowed('lamp', ...topics)).toEqual(topics)
  })

  test('are those of godwit init', async () => {
    const folder = temporaryFolder()
    await godwit(['init', folder])
    const flags = { config: join(folder, 'godwit.yaml') }
    const written = loadConfig({ flags, env: {}, readFile: readTextFile }).permissions
    expect(written).toMatchObject(
      starterRules.map((rule) => ({ ...rule, who: rule.who.groups ? { groups: ['admins'] } : rule.who })),
    )
  })
})

describe('a restart', () => {
  const ownAcl = { url, name: 'own', auth: { mosquitto: { password_file: 'passwd', acl_file: 'acl' } } }
  const ownPasswords = { ...ownAcl, auth: withPasswords }

  test.for([
    ['permissions', { auth: withPasswords, permissions }, { auth: withPasswords }],
    ['the acl_file', { auth: ownAcl.auth }, { auth: withPasswords }],
    ["a listener's acl_file", { listeners: [ownAcl] }, { listeners: [ownPasswords] }],
    ['permissions, with another listener', { auth: withPasswords, permissions }, { listeners: [ownPasswords] }],
  ] as const)('without %s needs the line that its error names', async ([, before, after]) => {
    const site = new Installation()
    await (await site.start(before)).close()
    // A start that has failed does not count as the last one.
    for (const _ of [1, 2]) await expect(site.start(after)).rejects.toThrow(/godwit.yaml: permissions: allow-all$/)
    const open = await site.start({ ...after, permissions: 'allow-all' })
    expect(await open.allowed('bob', 'other', '$custom/a')).toEqual(['other', '$custom/a'])
  })

  test('without the configuration file does not serve its data', async () => {
    const site = new Installation()
    await (await site.start({ permissions })).close()
    await expect(site.start(undefined)).rejects.toThrow(/--config.*GODWIT_PERMISSIONS=allow-all$/)
    await site.start(undefined, { GODWIT_PERMISSIONS: 'allow-all' })
  })

  test('after the last stored rule was deleted still denies everything', async () => {
    const site = new Installation()
    const first = await site.start(undefined, firstUser)
    for (const id of [...first.storedRules().keys()]) await first.post('/v1/permissions/delete', { id })
    await first.close()
    const second = await site.start(undefined, firstUser)
    expect(await second.allowed('ann', 'other')).toEqual([])
    await second.close()
    const open = await site.start(undefined, { ...firstUser, GODWIT_PERMISSIONS: 'allow-all' })
    expect(await open.allowed('ann', 'other')).toEqual(['other'])
  })

  goldenPart('state', async (to) => {
    const site = new Installation()
    await (await site.start({ permissions })).close()
    for (const part of ['store.json', 'log', 'index'])
      cpSync(join(site.data, part), join(to, 'restricted', part), { recursive: true })
  })

  const golden = join(import.meta.dirname, '../store/golden')
  test.for(readdirSync(golden).filter((name) => existsSync(join(golden, name, 'restricted'))))(
    'on %s knows that it has had rules',
    async (name) => {
      const site = new Installation()
      cpSync(join(golden, name, 'restricted'), site.data, { recursive: true })
      await expect(site.start({})).rejects.toThrow('last ran with ACL rules')
    },
  )
})

test.for<[what: string, general: object, allowed: string[]]>([
  ['the general acl_file', { auth: { mosquitto: { acl_file: 'acl' } } }, ['allowed']],
  ['permissions', { auth: withPasswords, permissions }, ['allowed']],
  ['allow-all', { auth: { mosquitto: { acl_file: 'acl' } }, permissions: 'allow-all' }, ['allowed', 'other']],
])('with %s, a listener with its own auth obeys the configuration and stored rules', async ([, general, allowed]) => {
  const listeners = [{ url }, { url, name: 'partners', auth: withPasswords }]
  const node = await new Installation().start({ ...general, listeners })
  expect(await node.allowed('bob', 'allowed', 'other')).toEqual(allowed)
  await node.post('/v1/permissions', { ...permissions[0], effect: 'deny', who: { users: ['bob'] } })
  expect(await node.allowed('bob', 'allowed', 'other')).toEqual(allowed.slice(1))
})
