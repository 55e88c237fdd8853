import { describe, expect, test } from 'vitest'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'

const numbers = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => String(from + at))

/** The output `out` runs on b, and messages are published on a. */
function setUp(options: TestClusterOptions = {}) {
  const outputs = new SimulatedOutputs([bufferDefinition('out', { node: 'b' })])
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, withBroker: outputs.attach, ...options })
  cluster.until(() => outputs.reader(cluster.machine('b'), 'out') !== undefined)
  cluster.run(200)
  return {
    cluster,
    table: outputs.table('out'),
    send: (texts: readonly string[], retain = false): void => {
      const sensor = cluster.client('a', 'sensor')
      for (const text of texts) sensor.publish('t/a', text, 0, { retain })
      cluster.run(50)
    },
  }
}

describe('QoS 0 messages for an output wait, in order and once', () => {
  const outages: Record<string, readonly [begin: (cluster: TestCluster) => void, end: (cluster: TestCluster) => void]> =
    {
      'in a partition': [(cluster) => cluster.partition(['a'], ['b']), (cluster) => cluster.heal()],
      'while its node is down': [(cluster) => cluster.crash('b'), (cluster) => cluster.restart('b')],
      'while both nodes restart': [
        (cluster) => cluster.crash('b', 'power'),
        (cluster) => {
          cluster.crash('a')
          for (const node of ['a', 'b']) cluster.restart(node)
        },
      ],
    }
  for (const [name, [begin, end]] of Object.entries(outages))
    test(name, { tags: name === 'in a partition' ? [] : ['slow'] }, () => {
      const { cluster, table, send } = setUp()
      send(numbers(3))
      begin(cluster)
      // The first are sent before the node counts as unreachable.
      send(numbers(3, 3))
      cluster.run(15_000)
      send(numbers(3, 6), true)
      end(cluster)
      cluster.until(() => table.rows.length >= 9)
      send(['9'])
      cluster.audit()
      expect(table.rows.map(({ text, client }) => [text, client])).toEqual(numbers(10).map((text) => [text, 'sensor']))
    })

  test('while the link is congested, without a disk', () => {
    const { cluster, table, send } = setUp({ creditBytes: 1024, stores: 'memory' })
    const texts = numbers(50).map((text) => text.padEnd(500))
    send(texts)
    cluster.run(1000)
    expect(table.texts).toEqual(numbers(50))
  })
})

test('sessions on the node of the output get each QoS 0 message once, and none that has waited', () => {
  const { cluster, table, send } = setUp()
  const clients = ['t/#', '$share/g/t/+'].map((filter, at) => cluster.persistentSubscriber('b', `client-${at}`, filter))
  send(['before'])
  cluster.partition(['a'], ['b'])
  cluster.run(15_000)
  send(['during'])
  cluster.heal()
  cluster.until(() => table.rows.length === 2)
  send(['after'])
  cluster.run(500)
  expect(table.texts).toEqual(['before', 'during', 'after'])
  for (const { received } of clients) expect(received.map(({ text, qos }) => text + qos)).toEqual(['before0', 'after0'])
})

test('above the limit for an unreachable node they are dropped and counted', () => {
  const { cluster, table, send } = setUp({ settings: { handoffMessages: 2 } })
  cluster.crash('b')
  cluster.run(5000)
  send(numbers(5))
  expect(cluster.node('a').forwarding.ledger.lost['queue-full']).toBe(3)
  cluster.restart('b')
  cluster.until(() => table.rows.length >= 2)
  cluster.audit()
  expect(table.texts).toEqual(numbers(2))
})
