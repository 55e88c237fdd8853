import { expect, test } from 'vitest'
import { definitionSchemas, settingsOf } from '../../../src/admin/api/destination-settings.ts'
import { partitionIndex, partitionTopic } from '../../../src/destinations/address.ts'
import { queueDefaults, streamDefaults, type StreamDefinition } from '../../../src/destinations/definition.ts'
import { partitionOfKey } from '../../../src/destinations/partitions/murmur2.ts'
import { Message } from '../../../src/base/message/message.ts'
import { noOrigin } from '../../../src/base/message/origin.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { DestinationCluster, queue, stream } from '../destination-cluster.ts'
import { numbers } from '../kit.ts'
import { finish } from '../../../src/base/util/steps.ts'

const key = 'level:2'
const indexOf = (text: string, count: number) => partitionOfKey(Buffer.from(text), count)

/** Each text is its own key. */
function send(cluster: DestinationCluster, node: string, texts: readonly string[], qos: 0 | 1 | 2 = 1) {
  const client = cluster.client(node, 'sender-' + node)
  for (const text of texts) client.publish(`t/${text}`, text, qos)
  cluster.until(() => qos === 0 || client.acked.length === texts.length, 30_000)
  cluster.run(500)
  client.disconnect()
  return client.acked.map(({ reason }) => reason)
}

function stored(cluster: DestinationCluster) {
  const found: { node: string; index: number; text: string; topic: string }[] = []
  for (const [node, { broker, isUp }] of cluster.machines)
    for (const [address, { destination }] of isUp ? broker.destinations.hosted : []) {
      const log = destination.logs[0]!
      for (let at = log.seek(0); at < log.end; at = log.seek(at + 1)) {
        const { message } = log.read(at, true)!
        const text = Buffer.from(message.payload()).toString()
        found.push({ node, index: partitionIndex(address), text, topic: message.topic.name })
      }
    }
  return found.sort((a, b) => Number(a.text) - Number(b.text))
}

const placed = (texts: readonly string[], count: number) =>
  texts.map((text) => ({ text, topic: `t/${text}`, index: indexOf(text, count) }))
const sizes = ({ machines }: DestinationCluster) =>
  [...machines.values()].filter(({ isUp }) => isUp).map(({ broker }) => broker.destinations.hosted.size)

test('a single broker has all partitions at its start', () => {
  const definition = { ...streamDefaults, filter: 't/#', partitions: 3, key }
  const server = new InProcessBroker({ destinations: new Map([[stream, definition]]) })
  finish(server.broker.parts.stored.restore([]))
  const client = server.client('p')
  for (const text of numbers(0, 30)) client.publish(`t/${text}`, text)
  const counts = [...server.broker.destinations.hosted.values()].map(({ destination }) => destination.messages)
  expect(counts).toEqual([0, 1, 2].map((at) => numbers(0, 30).filter((text) => indexOf(text, 3) === at).length))
})

test.for([
  [stream, 0],
  [stream, 1],
  [queue, 0],
  [queue, 2],
] as const)(
  'the partitions of %s are spread evenly, and the key selects one, with QoS %i',
  { tags: ['full'] },
  ([address, qos]) => {
    const cluster = new DestinationCluster('abc').configure(address, { partitions: 12, key })
    const subscriber = cluster.consume('b', 't/#', { clean: false, expirySeconds: 100 })
    const curious = cluster.consume('c', '$godwit-partition/#')
    expect(sizes(cluster)).toEqual([4, 4, 4])
    send(cluster, 'a', numbers(0, 40), qos)
    expect([subscriber.texts, curious.texts]).toEqual([numbers(0, 40), []])
    expect(cluster.send('a', ['forged'], undefined, partitionTopic(address))).toEqual([0x87])
    for (const node of 'abc') cluster.powerCycle(node)
    expect(stored(cluster)).toMatchObject(placed(numbers(0, 40), 12))
  },
)

test.for(['returns', 'is evicted'])('only the messages of a node that is down wait, until it %s', (end) => {
  const cluster = new DestinationCluster('abc').configure(stream, { partitions: 6, key })
  const down = cluster.hostsOf(stream)[0]!
  const other = down === 'a' ? 'b' : 'a'
  cluster.crash(down)
  cluster.run(10_000)
  expect(new Set(send(cluster, other, numbers(0, 40)))).toEqual(new Set([0]))
  const { streams } = cluster.node(other).forwarding.findQueue(down)!
  const waiting = streams.reduce((sum, { outbox }) => sum + outbox.next - outbox.head, 0)
  expect(stored(cluster)).toHaveLength(40 - waiting)
  expect(waiting).toBeLessThan(25)
  if (end === 'returns') cluster.restart(down)
  else cluster.machine(other).process.enter(() => cluster.node(other).evict(down))
  cluster.run(20_000)
  expect(stored(cluster)).toMatchObject(placed(numbers(0, 40), 6))
})

test.for([undefined, 2])(
  'partitions grow from %s under load, without a refused, lost or doubled message',
  (partitions) => {
    const cluster = new DestinationCluster('abc').configure(stream, { partitions, key })
    const clients = ['a', 'b', 'c'].map((node) => cluster.client(node, node))
    for (const client of clients) cluster.subscribe(client, 't/#')
    for (let at = 0; at < 300; at++) {
      if (at === 10) cluster.configure(stream, { partitions: 6, key }, 0)
      clients[at % 3]!.publish(`t/${at}`, String(at), 1)
      cluster.run(at < 100 ? 0.2 : 30)
    }
    cluster.configure(stream, { key })
    send(cluster, 'a', numbers(300, 320))
    expect(stored(cluster).map(({ text }) => text)).toEqual(numbers(0, 320))
    expect(stored(cluster).slice(280)).toMatchObject(placed(numbers(280, 320), 6))
  },
)

test('a new node gets unused partitions by itself, others by a rebalance, and a drain gives them back', () => {
  const cluster = new DestinationCluster('a').configure(stream, { partitions: 6, key })
  cluster.add('b', ['a'])
  cluster.run(15_000)
  send(cluster, 'b', numbers(0, 50))
  cluster.add('c', ['a'])
  cluster.run(10_000)
  expect(sizes(cluster)).toEqual([3, 3, 0])
  for (let at = 50; at < 100; at += 10) {
    for (const { process, broker } of cluster.machines.values())
      process.enter(() => broker.destinations.partitions.rebalance())
    send(cluster, 'c', numbers(at, at + 10))
  }
  expect(sizes(cluster)).toEqual([2, 2, 2])
  const result = cluster.drain('a')
  send(cluster, 'b', numbers(100, 120))
  cluster.until(() => result()?.done === true, 60_000)
  expect(stored(cluster)).toMatchObject(placed(numbers(0, 120), 6))
})

test('a deletion reaches the partitions of a node that was down', () => {
  const cluster = new DestinationCluster('abc')
  cluster.run(3000)
  const { process, broker } = cluster.machine('a')
  process.enter(() =>
    broker.destinations.declare(stream, { ...streamDefaults, filter: 't/#', partitions: 6, key }, 'api'),
  )
  cluster.run(10_000)
  send(cluster, 'b', numbers(0, 20))
  expect(stored(cluster)).toMatchObject(placed(numbers(0, 20), 6))
  cluster.crash('c')
  process.enter(() => broker.destinations.partitions.delete(stream))
  cluster.run(5000)
  cluster.restart('c')
  cluster.run(15_000)
  expect(sizes(cluster)).toEqual([0, 0, 0])
})

test('a full partition refuses only its own keys', () => {
  const cluster = new DestinationCluster('ab').configure(queue, { partitions: 2, key, maxMessages: 1 })
  const other = numbers(1, 20).find((text) => indexOf(text, 2) !== indexOf('0', 2))!
  expect(['0', '0', other, other].flatMap((text) => send(cluster, 'a', [text]))).toEqual([0, 0x97, 0, 0x97])
})

test('a message enters once if any filter with its conditions takes it', () => {
  const filter = ['t/all', { topic: 't/#', match: { colour: ['red', 'blue'], size: '*' } }]
  const definition = definitionSchemas.queue.parse({ filter })
  expect(definitionSchemas.queue.parse(settingsOf(definition))).toEqual(definition)
  const cluster = new DestinationCluster('ab').configure(queue, { filter: undefined, ...definition })
  cluster.send('a', ['1'], { colour: 'red', size: 'S' }, 't/all')
  cluster.send('b', ['2'], { colour: 'blue', size: 'L' })
  cluster.send('a', ['3'], { colour: 'green', size: 'L' })
  cluster.send('b', ['4'], { colour: 'red' })
  cluster.send('a', ['5'], undefined, queue)
  expect(cluster.consume('b', queue).texts).toEqual(['1', '2', '5'])
})

test.for([
  ['a/#/b', 'whole last level'],
  [[], 'must not be empty'],
  [[{ topic: 'a', match: { size: 5 } }], 'string values'],
  [['$tenant/north/#'], 'tenants'],
] as const)('the filter %j is refused', ([filter, text]) => {
  expect(definitionSchemas.stream.safeParse({ filter }).error?.message).toContain(text)
})

test('a message that a bridge has brought before, and now only retains, enters no partition again', () => {
  const { partitionRoutes, topics } = new DestinationCluster('a').configure(stream, { partitions: 2 }).machine('a')
    .broker.parts
  const message = new Message(topics.named('t/a'), 1, true, Buffer.from('on'))
  expect(partitionRoutes.targetsOf(message)).toHaveLength(1)
  message.origin = { ...noOrigin, isRetainOnly: true }
  expect(partitionRoutes.targetsOf(message)).toBeUndefined()
})

/** On the node of partition 0. Without settings, it deletes the stream. */
function define(cluster: DestinationCluster, settings?: Partial<StreamDefinition>): void {
  const { process, broker } = cluster.machine(cluster.hostsOf(stream)[0] ?? 'a')
  process.enter(() => {
    if (settings) broker.destinations.declare(stream, { ...streamDefaults, filter: 't/#', key, ...settings }, 'api')
    else broker.destinations.partitions.delete(stream)
  })
  cluster.run(8000)
}

test.for(['cut off', 'down'])('a stream that is created again while a node is %s has only its own messages', (how) => {
  const cluster = new DestinationCluster('abc')
  cluster.run(3000)
  define(cluster, { partitions: 3 })
  send(cluster, 'a', numbers(0, 20))
  const [away, other] = cluster.hostsOf(stream)[0] === 'b' ? (['c', 'b'] as const) : (['b', 'c'] as const)
  if (how === 'down') cluster.crash(away)
  else cluster.partition([away], ['a', other])
  cluster.run(10_000)
  define(cluster)
  define(cluster, { partitions: 3 })
  if (how === 'down') for (const node of ['a', other]) cluster.powerCycle(node)
  const reasons = send(cluster, 'a', numbers(20, 40))
  if (how === 'down') cluster.restart(away)
  else cluster.heal()
  cluster.run(20_000)
  send(cluster, 'a', numbers(40, 60))
  expect(stored(cluster)).toMatchObject(
    placed(
      numbers(20, 60).filter((_, at) => reasons[at] !== 0x97),
      3,
    ),
  )
  expect(new Set(reasons)).toEqual(new Set([0, 0x97]))
})

/** Node `away` is cut off with one of three partitions, which is not the first. */
function withCutOffPartition() {
  const cluster = new DestinationCluster('abc')
  cluster.run(3000)
  define(cluster, { partitions: 3 })
  const [away, other] = cluster.hostsOf(stream)[0] === 'b' ? (['c', 'b'] as const) : (['b', 'c'] as const)
  cluster.partition([away], ['a', other])
  cluster.run(10_000)
  return { cluster, away }
}

test.for(['returns', 'is evicted'])('a new stream gets its wills and no old messages when a node %s', (end) => {
  const { cluster, away } = withCutOffPartition()
  for (const node of ['a', away]) send(cluster, node, numbers(0, 10))
  define(cluster)
  define(cluster, { partitions: 3 })
  for (const payload of numbers(10, 20))
    cluster.client('a', payload, { will: { topic: `t/${payload}`, payload } }).drop()
  cluster.powerCycle('a')
  if (end === 'returns') cluster.heal()
  else cluster.machine('a').process.enter(() => cluster.node('a').evict(away))
  cluster.run(20_000)
  expect(stored(cluster).filter(({ node }) => end === 'returns' || node !== away)).toMatchObject(
    placed(numbers(10, 20), 3),
  )
})

test.for([3, undefined])('a new stream with %s partitions applies its filter to a cut-off node', (partitions) => {
  const { cluster, away } = withCutOffPartition()
  const texts = numbers(0, 20).filter((text) => indexOf(text, 3) === 0)
  const { process, broker } = cluster.machine(cluster.hostsOf(stream)[0]!)
  send(cluster, away, texts)
  define(cluster)
  const definition = { ...streamDefaults, filter: `t/${texts[0]}`, key, partitions }
  process.enter(() => broker.destinations.declare(stream, definition, 'api'))
  send(cluster, away, texts)
  cluster.heal()
  cluster.run(20_000)
  expect(stored(cluster)).toMatchObject([{ text: texts[0] }])
})

test.for([
  [stream, 3],
  [stream, 1],
  [stream, undefined],
  [queue, 3],
] as const)(
  '%s, created again with %s partitions, gets what a cut-off node has accepted',
  { tags: ['slow'] },
  ([address, partitions]) => {
    const cluster = new DestinationCluster('abc')
    const declare = (node: string, settings: object): void => {
      const { process, broker } = cluster.machine(node)
      const defaults = address === queue ? queueDefaults : streamDefaults
      process.enter(() => broker.destinations.declare(address, { ...defaults, key, ...settings }, 'api'))
      cluster.run(8000)
    }
    cluster.run(3000)
    declare('a', { filter: '+/+', partitions: 3 })
    const host = cluster.hostsOf(address)[0]!
    const [away, other] = ['a', 'b', 'c'].filter((node) => node !== host) as [string, string]
    cluster.partition([away], [host, other])
    cluster.run(10_000)
    send(cluster, away, numbers(0, 10))
    cluster.machine(host).process.enter(() => cluster.machine(host).broker.destinations.partitions.delete(address))
    cluster.run(3000)
    declare(host, { filter: 't/#', partitions })
    expect(new Set(send(cluster, away, numbers(10, 30), 2))).toEqual(new Set([0]))
    for (const text of numbers(0, 10)) cluster.send(away, [text], undefined, `other/${text}`)
    cluster.heal()
    cluster.run(20_000)
    cluster.powerCycle(away)
    expect(stored(cluster)).toMatchObject(numbers(10, 30).map((text) => ({ text, topic: `t/${text}` })))
    if (partitions === 3) expect(stored(cluster)).toMatchObject(placed(numbers(10, 30), 3))
  },
)

test('what a cut-off node has accepted is deleted if the stream is not created again', () => {
  const { cluster, away } = withCutOffPartition()
  define(cluster)
  send(cluster, away, numbers(0, 10))
  cluster.heal()
  cluster.run(20_000)
  expect([sizes(cluster), cluster.machine(away).broker.parts.absentDestinations.pending]).toEqual([[0, 0, 0], 0])
})

test.for([undefined, 2])('with %s partitions, a new filter is refused while the node is down', (partitions) => {
  const cluster = new DestinationCluster('ab').configure(stream, { partitions, node: 'a' })
  cluster.crash('a')
  cluster.run(10_000)
  const bindings = [{ filter: 't/#' }, { filter: 'u/#' }]
  cluster.configure(stream, { partitions: partitions ?? 1, node: 'a', filter: undefined, bindings })
  expect(['t/1', 'u/1', 'v/1'].flatMap((topic) => cluster.send('b', ['1'], undefined, topic))).toEqual([0, 0x97, 0x10])
  cluster.restart('a')
  cluster.run(10_000)
  cluster.send('b', ['2'], undefined, 'u/2')
  expect(stored(cluster).map(({ topic }) => topic)).toEqual(['t/1', 'u/2'])
})

test('the bytes of a binary record key select the partition', () => {
  const cluster = new DestinationCluster('a').configure(stream, { partitions: 7 })
  const keys = [1, 2, 3, 4].map((byte) => Buffer.of(0xff, byte))
  for (const [at, bytes] of keys.entries())
    cluster.send('a', [String(at)], { 'kafka-ts': '1', 'kafka-key-base64': bytes.toString('base64') }, stream)
  expect(stored(cluster).map(({ index }) => index)).toEqual(keys.map((bytes) => partitionOfKey(bytes, 7)))
})
