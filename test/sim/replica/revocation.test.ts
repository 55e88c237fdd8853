import { X509Certificate } from 'node:crypto'
import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { SimOperator } from '../../admin/sim-operator.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Authority } from '../../support/authority.ts'
import { Deployment } from './deployment.ts'

const authority = await Authority.make('Fleet')
const issue = async () => ({
  ...new X509Certificate((await authority.issue('CN=meter')).cert.pem).toLegacyObject(),
  // The simulated clock is earlier than the real one.
  valid_from: new Date(0).toUTCString(),
  authorized: true,
})
const certificates = { stolen: await issue(), good: await issue() }
const session = (id: keyof typeof certificates) => ({
  clean: false,
  expirySeconds: 1000,
  certificate: certificates[id],
})

/** The reason code of CONNACK on each node. */
function answersOf(cluster: TestCluster, id: keyof typeof certificates, nodes: readonly string[]): unknown[] {
  return nodes.map((node) => {
    const client = cluster.dial(node, id, session(id))
    cluster.until(() => client.state !== 'new')
    return client.reason
  })
}

test('a revocation succeeds only when all nodes have it, and reaches a node that was down', async () => {
  const { cluster, change } = new SimOperator('a', () => new TestCluster(['a', 'b', 'c'], { joinsAll: true }))
  cluster.run(3000)
  const client = cluster.client('b', 'stolen', session('stolen'))
  cluster.crash('c')
  await expect(change(api.devices.revoke, { id: 'stolen' })).rejects.toThrow(
    'revoked on a, b, but c did not confirm it',
  )
  expect(client.state).not.toBe('connected')
  cluster.restart('c')
  cluster.run(5000)
  expect(answersOf(cluster, 'stolen', ['a', 'b', 'c'])).toEqual([0x8a, 0x8a, 0x8a])
  expect(await change(api.devices.revoke, { id: 'stolen' })).toMatchObject({ nodes: ['a', 'b', 'c'] })
  expect(answersOf(cluster, 'good', ['a', 'b', 'c'])).toEqual([0, 0, 0])
})

const fingerprintOf = (id: keyof typeof certificates) =>
  certificates[id].fingerprint256.replaceAll(':', '').toLowerCase()

test('a revocation picks no certificate while another node has or may have a second one', async () => {
  const { cluster, change } = new SimOperator(
    'a',
    () => new TestCluster(['a', 'b', 'c'], { joinsAll: true, logIns: true }),
  )
  cluster.run(3000)
  const thief = cluster.client('b', 'other', { ...session('stolen'), username: 'meter' })
  const good = cluster.client('c', 'meter', { ...session('good'), username: 'meter' })
  const revoke = (fingerprint?: string) => change(api.devices.revoke, { id: 'meter', fingerprint })
  await expect(revoke()).rejects.toThrow(new RegExp(`${fingerprintOf('good')}.*${fingerprintOf('stolen')}`))
  expect(await revoke(fingerprintOf('stolen'))).toMatchObject({ nodes: ['a', 'b', 'c'] })
  cluster.until(() => thief.state !== 'connected')
  cluster.crash('b')
  await expect(revoke()).rejects.toThrow(/nothing was revoked.*Node b did not respond/)
  expect(good.state).toBe('connected')
})

test('a revocation picks no certificate after a takeover between nodes', async () => {
  const { cluster, change } = new SimOperator('a', () => new TestCluster(['a', 'b', 'c'], { joinsAll: true }))
  cluster.run(3000)
  cluster.client('b', 'meter', session('stolen'))
  cluster.client('c', 'meter', session('good'))
  await expect(change(api.devices.revoke, { id: 'meter' })).rejects.toThrow(/nothing was revoked.*was taken over/)
})

test.for(['before', 'beside'])('a brief connection %s that of a replacement on another node counts', async (when) => {
  const { cluster, change } = new SimOperator(
    'a',
    () => new TestCluster(['a', 'b', 'c'], { joinsAll: true, logIns: true }),
  )
  cluster.run(3000)
  const steps = [
    () => cluster.client('b', 'mqttjs_0a1b2c3d', { certificate: certificates.stolen, username: 'meter' }).disconnect(),
    () => cluster.client('c', 'mqttjs_4e5f6a7b', { certificate: certificates.good, username: 'meter' }),
  ]
  for (const step of when === 'before' ? steps : steps.toReversed()) {
    step()
    cluster.run(20_000)
  }
  await expect(change(api.devices.revoke, { id: 'meter' })).rejects.toThrow(fingerprintOf('stolen'))
  expect(await change(api.devices.show, { id: 'meter' })).toMatchObject({ connected: true, node: 'c' })
})

test('after a renewal, the certificate must be chosen, even if no earlier one is recorded', async () => {
  const operator = new SimOperator('a', () => new TestCluster(['a']))
  const { cluster, change } = operator
  const expiring = {
    ...certificates.stolen,
    valid_to: new Date(operator.brokerOf('a').parts.clock.wall() + 60_000).toUTCString(),
  }
  cluster.client('a', 'meter', { ...session('stolen'), certificate: expiring }).disconnect()
  cluster.run(3000)
  const certificate = {
    ...certificates.good,
    valid_from: new Date(operator.brokerOf('a').parts.clock.wall()).toUTCString(),
  }
  cluster.client('a', 'meter', { ...session('good'), certificate })
  await expect(change(api.devices.revoke, { id: 'meter' })).rejects.toThrow(fingerprintOf('stolen'))
  cluster.run(60_000)
  await expect(change(api.devices.revoke, { id: 'meter' })).rejects.toThrow(
    'first connected before this certificate became valid',
  )
  const chosen = { fingerprint: fingerprintOf('good') }
  expect(await change(api.devices.revoke, { id: 'meter', ...chosen })).toMatchObject(chosen)
})

test.for(['before', 'after'])('a stand-in applies a revocation from %s the failure of its node', async (when) => {
  const operator = new SimOperator('a', () => new Deployment(['a', 'b', 'c']))
  const site = operator.cluster as Deployment
  site.devices.length = 0
  site.begin().run(4000)
  const watcher = site.persistentSubscriber('a', 'watcher', 'door')
  for (const id of ['stolen', 'good'] as const) {
    const will = { topic: 'door', payload: `${id} will`, delaySeconds: 60 }
    site.publish(site.client('c', id, { ...session(id), will }), '$delayed/60/door', [`${id} delayed`])
  }
  site.run(6000)
  const revoke = () => operator.change(api.devices.revoke, { id: 'stolen' })
  if (when === 'before') await revoke()
  const failed = operator.brokerOf('c')
  site.destroy('c')
  site.until(() => operator.brokerOf('c') !== failed)
  site.run(5000)
  if (when === 'after') await revoke()
  expect(operator.brokerOf('c').bans.active).toBe(1)
  expect(answersOf(site, 'stolen', ['a', 'b'])).toEqual([0x8a, 0x8a])
  site.run(90_000)
  expect(watcher.texts.toSorted()).toEqual(['good delayed', 'good will'])
})
