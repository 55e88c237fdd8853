import { expect, test } from 'vitest'
import { describeCluster } from '../../../../src/protocols/kafka/describe-cluster.ts'
import { missingApis } from '../../../../src/protocols/kafka/missing-apis.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from '../../../protocols/kafka/support/client.ts'
import { library, type LibraryApi } from './platformatic.ts'

function start() {
  const cluster = new TestCluster(['a', 'b'], { withBroker: kafkaOf })
  cluster.run(3000)
  return new KafkaTestClient(kafkaOf(cluster.machine('a').broker), (isDone) => cluster.until(isDone))
}

test('another client library reads the answer to DescribeCluster', () => {
  const client = start()
  const { clusterId } = client.call(describeCluster, {}, 1)
  const reader = library.Reader.from(client.received.at(-1)!).skip(5)
  expect(library.describeClusterV1.parseResponse(0, describeCluster.key, 1, reader)).toMatchObject({
    clusterId,
    brokers: [
      { host: 'a', port: 9092 },
      { host: 'b', port: 9092 },
    ],
  })
})

test('another client library reads the errors of missing APIs', () => {
  expect.hasAssertions()
  const client = start()
  const topics = [{ name: 't', partitions: [{ index: 1 }] }]
  const request = { topics, items: [{ name: 't', configs: [{}], topics }] }
  for (const [name, { api }] of Object.entries(missingApis))
    for (const other of Object.values(library) as LibraryApi[]) {
      if (other.api?.key !== api.key || other.api.version > api.maxVersion) continue
      const { version } = other.api
      client.call(api, request, version)
      const reader = library.Reader.from(client.received.at(-1)!).skip(version < api.flexibleFrom ? 4 : 5)
      expect(() => other.parseResponse(0, api.key, version, reader), `${name} ${version}`).toThrow(
        library.ResponseError,
      )
    }
})
