import { expect, test } from 'vitest'
import { Reason } from '../../src/base/message/reason.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { as, logInAt, nodeOf } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import type { RawClient } from '../support/raw.ts'

const shared = 'auth: { users: users.yaml }\nlimits: { sharePercent: 50 }'
const listener = (more = ''): string => `listeners: [{ url: 'tcp://127.0.0.1:0', ${more} }]`
const withCodes = (yaml: string): string => `${yaml}\ntemporaryRefusals: code`

async function start(yaml: string, tenant?: string) {
  const files = new AuthFiles()
  const user = { password: 'pw', ...(tenant !== undefined && { tenant }) }
  await files.users({ eve: user, ann: user })
  const node = await nodeOf(files, withCodes(yaml))
  const held: RawClient[] = []
  const connect = async (name: string | undefined, clientId: string): Promise<number> => {
    const [client, code] = await logInAt(node.ports[0]!, { clientId, ...(name !== undefined && as(name, 'pw')) })
    if (code === 0) held.push(client)
    return code
  }
  /** @returns the number of accepted connections */
  const fill = async (name: string | undefined, max: number): Promise<number> => {
    const before = held.length
    while (held.length - before < max && (await connect(name, `${name}-${held.length}`)) === 0);
    return held.length - before
  }
  return { ...node, reload: (text: string) => node.reload(withCodes(text)), held, connect, fill }
}

test.for([
  ['the broker', `${listener()}\nmaxConnections: 8`, undefined],
  ['a listener', listener('maxConnections: 8'), undefined],
  ['a tenant', `${listener()}\ntenants: { north: { connections: 8 } }`, 'north'],
] as const)('a user gets a share of the connections of %s', async ([, yaml, tenant]) => {
  const { node, held, connect, fill } = await start(`${shared}\n${yaml}`, tenant)
  expect(await fill('eve', 8)).toBe(4)
  expect([await connect('eve', 'more'), await connect('eve', 'eve-0')]).toEqual([Reason.quotaExceeded, 0])
  await held[1]!.disconnect()
  await expect.poll(() => node.clients).toBe(3)
  expect([await fill('eve', 8), await fill('ann', 2)]).toEqual([1, 2])
})

test('a reload changes the shares', async () => {
  const { reload, fill } = await start(`${shared}\n${listener()}`)
  expect(await fill('eve', 3)).toBe(3)
  await reload(`${shared}\n${listener()}\nmaxConnections: 8`)
  expect(await fill('eve', 8)).toBe(1)
  await reload(`${shared}\n${listener('maxConnections: 10')}`)
  expect(await fill('eve', 8)).toBe(1)
})

test.for([
  ['a broker', `limits: { sharePercent: 50 }\n${listener()}\nmaxConnections: 4`],
  ['a listener', `${shared}\n${listener('maxConnections: 4, auth: {}, allowAnonymous: true')}`],
] as const)('the clients of %s without log-ins get all connections', async ([, yaml]) => {
  expect(await (await start(yaml)).fill(undefined, 4)).toBe(4)
})

test('a user gets a share of the open files, and a refused client leaves its session on the other node', () => {
  const cluster = new TestCluster(['a', 'b'], { stores: 'memory', logIns: true, limits: { sharePercent: 50 } })
  cluster.machine('a').broker.parts.connectionShares.limits.maxSockets = 4
  const eve = { username: 'eve', clean: false, expirySeconds: 100 }
  const atB = cluster.client('b', 'third', eve)
  for (const id of ['first', 'second']) cluster.client('a', id, eve)
  const refused = cluster.dial('a', 'third', eve)
  cluster.run(1000)
  expect([refused.reason, atB.state]).toEqual([Reason.quotaExceeded, 'connected'])
})
