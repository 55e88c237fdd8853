import { expect, test } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import { OutputAdmin } from '../../src/admin/outputs/output-admin.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { loadOutputs } from '../../src/outputs/definition.ts'
import type { Outputs } from '../../src/outputs/outputs.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { received, send } from '../broker/publish/admission/site.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { bySize } from '../support/size.ts'
import { assemblyOf } from '../cluster/support/node.ts'

// Outputs to a topic in a whole broker.

function configOf(outputs: object) {
  const file = JSON.stringify({ outputs })
  return loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file })
}

async function start(entries: object, data = temporaryFolder()) {
  const { outputs, destinations, deadLetters } = configOf(entries)
  const broker = await startBroker({ data, config: { outputs, destinations, deadLetters } })
  const admin = adminMethods(() => broker.node.api)
  const [publisher, subscriber] = [
    await RawClient.connect(broker, 5, { clientId: 'p' }),
    await RawClient.connect(broker, 5),
  ]
  await subscriber.subscribe('#', 0)
  return {
    broker,
    data,
    admin,
    publisher,
    shows: (name: string, fields: object) => expect.poll(() => admin.outputs.get(name)).toMatchObject(fields),
    lines: async () => (await received(subscriber)).map(({ topic, payload }) => `${String(topic)} ${String(payload)}`),
  }
}

const to = (filter: string, topic: string, more = {}) => ({ filter, to: 'topic', topic, ...more })

test('a rule publishes computed messages, past a bad one and whatever properties a client sets', async () => {
  const payload = "{'f': payload.c * 1.8 + 32, 'by': client}"
  const { publisher, shows, lines } = await start({ o: to('c/+', "'f/' + levels[1]", { payload, when: 'qos > 0' }) })
  await send(publisher, 'c/1', {}, 'broken')
  await send(publisher, 'c/2', { userProperties: { 'republished-by': 'o' } }, '{"c":20}')
  await shows('o', { sent: 1, deadLetters: 1, lagMessages: 0 })
  expect(await lines()).toEqual(['c/1 broken', 'c/2 {"c":20}', 'f/2 {"f":68,"by":"p"}'])
})

test('a loop of two outputs ends and is reported, also with a restart in it', async () => {
  const outputs = { there: to('a', "'b'"), back: to('b', "'a'") }
  const first = await start(outputs)
  await first.admin.outputs.pause('back')
  await send(first.publisher, 'a')
  await first.shows('back', { lagMessages: 1 })
  await first.broker.node.close()
  const { admin, shows, lines } = await start(outputs, first.data)
  await admin.outputs.resume('back')
  await shows('there', { warning: 'messages in a loop, which were not published again: 1', lagMessages: 0 })
  expect(await lines()).toEqual(['a x'])
})

test('an output whose topic matches its filter empties its full buffer', async () => {
  const { admin, publisher, shows, lines } = await start({ o: to('a/#', "topic + '/copy'", { maxBytes: '1M' }) })
  await admin.outputs.pause('o')
  let accepted = 0
  while ((await send(publisher, 'a/1', {}, 'x'.repeat(100_000))) === 0) await lines().then(() => accepted++)
  await admin.outputs.resume('o')
  await shows('o', { sent: accepted, lagMessages: 0, isFull: false })
})

test('an output that rejects dead letters makes no endless ones', async () => {
  const { publisher, shows } = await start({ o: to('a', 'payload.x'), letters: to('$dlq/#', 'payload.x') })
  await send(publisher, 'a')
  await shows('o', { deadLetters: 1 })
  await shows('letters', { deadLetters: 1, lagMessages: 0 })
})

test('a mistake names the key and the column', () => {
  expect(() => configOf({ o: to('a', "'b'", { when: '1 < paylod' }) })).toThrow(/outputs\.o\.when.*column 5/)
})

async function startCluster(entries: object) {
  const definitions = await loadOutputs(configOf(entries).outputs)
  const cluster = new TestCluster(['a', 'b'])
  const nodes = [...cluster.machines.values()].map(({ broker, process }) => {
    const outputs = assemblyOf(broker).outputs
    process.enter(() => outputs.configure(definitions))
    return outputs
  })
  cluster.run(10_000)
  return { cluster, nodes }
}

test('each message of all partitions is published once, also after growth and a drain', async () => {
  const { cluster, nodes } = await startCluster({ o: { stream: 's', to: 'topic', topic: "'out'" } })
  const subscriber = cluster.persistentSubscriber('b', 's', 'out')
  const publisher = cluster.client('b', 'p')
  const texts: string[] = []
  for (const partitions of [2, 5]) {
    const streams = new Map([['$stream/s', { ...streamDefaults, filter: 'in/#', partitions }]])
    for (const { broker, process } of cluster.machines.values())
      process.enter(() => broker.destinations.configure(streams))
    cluster.run(6000)
    if (partitions === 5) cluster.machine('a').process.enter(() => cluster.node('a').drain(1000, () => {}))
    for (let key = 0; key < 30; key++) {
      texts.push(`${partitions}-${key}`)
      cluster.publish(publisher, `in/${key}`, texts.slice(-1))
    }
  }
  cluster.run(8000)
  expect(subscriber.texts.sort()).toEqual(texts.sort())
  expect(nodes[1]!.hosted.get('o')!.stats().partitions).toHaveLength(5)
})

test('a loop across two nodes ends', async () => {
  const { cluster, nodes } = await startCluster({
    there: to('x', "'y'", { node: 'a' }),
    back: to('y', "'x'", { node: 'b' }),
  })
  const subscriber = cluster.persistentSubscriber('b', 's', '#')
  cluster.publish(cluster.client('a', 'p'), 'x', ['m'])
  cluster.run(3000)
  expect(subscriber.texts).toEqual(['m', 'm', 'm'])
  expect(nodes[0]!.hosted.get('there')!.stats().warning).toMatch(/loop.*: 1$/)
})

test('each message is published once while the node of the output is drained', async () => {
  const { cluster, nodes } = await startCluster({ o: to('in', "'out'", { node: 'a' }) })
  const subscriber = cluster.persistentSubscriber('b', 's', 'out')
  const publisher = cluster.client('b', 'p')
  const texts = Array.from({ length: 200 }, (_, at) => String(at))
  for (const text of texts) {
    if (text === '20') cluster.machine('a').process.enter(() => cluster.node('a').drain(1000, () => {}))
    cluster.publish(publisher, 'in', [text])
    cluster.run(10)
  }
  cluster.run(5000)
  expect(nodes[1]!.hosted.get('o')!.stats().sent).toBeGreaterThan(0)
  expect(subscriber.texts).toEqual(texts)
})

test.for([
  [0, 'before'],
  [1, 'after'],
  ['stream', 'after'],
  ['buffer', 'before'],
  ...bySize([], [
    [0, 'after'],
    ['buffer', 'after'],
  ] as const),
] as const)(
  'a pause outlasts the eviction of the source or partition %s, and ends with a resume %s its return',
  { tags: ['slow'] },
  async ([partition, when]) => {
    const source = partition === 'buffer' ? { filter: 'in/#' } : { stream: 's' }
    const hasPartitions = typeof partition === 'number'
    const definitions = await loadOutputs(configOf({ o: { ...source, to: 'topic', topic: "'out'" } }).outputs)
    const nodes = new Map<object, Outputs>()
    const cluster = new TestCluster(['a', 'b'], {
      joinsAll: true,
      withBroker(broker) {
        // The output must skip the copies for Kafka consumers.
        broker.destinations.partitions.returned.areCopied = true
        broker.destinations.configure(
          new Map([['$stream/s', { ...streamDefaults, filter: 'in/#', partitions: hasPartitions ? 2 : undefined }]]),
        )
        nodes.set(broker, assemblyOf(broker).outputs).get(broker)!.configure(definitions)
      },
    })
    cluster.run(10_000)
    const { directory, partitions } = cluster.machine('a').broker.destinations
    const addresses = partition === 'buffer' ? [...directory.buffers] : partitions.addressesOf('$stream/s')
    const lost = directory.nodesOf(addresses[hasPartitions ? partition : 0]!)[0]!
    const kept = lost === 'a' ? 'b' : 'a'
    const outputsOf = (node: string): Outputs => nodes.get(cluster.machine(node).broker)!
    const request = (action: 'pause' | 'resume'): void => {
      for (const node of new OutputAdmin(cluster.machine(kept).broker, outputsOf(kept), kept).nodesOf('o') ?? [
        outputsOf(kept).hosted.has('o') ? kept : lost,
      ])
        cluster.machine(node).process.enter(() => outputsOf(node).hosted.get('o')![action]())
    }
    const subscriber = cluster.persistentSubscriber(kept, 's', 'out')
    const publisher = cluster.client(kept, 'p')
    const texts: string[] = []
    const publish = (): void => {
      for (let key = 0; key < 10; key++) {
        texts.push(String(texts.length))
        cluster.publish(publisher, `in/${key}`, texts.slice(-1))
      }
      cluster.run(15_000)
    }
    request('pause')
    publish()
    cluster.crash(lost)
    cluster.run(15_000)
    cluster.machine(kept).process.enter(() => cluster.node(kept).evict(lost))
    cluster.run(15_000)
    publish()
    const paused = { state: 'paused' }
    expect(outputsOf(kept).hosted.get('o')!.stats()).toMatchObject(
      hasPartitions ? { partitions: [paused, paused] } : paused,
    )
    if (when === 'before') request('resume')
    cluster.restart(lost)
    cluster.run(15_000)
    expect(subscriber.texts.length > 0).toBe(when === 'before')
    if (when === 'after') request('resume')
    publish()
    expect(subscriber.texts.sort()).toEqual(texts.sort())
  },
)

test('a new output does not inherit the pause of a removed one with its name', async () => {
  const definitions = await loadOutputs(configOf({ o: to('in', "'out'") }).outputs)
  let outputs: Outputs
  const cluster = new TestCluster(['a'], {
    withBroker: (broker) => (outputs = assemblyOf(broker).outputs).configure(definitions),
  })
  cluster.run(6000)
  const states = [
    () => outputs.hosted.get('o')!.pause(),
    () => outputs.configure([]),
    () => outputs.configure(definitions),
  ].map((step) => {
    cluster.machine('a').process.enter(step)
    cluster.run(3000)
    return outputs.hosted.get('o')?.stats().state
  })
  expect(states).toEqual(['paused', undefined, 'running'])
})
