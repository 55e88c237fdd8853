import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { ClusterNode } from '../../src/cluster/cluster.ts'
import { clusterTables } from '../../src/cluster/tables.ts'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { AuthFiles } from '../support/auth.ts'
import { nodeOf } from './kit.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

const base = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\ndurability: os`
const reader = { clientId: 'reader', clean: false, properties: { sessionExpiryInterval: 3600 } }
const patience = { timeout: pollTimeoutMs }

/** Node `a` has a persistent subscriber, of which `b` knows. */
async function pair() {
  const [ofA, ofB] = [new AuthFiles(), new AuthFiles()]
  const directory = join(ofA.folder, 'authority')
  await initCluster(directory)
  const member = (more: object): string =>
    `${base}\ncluster: ${JSON.stringify({ directory, listen: '127.0.0.1:0', ...more })}`
  const a = await nodeOf(ofA, member({ node: 'a' }))
  const client = await a.connect(0, reader)
  await client.subscribe('door/#', 1)
  await client.disconnect()
  const joined = () => nodeOf(ofB, member({ node: 'b', join: [a.node.cluster!.address] }))
  const b = await joined()
  await expect.poll(() => (b.node.broker.parts.cluster as ClusterNode).nodes.hasTable('a'), patience).toBe(true)
  return { a, b, joined, unjoined: () => nodeOf(ofB, base) }
}

test.each(['store', 'certificate'])(
  'a member without its cluster options keeps messages for the others: name in the %s',
  { tags: ['slow'] },
  async (source) => {
    const { a, b, joined, unjoined } = await pair()
    const rows = clusterTables(b.node.broker.parts.store).node
    if (source === 'certificate') rows.delete([...rows.keys()].find((key) => key.startsWith('name'))!)
    await b.node.close()
    if (source === 'store') rmSync(join(b.node.data!, 'cluster'), { recursive: true })
    const { node, connect } = await unjoined()
    const client = await connect(0, { clientId: 'p', will: { topic: 'door/will', payload: Buffer.from('x'), qos: 1 } })
    // The payload of a commit is the number of its messages.
    for (const topic of ['door/plain', '$delayed/1/door/late', '$tx/1/door/tx', '$tx/1/$commit', 'state'])
      await client.publish(topic, '1', { qos: 1, messageId: 1, retain: topic === 'state' }).expect('puback')
    await connect(0, { clientId: 'p' })
    await expect.poll(() => (node.broker.parts.cluster as ClusterNode).status()[1]?.queueMessages, patience).toBe(4)
    await node.close()
    await joined()
    await expect.poll(() => a.node.broker.sessions.get('reader')?.pending, patience).toBe(4)
    await expect.poll(() => [...a.node.broker.retained.persistentTopics()], patience).toContain('state')
  },
)

test('it is standalone after it has evicted the others', async () => {
  const { b, unjoined } = await pair()
  await b.node.close()
  const { node } = await unjoined()
  const cluster = node.broker.parts.cluster as ClusterNode
  expect(cluster.status()).toMatchObject([{ node: 'b' }, { node: 'a', state: 'dead' }])
  cluster.evict('a')
  await node.close()
  expect((await unjoined()).node.broker.parts.cluster.alone).toBe(true)
})
