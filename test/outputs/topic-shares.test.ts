import { expect, test } from 'vitest'
import { loadConfig } from '../../src/node/config/config.ts'
import { loadOutputs } from '../../src/outputs/definition.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { assemblyOf } from '../cluster/support/node.ts'

// The output `convert` publishes for all users, and a share of eve behind it is used up.

async function start(entries: object) {
  const file = JSON.stringify({ outputs: entries })
  const definitions = await loadOutputs(
    loadConfig({ flags: { config: 'a.yaml' }, env: {}, readFile: () => file }).outputs,
  )
  const cluster = new TestCluster(['a', 'b'], { logIns: true, limits: { sharePercent: 50 } })
  const nodes = [...cluster.machines.values()].map(({ broker, process }) => {
    const outputs = assemblyOf(broker).outputs
    process.enter(() => outputs.configure(definitions))
    return outputs
  })
  cluster.run(10_000)
  const output = (name: string) => nodes.map(({ hosted }) => hosted.get(name)).find(Boolean)!
  /** Returns the number of accepted messages. */
  const publish = (username: string, topics: string[], text: string): number => {
    const client = cluster.client('a', username, { username })
    for (const topic of topics) client.publish(topic, text, 1)
    cluster.run(3000)
    return client.acked.filter(({ reason }) => reason === 0).length
  }
  return { cluster, output, publish }
}

test.for([
  { node: 'a', count: 150, bytes: 1000 },
  { node: 'b', count: 150, bytes: 1000 },
  { node: 'a', count: 5, bytes: 30_000 },
])('a share of another buffer stops only its user, and loses nothing: %o', async ({ node, count, bytes }) => {
  const { cluster, output, publish } = await start({
    convert: { filter: 'in/#', to: 'topic', topic: "'d/' + levels[1]", node: 'a' },
    archive: { filter: 'd/#', to: 'topic', topic: "'end'", maxBytes: '200K', node },
  })
  cluster.machine(node).process.enter(() => output('archive').pause())
  cluster.machine('a').process.enter(() => output('convert').pause())
  expect(publish('eve', Array<string>(count).fill('in/eve'), 'x'.repeat(bytes))).toBe(count)
  cluster.machine('a').process.enter(() => output('convert').resume())
  cluster.run(3000)
  const late = publish('eve', ['in/eve'], 'x'.repeat(bytes))
  expect([publish('eve', ['in/eve'], 'x'), publish('ann', ['in/ann'], 'x')]).toEqual([0, 1])
  expect(output('convert').stats().lagMessages).toBe(0)
  cluster.machine(node).process.enter(() => output('archive').resume())
  cluster.run(5000)
  expect(publish('eve', ['in/eve'], 'x')).toBe(1)
  expect(output('archive').stats().sent).toBe(count + late + 2)
})
