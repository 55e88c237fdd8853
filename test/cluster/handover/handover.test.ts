import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Handover } from '../../../src/cluster/handover/handover.ts'
import { crashMoments } from '../support/crash-moments.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'
import { remedies } from '../../../src/base/message/remedies.ts'
import { bySize } from '../../support/size.ts'

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
const persistent = { clean: false, expirySeconds: 10_000 }
const stores: readonly TestClusterOptions[] = [{ stores: 'disk' }, { stores: 'memory' }]

describe.each(stores)('a session moves with its client, %o', (options) => {
  test('subscriptions and queue, from node to node, without duplicates', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], options)
    const first = cluster.persistentSubscriber('a', 's', 't/#')
    const publishers = ['a', 'b', 'c'].map((node) => cluster.client(node, `p${node}`))
    cluster.publish(publishers[0]!, 't/1', ['online'])
    cluster.until(() => first.received.length === 1)
    first.disconnect()
    for (const text of numbers(20)) cluster.publish(publishers[Number(text) % 3]!, 't/x', [text], text < '5' ? 2 : 1)
    const second = cluster.client('b', 's', persistent)
    expect(second.present).toBe(true)
    cluster.until(() => second.received.length === 20)
    expect(second.texts).toEqual(numbers(20))
    cluster.run(50)
    expect(cluster.machine('a').broker.sessions.get('s')).toBeUndefined()
    for (const publisher of publishers) cluster.publish(publisher, 't/y', ['later'])
    cluster.run(100)
    expect(second.texts.slice(20)).toEqual(['later', 'later', 'later'])
    const third = cluster.client('c', 's', persistent)
    expect([third.present, second.state, second.reason]).toEqual([true, 'closed', 0x8e])
    for (const publisher of publishers) cluster.publish(publisher, 't/z', ['last'])
    cluster.run(100)
    expect(third.texts).toEqual(['last', 'last', 'last'])
    cluster.audit()
  })

  test('resends in-flight messages with DUP', () => {
    const cluster = new TestCluster(['a', 'b'], options)
    const first = cluster.client('a', 's', { ...persistent, acks: false })
    cluster.subscribe(first, 't')
    const publisher = cluster.client('b', 'p')
    cluster.publish(publisher, 't', ['one'], 1)
    cluster.publish(publisher, 't', ['two'], 2)
    cluster.until(() => first.received.length === 2)
    const second = cluster.client('b', 's', persistent)
    cluster.until(() => second.received.length === 2)
    expect(second.received.map(({ text, qos, dup }) => [text, qos, dup])).toEqual([
      ['one', 1, true],
      ['two', 2, true],
    ])
    cluster.audit()
  })

  test(
    'a queue of 10,000 messages stays in order while all nodes publish',
    { tags: ['full'], timeout: 600_000 },
    () => {
      const cluster = new TestCluster(['a', 'b', 'c'], { ...options, limits: { queueMessages: 50_000 } })
      cluster.persistentSubscriber('a', 's', 't').disconnect()
      const publishers = ['a', 'b', 'c'].map((node) => cluster.client(node, `p${node}`))
      for (const text of numbers(10_000)) {
        publishers[0]!.publish('t', text, 1)
        if (Number(text) % 500 === 0) cluster.run(20)
      }
      cluster.until(() => publishers[0]!.acked.length === 10_000)
      const startMs = cluster.time.now()
      const second = cluster.dial('b', 's', persistent)
      for (let i = 0; i < 30; i++) {
        for (const publisher of publishers) publisher.publish('t', `${publisher.id}${i}`, 2)
        cluster.run(1)
      }
      cluster.until(() => second.state === 'connected')
      expect(cluster.time.now() - startMs).toBeLessThan(1000)
      for (let i = 30; i < 60; i++) {
        for (const publisher of publishers) publisher.publish('t', `${publisher.id}${i}`, 2)
        cluster.run(1)
      }
      cluster.until(() => second.received.length >= 10_180)
      cluster.run(500)
      expect(second.received.length).toBe(10_180)
      expect(second.texts.filter((text) => !text.startsWith('p'))).toEqual(numbers(10_000))
      for (const { id } of publishers)
        expect(second.texts.filter((text) => text.startsWith(id))).toEqual(numbers(60).map((text) => id + text))
      cluster.audit()
    },
  )

  test('a clean start ends the session on another node', () => {
    const cluster = new TestCluster(['a', 'b'], options)
    const first = cluster.persistentSubscriber('a', 's', 't')
    const second = cluster.client('b', 's', { clean: true, expirySeconds: 1000 })
    expect([second.present, first.state]).toEqual([false, 'closed'])
    const publisher = cluster.client('a', 'p')
    cluster.publish(publisher, 't', ['x'])
    expect(publisher.acked).toEqual([{ id: 1, reason: 0x10 }])
    expect(cluster.machine('a').broker.sessions.get('s')).toBeUndefined()
    cluster.audit()
  })

  test('a session that ends with its connection ends when the client connects elsewhere', () => {
    const cluster = new TestCluster(['a', 'b'], options)
    const first = cluster.client('a', 's')
    cluster.subscribe(first, 't')
    const second = cluster.client('b', 's', { clean: false, expirySeconds: 0 })
    expect([second.present, first.reason]).toEqual([false, 0x8e])
    cluster.audit()
  })

  test('one client at two nodes at once: one connection stays', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], options)
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.publish(cluster.client('c', 'p'), 't', numbers(5))
    const both = [cluster.dial('b', 's', persistent), cluster.dial('c', 's', persistent)]
    cluster.run(3000)
    expect(both.filter(({ state }) => state === 'connected').length).toBe(1)
    cluster.run(1000)
    expect(both.flatMap(({ texts }) => texts).filter((text, at, all) => all.indexOf(text) === at)).toEqual(numbers(5))
    const owners = ['a', 'b', 'c'].filter((node) => cluster.machine(node).broker.sessions.get('s'))
    expect(owners.length).toBe(1)
    cluster.audit()
  })

  test('a new client at two nodes at once: one connection stays', () => {
    const cluster = new TestCluster(['a', 'b'], options)
    const both = [cluster.dial('a', 's', persistent), cluster.dial('b', 's', persistent)]
    cluster.run(3000)
    expect(both.filter(({ state }) => state === 'connected').length).toBe(1)
    expect(['a', 'b'].filter((node) => cluster.machine(node).broker.sessions.get('s')).length).toBe(1)
    cluster.audit()
  })

  test(
    'a delayed will is not published if the client connects elsewhere in time, otherwise once',
    { tags: ['slow'] },
    () => {
      const cluster = new TestCluster(['a', 'b', 'c'], options)
      const watcher = cluster.client('c', 'watcher')
      cluster.subscribe(watcher, 'will')
      const wanted = { ...persistent, will: { topic: 'will', payload: 'gone', delaySeconds: 30 } }
      cluster.client('a', 's', wanted).drop()
      cluster.run(5000)
      const back = cluster.client('b', 's', wanted)
      cluster.run(bySize(35_000, 100_000))
      expect([back.present, watcher.texts]).toEqual([true, []])
      back.drop()
      cluster.run(bySize(35_000, 100_000))
      expect(watcher.texts).toEqual(['gone'])
      // A will without a delay is published at the takeover.
      const third = cluster.client('a', 's', { ...persistent, will: { topic: 'will', payload: 'taken over' } })
      cluster.client('b', 's', persistent)
      cluster.run(1000)
      expect([third.reason, watcher.texts]).toEqual([0x8e, ['gone', 'taken over']])
      cluster.audit()
    },
  )

  test('shared subscriptions move, too', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], options)
    cluster.persistentSubscriber('a', 's', '$share/g/t').disconnect()
    const publisher = cluster.client('c', 'p')
    cluster.publish(publisher, 't', numbers(5))
    const second = cluster.dial('b', 's', persistent)
    for (const text of numbers(20, 5)) {
      publisher.publish('t', text, 1)
      cluster.run(1)
    }
    cluster.until(() => second.received.length >= 25)
    cluster.run(100)
    expect([...second.texts].sort()).toEqual(numbers(25).sort())
    cluster.audit()
  })
})

test(
  'when all clients of a restarting node connect to another one, none waits long for its session',
  { tags: ['full'] },
  () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const ids = numbers(200)
    for (const id of ids) cluster.persistentSubscriber('a', id, `t/${id}`).disconnect()
    const publisher = cluster.client('b', 'p')
    for (const id of ids) cluster.publish(publisher, `t/${id}`, [id], 2)
    cluster.crash('a')
    cluster.run(1000)
    cluster.restart('a')
    cluster.until(() => cluster.machine('a').ready && [...cluster.node('b').reachable()].includes('a'))
    const startMs = cluster.time.now()
    const clients = ids.map((id) => cluster.dial('b', id, persistent))
    cluster.until(() => clients.every(({ state }) => state === 'connected'))
    // The number of simultaneous handovers is limited, and none of them waits for a timer.
    expect(cluster.time.now() - startMs).toBeLessThan(150)
    cluster.run(1000)
    expect(clients.flatMap(({ texts }) => texts)).toEqual(ids)
    cluster.audit()
  },
)

describe('the owner is down', () => {
  test('wait: refuses the client until the owner returns', () => {
    const cluster = new TestCluster(['a', 'b'], { temporaryRefusals: 'code' })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.publish(cluster.client('b', 'p'), 't', ['x'])
    cluster.run(1000)
    cluster.crash('a')
    cluster.run(5000)
    const refused = cluster.dial('b', 's', persistent)
    cluster.until(() => refused.state === 'closed')
    expect(refused.reason).toBe(0x88)
    expect(cluster.machine('b').log).toContainEqual({
      level: 'warn',
      message: 'the session is on node a, which cannot be reached',
      fields: expect.objectContaining({
        client: 's',
        reason: 'serverUnavailable',
        remedy: remedies.nodeUnreachable,
      }) as object,
    })
    // A client with a clean start need not wait for the old session.
    expect(cluster.client('b', 'other', persistent).present).toBe(false)
    cluster.restart('a')
    cluster.run(5000)
    const client = cluster.client('b', 's', persistent)
    cluster.until(() => client.received.length === 1)
    expect(client.present).toBe(true)
    cluster.audit()
  })

  test('fresh: starts a new session, and merges the queue later', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], { settings: { absentOwner: 'fresh' } })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    const publisher = cluster.client('b', 'p')
    cluster.publish(publisher, 't', numbers(5))
    cluster.run(1000)
    cluster.crash('a')
    cluster.run(5000)
    const client = cluster.client('b', 's', persistent)
    expect(client.present).toBe(false)
    cluster.subscribe(client, 't')
    cluster.publish(publisher, 't', ['new'])
    cluster.restart('a')
    cluster.run(8000)
    expect(client.texts[0]).toBe('new')
    expect(client.texts.slice(1)).toEqual(expect.arrayContaining(numbers(5)))
    expect(cluster.machine('a').broker.sessions.get('s')).toBeUndefined()
    cluster.audit()
  })
})

describe('sessions of one client that start separately', () => {
  test('on two nodes, one of which moves: no message is lost', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    cluster.partition(['a'], ['b', 'c'])
    cluster.until(
      () => cluster.node('a').membership.state('b') === 'dead' && cluster.node('b').membership.state('a') === 'dead',
    )
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.publish(cluster.client('a', 'pa'), 't', numbers(5), 2)
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    cluster.client('c', 's', persistent).disconnect()
    cluster.publish(cluster.client('b', 'pb'), 't', numbers(5, 5), 2)
    cluster.heal()
    cluster.run(10_000)
    const client = cluster.client('c', 's', persistent)
    cluster.run(1000)
    expect([...client.texts].sort()).toEqual(numbers(10))
    cluster.audit()
  })

  test('a clean start ends the session of an unreachable node, without the will of the connected client', () => {
    const cluster = new TestCluster(['a', 'b', 'c'])
    const will = { topic: 'will', payload: 'gone', delaySeconds: 1000 }
    const watcher = cluster.persistentSubscriber('b', 'watcher', 'will')
    const first = cluster.client('a', 's', { ...persistent, will })
    cluster.subscribe(first, 't')
    first.drop()
    const publisher = cluster.client('b', 'p')
    cluster.publish(publisher, 't', ['old'])
    cluster.run(500)
    cluster.crash('a')
    cluster.run(5000)
    const second = cluster.client('b', 's', { clean: true, expirySeconds: 1000 })
    cluster.subscribe(second, 't')
    second.disconnect()
    cluster.publish(publisher, 't', ['new'])
    // The new session moves on, and the old one has ended nevertheless.
    const third = cluster.client('c', 's', persistent)
    cluster.until(() => third.received.length === 1)
    cluster.restart('a')
    cluster.run(10_000)
    expect([third.texts, watcher.texts]).toEqual([['new'], []])
    expect(cluster.machine('a').broker.sessions.get('s')).toBeUndefined()
    cluster.audit()
  })

  test('a clean start discards the queue of the session that a fresh one replaced', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], { settings: { absentOwner: 'fresh' } })
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.publish(cluster.client('b', 'p'), 't', ['old'])
    cluster.run(500)
    cluster.crash('a')
    cluster.run(5000)
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const second = cluster.client('c', 's', { clean: true, expirySeconds: 1000 })
    cluster.subscribe(second, 't')
    cluster.restart('a')
    cluster.run(10_000)
    expect(second.texts).toEqual([])
    cluster.audit()
  })

  test('a clean start is merged with what the other session received on another node meanwhile', () => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'])
    cluster.persistentSubscriber('a', 's', 't').disconnect()
    cluster.run(500)
    cluster.partition(['a', 'c'], ['b', 'd'])
    cluster.until(
      () => cluster.node('a').membership.state('b') === 'dead' && cluster.node('b').membership.state('c') === 'dead',
    )
    const clean = cluster.client('b', 's', { clean: true, expirySeconds: 1000 })
    cluster.subscribe(clean, 't')
    clean.disconnect()
    cluster.publish(cluster.client('d', 'pd'), 't', ['there'], 2)
    for (const node of ['c', 'a', 'c']) cluster.client(node, 's', persistent).disconnect()
    cluster.publish(cluster.client('c', 'pc'), 't', ['here'], 2)
    cluster.heal()
    cluster.run(10_000)
    const client = cluster.client('d', 's', persistent)
    cluster.run(1000)
    expect([...client.texts].sort()).toEqual(['here', 'there'])
  })
})

/** Crashes each side at every step of a handover. All acknowledged messages must still arrive. */
describe.each(['a', 'b'])('%s crashes during the handover', (victim) => {
  test.each(['kill', 'power'] as const)(
    'by %s, at every moment',
    (how) => {
      for (const atMs of crashMoments(how, 40)) {
        const cluster = new TestCluster(['a', 'b', 'c'], {}, 7 + atMs)
        cluster.persistentSubscriber('a', 's', 't').disconnect()
        const publisher = cluster.client('c', 'p')
        cluster.publish(publisher, 't', numbers(20), 2)
        cluster.dial('b', 's', { ...persistent, acks: false })
        cluster.run(atMs)
        cluster.crash(victim, how)
        cluster.run(500)
        cluster.restart(victim)
        cluster.run(4000)
        let client = cluster.dial('c', 's', persistent)
        cluster.run(1000)
        for (let tries = 0; tries < 20 && client.state !== 'connected'; tries++) {
          client = cluster.dial('c', 's', persistent)
          cluster.run(1000)
        }
        cluster.run(500)
        expect({ atMs, present: client.present, texts: client.texts }).toEqual({
          atMs,
          present: true,
          texts: numbers(20),
        })
        const owners = ['a', 'b', 'c'].filter((node) => cluster.machine(node).broker.sessions.get('s'))
        expect({ atMs, owners }).toEqual({ atMs, owners: ['c'] })
        cluster.audit()
      }
    },
    600_000,
  )
})

test('the invitation of a drain does not take a session from the client that asks for it on a third node', () => {
  const locate = vi.spyOn(Handover.prototype, 'locateSession')
  onTestFinished(() => locate.mockRestore())
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.publish(cluster.client('a', 'p'), 't', numbers(5))
  const owner = locate.mock.contexts[0] as Handover
  const { process, broker } = cluster.machine('a')
  locate.mockClear()
  const client = cluster.dial('b', 's', persistent)
  cluster.until(() => locate.mock.calls.length > 0)
  process.enter(() => expect(owner.invite(broker.sessions.get('s')!, 'c')).toBe(true))
  cluster.run(2000)
  expect([client.state, client.texts]).toEqual(['connected', numbers(5)])
})
