import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { fingerprint } from '../../../src/base/platform/fingerprint.ts'
import { SimOperator } from '../../admin/sim-operator.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Deployment } from './deployment.ts'

const nodes = ['a', 'b', 'c']

/** Adds the tokens `revoked` and `kept` on node a. */
async function withTokens(operator: SimOperator) {
  const add = async (name: string) => (await operator.change(api.tokens.add, { name, scope: 'read' })).token
  const keys = { revoked: fingerprint(await add('revoked')), kept: fingerprint(await add('kept')) }
  return {
    keys,
    revoke: () => operator.change(api.tokens.delete, { name: 'revoked' }),
    accepting: (name: keyof typeof keys) => nodes.filter((node) => operator.tokensOf(node).isValid(keys[name])),
  }
}

function threeNodes(): SimOperator {
  const operator = new SimOperator('a', () => new TestCluster(nodes, { joinsAll: true }))
  operator.cluster.run(3000)
  return operator
}

test('a revocation succeeds only when all nodes have it, and reaches a node that was down', async () => {
  const operator = threeNodes()
  const { revoke, accepting } = await withTokens(operator)
  expect(accepting('revoked')).toEqual(nodes)
  operator.cluster.crash('c')
  await expect(revoke()).rejects.toThrow('the token revoked is revoked, but c did not confirm it')
  await expect(revoke()).rejects.toThrow('this node has no token revoked, but c did not confirm it')
  operator.cluster.restart('c')
  operator.cluster.run(5000)
  expect([accepting('revoked'), accepting('kept')]).toEqual([[], nodes])
  await expect(revoke()).rejects.toMatchObject({ status: 404 })
})

test('a use on the other side of a partition does not bring a revoked token back', async () => {
  const operator = threeNodes()
  const { cluster } = operator
  const { keys, revoke, accepting } = await withTokens(operator)
  cluster.partition(['a', 'b'], ['c'])
  await expect(revoke()).rejects.toMatchObject({ code: 'not-confirmed' })
  cluster.run(1000)
  for (const key of Object.values(keys))
    cluster.machine('c').process.enter(() => expect(operator.tokensOf('c').use(key)).toBeDefined())
  cluster.heal()
  cluster.run(20_000)
  expect(accepting('revoked')).toEqual([])
  const { items } = await operator.call(api.tokens.list, {})
  expect(items).toMatchObject([{ name: 'kept', scope: 'read', lastUsedAt: expect.any(String) as string }])
})

test.for(['before', 'after'])('a stand-in has a revocation from %s the failure, and so has its node', async (when) => {
  const operator = new SimOperator('a', () => new Deployment(nodes))
  const site = operator.cluster as Deployment
  site.devices.length = 0
  site.begin().run(4000)
  const { revoke, accepting } = await withTokens(operator)
  site.run(6000)
  if (when === 'before') await revoke()
  const failed = operator.brokerOf('c')
  site.destroy('c')
  site.until(() => operator.brokerOf('c') !== failed)
  site.run(5000)
  if (when === 'after') expect([accepting('revoked'), await revoke()]).toEqual([nodes, { removed: 1 }])
  expect([accepting('revoked'), accepting('kept')]).toEqual([[], nodes])
  expect(site.boot('c').ready).toBe(true)
  expect([accepting('revoked'), accepting('kept')]).toEqual([[], nodes])
})
