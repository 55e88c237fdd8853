import { describe, expect, test } from 'vitest'
import { maxRaisedPerHour } from '../../../src/admin/alarms/announcements.ts'
import { AlarmEvents } from '../../../src/admin/alarms/events.ts'
import type { Alarm } from '../../../src/admin/api/status.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { ChannelKind } from '../../../src/coordination/port/channel.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const since = '2026-03-01T12:00:00.000Z'
const alarmOf = (alarm: Alarm['alarm'], text: string, more: Partial<Alarm> = {}): Alarm => ({
  alarm,
  text,
  severity: 'warning',
  remedy: 'fix it',
  since,
  ...more,
})
const memory = alarmOf('memory', 'memory is low')
const quarry = alarmOf('devices-silent', 'quarry is silent', { names: { attribute: 'site', value: 'quarry' } })

describe('on one node', () => {
  function start() {
    const site = new InProcessBroker()
    const events = new AlarmEvents(adminServices(site.broker), 'alone')
    const watcher = site.client('watcher', { keepalive: 0 }).subscribe('$events/alarm/#', 0)
    /** @returns the events while the node has these alarms */
    const run = (seconds: number, ...alarms: Alarm[]): Record<string, unknown>[] => {
      for (let passed = 0; passed < seconds; passed += 5) {
        events.update({ alarms, isComplete: true, dashboard: 'https://broker.example/' })
        site.suspend(5000)
      }
      site.advance(100)
      return watcher
        .takePackets()
        .filter((one) => one.cmd === 'publish')
        .map((one) => ({ topic: one.topic, ...(JSON.parse(String(one.payload)) as Record<string, unknown>) }))
    }
    return { site, run }
  }

  test('an alarm has one event when it is raised, and one when it has been absent for a minute', () => {
    const { run } = start()
    const [raised, ...others] = run(300, memory)
    expect([raised, others]).toEqual([
      {
        ...memory,
        topic: '$events/alarm/memory',
        event: 'alarm',
        state: 'raised',
        id: expect.any(String) as string,
        reason: null,
        names: {},
        node: 'alone',
        dashboard: 'https://broker.example/',
        time: expect.any(String) as string,
      },
      [],
    ])
    expect(run(55)).toEqual([])
    expect(run(300)).toEqual([
      { ...raised, state: 'cleared', text: 'cleared: memory is low', time: expect.any(String) as string },
    ])
  })

  test.for([
    [10, 2],
    [100, 4],
    [360, 8],
  ] as const)('an alarm that comes and goes every %i s for two hours has %i events', ([seconds, count]) => {
    const { run } = start()
    const events = Array.from({ length: 3600 / seconds }, () => [...run(seconds, memory), ...run(seconds)]).flat()
    const states = [...events, ...run(3700)].map(({ state }) => state)
    expect(states).toEqual(Array.from({ length: count }, (_, at) => (at % 2 === 0 ? 'raised' : 'cleared')))
  })

  test('a new alarm every 10 s has a limited number of events, and does not hide another kind', () => {
    const { run } = start()
    const ofClient = (at: number): Alarm => alarmOf('stalled', `client ${at}`, { names: { client: String(at) } })
    const events = Array.from({ length: 300 }, (_, at) => run(10, ofClient(at))).flat()
    const raised = events.filter(({ state }) => state === 'raised')
    expect(raised.slice(maxRaisedPerHour)).toMatchObject([
      { reason: 'more', text: 'there are more alarms of the kind stalled, such as: client 10' },
    ])
    expect(run(100, memory)).toMatchObject([{ alarm: 'memory' }, { reason: 'more', state: 'cleared' }])
  })

  test.for([
    { client: 'lamp', tenant: 'acme' },
    { source: '$queue/lamp@acme' },
    { owner: 'user "lamp" of tenant "acme"' },
  ])('without ACL rules, an event does not show %o', (names) => {
    const events = start().run(5, alarmOf('limit', 'lamp is stuck', { names, remedy: 'fix lamp' }))
    expect(events).toMatchObject([{ alarm: 'limit', state: 'raised' }])
    expect(JSON.stringify(events)).not.toContain('lamp')
  })

  test('a client cannot publish an alarm', () => {
    const { site, run } = start()
    site.client('forger').publish('$events/alarm/disk', '{}')
    expect(run(5)).toEqual([])
  })
})

describe('in a cluster', () => {
  /** The watcher is on node c. @param older nodes that behave like 0.9.0 */
  function start(older: readonly string[] = []) {
    const found = new Map<string, Alarm[]>()
    const cluster = new TestCluster(['a', 'b', 'c'], {
      joinsAll: true,
      withBroker(broker, { name }) {
        const { clock } = broker.parts
        if (older.includes(name))
          return broker.parts.cluster.channel(ChannelKind.releases, { frame() {} }).announce('release', 0)
        const events = new AlarmEvents(adminServices(broker), name)
        const startMs = clock.now()
        clock.every(1000, () => {
          // A node finds its alarms again only some time after its start.
          const isComplete = clock.now() - startMs >= 20_000
          const alarms = isComplete ? (found.get(name) ?? []) : []
          events.update({ alarms, isComplete, dashboard: name === 'b' ? 'http://b/' : undefined })
        })
      },
    })
    cluster.run(21_000)
    let watcher = cluster.persistentSubscriber('c', 'watcher', '$events/alarm/#', 1)
    const take = (): Record<string, string>[] =>
      watcher.texts.slice(seen, (seen = watcher.texts.length)).map((text) => JSON.parse(text) as never)
    let seen = 0
    const run = (seconds: number): string[] => {
      cluster.run(seconds * 1000)
      return take().map(({ text, node }) => `${node}: ${text}`)
    }
    const restartAll = (): void => {
      for (const node of cluster.machines.keys()) cluster.crash(node)
      for (const node of cluster.machines.keys()) cluster.restart(node)
      cluster.run(5000)
      watcher = cluster.client('c', 'watcher', { clean: false, expirySeconds: 10_000 })
      seen = 0
    }
    return { cluster, found, run, take, restartAll }
  }

  test('an alarm about the cluster is published once, and one about a node for each node', () => {
    const { found, run } = start()
    const differs = (node: string) => alarmOf('clocks-differ', `clock of ${node}`, { names: { node } })
    found.set('a', [quarry, differs('c')]).set('b', [quarry, memory, differs('c')])
    found.set('c', [quarry, memory, differs('a'), differs('b')])
    expect(
      run(5)
        .map((text) => text.replace(/^.: (?=quarry|clock)| of .$/g, ''))
        .toSorted(),
    ).toEqual(['b: memory is low', 'c: memory is low', 'clock', 'quarry is silent'])
    found.clear()
    found.set('c', [quarry, memory, differs('a')])
    expect(run(70)).toEqual(['b: cleared: memory is low'])
  })

  test('a leader without an admin listener links to the dashboard of another node', () => {
    const { cluster, found, take } = start()
    found.set('a', [memory])
    cluster.run(3000)
    expect(take()).toMatchObject([{ node: 'a', dashboard: 'http://b/' }])
  })

  test('a new leader repeats nothing, and leaves the alarms of the failed node open until it returns', () => {
    const { cluster, found, run } = start()
    found.set('a', [quarry, memory])
    expect(run(3)).toEqual(['a: quarry is silent', 'a: memory is low'])
    found.set('b', [quarry])
    cluster.crash('a')
    expect(run(80)).toEqual([])
    found.clear()
    expect(run(70)).toEqual(['a: cleared: quarry is silent'])
    cluster.restart('a')
    expect(run(90)).toEqual(['a: cleared: memory is low'])
  })

  test('after a restart of all nodes, an alarm that remains is not repeated, and one that is gone clears', () => {
    const { found, run, restartAll } = start()
    found.set('b', [quarry, memory])
    expect(run(3)).toHaveLength(2)
    found.set('b', [quarry])
    restartAll()
    expect(run(100)).toEqual(['b: cleared: memory is low'])
  })

  test('a node of 0.9.0 does not lead, and its subscribers get the events', () => {
    const { found, run } = start(['a', 'c'])
    found.set('b', [quarry])
    expect(run(3)).toEqual(['b: quarry is silent'])
  })
})
