import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { ClusterNode } from '../../src/cluster/cluster.ts'
import { noChannel } from '../../src/coordination/port/channel.ts'
import { bufferAddress } from '../../src/destinations/address.ts'
import { Directory } from '../../src/destinations/remote/directory.ts'
import type { FullQueues } from '../../src/destinations/full-queues.ts'
import { Life } from '../../src/destinations/life/life.ts'
import type { DestinationState } from '../../src/destinations/tables.ts'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { rankedNodes } from '../../src/base/util/hash.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { receiver } from '../support/http-outputs.ts'
import { eventually, outputNode } from '../support/stored-outputs.ts'

const [hostName, otherName] = rankedNodes(['a', 'b'], bufferAddress('out')) as [string, string]
const first = { connector: 'first', filter: 't/#', body: 'text' }
const second = { connector: 'second', filter: 'u/#', body: 'text' }

/** Two nodes with the output `out`, whose buffer is on the host and has the unsent message `old`. */
async function twoNodes() {
  const hook = await receiver()
  const connectors = { first: { to: 'http://127.0.0.1:1/' }, second: { to: hook.url } }
  const directory = join(temporaryFolder(), 'identity')
  await initCluster(directory)
  const settings = (node: string) => ({ connectors, cluster: { directory, node, listen: '127.0.0.1:0' } })
  const other = await outputNode(settings(otherName))
  const files = new AuthFiles()
  const startHost = async () => {
    const { cluster } = settings(hostName)
    const host = await outputNode({ connectors, cluster: { ...cluster, join: [other.node.cluster!.address] } }, files)
    for (const { node } of [host, other])
      await eventually(() => node.broker.destinations.outputNodes.reachable(['a', 'b'])).toHaveLength(2)
    return host
  }
  const host = await startHost()
  await host.stored.create('out', first)
  host.publish('t/a', 'old')
  await eventually(() => host.outputs.get('out')).toMatchObject({ node: hostName, lagMessages: 1 })
  await host.node.close()
  const bodies = () => hook.requests.map(({ body }) => String(body))
  const [data, backup] = [join(files.folder, 'data'), temporaryFolder()]
  cpSync(data, backup, { recursive: true })
  const restore = (): void => {
    rmSync(data, { recursive: true })
    cpSync(backup, data, { recursive: true })
  }
  return { other, startHost, restore, bodies }
}

test.each([
  ['changed', ['old', 'kept', 'after']],
  ['replaced', ['kept', 'after']],
])(
  'a node from a backup gets what waits for an output that was %s later',
  { tags: ['slow'] },
  async (change, expected) => {
    const { other, startHost, restore, bodies } = await twoNodes()
    const host = await startHost()
    if (change === 'replaced') {
      await host.stored.remove('out')
      await host.outputs.delete('out')
    }
    await host.stored[change === 'changed' ? 'update' : 'create']('out', second)
    await eventually(() => host.outputs.get('out')).toMatchObject({ lagMessages: 0 })
    await host.node.close()
    const before = bodies().length
    other.publish('u/a', 'kept')
    restore()
    await startHost()
    await eventually(() => other.node.broker.parts.cluster.missedBy(hostName, ['u/#'])).toBeUndefined()
    await eventually(() => other.outputs.get('out')).toMatchObject({ state: 'running', filters: ['u/#'] })
    other.publish('u/a', 'after')
    await eventually(() => bodies().at(-1)).toBe('after')
    expect(bodies().slice(before)).toEqual(expected)
  },
)

test.each([
  ['changed', ['new', 'old']],
  ['replaced', ['new']],
])('an evicted node returns with the buffer of an output that was %s', { tags: ['slow'] }, async (change, expected) => {
  const { other, startHost, bodies } = await twoNodes()
  const { directory } = other.node.broker.destinations
  await eventually(() => other.node.broker.destinations.outputNodes.reachable([hostName])).toEqual([])
  ;(other.node.broker.parts.cluster as ClusterNode).evict(hostName)
  await eventually(() => directory.nodesOf(bufferAddress('out'))).toEqual([otherName])
  if (change === 'replaced') await other.stored.remove('out')
  await other.stored[change === 'changed' ? 'update' : 'create']('out', second)
  await startHost()
  other.publish('u/a', 'new')
  await eventually(() => directory.nodesOf(bufferAddress('out'))).toHaveLength(1)
  await eventually(() => other.outputs.get('out')).toMatchObject({ state: 'running', lagMessages: 0 })
  await eventually(bodies).toContain('new')
  expect([...new Set(bodies())].sort()).toEqual(expected)
})

test('a buffer gives way to that of another node only when both apply the same outputs', () => {
  const directory = new Directory(noChannel, () => noChannel, {} as FullQueues)
  const addresses = [bufferAddress('out'), '$queue/q']
  const own = { state: { definition: {}, createdSeconds: 1_800_000_000 } as DestinationState, life: Life.created }
  const outranked = () => addresses.filter((address) => directory.isOutranked(address, own))
  for (const address of addresses) directory.announced('returned', address, 1)
  expect(outranked()).toEqual(addresses)
  directory.hasOtherOutputs = () => true
  expect(outranked()).toEqual(['$queue/q'])
})
