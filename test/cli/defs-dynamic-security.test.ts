import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { Permissions } from '../../src/clients/access/rules/permissions.ts'
import { Act, compileRules } from '../../src/clients/access/rules/rules.ts'
import { parseDynamicSecurity } from '../../src/node/config/mosquitto/dynamic-security/file.ts'
import { pluginDefinitions } from '../../src/node/config/mosquitto/dynamic-security/import.ts'
import type { TopicFilter } from '../../src/base/message/topic.ts'
import { explain, explainReceiving } from '../../src/clients/access/rules/explain.ts'
import { as, logInAt, mayPublish } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { migrated, pluginClient, pluginConf } from '../support/dynamic-security.ts'
import { SimulationRandom } from '../sim/random.ts'
import { searchSeeds } from '../support/search.ts'
import { godwit } from './godwit.ts'

const listener = 'listener 1883 127.0.0.1'
const acl = (acltype: string, topic: string, allow: boolean, priority = 0) => ({ acltype, topic, allow, priority })
const definitionsOf = (json: object) => pluginDefinitions(parseDynamicSecurity('f', JSON.stringify(json)), true)

/** A file in which ann has one role. */
function withRole(role: object, more: object = {}): object {
  const clients = [pluginClient('ann', { roles: [{ rolename: 'r' }] })]
  return { defaultACLAccess: { unsubscribe: true }, clients, roles: [{ rolename: 'r', ...role }], ...more }
}

function rightsOf(json: object) {
  const { users, permissions, differences } = definitionsOf(json)
  const policies = [compileRules(permissions)]
  const subject = { user: 'ann', groups: users['ann']!.groups ?? [], clientId: 'c1' }
  const rights = new Permissions(policies).for(subject, subject.clientId)
  const subscribes = (filter: string): boolean => {
    const isAllowed = rights.mayFilter(filter as TopicFilter, false)
    expect(explain(policies, subject, 'subscribe', filter).allowed).toBe(isAllowed)
    return isAllowed
  }
  return { rights, subscribes, differences, policies, subject }
}

test.each<[string, object, allowed: string[], denied: string[]]>([
  ['a literal allows only itself', { acls: [acl('subscribeLiteral', 'a/#', true)] }, ['a/#'], ['a/b', 'a/+']],
  [
    'a literal denies only itself',
    { acls: [acl('subscribePattern', '#', true, 9), acl('subscribeLiteral', '#', false)] },
    ['a/#', '+', '$SYS/#'],
    ['#', '$queue/jobs', '$dlq/#'],
  ],
  [
    'an exception to a denial',
    {
      acls: [
        acl('subscribePattern', '#', true),
        acl('subscribePattern', 'a/#', false, 1),
        acl('SUBSCRIBEpattern', 'a/b/#', true, 2),
      ],
    },
    ['b', 'a/b/c'],
    ['a/c'],
  ],
  [
    'cannot contain wildcards',
    { allowwildcardsubs: false, acls: [acl('subscribePattern', 'a/#', true)] },
    ['a/b'],
    ['a/+', 'a/#', 'b'],
  ],
  [
    'placeholders of 2.1',
    { allowwildcardsubs: true, acls: [acl('subscribePattern', '%u/%c/#', true)] },
    ['ann/c1/+'],
    ['ann/c2'],
  ],
  [
    'a denial of /# also denies #',
    { acls: [acl('subscribePattern', '/#', false, 1), acl('subscribePattern', '#', true)] },
    ['a/#'],
    ['#', '/a'],
  ],
  ['no placeholders in 2.0', { acls: [acl('subscribePattern', '%u/#', true)] }, [], ['ann/a']],
])('subscriptions: %s', (_, role, allowed, denied) => {
  const { subscribes } = rightsOf(withRole(role))
  expect([...allowed, ...denied].filter(subscribes)).toEqual(allowed)
})

test('a denial with a lower priority keeps back only some messages', () => {
  const acls = [acl('publishClientReceive', 'a/b', true, 1), acl('publishClientReceive', '#', false)]
  const { policies, subject, rights } = rightsOf(withRole({ acls }))
  const delivered = ['a/b', 'a/#', 'b/#'].map((filter) => explainReceiving(policies, subject, filter).delivered)
  expect(delivered).toEqual(['all', 'some', 'none'])
  expect([rights.denies(Act.receive, 'a/b'), rights.denies(Act.receive, 'a/c')]).toEqual([false, true])
})

/** ann has a role of her own before that of the group staff, which denies secret/#. */
function staffWith(own: string) {
  const { permissions, differences } = definitionsOf({
    defaultACLAccess: { publishClientReceive: true, unsubscribe: true },
    clients: [pluginClient('ann', { roles: [{ rolename: 'own' }] })],
    groups: [
      { groupname: 'staff', roles: [{ rolename: 'staff' }], clients: [{ username: 'ann' }] },
      { groupname: 'b' },
    ],
    roles: [
      { rolename: 'own', acls: [acl('publishClientReceive', own, true)] },
      { rolename: 'staff', acls: [acl('publishClientReceive', 'secret/#', false)] },
    ],
  })
  const received = (user: string, ...groups: string[]): string[] =>
    ['open', 'secret/ann', 'secret/bob'].filter(
      (topic) => explain([compileRules(permissions)], { user, groups, clientId: 'c' }, 'receive', topic).allowed,
    )
  return { received, differences }
}

test('a later member gets the denials of a group in which another member has further roles', () => {
  const { received, differences } = staffWith('ann/#')
  expect(received('bob', 'staff', 'b')).toEqual(['open'])
  expect(differences).toEqual([])
})

test('a member keeps its exception to the denial of a group, and the import names that group', () => {
  const { received, differences } = staffWith('secret/ann')
  expect([received('ann', 'role:own', 'staff'), received('bob', 'staff')]).toEqual([['open', 'secret/ann'], []])
  expect(differences).toEqual([expect.stringMatching(/group "staff": later members.*"secret\/#".*"ann"/)])
})

searchSeeds('rules for groups give each user what rules for users would', [100, 3000], (seed) => {
  const random = new SimulationRandom(seed)
  const some = (...names: string[]): string[] => names.filter(() => random.below(2) === 0)
  const roles = () => some('p', 'q', 'r', 's').map((rolename) => ({ rolename, priority: random.below(3) }))
  const filters = ['#', 'a/#', 'a/b', 'b/#', '+/b', '%u/#', '%c/b', 'b/%c', '$SYS/#']
  const json = {
    defaultACLAccess: { publishClientSend: random.below(2) === 0 },
    clients: ['a', 'b', 'c'].map((name) => pluginClient(name, { roles: roles().slice(0, 1) })),
    groups: ['x', 'y'].map((groupname) => ({
      groupname,
      roles: roles(),
      clients: some('a', 'b', 'c').map((username) => ({ username, priority: random.below(3) })),
    })),
    roles: ['p', 'q', 'r', 's'].map((rolename) => ({
      rolename,
      allowwildcardsubs: true,
      acls: [2, 1].map((priority) => acl('publishClientSend', random.pick(filters), random.below(2) === 0, priority)),
    })),
  }
  const [byGroups, byUsers] = [true, false].map((usesGroups) => {
    const { users, permissions } = pluginDefinitions(parseDynamicSecurity('f', JSON.stringify(json)), usesGroups)
    const policies = [compileRules(permissions)]
    return Object.entries(users).flatMap(([user, { groups }]) =>
      ['a', 'a/c', '$SYS'].map((clientId) =>
        ['a/a', 'a/b', 'a/c/b', 'b/a', 'b/a/c', 'b/b', 'c/c', '$SYS/b'].filter(
          (topic) => explain(policies, { user, groups: groups ?? [], clientId }, 'publish', topic).allowed,
        ),
      ),
    )
  })
  expect(byGroups).toEqual(byUsers)
})

test.each<[object, RegExp]>([
  [withRole({ acls: [acl('publishClientSend', '$CONTROL/dynamic-security/#', true)] }), /role "r".*omitted.*REST API/],
  [withRole({ acls: [acl('subscribePattern', '$queue/#', true)] }), /omitted: \$queue/],
  [withRole({ acls: [acl('subscribePattern', '$share/g/a', true)] }), /omitted.*name the group/],
  [withRole({ acls: [acl('unsubscribePattern', 'a', false)] }), /UNSUBSCRIBE/],
  [withRole({ acls: [acl('publishClientSend', 'a/%u', false)] }), /denied as "a\/\+"/],
  [{ clients: [{ username: 'ann' }] }, /client "ann".*password is missing/],
  [{ clients: [pluginClient('ann', { clientid: '' })] }, /client "ann": it is disabled/],
  [{ clients: [pluginClient('ann', { roles: [{ rolename: 'x' }] })] }, /role "x" is used, but not defined/],
])('names a difference: %#', (json, expected) => {
  const { differences, permissions } = definitionsOf(json)
  expect(differences.join('\n')).toMatch(expected)
  expect(permissions.filter(({ effect }) => effect === 'allow')).toEqual([])
  expect(permissions).not.toEqual([])
})

test.each([
  ['{"clients":[{"username":"a","disabled":"true"}]}', 'clients.0.disabled: must be true or false'],
  ['{"clients":[{"username":"a"},{"username":"a"}]}', 'clients.1.username: is listed twice'],
  ['{"clients":[{"username":"a",\n"Disabled":true,"disabled":false}]}', 'f:2'],
  ['{"roles":[{"rolename":"r","acls":[{"acltype":"publish","topic":"a"}]}]}', 'roles.0.acls.0.acltype'],
  ['{"roles":[{"rolename":"r","acls":[{"acltype":"subscribePattern","topic":"#/a"}]}]}', 'roles.0.acls.0.topic'],
])('refuses %s', (text, expected) => expect(() => parseDynamicSecurity('f', text)).toThrow(expected))

test(
  'an imported denial of subscriptions keeps its meaning, and the broker starts with it',
  { tags: ['slow'] },
  async () => {
    const files = new AuthFiles()
    const acls = [acl('subscribePattern', 'a/#', false, 1), acl('subscribePattern', '#', true)]
    const { config } = await migrated(
      files,
      pluginConf(files, withRole({ acls }, { defaultACLAccess: { publishClientReceive: true } }), listener),
    )
    expect((parse(readFileSync(config, 'utf8')) as { permissions: unknown }).permissions).toContainEqual(
      expect.objectContaining({ effect: 'deny', actions: ['subscribe'], topics: ['a/#'], priority: 0 }),
    )
  },
)

test('check, convert, import, start, and import again', { tags: ['slow'] }, async () => {
  const files = new AuthFiles()
  const { password, salt } = pluginClient('bob') as { password: string; salt: string }
  const fileOf = (ann: object, bob: object): object => ({
    clients: [pluginClient('ann', ann), { username: 'bob', encoded_password: `$7$101$${salt}$${password}`, ...bob }],
    groups: [{ groupname: 'lamps', roles: [{ rolename: 'r' }], clients: [{ username: 'ann' }, { username: 'bob' }] }],
    roles: [{ rolename: 'r', acls: [acl('publishClientSend', 'a/%u', true, 1), acl('publishClientSend', '#', false)] }],
  })
  const conf = pluginConf(files, fileOf({ ClientId: 'lamp' }, {}), listener)
  const checked = await godwit(['config', 'check', conf])
  expect([checked.code, checked.err]).toEqual([
    3,
    expect.stringMatching(/convert.*defs import .*dynamic-security.json/),
  ])
  const { ports, codeOf, config, importAgain } = await migrated(files, conf)
  expect((parse(readFileSync(config, 'utf8')) as { permissions: unknown }).permissions).toMatchObject([
    { effect: 'allow', who: { groups: ['lamps'] } },
    { effect: 'deny', who: { groups: ['lamps'] }, priority: -1 },
  ])
  expect((await godwit(['acl', 'ls', '-c', config])).out).toContain('deny (priority -1)')
  const [ann] = await logInAt(ports[0]!, { ...as('ann', 'pw'), clientId: 'lamp' })
  const [bob] = await logInAt(ports[0]!, as('bob', 'pw'))
  expect([await mayPublish(ann, 'a/ann'), await mayPublish(ann, 'a/bob'), await mayPublish(bob, 'a/bob')]).toEqual([
    true,
    false,
    true,
  ])
  expect([await codeOf(0, { ...as('ann', 'pw'), clientId: 'other' }), await codeOf(0)]).toEqual([0x86, 0x87])

  pluginConf(files, fileOf({ clientid: 'other' }, { disabled: true }), listener)
  await importAgain()
  await Promise.all([ann.expectDisconnect(0x87), bob.expectDisconnect(0x87)])
  expect([await codeOf(0, { ...as('ann', 'pw'), clientId: 'other' }), await codeOf(0, as('bob', 'pw'))]).toEqual([
    0, 0x86,
  ])
})

test.each([
  `${listener}\nacl_file acl`,
  `per_listener_settings true\n${listener}\nallow_anonymous true\nlistener 2 127.0.0.1`,
])('leaves out the listeners of a plugin that is not the only source of rules: %j', async (lines) => {
  const { err, out } = await godwit(['config', 'convert', pluginConf(new AuthFiles(), {}, lines)])
  expect(err).toMatch(/omitted.*make it the only source/)
  expect(out).not.toContain('users.yaml')
})

test.each([
  { clients: [], roles: [] },
  withRole({ acls: [acl('publishClientSend', 'a/#', true)] }, { clients: [{ username: 'x' }] }),
])('the import creates the users file although no client has a password: %j', async (json) => {
  const files = new AuthFiles()
  const { config } = await migrated(files, pluginConf(files, json, listener))
  const users = join(files.folder, 'users.yaml')
  const importFile = (flag: string) =>
    godwit(['defs', 'import', join(files.folder, 'dynamic-security.json'), '-c', config, flag])
  rmSync(users)
  await importFile('--dry-run')
  expect(existsSync(users)).toBe(false)
  await importFile('--yes')
  expect((await godwit(['config', 'check', '-c', config])).code).toBe(0)
})
