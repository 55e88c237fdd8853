import { expect, test, vi } from 'vitest'
import { ownerOf } from '../../../../src/base/quotas/quotas.ts'
import { transactionsAddress } from '../../../../src/destinations/address.ts'
import { streamDefaults } from '../../../../src/destinations/definition.ts'
import { metadata } from '../../../../src/protocols/kafka/tables/metadata.ts'
import { addPartitionsToTxn } from '../../../../src/protocols/kafka/transactions/apis.ts'
import { IdLog } from '../../../../src/protocols/kafka/transactions/id-log.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import type { TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { Producer, TransactionCluster } from './kit.ts'

const { none, producerFenced, invalidProducerIdMapping } = ErrorCode

function start(options?: TestClusterOptions, user?: string) {
  const cluster = new TransactionCluster(['a'], options)
  return { cluster, producer: new Producer(cluster, user), broker: cluster.machine('a').broker }
}

test.for(['disk', 'memory'] as const)('a transaction ends in all its topics, with a store in %s', (stores) => {
  const { cluster, producer } = start({ stores })
  expect(producer.write('no').end(false)).toBe(none)
  producer.write('yes')
  expect(cluster.committed()).toEqual(['open', 'open'])
  expect([producer.end(true), cluster.committed()]).toEqual([none, ['yes', 'yes']])
})

test.for([true, false])('the end %s can be repeated after a power cut, but not changed', (commits) => {
  const { cluster, producer } = start()
  producer.write('x')
  cluster.powerCycle('a')
  producer.end(commits)
  cluster.powerCycle('a')
  expect([producer.end(!commits), producer.end(commits)]).toEqual([ErrorCode.invalidTxnState, none])
  expect(cluster.committed()).toEqual(commits ? ['x', 'x'] : [])
})

test('a new producer aborts the transaction of the older one, and fences it', () => {
  const { cluster, producer: old } = start()
  old.write('old')
  const next = new Producer(cluster).write('new', ['s'])
  expect([old.end(true), ...old.add('s'), old.init()]).toEqual([producerFenced, producerFenced, producerFenced])
  expect(old.end(true, 1)).toBe(ErrorCode.invalidProducerEpoch)
  expect([next.end(true), cluster.committed()]).toEqual([none, ['new']])
})

test('a producer can repeat the request for its next epoch, until another one takes the id', () => {
  const { cluster, producer } = start()
  const before = { ...producer.write('x').fields }
  const repeat = () => [(Object.assign(producer.fields, before), producer.init()), producer.fields.producerEpoch]
  expect([...repeat(), ...repeat(), cluster.committed()]).toEqual([none, 1, none, 1, []])
  new Producer(cluster).init()
  expect(repeat()).toEqual([producerFenced, 0])
})

test('a time-out begins again at a restart, and its producer can continue with the next epoch', () => {
  const { cluster, producer } = start()
  producer.init(6000)
  producer.write('late')
  cluster.powerCycle('a')
  expect(cluster.committed()).toEqual(['open', 'open'])
  cluster.run(4000)
  expect([cluster.committed(), producer.end(true), producer.init()]).toEqual([[], producerFenced, none])
  expect([producer.write('next').end(true), cluster.committed()]).toEqual([none, ['next', 'next']])
  expect(cluster.lines).toContainEqual(expect.stringContaining('transaction.timeout.ms'))
})

test('an idle id outlasts many changes of another one, which take no space', () => {
  const { cluster, producer, broker } = start()
  producer.write('x')
  const hosted = broker.destinations.hosted.get(transactionsAddress)!
  const ids = new IdLog(broker, hosted)
  for (let number = 0; number < 10_000; number++) {
    ids.set({ ...ids.all()[0]!, id: 'busy', number, transaction: undefined })
    if (number % 1000 === 0) cluster.run(100)
  }
  cluster.run(3000)
  expect(hosted.destination.logs[0]!.storedBytes).toBeLessThan(2000)
  cluster.powerCycle('a')
  expect([producer.end(true), cluster.committed()]).toEqual([none, ['x', 'x']])
})

test('after the last epoch, an id gets a new producer id', () => {
  const { cluster, producer, broker } = start()
  producer.init()
  const { producerId } = producer.fields
  const ids = new IdLog(broker, broker.destinations.hosted.get(transactionsAddress)!)
  ids.set({ ...ids.all()[0]!, epoch: (producer.fields.producerEpoch = 32_766) })
  cluster.run(3000)
  cluster.powerCycle('a')
  expect([producer.write('x').init(), producer.fields.producerEpoch, cluster.committed()]).toEqual([none, 0, []])
  expect(producer.fields.producerId).not.toBe(producerId)
})

test.for([
  [1, 0, ErrorCode.invalidTransactionTimeout],
  [1, 900_001, ErrorCode.invalidTransactionTimeout],
  [1001, 1000, ErrorCode.invalidRequest],
  [1000, 900_000, none],
] as const)('an id of %i characters with a time-out of %i ms gets the error %i', ([chars, timeoutMs, error]) => {
  const { producer } = start()
  producer.fields.transactionalId = 'x'.repeat(chars)
  expect(producer.init(timeoutMs)).toBe(error)
})

test('a request with an unknown or forbidden topic adds no partition', () => {
  const { cluster, producer } = start()
  producer.init()
  const client = producer.coordinator
  client.call(metadata, {})
  vi.spyOn(client.connection.session!, 'mayPublish').mockImplementation(({ name }) => name !== '$stream/t')
  const topics = ['s', 't', 'missing'].map((name) => ({ name, partitions: [0] }))
  const answers = client.call(addPartitionsToTxn, { ...producer.fields, topics }).topics
  expect(answers.map(({ partitions }) => partitions[0]!.errorCode)).toEqual([
    ErrorCode.operationNotAttempted,
    ErrorCode.topicAuthorizationFailed,
    ErrorCode.unknownTopicOrPartition,
  ])
  expect(cluster.committed()).toEqual([])
})

test.for(['bob', 'ann@north'])('%s can neither end nor fence the transaction of ann', (user) => {
  const { cluster, producer } = start({ logIns: true }, 'ann')
  const other = new Producer(cluster, user)
  Object.assign(other.fields, producer.write('x').fields)
  expect([other.end(false), other.init()]).toEqual([invalidProducerIdMapping, none])
  expect([producer.end(true), cluster.committed()]).toEqual([none, ['x', 'x']])
})

test.for(['at once', 'later', 'after a restart'])(
  'the transaction of a deleted user cannot be committed %s',
  (when) => {
    const { cluster, producer } = start({ logIns: true }, 'ann')
    const accountsOfFile = () => {
      const { accounts } = cluster.machine('a').broker.parts
      vi.spyOn(accounts, 'of').mockImplementation((identity) => accounts.ofFile(identity!.user))
      return accounts
    }
    accountsOfFile()
    producer.write('deleted')
    const other = new Producer(cluster, 'bob').write('other', ['t'])
    if (when === 'after a restart') cluster.powerCycle('a')
    accountsOfFile().remove('ann')
    if (when !== 'at once') {
      cluster.run(1000)
      expect(cluster.committed(['s'])).toEqual([])
    }
    expect([producer.end(true), other.end(true)]).toEqual([producerFenced, none])
    expect([new Producer(cluster, 'ann').write('new', ['s']).end(true), cluster.committed()]).toEqual([
      none,
      ['new', 'other'],
    ])
  },
)

test('leaked ids fill only the share of their user, stop no running producer, and expire early', () => {
  const { cluster, producer, broker } = start({ logIns: true, limits: { sessionBytes: 100_000 } }, 'ann')
  producer.write('x')
  const leaking = new Producer(cluster, 'ann')
  const leak = (at: number) => ((leaking.fields.transactionalId = `${at}`.padEnd(900)), leaking.init())
  expect(new Set(Array.from({ length: 40 }, (_, at) => leak(at)))).toEqual(new Set([none, ErrorCode.policyViolation]))
  expect(cluster.lines).toContainEqual(expect.stringContaining('limits.sessionBytes'))
  expect([producer.end(true), producer.write('y').end(true), new Producer(cluster, 'bob').init()]).toEqual([
    none,
    none,
    none,
  ])
  cluster.time.stall(3_600_000)
  cluster.run(1000)
  expect(leak(40)).toBe(none)
  cluster.time.stall(7 * 86_400_000)
  cluster.run(1000)
  expect(broker.parts.sessions.sessionQuota.of(ownerOf(undefined, 'ann'))).toBe(0)
  expect([...producer.add('s'), producer.init()]).toEqual([invalidProducerIdMapping, none])
})

test('on a full disk a transaction ends, and none begins', () => {
  const { cluster, producer, broker } = start()
  producer.write('x')
  Object.defineProperty(broker.parts.store, 'full', { get: () => true, set() {} })
  expect([producer.end(true), ...producer.add('s')]).toEqual([none, ErrorCode.concurrentTransactions])
  expect(cluster.committed()).toEqual(['x', 'x'])
})

test('a transaction is aborted when one of its streams gets a filter', () => {
  const { cluster, producer, broker } = start()
  producer.write('x')
  broker.destinations.declare('$stream/s', { ...streamDefaults, filter: 'devices/#' }, 'api')
  cluster.publish(cluster.client('a', 'device'), 'devices/1', ['reading'])
  cluster.run(1100)
  expect([cluster.committed(), producer.end(true)]).toEqual([['reading'], producerFenced])
})

test('clients cannot see or write the stream of the coordinator, which keeps one record for each id', () => {
  const { cluster, producer, broker } = start()
  for (const value of 'abc') producer.write(value).end(true)
  cluster.publish(cluster.client('a', 'writer'), transactionsAddress, ['{}'])
  expect(broker.destinations.hosted.get(transactionsAddress)!.destination.messages).toBe(1)
  expect(producer.coordinator.call(metadata, { topics: null }).topics.map(({ name }) => name)).toEqual(['s', 't'])
})
