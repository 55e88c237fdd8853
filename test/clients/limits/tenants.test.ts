import { expect, test } from 'vitest'
import { Tenants, type TenantSettings } from '../../../src/clients/limits/tenants.ts'
import { Traffic } from '../../../src/mqtt/traffic.ts'
import { sessionKey } from '../../../src/sessions/client-key.ts'

const free: TenantSettings = {
  connections: Infinity,
  sessions: Infinity,
  subscriptions: Infinity,
  retained: { messages: Infinity, bytes: Infinity },
  rates: {},
}

test('removes inactive tenants when there are too many, and keeps their messages in the total', () => {
  const tenants = new Tenants({ named: new Map(), others: free }, 3)
  const key = (name: string) => sessionKey(name, undefined, 'c')
  const busy = ['a', 'b'].map((name) => tenants.join(key(name))!)
  for (const name of ['c', 'd', 'e']) {
    tenants.get(name).traffic.messagesIn = 5
    expect(tenants.refusal(name)).toBeUndefined()
  }
  const sum = new Traffic()
  tenants.addTraffic(sum)
  expect([tenants.size, tenants.forgotten, sum.messagesIn]).toEqual([3, 2, 15])
  busy.push(tenants.join(key('e'))!)
  expect(tenants.refusal('f')).toBe('tenant "f" would exceed the limit of 3 tenants')
  expect(tenants.refusal('a')).toBeUndefined()
  // Tenants of restored sessions are added even if that exceeds the limit.
  busy.push(tenants.join(key('g'))!)
  expect(tenants.size).toBe(4)
  for (const tenant of busy) tenants.leave(tenant)
  expect([tenants.size, [...tenants.known()].map(({ sessions }) => sessions)]).toEqual([3, [0, 0, 0]])
})
