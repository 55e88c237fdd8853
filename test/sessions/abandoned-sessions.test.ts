import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { Limits } from '../../src/limits/limits.ts'
import { abandonedSeconds } from '../../src/sessions/abandoned-sessions.ts'
import { DurabilityRules } from '../../src/sessions/durability.ts'
import type { SessionOptions } from '../cluster/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { machinesOf, startAll } from '../store/golden/whole-state.ts'

const dayMs = 86_400_000
const endless = { clean: false, version: 4 } as const
const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const rejecting = { durability: 'fsync', rules: new DurabilityRules([]), overflow: 'reject' } as const

function setUp(limits: Partial<Limits>, options: TestClusterOptions = {}) {
  const cluster = new TestCluster(['a'], { limits: { sessionExpirySeconds: 2 ** 32 - 1, ...limits }, ...options })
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
  /** The time passes while the broker is down, so the offline times must come from the store. */
  const wait = (ms: number): void => {
    cluster.run(6000)
    cluster.crash('a')
    cluster.time.setMs += ms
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
    wait(8 * dayMs)
    expect(names('leak-', 20).map((id) => connect(id, { clean: true, version: 4 }))).toContain(undefined)
    expect(removed()).toEqual([])
  })

  test.each([
    ['from the log', {}],
    ['from the index', { keeps: { checkpointBytes: 1 } }],
  ])('the oldest abandoned sessions give way, with their offline times %s', (_, options) => {
    const { parts, connect, leave, wait, removed } = setUp({ sessionBytes: 10_100 }, options)
    leave(names('old-', 9))
    wait(dayMs)
    // These two are the newest from now on, although they were created first.
    leave(['old-0', 'old-1'])
    for (let week = 0; week < 3; week++) wait(3 * dayMs)
    expect(removed()).toEqual([])

    expect(leave(names('new-', 3))).toEqual(names('new-', 3))
    expect(removed()).toEqual(['old-2', 'old-3', 'old-4'])
    expect([parts().ledger.abandonedSessions, parts().sessions.counts.expired]).toEqual([3, 0])
    wait(1000)
    expect([parts().sessions.size, connect('old-0')?.present, connect('old-2')?.present]).toEqual([9, true, false])
  })

  test.each([
    ['are not yet abandoned', abandonedSeconds * 1000 - 60_000, {}],
    ['must be kept by overflow: reject', 100 * dayMs, { keeping: rejecting }],
  ])('sessions that %s stay, and leave room for clean sessions only', (_, offlineMs, options) => {
    const { cluster, connect, leave, wait, removed } = setUp({ sessionBytes: 40_000 }, options)
    // Ids without a digit form no series, so they can fill the total.
    const ids = names('app-', 50).map((id) => id.replace(/\d/g, (digit) => 'abcdefghij'[Number(digit)]!))
    expect(leave(ids)).toHaveLength(39)
    wait(offlineMs)
    expect(connect('persistent')).toBeUndefined()
    const clean = names('device-', 20).flatMap((id) => connect(id, {}) ?? [])
    // Their series has nine tenths of the reserve.
    expect(clean).toHaveLength(8)
    cluster.subscribe(clean[0]!, 'set', 1)
    expect([clean[0]!.granted, removed()]).toEqual([1, []])
  })

  test('a client that returns before its removal is complete gets a new session', () => {
    const { cluster, parts, leave, wait } = setUp({ sessionBytes: 2100 })
    leave(['old-a', 'old-b'])
    wait(8 * dayMs)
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
    wait(8 * dayMs)
    Object.assign(parts().limits, { sessionBytes: 8100 })
    expect(removed()).toEqual([])
    parts().memory.step = 2
    cluster.run(300)
    expect(removed()).toEqual(['old-0', 'old-1'])
  })

  test('a subscription loop does not cost sleeping devices their sessions', () => {
    const { cluster, connect, leave, wait, removed } = setUp({ sessionBytes: 40_000 })
    leave(names('meter-', 5))
    wait(30 * dayMs)
    const culprit = connect('culprit')!
    for (const filter of names('reply/', 400)) cluster.subscribe(culprit, filter, 1)
    expect([culprit.granted, removed()]).toEqual([0x80, []])
  })

  test('a user that has filled the total loses its own sessions, and gives way to the others', () => {
    const { leave, wait, removed } = setUp({ sessionBytes: 40_000 }, { logIns: true })
    leave(['meter'], { username: 'bob' })
    wait(dayMs)
    leave(names('app-', 50))
    wait(30 * dayMs)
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
  wait(8 * dayMs)
  leave(['billing'], {}, 'meter/#')
  cluster.publish(connect('meter', {})!, 'meter/1', names('', 40))
  const billing = connect('billing')!
  cluster.run(1000)
  expect(billing.received.map(({ text }) => text)).toEqual(names('', 40))
  expect(removed()).toEqual(names('app-', 2))
  expect(parts().ledger.lost['session-ended']).toBeGreaterThan(25)
  cluster.audit()
})

test('leaked sessions leave room for another persistent session and its messages', () => {
  const { cluster, connect, leave } = setUp({ queueBytesTotal: 200_000, sessionBytes: 40_000 })
  expect(leave(names('app-', 40), {}, 'site/#').length).toBeLessThan(40)
  cluster.publish(connect('site', {})!, 'site/1', names('', 100))
  expect(leave(['billing'], {}, 'meter/#')).toEqual(['billing'])
  cluster.publish(connect('meter', {})!, 'meter/1', names('', 40))
  const billing = connect('billing')!
  cluster.run(1000)
  expect(billing.received.map(({ text }) => text)).toEqual(names('', 40))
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
  wait(8 * dayMs)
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
