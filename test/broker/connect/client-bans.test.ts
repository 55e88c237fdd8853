import type { IConnectPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { CountingHasher } from '../../clients/access/kit.ts'
import { cells, startAdministered } from '../../cli/administered.ts'
import { AuthFiles, token, tokenKey } from '../../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../../support/broker.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

const bansOf = ({ node }: TestBroker) => adminMethods(() => node.api).bans
const as = (username: string, clientId = 'lamp', password = 'right') => ({
  clientId,
  username,
  password: Buffer.from(password),
})

/** Connects and leaves. @param proxied the source in a PROXY header. @returns the code of CONNACK */
async function visit(broker: TestBroker, connect: Partial<IConnectPacket>, proxied?: string): Promise<unknown> {
  const client = await RawClient.open(broker)
  if (proxied) client.bytes(Buffer.from(`PROXY TCP${proxied.includes(':') ? 6 : 4} ${proxied} ${proxied} 1 2\r\n`))
  const { reasonCode } = await client.send(connectPacket(5, connect)).expect('connack')
  await (reasonCode === 0 ? client.disconnect() : client.expectClosed())
  return reasonCode
}

async function withUsers(more = '') {
  const files = new AuthFiles()
  const password = 'right'
  await files.users({ anna: { password }, bert: { password }, nora: { password, tenant: 'north' } })
  files.write('key.pem', tokenKey)
  const { auth, tenants, reconnectLoops } = files.config(
    `auth: { users: users.yaml, jwt: { key: key.pem, issuer: i, audience: a, claims: { tenant: org, optional: [tenant] } } }\ntenants: { north: {} }\n${more}`,
  )
  const hasher = new CountingHasher()
  const broker = await startBroker({ hasher, allowAnonymous: true, config: { auth, tenants, reconnectLoops } })
  return { broker, hasher, bans: bansOf(broker) }
}

test('the commands ban a connected client without auth, and the log, metrics and why show it', async () => {
  const broker = await startAdministered()
  const { run } = broker
  const lamp = await RawClient.connect(broker, 5, { clientId: 'lamp' })
  const other = await RawClient.connect(broker)
  expect(await run(['bans', 'add', '--client', 'lamp', '--for', '1h', '--reason', 'floods'])).toMatchObject({ code: 0 })
  await lamp.expectDisconnect(Reason.administrativeAction)
  await other.expectQuiet()
  expect(await visit(broker, { clientId: 'lamp' })).toBe(0x8a)
  await (await RawClient.open(broker, 4)).send(connectPacket(4, { clientId: 'lamp' })).expectClosed()
  expect(
    broker.log.filter(({ message }) => message.startsWith('connection rejected: the client is banned')),
  ).toMatchObject([
    { fields: { client: 'lamp' }, message: 'connection rejected: the client is banned: client lamp (floods)' },
  ])
  expect(cells((await run(['bans', 'ls', '--no-headers'])).out)).toEqual([
    ['lamp', '', '', '', expect.stringMatching(/Z$/), 'floods', ''],
  ])
  expect((await run(['why', 'lamp', 'a'])).out).toMatch(
    /no: it cannot connect, because of the ban on client lamp until \S+ \(floods\)/,
  )
  const { out } = await run(['metrics'])
  for (const line of [/godwit_bans\s+1/, /godwit_ban_refusals_total\s+2/, /godwit_ban_disconnects_total\s+1/])
    expect(out).toMatch(line)
  expect(await run(['bans', 'loops', '--no-headers'])).toMatchObject({ code: 0, out: '' })
  expect(await run(['bans', 'rm', '--client', 'lamp'])).toMatchObject({ code: 0, err: 'removed 1 ban\n' })
  expect(await run(['bans', 'rm', '--client', 'lamp'])).toMatchObject({ code: 4 })
  expect(await visit(broker, { clientId: 'lamp' })).toBe(0)
})

test('ranges apply to the address of the PROXY header, and survive a restart', async () => {
  const options = { data: temporaryFolder(), listener: { proxy: ['127.0.0.1'] } }
  const first = await startBroker(options)
  for (const address of ['192.0.2.128/25', '2001:DB8:1::/48', '127.0.0.1']) await bansOf(first).add({ address })
  await first.node.close()
  const broker = await startBroker(options)
  const codes = []
  for (const source of ['192.0.2.127', '2001:db8:2::1', '192.0.2.128', '2001:db8:1:ffff::1'])
    codes.push(await visit(broker, {}, source))
  expect(codes).toEqual([0, 0, 0x8a, 0x8a])
  expect((await adminMethods(() => broker.node.api).why('raw', 'a')).text).toContain('ban on address 2001:db8:1::/48')
})

test('a ban ends at its time, and is then forgotten', async () => {
  const broker = await startBroker()
  const { bans } = broker.node.broker
  const key = JSON.stringify(['lamp', null, null, null])
  bans.stored.set(key, { client: 'lamp', reason: '', createdMs: 0, expiresMs: Date.now() - 120_000 })
  expect(await visit(broker, { clientId: 'lamp' })).toBe(0)
  expect(await bansOf(broker).list()).toMatchObject({ total: 0 })
  bans.tick(Infinity)
  expect([bans.stored.size, bans.index.byKey.size]).toEqual([0, 0])
})

test('bans need no password hash, respect tenants, and apply to the user of a token', async () => {
  const { broker, hasher, bans } = await withUsers()
  await bans.add({ client: 'lamp', tenant: 'north' })
  await bans.add({ user: 'bert' })
  expect([await visit(broker, as('nora')), await visit(broker, as('bert')), hasher.take()]).toEqual([0x8a, 0x8a, []])
  expect([await visit(broker, as('anna')), await visit(broker, as('nora', 'fan'))]).toEqual([0, 0])
  expect(await visit(broker, as('x', 'fan', await token({ sub: 'bert', exp: Date.now() / 1000 + 3600 })))).toBe(0x8a)
})

test('a loop bans only the client that has caused it', async () => {
  const { broker, bans } = await withUsers('reconnectLoops: { connections: 3, banSeconds: 60 }')
  const four = async (connect: Partial<IConnectPacket>): Promise<unknown[]> => {
    const codes = []
    for (let at = 0; at < 4; at++) codes.push(await visit(broker, connect))
    return codes
  }
  expect(await four({ clientId: 'lamp' })).toEqual([0, 0, 0, 0x8a])
  expect(await four(as('bert'))).toEqual([0, 0, 0, 0x8a])
  expect([await visit(broker, as('anna')), await visit(broker, as('nora'))]).toEqual([0, 0])
  expect((await bans.loops()).items).toMatchObject([1, 2].map(() => ({ client: 'lamp', connections: 3, banned: true })))
  expect(await bans.delete({ client: 'lamp' })).toEqual({ removed: 2 })
})

test('takeovers of a client without a log-in are listed, and ban nobody', async () => {
  const { broker, bans } = await withUsers('reconnectLoops: { connections: 3, banSeconds: 60 }')
  for (let at = 0; at < 6; at++) await RawClient.connect(broker, 5, { clientId: 'lamp' })
  expect((await bans.loops()).items).toMatchObject([{ client: 'lamp', connections: 5, banned: false }])
})

test('a request with a mistake names the field', async () => {
  const bans = bansOf(await startBroker())
  await expect(bans.add({ tenant: 'north', user: '' })).rejects.toThrow('specify client, user, address or fingerprint')
  await expect(bans.add({ address: '10.0.0.0/40' })).rejects.toThrow('address: must be an IP address')
  await expect(bans.add({ client: 'a', expiresAt: '2020-01-01T00:00:00Z' })).rejects.toThrow(
    'expiresAt: must be in the future',
  )
})
