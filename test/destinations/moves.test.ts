import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test, vi } from 'vitest'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import { adminServices } from '../../src/admin/services.ts'
import { DestinationAdmin } from '../../src/admin/destinations/destination-admin.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { DestinationCluster, earliest, persistent, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'

const group = `$share/g/${stream}`

function drained(cluster: DestinationCluster, node: string) {
  const result = cluster.drain(node)
  cluster.until(() => result() !== undefined, 60_000)
  return result()!
}

/** The user properties of the messages that the client gets from now on. */
function propertiesOf(client: TestClient) {
  const all: Record<string, unknown>[] = []
  client.onPacket = (packet) => {
    if (packet.cmd === 'publish') all.push({ ...packet.properties?.userProperties })
  }
  return all
}

function readAll(cluster: DestinationCluster, node: string, filter: string) {
  const client = cluster.client(node, 'inspector')
  const properties = propertiesOf(client)
  client.subscribe(filter, 1, earliest.with)
  cluster.run(1000)
  client.disconnect()
  return properties.map((own, at) => ({ text: client.texts[at], ...own }))
}

describe('a drain', () => {
  test.each(['disk', 'memory'] as const)('keeps offsets, times and positions of a stream in %s', (stores) => {
    const cluster = new DestinationCluster('abc', { stores }).configure(stream, { node: 'a' }).withSmallTail(stream)
    const offline = [stream, group].map((filter) => cluster.consume('b', filter, { id: filter, ...persistent }))
    const online = cluster.consume('c', stream)
    cluster.send('b', numbers(0, 5))
    for (const client of offline) client.disconnect()
    cluster.send('c', numbers(5, 12))
    cluster.destination(stream).logs[0]!.removeBefore(2)
    const before = readAll(cluster, 'b', stream)
    expect(before).toHaveLength(10)

    expect(drained(cluster, 'a').done).toBe(true)
    expect(cluster.hostsOf(stream)).not.toContain('a')
    cluster.send('b', ['12'])
    expect(readAll(cluster, 'b', stream)).toMatchObject([...before, { text: '12', 'stream-offset': '12' }])
    expect(online.texts).toEqual(numbers(0, 13))
    const returned = offline.map(({ id }) => cluster.client('b', id, persistent))
    cluster.run(1000)
    expect(returned.map(({ texts }) => texts)).toEqual([numbers(5, 13), numbers(5, 13)])
    cluster.audit()
  })

  test('keeps the priorities and delivery counts of a queue', () => {
    const cluster = new DestinationCluster('ab').configure(queue, { node: 'a', priorities: true })
    const worker = cluster.consume('b', queue, { acks: false })
    worker.onPacket = (packet) => {
      if (packet.cmd !== 'publish') return
      worker.answer(packet, 0x80)
      worker.disconnect()
    }
    cluster.send('b', ['failed'], { priority: '9' })
    for (const priority of ['1', '5']) cluster.send('b', [priority], { priority })
    expect(drained(cluster, 'a').done).toBe(true)
    cluster.powerCycle('b')
    expect(readAll(cluster, 'b', queue)).toMatchObject([
      { text: 'failed', 'delivery-count': '2' },
      { text: '5' },
      { text: '1' },
    ])
  })

  test('keeps the next offset of an empty stream over a restart', () => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    cluster.send('b', numbers(0, 3))
    cluster.destination(stream).logs[0]!.removeBefore(3)
    drained(cluster, 'a')
    cluster.powerCycle('b')
    cluster.send('b', ['next'])
    cluster.powerCycle('b')
    expect(readAll(cluster, 'b', stream)).toMatchObject([{ text: 'next', 'stream-offset': '3' }])
  })

  test.each([
    [1000, ['job']],
    [Infinity, ['job', 'job']],
  ])('lets a worker that needs %d ms get %j', (workMs, texts) => {
    const cluster = new DestinationCluster('ab').configure(queue, { node: 'a' })
    const worker = cluster.consume('b', queue, { acks: false })
    const jobs: IPublishPacket[] = []
    worker.onPacket = (packet) => void (packet.cmd === 'publish' && jobs.push(packet))
    cluster.send('b', ['job'])
    if (workMs < Infinity) cluster.time.after(workMs, () => worker.answer(jobs[0]!))
    expect(drained(cluster, 'a').done).toBe(true)
    cluster.run(1000)
    expect(worker.texts).toEqual(texts)
    expect(jobs.at(-1)!.properties?.userProperties).toBeUndefined()
  })

  test('sends a backlog in small batches, while messages of each QoS enter once', () => {
    let largest = 0
    const crosses = (_from: string, _to: string, { length }: Uint8Array) => void (largest = Math.max(largest, length))
    const cluster = new DestinationCluster('abc', { crosses }).configure(stream, { node: 'a' })
    const backlog = numbers(0, 300).map((text) => text.padEnd(10_000))
    cluster.send('a', backlog)
    const publishers = ['b', 'c'].map((node) => cluster.client(node, node))
    const result = cluster.drain('a')
    let rounds = 0
    for (; result() === undefined; rounds++) {
      for (const client of publishers)
        for (const qos of [0, 1, 2] as const) client.publish('t/a', `${client.id} ${qos} ${rounds}`, qos)
      cluster.run(3)
    }
    expect(largest).toBeLessThan(1_200_000)
    const { texts } = cluster.consume('b', stream, earliest)
    expect(texts.slice(0, 300)).toEqual(backlog)
    for (const prefix of ['b 0', 'b 1', 'b 2', 'c 0', 'c 1', 'c 2'])
      expect(texts.filter((text) => text.startsWith(prefix))).toEqual(numbers(0, rounds).map((n) => `${prefix} ${n}`))
  })

  test.each<[string, (cluster: DestinationCluster) => void]>([
    ['a move needs all nodes', (cluster) => cluster.crash('c')],
    [
      'no other node can take over',
      (cluster) => (cluster.machine('a').broker.destinations.moves.reaches = () => false),
    ],
    ['the disk is full', (cluster) => ['b', 'c'].forEach((node) => (cluster.machine(node).disk.capacity = 0))],
  ])('fails with "%s", and the queue stays in service', (why, prepare) => {
    const cluster = new DestinationCluster('abc', { keeps: { reserveBytes: 32_768 } }).configure(queue, { node: 'a' })
    cluster.send('b', ['kept'])
    const consumer = cluster.client('b', 'consumer')
    prepare(cluster)
    cluster.run(12_000)
    const { done, unmoved } = drained(cluster, 'a')
    expect([done, unmoved?.join()]).toEqual([false, expect.stringContaining(why)])
    consumer.subscribe(queue)
    cluster.run(1000)
    expect([cluster.hostsOf(queue), consumer.texts]).toEqual([['a'], ['kept']])
  })

  test('that is blocked fails and logs why, while a consumer works on the queue', async () => {
    const cluster = new DestinationCluster('abc').configure(queue, { node: 'a' })
    cluster.send('b', numbers(0, 60))
    const { destination } = cluster.machine('a').broker.destinations.hosted.get(queue)!
    cluster.crash('c')
    cluster.run(12_000)
    const slow = cluster.client('b', 'slow', { acks: false })
    slow.onPacket = (packet) => {
      if (packet.cmd === 'publish') cluster.time.after(1000, () => slow.answer(packet))
    }
    slow.subscribe(queue)
    const warn = vi.fn()
    const { cluster: node, broker, process } = cluster.machine('a')
    const log = { debug() {}, info() {}, warn, error() {} }
    const control = clusterControl({ cluster: node, clusterId: 'id', sessions: broker.parts.sessions, log, left() {} })
    let report: unknown
    process.enter(() => void (report = control.drain(100)))
    cluster.run(14_000)
    const unmoved = [expect.stringContaining('a move needs all nodes')]
    expect([warn.mock.calls, control.status().unmoved]).toEqual([[], unmoved])
    cluster.run(2000)
    expect(destination.messages).toBeLessThan(50)
    expect(warn.mock.calls).toMatchObject([[{ unmoved }, expect.stringContaining('the drain failed')]])
    expect(await report).toMatchObject({ unmoved })
  })

  test('is not followed by attempts to move the queue back', () => {
    const cluster = new DestinationCluster('ab').configure(queue, { node: 'a' })
    expect(drained(cluster, 'a').done).toBe(true)
    cluster.run(7000)
    expect(cluster.machine('b').log.filter(({ message }) => message.includes('was not moved'))).toEqual([])
  })

  test('is undone when the named node returns, which creates no empty copy', () => {
    const cluster = new DestinationCluster('ab').configure(queue, { node: 'a' })
    cluster.send('b', ['before'])
    drained(cluster, 'a')
    cluster.crash('a')
    cluster.send('b', ['after'])
    cluster.restart('a')
    const { hosted } = cluster.machine('a').broker.destinations
    cluster.until(() => hosted.has(queue))
    expect(hosted.get(queue)!.destination.messages).toBe(2)
    expect(cluster.consume('b', queue).texts).toEqual(['before', 'after'])
    expect(cluster.hostsOf(queue)).toEqual(['a'])
  })
})

test.each([
  ['commit', 'b', 'a'],
  ['complete', 'a', 'b'],
])('a move that is at "%s" when node %s is lost for good ends on %s', (step, lost, left) => {
  const crosses = (_from: string, _to: string, bytes: Uint8Array) => {
    if (Buffer.from(bytes).includes(`"type":"${step}"`)) isReached = true
  }
  let isReached = false
  const cluster = new DestinationCluster('ab', { crosses }).configure(queue, { node: 'a' })
  cluster.send('a', ['before'])
  cluster.configure(queue, { node: 'b' }, 0).until(() => isReached)
  cluster.crash(lost)
  cluster.run(20_000)
  cluster.send(left, ['during'])
  cluster.machine(left).process.enter(() => cluster.node(left).evict(lost))
  cluster.run(3000)
  expect(cluster.consume(left, queue).texts).toEqual(['before', 'during'])
})

test('a queue that moves has the state "moved", and a change is refused with 409', async () => {
  const cluster = new DestinationCluster('ab').configure(queue, { node: 'a' })
  cluster.send('a', ['kept'])
  const { broker } = cluster.machine('a')
  const admin = new DestinationAdmin('queue', adminServices(broker), 'a')
  cluster.configure(queue, { node: 'b' }, 0).until(() => broker.destinations.isMoving(queue))
  expect(admin.show('q').state).toBe('moved')
  await expect(admin.change('q', () => broker.destinations.delete(queue))).rejects.toMatchObject({
    status: 409,
    code: 'moving',
  })
  cluster.run(3000)
  expect(cluster.consume('b', queue).texts).toEqual(['kept'])
})

test.each([queue, stream])('%s has no duplicates if a sender with a slow disk crashes after its move', (address) => {
  let slowNode: string | undefined
  const crosses = (_from: string, _to: string, bytes: Uint8Array) => {
    if (Buffer.from(bytes).includes('"type":"cut"')) slowNode = 'a'
  }
  const cluster = new DestinationCluster('abc', { crosses }).configure(address, { node: 'c' })
  vi.spyOn(cluster, 'syncMs').mockImplementation((node) => (node === slowNode ? 300 : 1))
  const sender = cluster.client('a', 'sender')
  const { hosted } = cluster.machine('c').broker.destinations
  cluster.configure(address, { node: 'b' }, 0)
  for (let sent = 0; slowNode === undefined && sent < 5000; sent++) {
    sender.publish('t/a', String(sent), 2)
    cluster.run(1)
  }
  cluster.until(() => !hosted.has(address))
  const accepted = sender.acked.length
  cluster.crash('a', 'power')
  slowNode = undefined
  cluster.powerCycle('c')
  cluster.restart('a')
  cluster.run(10_000)
  const texts = readAll(cluster, 'b', address).map(({ text }) => text)
  expect(accepted).toBeGreaterThan(0)
  expect(texts).toEqual(numbers(0, Math.max(texts.length, accepted)))
})

describe('a stream that is created again', () => {
  const recreate = (cluster: DestinationCluster) => {
    const { process, broker } = cluster.machine('a')
    process.enter(() => broker.destinations.delete(stream))
    cluster.run(500)
    cluster.send('a', ['new 0', 'new 1', 'new 2'])
  }
  const expectTold = (cluster: DestinationCluster, reader: TestClient, properties: Record<string, unknown>[]) => {
    const { broker, log } = cluster.machine('a')
    expect(reader.texts.filter((text) => text.startsWith('new'))).toEqual(['new 0', 'new 1', 'new 2'])
    expect(properties.map((own) => own['stream-restarted'])).toEqual(['1', undefined, undefined])
    expect(broker.parts.events.read({ type: 'warning', limit: 9 }).events).toMatchObject([
      { client: 'reader', topic: stream },
    ])
    expect(log.filter(({ message }) => message.includes('recreated'))).toHaveLength(1)
  }

  test.each([stream, group])('tells %s, which was cut off meanwhile', (filter) => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    const reader = cluster.consume('b', filter, { id: 'reader' })
    cluster.send('a', ['old 0', 'old 1'])
    const properties = propertiesOf(reader)
    cluster.partition(['a'], ['b'])
    cluster.breakLinks('a', 'b')
    recreate(cluster)
    cluster.heal()
    cluster.run(15_000)
    expectTold(cluster, reader, properties)
  })

  test.each([
    [stream, persistent],
    [group, {}],
  ])('tells %s, which was offline', (filter, session) => {
    const cluster = new DestinationCluster('a').configure(stream, { node: 'a' })
    cluster.consume('a', filter, { id: 'reader', ...session }).disconnect()
    recreate(cluster)
    cluster.powerCycle('a')
    const reader = cluster.dial('a', 'reader', session)
    const properties = propertiesOf(reader)
    cluster.run(500)
    if (filter === group) cluster.subscribe(reader, filter, 1)
    cluster.run(500)
    expectTold(cluster, reader, properties)
  })
})

describe.each([stream, group])('%s, which was offline while the node of the stream was lost,', (filter) => {
  const lose = () => {
    const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
    cluster.consume('b', filter, { id: 'reader', ...(filter === stream && persistent) }).disconnect()
    cluster.send('a', ['old'])
    cluster.powerCycle('b')
    cluster.crash('a')
    cluster.run(20_000)
    return cluster
  }
  /** The texts and notices that a client gets. */
  const read = (cluster: DestinationCluster, node: string, id: string, subscription: string) => {
    const client = cluster.dial(node, id, filter === stream ? persistent : {})
    const properties = propertiesOf(client)
    cluster.run(500)
    cluster.subscribe(client, subscription, 1)
    cluster.run(1000)
    client.disconnect()
    return client.texts.map((text, at) => [text, properties[at]!['stream-restarted']])
  }

  test.each([
    ['an eviction', 'b'],
    ['a wipe', 'a'],
  ])('is told once after %s, and a new one begins at the end', (_, node) => {
    const cluster = lose()
    if (node === 'a') {
      cluster.machine('a').replaceDisk()
      cluster.restart('a')
    } else cluster.machine('b').process.enter(() => cluster.node('b').evict('a'))
    cluster.configure(stream, { node }).send('b', ['0', '1'])
    expect(read(cluster, node, 'other', filter.replace('/g/', '/other/'))).toEqual([])
    expect(read(cluster, node, 'reader', filter)).toEqual([
      ['0', '1'],
      ['1', undefined],
    ])
    cluster.send('b', ['2'])
    expect(read(cluster, node, 'reader', filter)).toEqual([['2', undefined]])
  })

  test('is told on its next connection if the new stream was empty', () => {
    const cluster = lose()
    cluster.machine('b').process.enter(() => cluster.node('b').evict('a'))
    cluster.configure(stream, { node: 'b' })
    expect(read(cluster, 'b', 'reader', filter)).toEqual([])
    cluster.send('b', ['0'])
    expect(read(cluster, 'b', 'reader', filter)).toEqual([['0', '1']])
  })
})

test.each([
  ['b', 3_600_000],
  ['a', -3_600_000],
])('a subscription to an unreachable stream skips nothing if the clock of %s is set by %d ms', (node, ms) => {
  const cluster = new DestinationCluster('ab').configure(stream, { node: 'a' })
  cluster.send('a', ['before'])
  cluster.partition(['a'], ['b'])
  cluster.breakLinks('a', 'b')
  cluster.machine(node).stepClock(ms)
  cluster.run(20_000)
  const reader = cluster.consume('b', stream)
  cluster.send('a', ['after'])
  cluster.run(5000)
  cluster.heal()
  cluster.run(15_000)
  expect(reader.texts).toEqual(['after'])
})
