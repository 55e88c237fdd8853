import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { Limits } from '../../src/clients/limits/limits.ts'
import type { SessionOptions } from '../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { machinesOf, startAll } from '../store/golden/whole-state.ts'
import { missed } from '../support/missed.ts'

const dayMs = 86_400_000
/** The broker must run during the offline time, so the tests set a limit of seven short periods. */
const periodMs = 20_000
const abandonedSeconds = (7 * periodMs) / 1000
const endless = { clean: false, version: 4 } as const
const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const rejecting = { durability: 'fsync', overflow: 'reject' } as const

function setUp(limits: Partial<Limits>, options: TestClusterOptions = {}) {
  const cluster = new TestCluster(['a'], {
    limits: { sessionExpirySeconds: 2 ** 32 - 1, abandonedSeconds, ...limits },
    ...options,
  })
  const parts = () => cluster.machine('a').broker.parts
  /** Undefined: the client is refused. */
  const connect = (id: string, wanted: SessionOptions = endless) => {
    const client = cluster.dial('a', id, { ...(options.logIns && { username: 'ann' }), ...wanted })
    cluster.until(() => client.state !== 'new')
    return client.state === 'connected' && client.reason === 0 ? client : undefined
  }
  /** Leaves sessions behind until a client is refused. @returns the ids of those that were accepted */
  const leave = (ids: readonly string[], wanted: SessionOptions = {}, filter?: string): string[] =>
    ids.filter((id) => {
      const client = connect(id, { ...endless, ...wanted })
      if (client && filter) cluster.subscribe(client, filter, 1)
      client?.disconnect()
      cluster.run(20)
      return client !== undefined
    })
  /** It ends with a restart, so the offline times must come from the store. */
  const wait = (runningMs: number, downMs = 0): void => {
    cluster.run(runningMs)
    // The store knows that the broker was running until its last record.
    cluster.machine('a').broker.devices.stop()
    cluster.run(6000)
    cluster.crash('a')
    cluster.time.setMs += downMs
    cluster.restart('a')
    cluster.run(1000)
  }
  const removed = (): string[] => {
    cluster.run(300)
    return parts()
      .events.read({ type: 'session-removed', limit: 1000 })
      .events.map(({ client }) => client)
  }
  return { cluster, parts, connect, leave, wait, removed }
}

describe('when limits.sessionBytes is reached', () => {
  test('leaked connections remove no session', () => {
    const { connect, leave, wait, removed } = setUp({ sessionBytes: 20_000 })
    leave(names('meter-', 3))
    wait(8 * periodMs)
    expect(names('leak-', 20).map((id) => connect(id, { clean: true, version: 4 }))).toContain(undefined)
    expect(removed()).toEqual([])
  })

  test.each([
    ['from the log', {}],
    ['from the index', { keeps: { checkpointBytes: 1 } }],
  ])('the oldest abandoned sessions give way, with their offline times %s', (_, options) => {
    const { parts, connect, leave, wait, removed } = setUp({ sessionBytes: 10_100 }, options)
    leave(names('old-', 10))
    wait(periodMs)
    // These two are the newest from now on, although they were created first.
    leave(['old-0', 'old-1'])
    for (let week = 0; week < 3; week++) wait(3 * periodMs)
    expect(removed()).toEqual([])

    expect(leave(names('new-', 3))).toEqual(names('new-', 3))
    expect(removed()).toEqual(['old-2', 'old-3', 'old-4'])
    expect([parts().ledger.abandonedSessions, parts().sessions.counts.expired]).toEqual([3, 0])
    wait(1000)
    expect([parts().sessions.size, connect('old-0')?.present, connect('old-2')?.present]).toEqual([10, true, false])
  })

  test.each([
    ['are not yet abandoned', 5 * periodMs, 0, {}, {}],
    ['were offline while the broker was down', periodMs, 100 * dayMs, {}, {}],
    ['must be kept by overflow: reject', 8 * periodMs, 0, {}, { keeping: rejecting }],
    ['must be kept by abandonedSeconds: 0', 8 * periodMs, 0, { abandonedSeconds: 0 }, {}],
  ])('sessions that %s stay, and leave room for clean sessions only', (_, runningMs, downMs, limits, options) => {
    const { cluster, connect, leave, wait, removed } = setUp({ sessionBytes: 40_000, ...limits }, options)
    expect(leave(names('app-', 50))).toHaveLength(39)
    wait(runningMs, downMs)
    // The downtime is also known after a further restart.
    wait(1000)
    expect(connect('persistent')).toBeUndefined()
    const clean = names('device-', 20).flatMap((id) => connect(id, {}) ?? [])
    expect(clean).toHaveLength(9)
    cluster.subscribe(clean[0]!, 'set', 1)
    expect([clean[0]!.granted, removed()]).toEqual([1, []])
  })

  test('the offline times before and after a downtime add up', () => {
    const { leave, wait, removed } = setUp({ sessionBytes: 2100 })
    leave(['old-a', 'old-b'])
    wait(4 * periodMs, 100 * dayMs)
    expect(leave(['new-a'])).toEqual([])
    wait(4 * periodMs)
    expect([leave(['new-a']), removed()]).toEqual([['new-a'], ['old-a']])
  })

  test('a client that returns before its removal is complete gets a new session', () => {
    const { cluster, parts, leave, wait } = setUp({ sessionBytes: 2100 })
    leave(['old-a', 'old-b'])
    wait(8 * periodMs)
    const clients = ['new-a', 'old-a'].map((id) => cluster.dial('a', id, endless))
    cluster.run(1000)
    expect(clients.map(({ state, present }) => [state, present])).toEqual([
      ['connected', false],
      ['connected', false],
    ])
    const { sessions } = parts()
    expect(sessions.sessionQuota.used).toBe([...sessions.values()].reduce((sum, { keptBytes }) => sum + keptBytes, 0))
  })

  test('abandoned sessions above a lower limit give way while memory is short', () => {
    const { cluster, parts, leave, wait, removed } = setUp({ sessionBytes: 40_000 })
    leave(names('old-', 10))
    wait(8 * periodMs)
    Object.assign(parts().limits, { sessionBytes: 8100 })
    expect(removed()).toEqual([])
    parts().memory.step = 2
    cluster.run(300)
    expect(removed()).toEqual(['old-0', 'old-1'])
  })

  test('a subscription loop does not cost sleeping devices their sessions', () => {
    const { cluster, connect, leave, wait, removed } = setUp({ sessionBytes: 40_000 })
    leave(names('meter-', 5))
    wait(8 * periodMs)
    const culprit = connect('culprit')!
    for (const filter of names('reply/', 400)) cluster.subscribe(culprit, filter, 1)
    expect([culprit.granted, removed()]).toEqual([0x80, []])
  })

  test('a user that has filled the total loses its own sessions, and gives way to the others', () => {
    const { leave, wait, removed } = setUp({ sessionBytes: 40_000 }, { logIns: true })
    leave(['meter'], { username: 'bob' })
    wait(periodMs)
    leave(names('app-', 50))
    wait(8 * periodMs)
    expect(leave(['app-50'])).toHaveLength(1)
    expect(removed()).toEqual(['app-0'])
    expect(leave(names('eve-', 9), { username: 'eve' })).toHaveLength(9)
    expect(removed().slice(1, 3)).toEqual(['meter', 'app-1'])
  })
})

test('abandoned queues give way to the messages of a backend, and sessions without messages stay', () => {
  const { cluster, parts, connect, leave, wait, removed } = setUp({ queueBytesTotal: 20_000 })
  leave(['idle'])
  leave(names('app-', 10), {}, 'site/#')
  cluster.publish(connect('site', {})!, 'site/1', names('', 30))
  wait(8 * periodMs)
  leave(['billing'], {}, 'meter/#')
  cluster.publish(connect('meter', {})!, 'meter/1', names('', 40))
  const billing = connect('billing')!
  cluster.run(1000)
  expect(billing.received.map(({ text }) => text)).toEqual(names('', 40))
  expect(removed()).toEqual(names('app-', 3))
  expect(missed(parts().ledger, 'session-ended')).toBeGreaterThan(25)
  cluster.audit()
})

test('after a leak of sessions, a session that exists resumes, subscribes and queues', () => {
  const { cluster, connect, leave } = setUp({ queueBytesTotal: 2_000_000, sessionBytes: 200_000 })
  leave(['billing'])
  expect(leave(names('app-', 200), {}, 'site/#').length).toBeLessThan(200)
  cluster.publish(connect('site', {})!, 'site/1', names('x'.repeat(1000), 20))
  expect(missed(cluster.machine('a').broker.ledger, 'queue-full')).toBeGreaterThan(0)
  for (const filter of ['a/#', 'b/#', 'meter/#']) expect(leave(['billing'], {}, filter)).toEqual(['billing'])
  cluster.publish(connect('meter', {})!, 'meter/1', names('', 5))
  const billing = connect('billing')!
  cluster.run(1000)
  expect(billing.received.map(({ text }) => text)).toEqual(names('', 5))
})

test('full queues of offline sessions leave room for the queue of a clean session', () => {
  const { cluster, connect, leave } = setUp({ queueBytesTotal: 40_000 })
  leave(names('app-', 20), {}, 'site/#')
  const publisher = connect('publisher', {})!
  cluster.publish(publisher, 'site/1', names('', 30))
  const backend = connect('backend', { receiveMaximum: 1, acks: false })!
  cluster.subscribe(backend, 'meter/#', 1)
  cluster.publish(publisher, 'meter/1', names('', 25))
  const { pending, losses } = cluster.machine('a').broker.sessions.get('backend')!
  expect([pending, losses]).toEqual([25, undefined])
})

test('a drain keeps the offline time of a session', () => {
  const { cluster, leave, wait } = setUp({})
  leave(['old'])
  wait(0, 8 * dayMs)
  const { sessions } = cluster.add('b').broker
  cluster.run(3000)
  cluster.node('a').drain(1000, () => {})
  cluster.until(() => sessions.get('old') !== undefined)
  expect((sessions.seconds - sessions.get('old')!.sinceSeconds) / 86_400).toBeCloseTo(8, 2)
})

describe('in a golden store', () => {
  function open(format: number) {
    const folder = fileURLToPath(new URL(`../store/golden/format-${format}`, import.meta.url))
    const { id: storeId } = JSON.parse(readFileSync(join(folder, 'store.json'), 'utf8')) as { id: number }
    const cluster = machinesOf([folder], { storeId, keeps: { checkpointBytes: 1 } })
    const offlineSeconds = (): number => {
      const { sessions } = cluster.machine('a').broker
      return sessions.seconds - sessions.get('sensor-ü')!.sinceSeconds
    }
    return { cluster, offlineSeconds }
  }

  test.each([10, 11])('the offline time of an endless session of format %i grows across restarts', (format) => {
    const { cluster, offlineSeconds } = open(format)
    startAll(cluster)
    const before = offlineSeconds()
    for (let day = 0; day < 3; day++) {
      cluster.run(6000)
      cluster.crash('a')
      cluster.time.setMs += dayMs
      startAll(cluster)
    }
    expect((offlineSeconds() - before) / 86_400).toBeCloseTo(3, 2)
  })
})
