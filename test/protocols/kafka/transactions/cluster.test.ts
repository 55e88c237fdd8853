import { expect, test } from 'vitest'
import { transactionsAddress } from '../../../../src/destinations/address.ts'
import { endTxn } from '../../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import type { TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { kafkaOf } from '../support/client.ts'
import { Producer, TransactionCluster } from './kit.ts'

const { none, concurrentTransactions, producerFenced } = ErrorCode

function start(options?: TestClusterOptions) {
  const cluster = new TransactionCluster(['a', 'b', 'c'], options)
  return { cluster, producer: new Producer(cluster) }
}

function evict(cluster: TransactionCluster, node: string): void {
  cluster.crash(node)
  cluster.run(10_000)
  cluster.machine('b').process.enter(() => cluster.node('b').evict(node))
  cluster.run(10_000)
}

test('the next transaction waits for the previous one without an error, and only the coordinator serves it', () => {
  const { cluster, producer } = start()
  for (const value of 'xyz') expect(producer.write(value).end(value !== 'y')).toBe(none)
  expect(cluster.committed()).toEqual(['x', 'z', 'x', 'z'])
  expect(producer.at('b').call(endTxn, producer.fields).errorCode).toBe(ErrorCode.notCoordinator)
})

test('a commit reaches a partition that was down, although the coordinator has lost power since', () => {
  const { cluster, producer } = start()
  producer.write('x')
  cluster.crash('c', 'power')
  expect([producer.end(true), ...producer.add('s')]).toEqual([none, concurrentTransactions])
  expect(new Producer(cluster).init()).toBe(concurrentTransactions)
  cluster.powerCycle('a')
  cluster.restart('c')
  cluster.run(8000)
  expect(cluster.committed()).toEqual(['x', 'x'])
})

test('a minority elects no coordinator, and a majority elects no second one', () => {
  const { cluster, producer } = start()
  const findIn = (side: string[], other: string[]) => {
    cluster.heal()
    cluster.run(8000)
    cluster.partition(side, other)
    cluster.run(10_000)
    producer.bootstrap = side[0]!
    return producer.find().host
  }
  expect([findIn(['a'], ['b', 'c']), findIn(['b', 'c'], ['a']), findIn(['a', 'c'], ['b'])]).toEqual(['', 'b', ''])
})

test.for(['a', 'c'])('an open transaction survives the drain of node %s', (node) => {
  const { cluster, producer } = start()
  producer.write('x')
  cluster.machine(node).process.enter(() => cluster.node(node).drain(1000, () => {}))
  cluster.until(() => cluster.machine(node).broker.destinations.hosted.size === 0)
  cluster.run(1000)
  producer.bootstrap = 'b'
  expect([producer.write('y').end(true), cluster.committed()]).toEqual([none, ['x', 'y', 'x', 'y']])
})

test.for(['b', 'c'])('a drain moves the coordinator to node %s, which has a Kafka listener', (node) => {
  const { cluster, producer } = start({
    withBroker: (broker, { name }) => ['a', node].includes(name) && kafkaOf(broker),
  })
  producer.init()
  cluster.machine('a').process.enter(() => cluster.node('a').drain(1000, () => {}))
  cluster.until(() => cluster.machine('a').broker.destinations.hosted.size === 0)
  expect(cluster.hostOf(transactionsAddress)).toBe(node)
})

test.for(['deleted', 'evicted'])('a %s partition does not block the id', (how) => {
  const { cluster, producer } = start()
  producer.write('x')
  if (how === 'evicted') evict(cluster, 'c')
  else cluster.machine('c').broker.destinations.delete('$stream/t')
  expect([producer.end(false), producer.write('y', ['s']).end(true)]).toEqual([none, none])
  expect(cluster.committed(['s'])).toEqual(['y'])
})

test('the transactions of an evicted coordinator are aborted, and its return disturbs no later one', () => {
  const { cluster, producer } = start()
  producer.write('lost')
  evict(cluster, 'a')
  expect(cluster.committed(['t'])).toEqual([])
  producer.bootstrap = 'b'
  expect([producer.end(true), producer.init()]).toEqual([producerFenced, none])
  producer.write('next', ['t'])
  cluster.restart('a')
  cluster.run(20_000)
  expect(cluster.machine('a').broker.destinations.hosted.has(transactionsAddress)).toBe(false)
  expect([producer.end(true), cluster.committed()]).toEqual([none, ['next']])
})

test.for([true, false])(
  'a restored coordinator confirms no later transaction; one was open in the backup: %s',
  (isOpen) => {
    const { cluster, producer } = start()
    producer.write('first', ['t'])
    if (!isOpen) producer.end(true)
    const restore = cluster.machine('a').backUp()
    cluster.run(8000)
    producer.end(true)
    producer.write('second', ['t'])
    restore()
    cluster.restart('a')
    cluster.run(10_000)
    cluster.powerCycle('a')
    expect([producer.end(true), cluster.committed(), producer.init()]).toEqual([producerFenced, ['first'], none])
    expect([producer.write('third', ['t']).end(true), cluster.committed()]).toEqual([none, ['first', 'third']])
  },
)
