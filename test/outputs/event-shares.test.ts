import { expect, test } from 'vitest'
import { loadConfig } from '../../src/node/config/config.ts'
import { defaultDeadLetterPolicy } from '../../src/destinations/dead-letters.ts'
import { loadOutputs } from '../../src/outputs/definition.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { assemblyOf } from '../cluster/support/node.ts'

// The paused output `archive` on node a reads what the broker publishes about eve and ann.

async function start(filter: string, others: object = {}) {
  const archive = { filter, to: 'topic', topic: "'end/' + client + '/' + user", maxBytes: '20K', node: 'a' }
  const file = JSON.stringify({ presence: true, outputs: { archive, ...others } })
  const definitions = await loadOutputs(
    loadConfig({ flags: { config: 'a.yaml' }, env: {}, readFile: () => file }).outputs,
  )
  const cluster = new TestCluster(['a', 'b'], { logIns: true, presence: true, limits: { sharePercent: 50 } })
  const nodes = [...cluster.machines.values()].map(({ broker, process }) => {
    const outputs = assemblyOf(broker).outputs
    broker.parts.deadLetters.policy = defaultDeadLetterPolicy
    process.enter(() => outputs.configure(definitions))
    return outputs
  })
  cluster.run(10_000)
  const output = nodes[0]!.instances.get('archive')!
  cluster.machine('a').process.enter(() => output.pause())
  return { cluster, output }
}

type Cause = (cluster: TestCluster, node: string, username: string) => void

const visit: Cause = (cluster, node, username) => {
  const client = cluster.client(node, username, { username })
  cluster.run(50)
  client.disconnect()
}
const junk: Cause = (cluster, node, username) => {
  const client = cluster.client(node, username, { username })
  client.publish('in/a', 'not JSON'.padEnd(200), 1)
  cluster.run(50)
  client.disconnect()
}
const relay = (filter: string, topic: string, node = 'a') => ({ relay: { filter, to: 'topic', topic, node } })

test.for([
  { name: 'presence events', filter: '$events/#', cause: visit, node: 'a', others: {} },
  { name: 'presence events of another node', filter: '$events/#', cause: visit, node: 'b', others: {} },
  { name: 'republished events', filter: 'd/#', cause: visit, node: 'a', others: relay('$events/#', "'d/a'") },
  { name: 'dead letters', filter: '$dlq/#', cause: junk, node: 'a', others: relay('in/#', 'payload.a', 'b') },
])(
  '$name use the share of the user that they are about',
  { tags: ['slow'] },
  async ({ filter, cause, node, others }) => {
    const { cluster, output } = await start(filter, others)
    for (let n = 0; n < 45; n++) cause(cluster, node, 'eve')
    cluster.run(2000)
    expect(output.source.fullOwners).toEqual(['[null,"eve"]'])
    const before = output.stats().lagMessages
    cause(cluster, node, 'ann')
    cluster.run(2000)
    expect(output.stats().lagMessages).toBeGreaterThan(before)
    const { client, user } = output.source.read(0, true)!.message.origin
    expect([client, user]).toEqual(['', ''])
  },
)

test('messages that a full buffer does not take count as dropped', async () => {
  const { cluster, output } = await start('d/#')
  const client = cluster.client('a', 'eve', { username: 'eve' })
  for (let n = 0; n < 50; n++) client.publish('d/a', 'x'.repeat(1000), 0)
  cluster.run(3000)
  const { lagMessages, dropped } = output.stats()
  expect(lagMessages).toBeLessThan(25)
  expect(dropped).toBe(50 - lagMessages)
})
