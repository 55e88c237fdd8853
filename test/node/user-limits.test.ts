import { expect, test } from 'vitest'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { as, nodeOf } from './kit.ts'

const url = "url: 'tcp://127.0.0.1:0'"
const jwt = 'jwt: { key: key.pem, issuer: i, audience: a, claims: { tenant: tenant } }'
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
