import { expect, onTestFinished, test, vi } from 'vitest'
import { localCalls } from '../../src/admin/http/requests.ts'
import { adminMethods } from '../../src/admin/methods.ts'
import { api } from '../../src/admin/api/index.ts'
import { handoverFrames } from '../../src/cluster/handover/frames.ts'
import { snapshotOf } from '../../src/cluster/handover/snapshot-frame.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { PublisherOrigins } from '../../src/clients/access/authorization/publisher-origins.ts'
import { publisherVariables } from '../../src/payloads/expressions/cel/variables.ts'
import {
  noOrigin,
  noPublisher,
  publisherFactNames as names,
  type PublisherFacts,
} from '../../src/base/message/origin.ts'
import { loadOutputs } from '../../src/outputs/definition.ts'
import { messageJson } from '../../src/outputs/message-json.ts'
import { RecordReader, RecordWriter } from '../../src/store/records/codec.ts'
import type { SessionOptions, TestClient } from '../cluster/support/client.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { recordOf } from '../support/http-outputs.ts'
import { assemblyOf } from '../cluster/support/node.ts'

// A new fact needs a value in `first` and in `other`, and the option of a connection that gives it.
const first: PublisherFacts = { client: 'pump', user: 'ann' }
const other: PublisherFacts = { client: 'valve', user: 'bob' }

function connect(cluster: TestCluster, facts: PublisherFacts, will?: SessionOptions['will']): TestClient {
  const options = { username: facts.user, clean: false, expirySeconds: 100 }
  return cluster.client('a', facts.client, { ...options, ...(will && { will }) })
}

/** An expression for an object with each fact. */
const allFacts = `{${names.map((name) => `'${name}': dyn(${name})`).join(', ')}}`
/** A later connection to the session of `first`. */
const later: PublisherFacts = { ...other, client: first.client }

function outputsWith(settings: object) {
  const file = JSON.stringify({ outputs: { o: { filter: 'in', to: 'topic', topic: "'out'", ...settings } } })
  return loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file }).outputs
}

/** The facts that an output on node b gets with the messages that `publish` sends to node a. */
async function factsAtOutput(publish: (cluster: TestCluster) => void): Promise<unknown[]> {
  const definitions = await loadOutputs(outputsWith({ payload: allFacts, node: 'b' }))
  const cluster = new TestCluster(['a', 'b'], {
    withBroker: (broker) => assemblyOf(broker).outputs.configure(definitions),
  })
  cluster.run(10_000)
  const subscriber = cluster.persistentSubscriber('b', 'subscriber', 'out')
  publish(cluster)
  cluster.run(20_000)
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

const will = { topic: 'in', payload: 'm' }

function restartA(cluster: TestCluster): void {
  cluster.run(100)
  cluster.crash('a')
  cluster.restart('a')
}

function drainA(cluster: TestCluster): void {
  let isOver = false
  cluster.run(100)
  cluster.machine('a').process.enter(() => void cluster.node('a').drain(100, () => (isOver = true)))
  cluster.until(() => isOver, 10_000)
  // Only node b can publish the message now.
  cluster.crash('a')
}

function commit(cluster: TestCluster): void {
  // Only the same user can commit.
  cluster.publish(connect(cluster, { ...later, user: first.user }), '$tx/1/$commit', ['1'])
}

const storedMessages = Object.entries<(cluster: TestCluster) => void>({
  'a delayed message': (cluster) => {
    cluster.publish(connect(cluster, first), '$delayed/2/in', ['m'])
    connect(cluster, later)
  },
  'a delayed message after a crash': (cluster) => {
    cluster.publish(connect(cluster, first), '$delayed/2/in', ['m'])
    restartA(cluster)
  },
  'a delayed message after a drain': (cluster) => {
    cluster.publish(connect(cluster, first), '$delayed/15/in', ['m'])
    drainA(cluster)
  },
  'a will': (cluster) => {
    connect(cluster, first, will)
    connect(cluster, later)
  },
  'a will after a crash': (cluster) => {
    connect(cluster, first, will)
    restartA(cluster)
  },
  'a will that has waited for a hook at a crash': (cluster) => {
    const client = connect(cluster, first, will)
    cluster.machine('a').broker.parts.hooks.authorizePublish = () => new Promise(() => {})
    client.drop()
    restartA(cluster)
  },
  'a will after a handover': (cluster) => {
    connect(cluster, first, { ...will, delaySeconds: 15 }).drop()
    drainA(cluster)
  },
  'a will to a delayed topic': (cluster) => {
    connect(cluster, first, { ...will, topic: '$delayed/2/in' })
    connect(cluster, later)
  },
  'a message of a transaction': (cluster) => {
    cluster.publish(connect(cluster, first), '$tx/1/in', ['m'])
    commit(cluster)
  },
  'a message of a transaction after a crash': (cluster) => {
    cluster.publish(connect(cluster, first), '$tx/1/in', ['m'])
    restartA(cluster)
    cluster.run(3000)
    commit(cluster)
  },
})

function storeInstead(facts: PublisherFacts | undefined): void {
  const spy = vi.spyOn(PublisherOrigins.prototype, 'factsToStore').mockReturnValue(facts as PublisherFacts)
  onTestFinished(() => spy.mockRestore())
}

test.each(storedMessages)('%s has the facts of the connection that has left it', async (_, publish) => {
  expect(await factsAtOutput(publish)).toEqual([first])
})

// A session also knows its client id and user, so the test above would pass if a path lost the record and used the session.
test.each(storedMessages)('%s takes each fact from the stored record', async (_, publish) => {
  storeInstead(other)
  expect(await factsAtOutput(publish)).toEqual([other])
})

const afterCrash = storedMessages.filter(([name]) => name.endsWith('after a crash'))

test.each(afterCrash)('%s without a record, as from 0.5.0, has its client id and user', async (_, publish) => {
  storeInstead(undefined)
  expect(await factsAtOutput(publish)).toEqual([{ ...noPublisher, client: first.client, user: first.user }])
})

test('the snapshot of a session has the facts of its will', () => {
  const cluster = new TestCluster(['a'])
  connect(cluster, first, will)
  const session = cluster.machine('a').broker.sessions.get(first.client)!
  const snapshot = snapshotOf(session, [], [], { ranges: [], runs: [] }, 0)
  const writer = new RecordWriter()
  handoverFrames.snapshot.body.write(writer, { id: 1, snapshot })
  const received = handoverFrames.snapshot.read(new RecordReader().over(writer.buffer, 0, writer.at))
  expect(received.snapshot.will?.left).toEqual({ ...session.will!.left, facts: first })
})

test('samples from the buffer of an output, and previews, have the facts', async () => {
  const broker = await startBroker({ data: temporaryFolder(), config: { outputs: outputsWith({ payload: allFacts }) } })
  const call = localCalls(() => broker.node.api)
  await call(api.outputs.add, { name: 'o', topic: 'in', payload: 'm', ...first })
  const { messages } = await call(api.storedOutputs.samples, { name: 'o' })
  expect(messages).toMatchObject([first])

  const definition = { filter: 'in', to: 'topic', topic: "'out'", payload: allFacts } as const
  const ofDraft = await call(api.storedOutputs.preview, { name: 'draft', definition, messages })
  const ofSample = await call(api.outputs.test, { name: 'o', topic: 'in', ...first })
  const shown = [expect.stringContaining(JSON.stringify(first))]
  expect([ofDraft.messages[0]!.preview, ofSample.preview]).toEqual([shown, shown])
})

test('the JSON of a whole message has the facts', () => {
  const record = recordOf('m')
  record.message.origin = { ...noOrigin, ...first }
  expect(JSON.parse(messageJson(record))).toMatchObject(first)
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
