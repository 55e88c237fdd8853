import { expect, test } from 'vitest'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { deleteTopics } from '../../../src/protocols/kafka/admin/apis.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { defaultListenerRules } from '../../../src/mqtt/listener-rules.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { encodeBatch, produced } from './support/record-batches.ts'

const { none, unknownTopicOrPartition: unknown } = ErrorCode

function start(autoCreateTopics: boolean, nodes = ['a'], topicPartitions = 1) {
  const cluster = new TestCluster(nodes, { withBroker: kafkaOf, logIns: true })
  cluster.run(3000)
  const connect = (user = 'ann', node = 'a') => {
    const client = new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
    Object.assign(client.connection, { listener: { ...defaultListenerRules, autoCreateTopics, topicPartitions } })
    client.call(saslHandshake, { mechanism: 'PLAIN' })
    client.call(saslAuthenticate, { data: Buffer.from(`\0${user}\0secret`) })
    return client
  }
  const refusals = () =>
    cluster
      .machine('a')
      .log.flatMap(({ message, fields }) => ('remedy' in fields ? [`${message} ${JSON.stringify(fields)}`] : []))
  return { cluster, connect, refusals }
}

const using = (name: string) => ({ topics: [{ name }], allowsCreation: true })

test.each([1, 4, 12])('Metadata %i creates a topic that takes records at once, and belongs to its user', (version) => {
  const { connect, refusals } = start(true)
  const ann = connect()
  expect(ann.call(metadata, using('t'), version).topics).toMatchObject([
    { errorCode: none, partitions: [{ index: 0 }] },
  ])
  expect(produced(ann, encodeBatch([{ value: 'v' }]), 't').errorCode).toBe(none)
  expect(refusals()).toEqual([])
  const deleted = (client: KafkaTestClient) => client.call(deleteTopics, { names: ['t'] }, 5).topics[0]!.errorCode
  expect([deleted(connect('bob')), deleted(ann)]).toEqual([ErrorCode.topicAuthorizationFailed, none])
})

test.each([[['a']], [['a', 'b', 'c']]])('the listener sets the number of partitions, with the nodes %j', (nodes) => {
  const ann = start(true, nodes, 6).connect()
  const { partitions } = ann.call(metadata, using('t')).topics[0]!
  expect(partitions.map(({ index, errorCode }) => [index, errorCode])).toEqual(
    [0, 1, 2, 3, 4, 5].map((at) => [at, none]),
  )
})

test.each([true, false])('with the option %s, a client that only asks creates nothing and causes no line', (isOn) => {
  const { connect, refusals } = start(isOn)
  expect(connect().call(metadata, { topics: [{ name: 't' }] }).topics).toMatchObject([{ errorCode: unknown }])
  expect(refusals()).toEqual([])
})

test('without the option, the log names the topic and the option once', () => {
  const { connect, refusals } = start(false)
  const ann = connect()
  for (let round = 0; round < 3; round++) expect(ann.call(metadata, using('orders')).topics[0]!.errorCode).toBe(unknown)
  expect(refusals()).toEqual([expect.stringMatching(/the topic orders does not exist.*listeners\.autoCreateTopics/)])
})

test.each(['publish', 'subscribe'] as const)('a user who may only %s creates nothing', (action) => {
  const { cluster, connect, refusals } = start(true)
  const rules = [{ effect: 'allow', who: { everybody: true }, actions: [action], topics: ['$stream/#'] }] as const
  cluster.machine('a').broker.replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
  expect(connect().call(metadata, using('t')).topics).toMatchObject([{ errorCode: unknown }])
  expect(refusals()).toEqual([expect.stringContaining('may write and read it')])
})

test('the log has the limit that prevents a creation', () => {
  const { cluster, connect, refusals } = start(true)
  const north = connect('ann@north')
  const tenant = cluster.machine('a').broker.tenants.get('north')
  tenant.limits = { ...tenant.limits, queues: 1 }
  expect(['t', 'u'].map((name) => north.call(metadata, using(name)).topics[0]!.errorCode)).toEqual([none, unknown])
  expect(refusals()).toEqual([expect.stringContaining('tenants.north.queues')])
})

test('clients that use a topic on all nodes at once get the same one', () => {
  const nodes = ['a', 'b', 'c']
  const { cluster, connect } = start(true, nodes)
  const clients = nodes.map((node) => connect('ann', node))
  for (const client of clients) client.send(metadata, using('t'))
  cluster.run(10_000)
  const [first, ...others] = clients.map((client) => client.call(metadata, using('t')).topics[0]!)
  expect(first).toMatchObject({ errorCode: none, partitions: [{ errorCode: none }] })
  expect(others).toEqual([first, first])
})
