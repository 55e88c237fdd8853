import { expect, test } from 'vitest'
import { godwit } from '../cli/godwit.ts'
import { AuthFiles, quickHash, token, tokenKey } from '../support/auth.ts'
import { as, nodeOf } from './kit.ts'

const url = "url: 'tcp://127.0.0.1:0'"
const jwt = 'jwt: { key: key.pem, issuer: i, audience: a, claims: { tenant: tenant, optional: [tenant] } }'
const text = `listeners: [{ ${url} }]\nauth: { users: users.yaml, ${jwt} }\ntenants: { north: {} }`

test('disabled and clientId in the users file also hold for a token with that name', async () => {
  const files = new AuthFiles()
  const write = (limits: object) => files.users({ ann: { password: 'x', ...limits } })
  const byToken = async (clientId: string, claims = {}) => ({
    ...as('token', await token({ sub: 'ann', exp: 4_000_000_000, ...claims })),
    clientId,
  })
  files.write('key.pem', tokenKey)
  await write({})
  const { connect, reload, codeOf } = await nodeOf(files, text)
  const [bound, other] = [await connect(0, await byToken('panel')), await connect(0, await byToken('other'))]
  await write({ clientId: 'panel' })
  await reload()
  await other.expectDisconnect(0x87)
  await bound.expectQuiet()
  expect(await codeOf(0, await byToken('other'))).toBe(0x86)
  await write({ disabled: true })
  await reload()
  await bound.expectDisconnect(0x87)
  expect(await codeOf(0, await byToken('panel'))).toBe(0x86)
  expect(await codeOf(0, await byToken('panel', { tenant: 'north' }))).toBe(0)
})

test('a token without a tenant does not take a listed user out of its tenant', async () => {
  const files = new AuthFiles()
  files.write('key.pem', tokenKey)
  await files.users({ ann: { password: 'x', tenant: 'north' } })
  const { codeOf } = await nodeOf(files, text)
  const codeWith = async (claims: object) => codeOf(0, as('token', await token({ exp: 4_000_000_000, ...claims })))
  expect(await codeWith({ sub: 'ann' })).toBe(0x86)
  expect(await codeWith({ sub: 'ann', tenant: 'north' })).toBe(0)
  expect(await codeWith({ sub: 'bob' })).toBe(0)
})

test('nothing is published for a disabled user', async () => {
  const files = new AuthFiles()
  const password = await quickHash('x')
  const write = (disabled: boolean) =>
    files.write('users.yaml', JSON.stringify({ users: { ann: { password }, eve: { password, disabled } } }))
  files.write('key.pem', tokenKey)
  write(false)
  const { node, connect, reload } = await nodeOf(files, text)
  const watcher = await connect(0, as('ann', 'x'))
  const eve = await connect(0, { ...as('eve', 'x'), will: { topic: 'will', payload: Buffer.from('x') } })
  await watcher.subscribe('#')
  write(true)
  await eve.publish('$delayed/2/later', 'x', { qos: 1, messageId: 1 }).expect('puback')
  await reload()
  await eve.expectDisconnect(0x87)
  await expect.poll(() => node.broker.parts.delayed.size).toBe(0)
  await watcher.expectQuiet()
})

test.for([
  [{ disabled: true }, [], 'the user is disabled'],
  [{ clientId: 'panel' }, ['--client', 'other'], 'bound to another client ID'],
  [{ clientId: 'panel' }, [], 'ann may publish'],
] as const)('acl test for a user with %j and the flags %j says "%s"', async ([limits, flags, answer]) => {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'x', ...limits } })
  const config = files.write('godwit.yaml', 'auth: { users: users.yaml }')
  const { out } = await godwit(['acl', 'test', 'ann', 'pub', 'x', '-c', config, ...flags])
  expect(out).toContain(answer)
})
