// Two nodes on one machine. The CPU time is that of both.
import assert from 'node:assert/strict'
import { startCluster } from '../../cluster/nodes.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { measurePairs } from '../kit/pairs.mjs'
import { cpuAtMost } from '../kit/targets.mjs'
import { inLanes, sizeOf } from '../kit/work.mjs'

async function startNodes(stage) {
  const { nodes, stop } = await startCluster(stage.main, ['a', 'b'], { settings: {} })
  stage.defer(stop)
  return nodes
}

const sessionMove = {
  title: 'A session reconnects to another node',
  unit: 'session',
  sizes: (scaled) => [sizeOf(scaled(500), 'sessions'), sizeOf(scaled(5000), 'sessions', cpuAtMost(3))],
  measure: (stage, sizes) => measureReconnects(stage, sizes, 1),
  baseline: { name: 'the same node', measure: (stage, sizes) => measureReconnects(stage, sizes, 0) },
}

/** Persistent sessions with one subscription begin on the first node, and return to the node with the index `to`. */
async function* measureReconnects(stage, sizes, to) {
  const nodes = await startNodes(stage)
  const backend = await stage.device(nodes[to].port, 'backend')
  let fleets = 0
  const measure = async ({ count }) => {
    const prefix = `fleet-${fleets++}`
    const connect = (node, at) => stage.device(node.port, `${prefix}-${at}`, { clean: false })
    const topicOf = (at) => `devices/${prefix}-${at}/commands`
    await inLanes(count, 200, async (at) => {
      const device = await connect(nodes[0], at)
      await device.subscribe(topicOf(at), 1)
      await device.disconnect()
    })
    const devices = []
    const figures = await stage.meter.once(cpuOf(...nodes), count, () =>
      inLanes(count, 200, async (at) => devices.push(await connect(nodes[to], at))),
    )
    await backend.publish(count, (at) => [topicOf(at), 'on'])
    await inLanes(count, 200, async (at) => {
      assert(devices[at].sessionPresent, 'a session is lost')
      await devices[at].expect(1)
      await devices[at].disconnect()
    })
    return figures
  }
  // A warm-up.
  await measure(sizes[0])
  for (const size of sizes) yield measure(size)
}

const forwarding = {
  title: 'Pipelined messages across two nodes',
  unit: 'message',
  sizes: () => [
    { name: '64 B', pairs: 10, window: 256, bytes: 64, target: cpuAtMost(3) },
    { name: '4 KiB', pairs: 10, window: 32, bytes: 4096 },
  ],
  async *measure(stage, sizes) {
    const [first, second] = await startNodes(stage)
    const cpuNs = cpuOf(first, second)
    for (const size of sizes) yield measurePairs(stage, cpuNs, first.port, size, `-b ${second.port}`)
  },
  baseline: {
    name: 'one node',
    async *measure(stage, sizes) {
      const broker = await stage.godwit()
      const cpuNs = cpuOf(broker)
      for (const size of sizes) yield measurePairs(stage, cpuNs, broker.port, size)
    },
  },
}

export const clusterRows = { 'session-move': sessionMove, forwarding }
