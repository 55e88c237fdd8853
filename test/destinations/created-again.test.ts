import { describe, expect, test } from 'vitest'
import { DestinationAdmin } from '../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../src/admin/services.ts'
import { type ClientDefinition, queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { DestinationCluster, earliest, queue, stream } from './destination-cluster.ts'

const slow = { tags: ['slow'] }

describe.each([
  [stream, 's', streamDefaults],
  [queue, 'q', queueDefaults],
] as const)('%s is deleted on a and created again', (address, name, defaults) => {
  const adminOf = (cluster: DestinationCluster, node: string) =>
    new DestinationAdmin(defaults.kind, adminServices(cluster.machine(node).broker), node)

  /** As a request to the admin API of b does. */
  function add(cluster: DestinationCluster, settings: Pick<ClientDefinition, 'node' | 'filter'>, through = 'b'): void {
    const definition = { ...defaults, filter: 't/#', ...settings }
    for (const node of adminOf(cluster, through).nodesToDeclare(name, settings.node))
      // The answer is written after the test, when the destination may be on another node.
      cluster.machine(node).process.enter(() => void adminOf(cluster, node).declare(name, definition).catch(String))
    cluster.run(1000)
  }

  function remove(cluster: DestinationCluster): void {
    cluster.machine('a').process.enter(() => void adminOf(cluster, 'a').delete(name))
    cluster.run(500)
  }

  function deletedWithout(cutOff: string, detectMs = 8000): DestinationCluster {
    const cluster = new DestinationCluster('abc')
    cluster.run(1000)
    add(cluster, { node: 'a' })
    cluster.send('c', ['old'])
    cluster.partition([...cutOff], [...'abc'.replace(cutOff, '')])
    cluster.run(detectMs)
    remove(cluster)
    return cluster
  }

  function afterHeal(cluster: DestinationCluster): [hosts: string[], texts: string[]] {
    cluster.heal()
    cluster.run(12_000)
    cluster.send('c', ['after'])
    return [cluster.hostsOf(address), cluster.consume('b', address, earliest).texts]
  }

  const ways: Record<string, (cluster: DestinationCluster) => unknown> = {
    'the admin API': (cluster) => add(cluster, { node: 'b' }),
    'the configuration': (cluster) => cluster.configure(address, { node: 'b' }),
    'a restart and the admin API': (cluster) => {
      cluster.powerCycle('a')
      cluster.run(8000)
      add(cluster, { node: 'b' })
    },
  }

  test.each(Object.keys(ways))('for b by %s: it gets what a cut-off node has acknowledged', slow, (way) => {
    const cluster = deletedWithout('c')
    ways[way]!(cluster)
    expect(cluster.send('c', ['0', '1'])).toEqual([0, 0])
    expect(afterHeal(cluster)).toEqual([['b'], ['0', '1', 'after']])
  })

  test('before the partition is noticed, and with another filter', () => {
    const cluster = deletedWithout('c', 0)
    add(cluster, { node: 'b', filter: 't/a' })
    cluster.send('c', ['other'], undefined, 't/b')
    cluster.send('c', ['0'])
    expect(afterHeal(cluster)).toEqual([['b'], ['0', 'after']])
  })

  test('by a subscription', slow, () => {
    const cluster = deletedWithout('c')
    cluster.consume('b', `${address}/t/#`).disconnect()
    cluster.send('c', ['0'])
    expect(afterHeal(cluster)).toEqual([['a'], ['0', 'after']])
  })

  test('on the smaller side: it gets what the majority has acknowledged', slow, () => {
    const cluster = deletedWithout('bc')
    add(cluster, { node: 'a' }, 'a')
    cluster.send('c', ['0'])
    expect(afterHeal(cluster)).toEqual([['a'], ['0', 'after']])
  })

  test('at once on another node if all nodes know of the deletion', slow, () => {
    const cluster = deletedWithout('c')
    cluster.heal()
    cluster.run(12_000)
    cluster.crash('a')
    cluster.run(8000)
    add(cluster, { node: 'b' })
    expect(cluster.hostsOf(address)).toEqual(['b'])
  })
})
