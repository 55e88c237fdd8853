import { expect, test } from 'vitest'
import { Cluster } from '../../support/cluster.ts'
import { DefaultClients } from '../../support/default-clients.ts'
import { Load } from '../../support/load.ts'

// Faults of a cluster of three processes under load: after recovery, no acknowledged message is lost.

async function underLoad(causeFault: (cluster: Cluster, load: Load) => Promise<void>): Promise<void> {
  const cluster = await Cluster.start(['a', 'b', 'c'])
  const clients = await DefaultClients.start(() => cluster.nodes.map(({ ports }) => ports.client))
  const load = await Load.start(cluster.nodes)
  try {
    await load.untilAcknowledged(300)
    await causeFault(cluster, load)
    await cluster.untilConnected()
    await load.untilAcknowledged(300)
    expect(await load.findErrors()).toEqual([])
    await clients.verify()
  } finally {
    load.kill()
  }
}

test('kill -9 of each node in turn', { timeout: 600_000 }, () =>
  underLoad(async (cluster, load) => {
    for (const node of cluster.nodes) {
      await node.kill()
      await load.untilAcknowledged(200)
      await node.start()
      await cluster.untilConnected()
    }
  }),
)

test('kill -9 of two nodes at once, then of all three', { tags: ['full'], timeout: 600_000 }, () =>
  underLoad(async (cluster, load) => {
    const [a, b, c] = cluster.nodes
    await Promise.all([a!.kill(), b!.kill()])
    await load.untilAcknowledged(200)
    await Promise.all([a!.start(), b!.start()])
    await load.untilAcknowledged(200)
    await Promise.all([a!.kill(), b!.kill(), c!.kill()])
    await Promise.all([a!.start(), b!.start(), c!.start()])
  }),
)

test('SIGSTOP of a node until the others consider it dead, then SIGCONT', { tags: ['full'], timeout: 600_000 }, () =>
  underLoad(async (cluster, load) => {
    const stopped = cluster.node('b')
    stopped.freeze()
    await cluster
      .node('a')
      .until('without b', ({ nodes }) => nodes.some(({ node, handoff }) => node === 'b' && handoff))
    await load.untilAcknowledged(200)
    stopped.thaw()
  }),
)
