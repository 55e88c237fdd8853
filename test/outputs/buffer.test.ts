import { describe, expect, test } from 'vitest'
import { defaultDeadLetterPolicy } from '../../src/destinations/dead-letters.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { Message } from '../../src/base/message/message.ts'
import { noOrigin } from '../../src/base/message/origin.ts'
import type { BufferDefinition } from '../../src/outputs/definition.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'
import { acknowledged } from '../store/golden/make-state.ts'

const address = '$output/out'
const numbers = (count: number, length = 0) => Array.from({ length: count }, (_, at) => `${at}`.padEnd(length))

/** Nodes with the output `out`. @param having the nodes that have it in their configuration */
function setUp(
  nodes: string,
  changes: Partial<BufferDefinition> = {},
  options: TestClusterOptions = {},
  having = nodes,
) {
  const definition = bufferDefinition('out', changes)
  const outputs = new SimulatedOutputs([definition])
  outputs.definitionsOf = (node) => (having.includes(node) ? [definition] : [])
  const cluster = new TestCluster(nodes.split(''), { joinsAll: true, withBroker: outputs.attach, ...options })
  const runners = () =>
    [...cluster.machines.values()].filter((one) => outputs.reader(one, 'out')).map(({ name }) => name)
  cluster.until(() => runners().length > 0)
  cluster.run(100)
  const hosted = (node: string) => cluster.machine(node).broker.destinations.hosted.get(address)
  return {
    cluster,
    outputs,
    definition,
    runners,
    hosted,
    table: outputs.table('out'),
    storedBytes: () => hosted('a')!.buffer!.log.bytes,
    figures: (node = 'a') => outputs.buffers(cluster.machine(node)).stored('out')!.figures(),
    send: (node: string, texts: string[]) => cluster.publish(cluster.client(node, 'sensor'), 't/a', texts),
    configure: (node: string, definitions: BufferDefinition[]) =>
      cluster.machine(node).process.enter(() => outputs.configure(cluster.machine(node), definitions)),
    /** Packs messages into segments early. */
    pack: (node: string) => Object.assign(hosted(node)!.destination.tailLimit, { offsets: 3 }),
    drain: (node: string) => {
      let isDone: boolean | undefined
      cluster.machine(node).process.enter(() => cluster.node(node).drain(1000, ({ done }) => (isDone = done)))
      cluster.until(() => isDone !== undefined, 60_000)
      return isDone
    },
  }
}

describe('a buffer', () => {
  test.each(['disk', 'memory'] as const)('takes a message of each QoS once, from several filters: %s', (stores) => {
    const { cluster, table } = setUp('a', { filters: ['t/#', '+/a', 'u/b'] }, { stores })
    const client = cluster.client('a', 'sensor')
    for (const qos of [0, 1, 2] as const)
      for (const topic of ['t/a', 'u/b', 'u/c']) client.publish(topic, `${qos}`, qos)
    cluster.run(500)
    expect(table.rows.map(({ topic, text }) => topic + text).join()).toBe('t/a0,u/b0,t/a1,u/b1,t/a2,u/b2')
    expect(table.rows.map(({ client: id }) => id)).toEqual(Array(6).fill('sensor'))
    cluster.audit()
  })

  test('gives only durable messages, so a power failure never changes the message of an offset', () => {
    const { cluster, table } = setUp(
      'a',
      {},
      { networkConditions: { latencyMs: [0, 0], syncMs: [5, 40], spikeProbability: 0 } },
    )
    table.storesPosition = false
    for (let round = 0; round < 8; round++) {
      const client = cluster.client('a', 'sensor')
      cluster.run(300)
      for (let n = 0; n < 30; n++) {
        client.publish('t/a', `${round} ${n}`, 0)
        cluster.run(3)
      }
      cluster.crash('a', 'power')
      cluster.restart('a')
    }
    const texts = new Map(table.rows.map(({ offset, text }) => [offset, text]))
    expect(texts.size).toBeGreaterThan(40)
    expect(table.rows.filter(({ offset, text }) => texts.get(offset) !== text)).toEqual([])
  })

  test('stores messages of the class memory', () => {
    const keeping = { durability: 'memory', overflow: 'reject' } as const
    const { cluster, table, send } = setUp('ab', { node: 'a' }, { keeping })
    table.isUp = false
    for (const node of 'ab') send(node, [node])
    cluster.run(100)
    cluster.crash('a', 'power')
    cluster.restart('a')
    table.isUp = true
    cluster.run(5000)
    expect(table.texts).toEqual(['a', 'b'])
  })

  test('cannot be read or addressed by clients', () => {
    const { cluster, table, send } = setUp('a')
    const client = cluster.client('a', 'curious')
    for (const filter of [address, '$stream/out', '$queue/out']) cluster.subscribe(client, filter)
    client.publish(address, 'direct')
    send('a', ['routed'])
    cluster.run(300)
    expect([table.texts, client.texts]).toEqual([['routed'], ['direct']])
  })

  test('leaves out what its own output has published', () => {
    const { cluster, table } = setUp('a')
    const { broker, process } = cluster.machine('a')
    for (const output of ['out', 'outer']) {
      const message = new Message(broker.parts.topics.named('t/a'), 1, false, Buffer.from(output))
      message.origin = { ...noOrigin, output }
      process.enter(() => broker.publishing.submit('library', message))
    }
    cluster.publish(cluster.client('a', 'out', { username: 'out' }), 't/a', ['client'])
    cluster.run(300)
    expect(table.texts).toEqual(['outer', 'client'])
  })

  test('of a tenant has only its messages, with the client ids that it knows', () => {
    const { cluster, table } = setUp('a', { tenant: 'north', filters: ['$tenant/north/#'] }, { logIns: true })
    for (const username of ['ann@north', 'bob@south', 'eve'])
      cluster.publish(cluster.client('a', 'sensor', { username }), 't/a', [username])
    cluster.run(300)
    expect(table.rows).toMatchObject([{ text: 'ann@north', client: 'sensor', user: 'ann@north' }])
  })

  test('makes one dead letter of a rejected message, also over a crash', () => {
    const { cluster, table, send } = setUp('a')
    send('a', ['1', 'bad', '2'])
    cluster.crash('a', 'power')
    cluster.restart('a')
    cluster.run(2000)
    const { deadLetters } = cluster.machine('a').broker.parts
    expect(table.texts).toEqual(['1', '2'])
    expect(Array.from(deadLetters.numbers(), (seq) => deadLetters.letter(seq))).toMatchObject([
      { client: address, topic: 't/a', detail: 'a bad text' },
    ])
  })
})

describe('the limits of a buffer', () => {
  test('reject: all nodes refuse messages for each filter until the destination is back', () => {
    const { cluster, table, figures, storedBytes } = setUp('ab', {
      node: 'a',
      maxBytes: 10_000,
      filters: ['t/#', 'u/#'],
    })
    table.isUp = false
    const client = cluster.client('b', 'sensor')
    const send = (topic: string, text: string) => {
      cluster.run(200)
      return acknowledged(cluster, client, topic, text)
    }
    const accepted = numbers(14, 1000).filter((text) => send('t/a', text) === 0)
    expect([accepted.length, send('u/a', 'x'), send('v/a', 'x')]).toEqual([10, 0x97, 0x10])
    expect(figures()).toMatchObject({ isFull: true, lagMessages: 10, lagBytes: 10_030, dropped: 0 })
    table.isUp = true
    cluster.until(() => !figures().isFull, 90_000)
    expect(numbers(20, 1000).filter((text) => send('t/a', text) !== 0)).toEqual([])
    cluster.run(300)
    expect(table.texts).toEqual([...numbers(10), ...numbers(20)])
    expect([figures().lagMessages, storedBytes()]).toEqual([0, 9027])
  })

  test.for([
    ['will', 'a', false],
    ['will', 'b', false],
    ['will', 'a', true],
    ['presence', 'a', false],
  ] as const)('reject: a message of the kind %s from node %s becomes a dead letter (retain: %s)', (row) => {
    const [ingress, from, retain] = row
    const { cluster, table, figures, send } = setUp('ab', { node: 'a', maxBytes: 1000 })
    const { deadLetters } = cluster.machine('a').broker.parts
    deadLetters.policy = defaultDeadLetterPolicy
    table.isUp = false
    send('a', numbers(1, 1000))
    cluster.run(2000)
    const { process, broker } = cluster.machine(from)
    const message = new Message(broker.parts.topics.named('t/gone'), 1, retain, Buffer.from('gone'))
    process.enter(() => broker.publishing.submit(ingress, message))
    cluster.run(2000)
    // A message from another node exceeds the limit instead.
    const letters = from === 'a' ? [{ reason: 'queue-full', client: address, topic: 't/gone' }] : []
    expect([...deadLetters.numbers()].map((id) => deadLetters.letter(id))).toMatchObject(letters)
    expect(figures()).toMatchObject({ lagMessages: 2 - letters.length, dropped: retain ? 1 : 0 })
    cluster.audit()
  })

  test('drop-oldest: the oldest messages are removed and counted', () => {
    const { cluster, table, figures, send, pack } = setUp('a', { maxBytes: 10_000, overflow: 'drop-oldest' })
    pack('a')
    table.isUp = false
    send('a', numbers(30, 1000))
    cluster.run(100)
    expect(figures()).toMatchObject({ isFull: false, lagMessages: 9, dropped: 21 })
    table.isUp = true
    cluster.until(() => figures().lagMessages === 0, 90_000)
    expect([table.texts, figures().dropped, cluster.machine('a').broker.ledger.lostTotal]).toEqual([
      numbers(30).slice(21),
      21,
      21,
    ])
    cluster.audit()
  })

  test('drop-oldest: a dead letter is not counted as dropped too', () => {
    const { cluster, outputs, figures, send, table } = setUp('a', { maxBytes: 2500, overflow: 'drop-oldest' })
    const { process, broker } = cluster.machine('a')
    table.isUp = false
    send('a', numbers(2, 1000))
    const buffer = outputs.buffers(cluster.machine('a')).stored('out')!
    process.enter(() => buffer.reject([{ offset: 1, why: 'no' }], { ...buffer.progress, rejected: [1] }))
    send('a', numbers(2, 1000))
    cluster.run(100)
    expect([figures().dropped, broker.ledger.lostTotal, broker.ledger.undelivered]).toEqual([1, 1, 2])
  })

  test('keep: confirmed messages stay for a rewind, and others for ever', () => {
    const { cluster, outputs, table, figures, storedBytes, send, pack } = setUp('a', { keepSeconds: 10 })
    pack('a')
    send('a', numbers(10))
    cluster.run(5000)
    const machine = cluster.machine('a')
    machine.process.enter(() => outputs.reader(machine, 'out')!.rewind('earliest'))
    cluster.run(1000)
    expect(table.texts).toEqual([...numbers(10), ...numbers(10)])
    table.isUp = false
    send('a', ['unsent'])
    cluster.run(20_000)
    expect([figures().lagMessages, storedBytes()]).toEqual([1, 9])
    expect(figures().lagMs).toBeGreaterThanOrEqual(20_000)
  })

  test('confirmed messages give way when the space for all streams is short', () => {
    const { cluster, table } = setUp('a', {}, { stores: 'memory', limits: { queueBytesTotal: 100_000 } })
    const client = cluster.client('a', 'sensor')
    for (const text of numbers(200, 1000)) {
      expect(acknowledged(cluster, client, 't/a', text)).toBe(0)
      cluster.run(30)
    }
    expect(table.texts).toEqual(numbers(200))
  })
})

describe('the publisher of a message', () => {
  test.each([
    ['on the same node', 'a', 'nothing'],
    ['on another node', 'b', 'nothing'],
    ['on another node, while the buffer is down', 'b', 'down'],
    ['after a move', 'b', 'move'],
    ['after the eviction of the node', 'b', 'evict'],
  ])('is known %s', { tags: ['slow'] }, (_, from, event) => {
    const { cluster, table, runners, pack, drain, configure, definition } = setUp('abc', { node: 'a' })
    for (const node of 'abc') configure(node, [{ ...definition, node: undefined }])
    pack('a')
    table.isUp = false
    const will = { topic: 't/will', payload: 'will' }
    const client = cluster.client(from, 'sensor', { username: 'änn', will })
    const watcher = cluster.persistentSubscriber('c', 'watcher', 't/#')
    const packets: unknown[] = []
    watcher.onPacket = (packet) => packet.cmd === 'publish' && packets.push(packet)
    if (event === 'down' || event === 'evict') {
      cluster.crash('a')
      cluster.until(() => cluster.node('b').membership.state('a') === 'dead', 60_000)
    }
    acknowledged(cluster, client, 't/a', 'retained', 1, { retain: true })
    acknowledged(cluster, client, 't/a', '', 1, { retain: true })
    acknowledged(cluster, client, 't/a', 'plain', 2, { userProperties: { client: 'other' } })
    acknowledged(cluster, client, '$delayed/1/t/a', 'delayed')
    client.publish('$tx/1/t/a', 'half')
    client.publish('$tx/1/$commit', '1')
    cluster.run(4000)
    client.drop()
    cluster.run(500)
    if (event === 'move') expect(drain('a')).toBe(true)
    if (event === 'evict') cluster.node('b').evict('a')
    if (event === 'down') {
      cluster.crash('b', 'power')
      for (const node of 'ab') cluster.restart(node)
    }
    table.isUp = true
    cluster.until(() => table.rows.length === 6, 120_000)
    expect(table.rows.map(({ text, retain }) => `${text} ${retain}`).sort()).toEqual([
      ' true',
      'delayed false',
      'half false',
      'plain false',
      'retained true',
      'will false',
    ])
    expect(new Set(table.rows.map(({ client: id, user }) => `${id} ${user}`))).toEqual(new Set(['sensor änn']))
    expect(runners()).toHaveLength(1)
    expect(packets.length).toBeGreaterThan(4)
    expect(JSON.stringify(packets)).not.toMatch(/sensor|änn/)
  })

  test('is not offered by a named stream, whose retention is counted', () => {
    const destinations = new Map([['$stream/s', { ...streamDefaults, filter: 't/#', maxMessages: 3, node: 'a' }]])
    const { cluster, table, send, figures, drain, runners } = setUp(
      'abc',
      { stream: 's', filters: [] },
      { destinations },
      'ac',
    )
    table.isUp = false
    send('b', numbers(5))
    expect(drain('a')).toBe(true)
    table.isUp = true
    cluster.until(() => table.rows.length === 3, 90_000)
    expect(table.rows).toMatchObject(['2', '3', '4'].map((text) => ({ text, client: '', user: '', retain: false })))
    expect([runners(), figures('c').dropped]).toEqual([['c'], 2])
  })
})

describe('in a cluster, an output', () => {
  test('moves with a drain, and repeats nothing even if its destination stores no position', { tags: ['slow'] }, () => {
    const { cluster, table, runners } = setUp('abc')
    table.storesPosition = false
    const [host] = runners() as [string]
    const client = cluster.client(host === 'a' ? 'b' : 'a', 'sensor')
    cluster.machine(host).process.enter(() => cluster.node(host).drain(1000, () => {}))
    for (const text of numbers(600)) {
      client.publish('t/a', text)
      cluster.run(3)
      expect(runners().length).toBeLessThan(2)
    }
    cluster.run(3000)
    expect(table.texts).toEqual(numbers(600))
    expect(new Set(table.rows.map(({ node }) => node)).size).toBe(2)
  })

  test('is not moved to a node that does not have it', () => {
    const { cluster, drain, runners, configure, definition } = setUp('ab', {}, {}, 'a')
    expect([drain('a'), runners()]).toEqual([false, ['a']])
    configure('b', [definition])
    cluster.run(500)
    expect(drain('a')).toBe(true)
    cluster.run(500)
    expect(runners()).toEqual(['b'])
  })

  test('continues elsewhere when only its node no longer has it, and keeps its messages when no node has it', () => {
    const { cluster, outputs, table, runners, configure, send, definition, hosted } = setUp('ab')
    const [first] = runners() as [string]
    const second = first === 'a' ? 'b' : 'a'
    table.isUp = false
    configure(first, [])
    send(first, ['1'])
    cluster.until(() => runners()[0] === second)
    configure(second, [])
    cluster.run(1000)
    send(first, ['not taken'])
    const removed = outputs.buffers(cluster.machine(second)).removed()
    expect(removed.map((buffer) => [buffer.name, buffer.figures().lagMessages])).toEqual([['out', 1]])
    table.isUp = true
    configure(first, [definition])
    cluster.until(() => runners()[0] === first)
    send(second, ['2'])
    cluster.run(500)
    expect(table.texts).toEqual(['1', '2'])
    configure(first, [])
    cluster.run(1000)
    expect([hosted('a'), hosted('b')]).toEqual([undefined, undefined])
  })

  test('sends a retired part first, and runs on one node at a time', () => {
    const { cluster, table, runners, configure, send, definition, hosted } = setUp('ab', { node: 'a' })
    table.isUp = false
    cluster.partition(['a'], ['b'])
    cluster.until(() => cluster.node('b').membership.state('a') === 'dead', 60_000)
    cluster.node('b').evict('a')
    configure('b', [{ ...definition, node: undefined }])
    cluster.until(() => hosted('b') !== undefined)
    for (const node of 'ab') send(node, [`from ${node}`])
    cluster.crash('a')
    cluster.restart('a')
    cluster.heal()
    cluster.until(() => hosted('b')!.life.is('retired'), 120_000)
    cluster.run(1000)
    expect(runners()).toEqual(['b'])
    table.isUp = true
    cluster.until(() => table.rows.length === 2, 120_000)
    cluster.run(1000)
    expect([table.texts, runners(), hosted('b')]).toEqual([['from b', 'from a'], ['a'], undefined])
  })

  test('gets the $SYS topics of its own node only', () => {
    const filters = ['$SYS/broker/version']
    const { cluster, table, runners } = setUp('ab', { filters }, { limits: { sysSeconds: 1 } })
    cluster.run(3000)
    expect(table.rows).toMatchObject([
      { text: expect.stringContaining('godwit version') as unknown, node: runners()[0], client: '' },
    ])
  })
})
