import { describe, expect, test } from 'vitest'
import { transactionsAddress } from '../../../../src/destinations/address.ts'
import { findCoordinator } from '../../../../src/protocols/kafka/groups/membership.ts'
import { offsetFetch } from '../../../../src/protocols/kafka/groups/offsets.ts'
import { txnOffsetCommit } from '../../../../src/protocols/kafka/groups/transaction-offsets.ts'
import { initProducerId } from '../../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../../src/protocols/kafka/tables/produce.ts'
import { addOffsetsToTxn, addPartitionsToTxn, endTxn } from '../../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import { kafkaOf } from '../support/client.ts'
import { Consumer } from '../support/consumer.ts'
import { encodeBatch, produceRequest } from '../support/record-batches.ts'
import { Producer, TransactionCluster } from './kit.ts'

const { none, notCoordinator, producerFenced } = ErrorCode
const fresh = { transactionalId: 'id', producerId: -1, producerEpoch: -1, timeoutMs: 600_000 }

function start(nodes = ['a']) {
  const cluster = new TransactionCluster(nodes)
  const producer = new Producer(cluster)
  return { cluster, producer, connect: (node = 'a') => new Consumer(cluster, node) }
}

const offsetRequest = ({ fields }: Producer, offset: number) => ({
  ...fields,
  group: 'g',
  generation: -1,
  topics: [{ name: 's', partitions: [{ index: 0, offset }] }],
})

function openTransactions(cluster: TransactionCluster) {
  return kafkaOf(cluster.machine(cluster.hostOf(transactionsAddress)).broker).transactions.open()
}

function moveCoordinator(cluster: TransactionCluster, node: string): void {
  const { broker, process } = cluster.machine(cluster.hostOf(transactionsAddress))
  const { hosted, moves } = broker.destinations
  for (let seconds = 0; seconds < 30 && hosted.has(transactionsAddress); seconds++) {
    process.enter(() => moves.follow(hosted.get(transactionsAddress)!, node))
    cluster.run(1000)
  }
  cluster.run(1000)
  expect(cluster.hostOf(transactionsAddress)).toBe(node)
}

describe.for([
  { place: 'on one node', nodes: ['a'], moves: [] },
  { place: 'after the coordinator has moved', nodes: ['a', 'b'], moves: ['b'] },
  { place: 'after the coordinator has returned', nodes: ['a', 'b'], moves: ['b', 'a'] },
])('$place', ({ nodes, moves }) => {
  /** The producer ends its first transaction and begins the second one on other connections than `old`. */
  function stall(commitsFirst: boolean, beginsSecond = true) {
    const { cluster, producer, connect } = start(nodes)
    producer.write('1', ['s'])
    const old = connect()
    if (moves[0]) moveCoordinator(cluster, moves[0])
    expect(producer.end(commitsFirst)).toBe(none)
    if (beginsSecond) producer.write('2', ['s'])
    if (moves[1]) moveCoordinator(cluster, moves[1])
    return { cluster, producer, old }
  }

  test.for([
    ['commit', true, ['1']],
    ['abort', false, ['2', '3']],
  ] as const)('a late %s does not end the next transaction', ([, commits, committed]) => {
    const { cluster, producer, old } = stall(commits)
    old.send(endTxn, { ...producer.fields, commits })
    old.send(endTxn, { ...producer.fields, commits })
    cluster.run(500)
    expect([producer.write('3', ['s']).end(!commits), cluster.committed(['s'])]).toEqual([none, committed])
  })

  test.for([
    ['AddPartitionsToTxn', addPartitionsToTxn, { topics: [{ name: 's', partitions: [0] }] }],
    ['AddOffsetsToTxn', addOffsetsToTxn, { group: 'g' }],
  ] as const)('a late %s begins no transaction', ([, api, request]) => {
    const { cluster, producer, old } = stall(true, false)
    old.send(api, { ...producer.fields, ...request })
    cluster.run(500)
    expect(openTransactions(cluster)).toEqual([])
  })

  test.for(['first', 'next'])('a late InitProducerId for the %s epoch does not fence its producer', (epoch) => {
    const { cluster, producer, connect } = start(nodes)
    if (epoch === 'next') producer.init()
    else producer.find()
    cluster.run(3000)
    const [old, request] = [connect(), { ...fresh, ...producer.fields }]
    if (moves[0]) moveCoordinator(cluster, moves[0])
    expect(producer.init()).toBe(none)
    producer.write('1', ['s'])
    if (moves[1]) moveCoordinator(cluster, moves[1])
    old.send(initProducerId, request)
    cluster.run(500)
    expect([producer.end(true), cluster.committed(['s'])]).toEqual([none, ['1']])
  })
})

test.for([
  ['one node', ['a']],
  ['a cluster', ['a', 'b', 'c']],
] as const)('a late TxnOffsetCommit does not replace the offset of the next transaction on %s', ([, nodes]) => {
  const { cluster, producer, connect } = start([...nodes])
  const { host } = connect().call(findCoordinator, { keyType: 0, keys: ['g'] }).coordinators[0]!
  const [old, current] = [connect(host), connect(host)]
  for (const offset of [1, 2]) {
    producer.write('x', ['s'])
    const { topics } = current.call(txnOffsetCommit, offsetRequest(producer, offset))
    expect(topics[0]!.partitions[0]!.errorCode).toBe(none)
    if (offset === 2) old.send(txnOffsetCommit, offsetRequest(producer, 1))
    cluster.run(500)
    expect(producer.end(true)).toBe(none)
  }
  cluster.run(500)
  const { topics } = current.call(offsetFetch, { group: 'g', topics: [{ name: 's', partitions: [0] }] }, 7)
  expect(topics[0]!.partitions[0]!.offset).toBe(2)
})

test('a late batch of an aborted transaction does not join the next one', () => {
  const { cluster, producer, connect } = start()
  producer.write('1', ['s'])
  const old = connect()
  producer.end(false)
  producer.write('2', ['t']).add('s')
  const { producerId, producerEpoch: epoch } = producer.fields
  const batch = encodeBatch([{ value: 'late' }], { producer: producerId, epoch, sequence: 1, attributes: 0x10 })
  old.send(produce, produceRequest(batch, 's'))
  cluster.run(500)
  expect([producer.write('3', ['s']).end(true), cluster.committed()]).toEqual([none, ['3', '2']])
})

test('a producer may keep a connection for each kind of request', () => {
  const { cluster, producer, connect } = start()
  const [records, offsets, coordinator] = [connect(), connect(), connect()]
  producer.init()
  const { fields } = producer
  for (const sequence of [0, 1]) {
    coordinator.call(addPartitionsToTxn, { ...fields, topics: [{ name: 's', partitions: [0] }] })
    const header = { producer: fields.producerId, epoch: fields.producerEpoch, sequence, attributes: 0x10 }
    records.call(produce, produceRequest(encodeBatch([{ value: 'x' }], header), 's'))
    offsets.call(txnOffsetCommit, offsetRequest(producer, sequence))
    coordinator.call(endTxn, { ...fields, commits: true })
  }
  expect(cluster.committed()).toEqual(['x', 'x'])
})

test('a producer that returns to an older connection loses it, and commits on a new one', () => {
  const { cluster, producer, connect } = start()
  const old = connect()
  producer.write('x', ['s'])
  expect(() => old.call(endTxn, { ...producer.fields, commits: true })).toThrow('the connection is closed')
  expect([producer.end(true), cluster.committed()]).toEqual([none, ['x']])
})

test('a standby on an older connection starts at its second attempt, and the fenced producer cannot disturb it', () => {
  const { producer, connect } = start()
  const standby = connect()
  producer.write('x', ['s'])
  expect(standby.call(initProducerId, fresh).errorCode).toBe(notCoordinator)
  const { errorCode, producerId, producerEpoch } = standby.call(initProducerId, fresh)
  expect([errorCode, producer.end(true)]).toEqual([none, producerFenced])
  const request = { transactionalId: 'id', producerId: Number(producerId), producerEpoch, group: 'g' }
  expect(standby.call(addOffsetsToTxn, request).errorCode).toBe(none)
})

test('the first move of the coordinator to a node leaves the connections to that node usable', () => {
  const { cluster, producer, connect } = start(['a', 'b'])
  const early = connect('b')
  producer.write('x', ['s'])
  moveCoordinator(cluster, 'b')
  expect(early.call(endTxn, { ...producer.fields, commits: true }).errorCode).toBe(none)
})
