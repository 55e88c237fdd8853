import { expect, test } from 'vitest'
import * as contracts from '../../../src/admin/api/contracts.ts'
import type { RouteAddress } from '../../../src/admin/api/paths.ts'
import type { RouteSpec } from '../../../src/admin/api/route.ts'
import { storedScopes } from '../../../src/admin/api/scopes.ts'
import { checkEnrolment } from '../../../src/admin/access/enrolment.ts'
import { clock } from '../../../src/base/platform/host.ts'
import type { Authenticator } from '../../../src/clients/access/identity.ts'
import { as, logInAt } from '../../node/kit.ts'
import { token as jwt, tokenKey } from '../../support/auth.ts'
import { logIn } from '../dashboard/kit.ts'
import { groups } from '../people/kit.ts'
import { bearer, tokenFiles, tokenNode } from './kit.ts'

const tenants = { north: {}, south: {} }
const needed = { enrol: { groups: ['meters'] }, publish: { filters: ['#'] } } as Record<string, object>

test('enrol and publish open one route each, and only an unlimited admin manages tokens', async () => {
  const { node, url, add } = await tokenNode()
  const routes = Object.values(contracts).flatMap((contract) => Object.values<RouteAddress & RouteSpec>(contract))
  const openTo = async (token: string): Promise<string[]> => {
    const headers: Record<string, string> = { ...bearer(token), host: new URL(url).host }
    const open: string[] = []
    for (const { method, path } of routes.filter(({ scope }) => scope !== 'public')) {
      const target = path.replace(/:\w+/g, 'x')
      const opened = await node.api.open({ method, target, remote: '127.0.0.1:1', header: (name) => headers[name] })
      // A body that is no JSON stops an allowed request before its handler.
      if ((await opened.answer(Buffer.from('x'))).status !== 403) open.push(`${method} ${path}`)
    }
    return open
  }
  const ofScope: Record<string, string[]> = {}
  for (const scope of storedScopes) ofScope[scope] = await openTo(await add({ name: scope, scope, ...needed[scope] }))
  expect(ofScope).toMatchObject({ enrol: ['POST /v1/users'], publish: ['POST /v1/messages'] })
  const scopesOf = (route: string) => storedScopes.filter((scope) => ofScope[scope]!.includes(route))
  expect(scopesOf('POST /v1/users')).toEqual(['admin', 'enrol'])
  expect(scopesOf('POST /v1/messages')).toEqual(['operate', 'admin', 'publish'])
  for (const route of ['GET /v1/tokens', 'POST /v1/tokens', 'POST /v1/tokens/delete'])
    expect(scopesOf(route), route).toEqual(['admin'])
  const limited = await openTo(await add({ name: 'limited', scope: 'operate', group: 'meters' }))
  expect(limited.filter((route) => /v1\/(tokens|users|messages)/.test(route))).toEqual([])
  const token = await add({ name: 'station', scope: 'enrol', groups: ['meters'] })
  expect((await logIn(url, { token })).status).toBe(403)
})

test('an enrol token creates new users in its groups and tenant, and replaces none', async () => {
  const { node, add, post, reload } = await tokenNode(tokenFiles(), { tenants })
  const plain = await add({ name: 'plain', scope: 'enrol', groups: ['meters', 'pumps'] })
  const north = await add({ name: 'north', scope: 'enrol', groups: ['meters'], tenant: 'north' })
  const users = () => Object.fromEntries(node.stored.users.entries())
  for (const [token, body] of [
    [plain, { name: 'both' }],
    [plain, { name: 'pump', groups: ['pumps'], certificate: true }],
    [north, { name: 'meter' }],
  ] as const)
    expect(await post(token, '/v1/users', body)).toMatchObject({ status: 200 })
  const created = users()
  expect(created).toMatchObject({
    both: { groups: ['meters', 'pumps'] },
    pump: { groups: ['pumps'] },
    meter: { groups: ['meters'], tenant: 'north' },
  })

  for (const [token, fields, status] of [
    [plain, { name: 'both' }, 409],
    [plain, { name: 'meter' }, 409],
    [plain, { name: 'ann' }, 409],
    [plain, { groups: [] }, 403],
    [plain, { groups: ['meters', 'admins'] }, 403],
    [plain, { tenant: 'north' }, 403],
    [north, { tenant: 'south' }, 403],
  ] as const)
    expect(await post(token, '/v1/users', { name: 'new', ...fields }), JSON.stringify(fields)).toMatchObject({ status })
  expect(await post(plain, '/v1/users?node=alone', { name: 'new' })).toMatchObject({ status: 403 })
  await reload({ groups: { ...groups, pumps: 'read' } })
  expect(await post(plain, '/v1/users', { name: 'new' })).toMatchObject({ status: 403 })
  expect(users()).toEqual(created)
})

test('an enrol token cannot take the name of a JWT client, but can that of a removed user', async () => {
  const files = tokenFiles()
  files.write('token.pem', tokenKey)
  const auth = { users: 'users.yaml', jwt: { key: 'token.pem', issuer: 'i', audience: 'a' } }
  const { node, add, post, owner } = await tokenNode(files, { auth })
  const station = await add({ name: 'station', scope: 'enrol', groups: ['meters'] })
  const enrol = async (name: string) => (await post(station, '/v1/users', { name, password: 'password' })).status
  const port = Number(new URL(node.listeners[0]!.url).port)
  const connect = async (name: string, password: string) =>
    (await logInAt(port, { clientId: name, ...as(name, password) }))[1]
  expect([await connect('thing', await jwt({ exp: 4_000_000_000 })), await enrol('thing')]).toEqual([0, 409])
  expect([await enrol('meter'), await connect('meter', 'password')]).toEqual([200, 0])
  await post(owner, '/v1/users/delete', { name: 'meter' })
  expect(await enrol('meter')).toBe(200)
})

test.each([
  ['no method', undefined, [], 'accepted'],
  ['a database', () => Promise.resolve({}), [], 409],
  ['a database that is down', () => Promise.reject(new Error('down')), [], 503],
  ['a session of a certificate', undefined, ['/v1/sessions'], 409],
  ['a device of a certificate', undefined, ['/v1/devices'], 409],
])('enrolling a name that %s knows', async (_, lookUp, listedBy: string[], expected) => {
  const directories = () => (lookUp ? [{ lookUp } as unknown as Authenticator] : [])
  const checked = checkEnrolment(
    { people: { groups: new Map() }, directories },
    {
      devices: { accountOf: () => '' },
      clock,
      access: { methods: [], nameProofs: ['certificate'], policies: [], stored: { rules: new Map() } as never },
      call: ({ path }) => Promise.resolve({ items: listedBy.includes(path) ? [{}] : [] } as never),
    },
    { name: 'meter', groups: ['meters'] },
  )
  expect(await checked.then(() => 'accepted').catch(({ status }: { status: number }) => status)).toBe(expected)
})

test('a publish token reaches only its filters and tenant, and learns of no subscriber', async () => {
  const { node, add, post, owner } = await tokenNode(tokenFiles(), { tenants })
  const plain = await add({ name: 'plain', scope: 'publish', filters: ['prices/+', '$delayed/+/later'] })
  const all = await add({ name: 'all', scope: 'publish', filters: ['#'] })
  const north = await add({ name: 'north', scope: 'publish', filters: ['#'], tenant: 'north' })
  const publish = (token: string, ...messages: object[]) =>
    post(token, '/v1/messages', { messages: messages.map((one) => ({ payload: 'x', ...one })), skipInvalid: true })
  const retained = (topic: string) => node.broker.parts.retained.get(topic) !== undefined

  for (const [token, message] of [
    [plain, { topic: 'prices/a/b' }],
    [plain, { topic: 'prices' }],
    [plain, { topic: '$delayed/1/other' }],
    [all, { topic: '$delayed/1/prices/a' }],
    [all, { topic: '$tenant/north/a' }],
    [all, { topic: 'a', tenant: 'north' }],
    [north, { topic: 'a', tenant: 'south' }],
  ] as const)
    expect(await publish(token, { topic: 'prices/first', retain: true }, message)).toMatchObject({
      status: 403,
      detail: expect.stringMatching(/^messages\.1\./) as string,
    })
  expect(['prices/first', '$tenant/north/prices/first'].filter(retained)).toEqual([])

  const answer = await publish(plain, { topic: 'prices/a' }, { topic: '$delayed/60/later' }, { topic: 7 })
  expect(answer).toMatchObject({ status: 200, accepted: 2, refused: [{ index: 2 }] })
  expect(answer).not.toHaveProperty('noRecipient')
  expect(await publish(owner, { topic: 'prices/a' })).toMatchObject({ noRecipient: [0] })
  await publish(north, { topic: 'a', retain: true })
  expect(['a', '$tenant/north/a'].filter(retained)).toEqual(['$tenant/north/a'])
})

test('an enrol token cannot take a name to which a rule grants access', async () => {
  const rule = (effect: string, user: string) => ({
    effect,
    who: { users: [user] },
    actions: ['publish'],
    topics: ['#'],
  })
  const permissions = [rule('allow', 'backend'), rule('deny', 'meter')]
  const { add, post, owner } = await tokenNode(tokenFiles(), { permissions })
  expect(await post(owner, '/v1/permissions', rule('allow', 'billing'))).toMatchObject({ status: 200 })
  const station = await add({ name: 'station', scope: 'enrol', groups: ['meters'] })
  for (const [name, status] of Object.entries({ backend: 403, billing: 403, meter: 200 }))
    expect(await post(station, '/v1/users', { name }), name).toMatchObject({ status })
})

const allow = (who: object, topic: string, more = {}) => ({
  effect: 'allow',
  who,
  actions: ['read'],
  topics: [topic],
  ...more,
})
const meters = { groups: ['meters'] }

test.each<[string, rules: object[], name: string, status: number, usesNamesAsIds?: boolean]>([
  ['the pattern of the backends', [allow({ userPattern: '^backend-' }, 'devices/#')], 'backend-9', 403],
  ['no pattern', [allow({ userPattern: '^backend-' }, 'devices/#')], 'meter-9', 200],
  ['a pattern within the group', [allow({ ...meters, userPattern: '^gw-' }, 'devices/#')], 'gw-1', 403],
  ['a pattern within another group', [allow({ groups: ['x'], userPattern: '^gw-' }, 'devices/#')], 'gw-1', 200],
  ['a pattern for some addresses', [allow({ userPattern: '^b', address: ['10.0.0.0/8'] }, '#')], 'b', 403],
  ['a pattern for some client IDs', [allow({ userPattern: '^b', clientIds: ['x'] }, '#')], 'b', 403],
  ['a pattern with its own topics', [allow({ userPattern: '^meter-' }, 'devices/%u/#')], 'meter-9', 200],
  ['a pattern with the topics of any ID', [allow({ userPattern: '^meter-' }, 'devices/%c/#')], 'meter-9', 403],
  ['a pattern with topics of the group', [allow({ userPattern: '^m' }, 'fw/1'), allow(meters, 'fw/#')], 'm', 200],
  [
    'a pattern with more actions',
    [allow({ userPattern: '^m' }, 'fw/1', { actions: ['write'] }), allow(meters, 'fw/#')],
    'm',
    403,
  ],
  [
    'a pattern with a higher priority',
    [allow({ userPattern: '^m' }, 'fw/1', { priority: 1 }), allow(meters, 'fw/#')],
    'm',
    403,
  ],
  ['a level of a common topic', [allow(meters, 'devices/%u/#'), allow(meters, 'devices/all/set')], 'all', 403],
  ['a level of an unrelated topic', [allow(meters, 'devices/%u/#'), allow(meters, 'sites/all/set')], 'all', 200],
  ['a level above other users', [allow(meters, '%u/#'), allow({ groups: ['x'] }, 'pumps/%u/#')], 'pumps', 403],
  ['a topic of its gateway', [allow(meters, 'devices/%u/#'), allow({ users: ['gw'] }, 'devices/m/#')], 'm', 200],
  ['a client ID that every user can choose', [allow({ clientIds: ['b'] }, '#')], 'b', 200],
  ['a client ID that is the name', [allow({ clientIds: ['b'] }, '#')], 'b', 403, true],
  ['a pattern of such IDs', [allow({ clientIdPattern: '^b' }, '#')], 'b', 403, true],
  ['a pattern of such IDs with their own topics', [allow({ clientIdPattern: '^m' }, 'devices/%c/#')], 'm', 200, true],
])('enrolling a name that matches %s', async (_, permissions, name, status, userNameAsClientId = false) => {
  const listeners = [{ url: 'mqtt://127.0.0.1:0', userNameAsClientId }]
  const { add, post } = await tokenNode(tokenFiles(), { permissions, listeners })
  const station = await add({ name: 'station', scope: 'enrol', groups: ['meters'] })
  expect(await post(station, '/v1/users', { name })).toMatchObject({ status })
})
