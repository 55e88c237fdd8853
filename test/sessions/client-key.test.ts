import { expect, test } from 'vitest'
import { clientIdOf, sessionKey, tenantOf } from '../../src/sessions/client-key.ts'

test('a session key contains the tenant and the client id', () => {
  for (const [tenant, user, id] of [
    [undefined, undefined, 'c'],
    ['north', undefined, 'c'],
    [undefined, 'ann', 'c'],
    ['north', 'ann', 'c'],
    [undefined, 't/north', 'c'],
    ['u', 'u/t/x', ''],
    ['north', 'a\u00fcb/c', 't/x'],
  ] as const) {
    const key = sessionKey(tenant, user, id)
    expect([tenantOf(key), clientIdOf(key)]).toEqual([tenant, id])
  }
  const keys = [sessionKey('a', 'b', 'c'), sessionKey(undefined, 'a/u/b', 'c'), sessionKey('a', undefined, 'c')]
  expect(new Set([...keys, sessionKey(undefined, 't/a', 'c'), 'c']).size).toBe(5)
})
