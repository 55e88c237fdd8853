import { expect, test } from 'vitest'
import { clusterTables } from '../../src/cluster/tables.ts'
import { TestCluster } from './support/test-cluster.ts'

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))

test.each(['kill', 'power'] as const)(
  'a cluster node that starts alone keeps its tables and the messages for other nodes, %s',
  (how) => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    cluster.crash('b')
    cluster.until(() => cluster.node('a').membership.state('b') === 'dead')
    cluster.publish(cluster.client('a', 'p'), 't', numbers(30), 2)
    cluster.crash('a', how)
    const a = cluster.machine('a')
    const rows = () => {
      let found: object[] = []
      a.inspect(
        (_, store) =>
          (found = Object.values<Iterable<[string, unknown]>>({ ...clusterTables(store) }).map(
            (table) => new Map(table),
          )),
      )
      return found
    }
    const before = rows()
    expect(before).toContainEqual(new Map([['incarnation', cluster.node('a').incarnation]]))
    a.startAlone()
    expect(
      a.log.filter(({ level, message }) => level === 'warn' && message.includes('without its cluster')).length,
    ).toBe(1)
    // Enough messages for several checkpoints, and for a compaction of the segment.
    cluster.persistentSubscriber('a', 'other', 'u').disconnect()
    const busy = cluster.client('a', 'busy')
    for (const text of numbers(300)) cluster.publish(busy, 'v', [text.padStart(4000, '.')])
    const consumer = cluster.persistentSubscriber('a', 'consumer', 'u/#')
    for (let i = 0; i < 300; i++) cluster.publish(busy, 'u/1', [String(i).padStart(4000, '.')])
    cluster.until(() => consumer.received.length === 300)
    cluster.run(60_000)
    cluster.crash('a', how)
    expect(rows()).toEqual(before)
    a.start()
    cluster.restart('b')
    cluster.run(5000)
    const client = cluster.client('b', 's', { clean: false, expirySeconds: 10_000 })
    cluster.until(() => client.received.length >= 30)
    expect(client.texts).toEqual(numbers(30))
    cluster.audit()
  },
)
