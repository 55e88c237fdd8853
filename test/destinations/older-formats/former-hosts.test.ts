import { expect, test } from 'vitest'
import { numberCodec } from '../../../src/store/tables/codecs.ts'
import { DestinationCluster, queue } from '../destination-cluster.ts'

test('a deletion in the table of early messages gets its own table, and is announced', () => {
  const cluster = new DestinationCluster('abc')
  const keys = (table: 'early-messages' | 'former-hosts') => [
    ...cluster.machine('a').store.table(table, numberCodec).keys(),
  ]
  cluster.run(1000)
  cluster.crash('c')
  cluster.machine('a').process.enter(() => {
    const { store } = cluster.machine('a')
    store.table('early-messages', numberCodec).set(queue, 1)
    store.sync()
  })
  cluster.run(500)
  // The second start finds the row in its new table.
  for (let start = 0; start < 2; start++) {
    cluster.powerCycle('a')
    cluster.run(5000)
    expect([keys('early-messages'), keys('former-hosts')]).toEqual([[], [queue]])
    expect(cluster.machine('b').broker.destinations.creation.votes.formerHosts.of(queue)).toEqual(['a'])
  }
})
