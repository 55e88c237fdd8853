import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { endTxn } from '../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { kafkaOf } from '../protocols/kafka/support/client.ts'
import { Consumer } from '../protocols/kafka/support/consumer.ts'
import { Producer, TransactionCluster } from '../protocols/kafka/transactions/kit.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { machinesOf, nodeFolders, startAll } from './golden/whole-state.ts'

// Stores with what format 12 records after a node has lost data.

const here = fileURLToPath(new URL('golden/', import.meta.url))

goldenPart('state', (to) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { keeps: sizes, joinsAll: true })
  cluster.run(3000)
  cluster.persistentSubscriber('b', 'device', 't').disconnect()
  cluster.run(2000)
  cluster.crash('b')
  cluster.run(15_000)
  cluster.publish(cluster.client('c', 'p'), 't', ['kept'])
  cluster.machine('b').replaceDisk()
  cluster.restart('b')
  cluster.run(15_000)
  save(cluster, join(to, 'losses', 'session'))
})

goldenPart('state', (to) => {
  const cluster = new TransactionCluster(['a'], { keeps: sizes })
  const producer = new Producer(cluster)
  producer.write('fenced', ['t']).init()
  producer.write('committed', ['s']).end(true)
  cluster.run(3000)
  cluster.machine('a').backUp()()
  cluster.restart('a')
  cluster.run(8000)
  save(cluster, join(to, 'losses', 'coordinator'))
})

describe.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'losses'))))('%s', (name) => {
  test('a lost session gets its message when it subscribes again', () => {
    const cluster = machinesOf(nodeFolders(join(here, name, 'losses', 'session')))
    startAll(cluster)
    cluster.run(10_000)
    const clients = ['device', 'other'].map((id) => cluster.persistentSubscriber('a', id, 't'))
    cluster.run(3000)
    expect(clients.map(({ texts }) => texts)).toEqual([['kept'], []])
  })

  test('a restored coordinator confirms no commit, which could be that of a later transaction', () => {
    const cluster = machinesOf([join(here, name, 'losses', 'coordinator', 'a')], { withBroker: kafkaOf })
    cluster.restart('a')
    cluster.run(10_000)
    const rows = cluster.machine('a').broker.destinations.hosted.get('$stream/s')!.destination.context.tables
      .transactions
    const [inS, inT] = [...rows.keys()].sort().map((key) => rows.get(key)!)
    expect([inS, inT]).toMatchObject([{ isFenced: false }, { isFenced: true }])
    const { producer, epoch } = inS!
    const commit = { transactionalId: 'id', producerId: Number(producer), producerEpoch: epoch, commits: true }
    expect(new Consumer(cluster, 'a').call(endTxn, commit).errorCode).toBe(ErrorCode.producerFenced)
  })
})

function save(cluster: TestCluster, to: string): void {
  for (const { name, disk } of cluster.machines.values()) saveFolder(disk, name.charCodeAt(0), join(to, name))
}
