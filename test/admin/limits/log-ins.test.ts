import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { includes, type Scope } from '../../../src/admin/api/scopes.ts'
import { DashboardLogIns } from '../../../src/admin/dashboard/log-ins.ts'
import { AuthFiles } from '../../support/auth.ts'
import { basic } from '../people/kit.ts'
import { customerNode, deviceSettings, idsOf } from './kit.ts'

const ofAcme = { scope: 'command', where: 'customer=acme' }
const groups = {
  acme: ofAcme,
  'acme-too': ofAcme,
  globex: { scope: 'command', where: 'customer=globex' },
  support: 'read',
  senders: 'command',
}
const proxy = { addresses: ['127.0.0.0/8'], userHeader: 'X-Forwarded-User', groupsHeader: 'X-Forwarded-Groups' }
const person = (...own: string[]) => ({ groups: ['staff', ...own] })

test('each way to log in keeps the limit', async () => {
  const { as, acme, cookie } = await customerNode({ groups, proxy }, { ann: person('acme') })
  const { code } = await acme.call(api.logIn.code, {})
  const token = acme.headers['authorization']!.split(' ')[1]
  const ways = [basic('ann'), { 'x-forwarded-user': 'bob', 'x-forwarded-groups': 'acme' }]
  for (const body of [{ user: 'ann', password: 'pw' }, { token }, { code }]) ways.push((await cookie(body))())
  for (const way of ways) {
    expect(idsOf(await as(way).call(api.devices.list, {}))).toEqual(['acme-1', 'acme-2'])
    expect(await as(way).send(api.sessions.list)).toMatchObject({ status: 403, error: 'limited' })
  }
})

test('a user with several groups gets one entry, and never a mixture', async () => {
  const cases = [
    [['acme', 'support'], { scope: 'command', limit: { where: 'customer=acme' } }],
    [['acme', 'acme-too'], { scope: 'command', limit: { where: 'customer=acme' } }],
    [['acme', 'senders'], { scope: 'command' }],
    [['acme', 'globex'], {}],
  ] as const
  const { as } = await customerNode(
    { groups },
    Object.fromEntries(cases.map(([own], at) => [`u${at}`, person(...own)])),
  )
  for (const [at, [, expected]] of cases.entries()) {
    const { scope, limit }: Record<string, unknown> = await as(basic(`u${at}`)).send(api.logIn.show)
    expect({ scope, limit }).toEqual(expected)
  }
})

test('a reload that changes the limit ends the login', async () => {
  const { as, cookie, reload } = await customerNode({ groups: { acme: 'command' } }, { ann: person('acme') })
  const [browser, script] = [as((await cookie({ user: 'ann', password: 'pw' }))()), as(basic('ann'))]
  for (const { call } of [browser, script]) expect(await call(api.devices.list, {})).toMatchObject({ total: 4 })
  await reload({ groups })
  expect(await browser.send(api.devices.list)).toMatchObject({ status: 401 })
  expect(await script.call(api.devices.list, {})).toMatchObject({ total: 2 })
})

test('a limit stops working if devices report its attribute', async () => {
  const { node, acme, settings, reload } = await customerNode()
  Object.assign(settings.devices.attributes, { customer: { filter: 'status/+', value: 'payload.customer' } })
  await expect(reload()).rejects.toThrow(/devices report it themselves/)
  await acme.call(api.devices.list, {})
  // A start, or a token from another node, is not checked as a reload is.
  node.broker.devices.isReported = (attribute) => attribute === 'customer'
  expect(await acme.send(api.devices.list)).toMatchObject({ status: 403, error: 'limited' })
})

test.for([
  [{ scope: 'read', where: 'interval=5' }, /admin\.groups\.acme: .*"interval".*devices report it/],
  [{ scope: 'admin', group: 'north' }, /admin\.groups\.acme: a limit requires the scope read/],
  [{ scope: 'read', where: 'customer!=globex' }, /admin\.groups\.acme\.where: .*must be .* NAME=VALUE/],
  [{ scope: 'read', where: 'customer=' }, /admin\.groups\.acme\.where: .*must be .* NAME=VALUE/],
  [{ scope: 'read', where: ',' }, /admin\.groups\.acme\.where: .*must be .* NAME=VALUE/],
  [{ scope: 'read', where: null }, /admin\.groups\.acme/],
  [{ scope: 'read', tenant: '' }, /admin\.groups\.acme\.tenant: is empty/],
  [{ scope: 'read', wehre: 'customer=acme' }, /wehre/],
  [{ where: 'customer=acme' }, /admin\.groups\.acme: must be /],
] as const)('admin.groups rejects %j', ([acme, message]) => {
  const text = JSON.stringify({ admin: { groups: { acme } }, devices: deviceSettings })
  expect(() => new AuthFiles().config(text)).toThrow(message)
})

test('a node that ignores the limit of a login finds no scope in its row', () => {
  const rows = new Map<string, { scope: Scope }>()
  const table = { merge: rows.set.bind(rows), get: rows.get.bind(rows), onChange() {} }
  const host = { clock: { wall: () => 0 }, random: { bytes: (count: number) => new Uint8Array(count) } }
  const logIns = new DashboardLogIns(host, { open: () => table as never }, 'a')
  const grant = { scope: 'operate', limit: { group: 'north' } } as const
  expect(logIns.find(logIns.create(grant).secret)?.[1]).toMatchObject(grant)
  expect([...rows.values()].map(({ scope }) => includes(scope, 'metrics'))).toEqual([false])
})
