import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { rankedNodes } from '../../src/base/util/hash.ts'
import { txnOffsetCommit } from '../../src/protocols/kafka/groups/transaction-offsets.ts'
import { endTxn } from '../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../src/protocols/kafka/wire/errors.ts'
import { kafkaOf } from '../protocols/kafka/support/client.ts'
import { Consumer } from '../protocols/kafka/support/consumer.ts'
import { Producer, TransactionCluster } from '../protocols/kafka/transactions/kit.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { machinesOf, nodeFolders, startAll } from './golden/whole-state.ts'

// Stores of three nodes with a committed, an aborted and an open Kafka transaction. The open one has an offset of the group `g`.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const nodes = ['a', 'b', 'c']
const groupNode = rankedNodes(nodes, '/g')[0]!

goldenPart('state', (to) => {
  const cluster = new TransactionCluster(nodes, { keeps: sizes })
  const producer = new Producer(cluster)
  producer.write('committed').end(true)
  producer.write('aborted').end(false)
  producer.write('open')
  const topics = [{ name: 's', partitions: [{ index: 0, offset: 1 }] }]
  producer.at(groupNode).call(txnOffsetCommit, { ...producer.fields, group: 'g', topics })
  cluster.run(3000)
  for (const name of nodes) saveFolder(cluster.machine(name).disk, name.charCodeAt(0), join(to, 'transactions', name))
})

test.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'transactions'))))('%s', (name) => {
  const cluster = machinesOf(nodeFolders(join(here, name, 'transactions')), { withBroker: kafkaOf })
  startAll(cluster)
  cluster.run(10_000)
  const reader = cluster.client('b', 'reader')
  reader.subscribe('$stream/t', 1, { 'stream-offset': 'earliest' })
  const state = () => {
    cluster.run(2000)
    return [reader.texts, new Consumer(cluster, groupNode).fetch().offset]
  }
  expect(state()).toEqual([['committed'], -1])

  const { id, producerId, epoch } = kafkaOf(cluster.machine('a').broker).transactions.open()[0]!
  const commit = { transactionalId: id, producerId, producerEpoch: epoch, commits: true }
  expect(new Consumer(cluster, 'a').call(endTxn, commit).errorCode).toBe(ErrorCode.none)
  expect(state()).toEqual([['committed', 'open'], 1])
})
