import { expect, test } from 'vitest'
import { localCalls } from '../../src/admin/http/requests.ts'
import { adminMethods } from '../../src/admin/methods.ts'
import { api } from '../../src/api/index.ts'
import { loadConfig } from '../../src/config/config.ts'
import { publisherVariables } from '../../src/expressions/cel/variables.ts'
import type { PublisherFacts } from '../../src/message/origin.ts'
import { loadOutputs } from '../../src/outputs/definition.ts'
import { Outputs } from '../../src/outputs/outputs.ts'
import type { SessionOptions, TestClient } from '../cluster/support/client.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'

// A new fact needs a value in `first` and in `other`, and the option of a connection that gives it.
const first: PublisherFacts = { client: 'pump', user: 'ann' }
const other: PublisherFacts = { client: 'valve', user: 'bob' }

function connect(cluster: TestCluster, facts: PublisherFacts, will?: SessionOptions['will']): TestClient {
  const options = { username: facts.user, clean: false, expirySeconds: 100 }
  return cluster.client('a', facts.client, { ...options, ...(will && { will }) })
}

const names = Object.keys(first) as (keyof PublisherFacts)[]
/** A later connection to the session of `first`. */
const later: PublisherFacts = { ...other, client: first.client }

function outputsWith(settings: object) {
  const file = JSON.stringify({ outputs: { o: { filter: 'in', to: 'topic', topic: "'out'", ...settings } } })
  return loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file }).outputs
}

/** The facts that an output on node b gets with the messages that `publish` sends to node a. */
async function factsAtOutput(publish: (cluster: TestCluster) => void): Promise<unknown[]> {
  const payload = `{${names.map((name) => `'${name}': dyn(${name})`).join(', ')}}`
  const definitions = await loadOutputs(outputsWith({ payload, node: 'b' }))
  const cluster = new TestCluster(['a', 'b'], { withBroker: (broker) => new Outputs(broker).configure(definitions) })
  cluster.run(10_000)
  const subscriber = cluster.persistentSubscriber('b', 'subscriber', 'out')
  publish(cluster)
  cluster.run(5000)
  return subscriber.texts.map((text): unknown => JSON.parse(text))
}

test('each fact is a variable that is marked as one of the publisher', () => {
  expect(publisherVariables.toSorted()).toEqual(names.toSorted())
})

test('messages of connections that differ in one fact have their own facts', async () => {
  const connections = names.flatMap((name) => [first, { ...first, [name]: other[name] }])
  const facts = await factsAtOutput((cluster) => {
    for (const connection of connections) cluster.publish(connect(cluster, connection), 'in', ['m'])
  })
  expect(facts).toEqual(connections)
})

const storedMessages: Record<string, (cluster: TestCluster) => void> = {
  'a delayed message': (cluster) => {
    cluster.publish(connect(cluster, first), '$delayed/2/in', ['m'])
    connect(cluster, later)
  },
  'a will': (cluster) => {
    connect(cluster, first, { topic: 'in', payload: 'm' })
    connect(cluster, later)
  },
  'a will to a delayed topic': (cluster) => {
    connect(cluster, first, { topic: '$delayed/2/in', payload: 'm' })
    connect(cluster, later)
  },
  'a message of a transaction': (cluster) => {
    cluster.publish(connect(cluster, first), '$tx/1/in', ['m'])
    // Only the same user can commit.
    cluster.publish(connect(cluster, { ...later, user: first.user }), '$tx/1/$commit', ['1'])
  },
}

test.each(Object.entries(storedMessages))('%s has the facts of the connection that has left it', async (_, publish) => {
  expect(await factsAtOutput(publish)).toEqual([first])
})

test('a dead letter and its replay keep the facts', async () => {
  const outputs = outputsWith({ payload: '1 / 0' })
  const broker = await startBroker({ data: temporaryFolder(), config: { outputs } })
  const admin = adminMethods(() => broker.node.api)
  const letters = async () =>
    (await admin.deadLetters.list()).items.map(({ count, publisher }) => ({ count, publisher }))
  await localCalls(() => broker.node.api)(api.outputs.add, { name: 'o', topic: 'in', payload: 'm', ...first })
  await expect.poll(letters).toEqual([{ count: 1, publisher: first }])
  await admin.deadLetters.replay({ all: true })
  await expect.poll(letters).toEqual([{ count: 2, publisher: first }])
})
