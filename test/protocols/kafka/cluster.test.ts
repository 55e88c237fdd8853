import { expect, test } from 'vitest'
import { kafkaAddressAlarms } from '../../../src/admin/alarms/settings.ts'
import { describeCluster } from '../../../src/protocols/kafka/describe-cluster.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'

function start() {
  const cluster = new TestCluster(['a', 'b'], { withBroker: kafkaOf })
  cluster.run(3000)
  const machine = cluster.machine('a')
  return { log: machine.log, client: new KafkaTestClient(kafkaOf(machine.broker), (isDone) => cluster.until(isDone)) }
}

test.each([0, 1, 2])('DescribeCluster %i agrees with Metadata', (version) => {
  const { client } = start()
  const { brokers, clusterId, controllerId, authorizedOperations } = client.call(
    metadata,
    { includesClusterOperations: true },
    10,
  )
  expect(brokers).toHaveLength(2)
  expect(client.call(describeCluster, { includesOperations: true }, version)).toMatchObject({
    errorCode: ErrorCode.none,
    brokers,
    clusterId,
    controllerId,
    authorizedOperations,
  })
})

test.each([
  [2, ErrorCode.mismatchedEndpointType],
  [3, ErrorCode.unsupportedEndpointType],
])('DescribeCluster refuses the endpoint type %i', (endpointType, errorCode) => {
  expect(start().client.call(describeCluster, { endpointType })).toMatchObject({ errorCode, brokers: [] })
})

test.for([
  ['lb', 9092, 1],
  ['LB', 9092, 1],
  ['lb', 9093, 0],
  ['other', 9092, 0],
] as const)('beside lb:9092, a node that announces %s:%i raises %i alarms', ([host, port, count]) => {
  const cluster = new TestCluster(['a', 'b'], { withBroker: kafkaOf })
  const brokersOf = (node: string) => kafkaOf(cluster.machine(node).broker).brokers
  cluster.machine('a').process.enter(() => brokersOf('a').advertise('kafka-1', 'lb', 9092))
  cluster.machine('b').process.enter(() => brokersOf('b').advertise('kafka-1', host, port))
  cluster.run(3000)
  for (const node of ['a', 'b']) expect(kafkaAddressAlarms(brokersOf(node))).toHaveLength(count)
  for (const { text } of kafkaAddressAlarms(brokersOf('a'))) expect(text).toContain('a and b both advertise lb:9092')
  cluster.crash('b')
  cluster.run(3000)
  expect(kafkaAddressAlarms(brokersOf('a'))).toEqual([])
})
