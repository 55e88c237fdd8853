import { describe, expect, test } from 'vitest'
import type { Broker } from '../../../src/broker/broker.ts'
import { FrameType } from '../../../src/cluster/transport/wire.ts'
import { Bridge } from '../../../src/outputs/bridges/bridge.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import type { Process } from '../../sim/process.ts'
import { variants } from './reconnects.ts'
import { both, SimulatedPair } from './simulated-pair.ts'
import { bridgeSettings, SimulatedRemote } from './simulated-remote.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

describe('a bridge on a node that is still copying the retained messages', () => {
  function setUp(isMoved: boolean) {
    const outputs = new Map<Broker, Outputs>()
    const cluster = new TestCluster(['a'], {
      withBroker: (broker) => void outputs.set(broker, assemblyOf(broker).outputs),
    })
    const remote = new SimulatedRemote(cluster)
    const runOn = (node: string): void => {
      for (const [broker, own] of outputs) {
        const process = broker.parts.host.clock as Process
        process.enter(() =>
          own.configure([
            {
              ...bufferDefinition('cloud', { filters: ['out/#'], node }),
              kind: 'bridge',
              to: '',
              when: undefined,
              batch: 500,
              fingerprint: '',
              createSink: (context) => new Bridge(bridgeSettings, context, remote.dialFrom(process)),
            },
          ]),
        )
      }
    }
    cluster.client('a', 'sensor').publish('out/a', 'x', 1, { retain: true })
    cluster.run(100)
    if (isMoved) runOn('a')
    if (isMoved) cluster.until(() => remote.retained.size > 0)
    cluster.run(2000)
    let isStalled = true
    const { retained } = cluster.node('a')
    const frame = retained.frame.bind(retained)
    retained.frame = (from, type, reader) => {
      if (!isStalled || type !== FrameType.retainedDigest) frame(from, type, reader)
    }
    cluster.add('b', ['a'])
    const session = () => [...remote.sessions.values()][0]
    const before = session()?.connection
    session()?.filters.clear()
    runOn('b')
    cluster.until(() => session()?.connection !== before)
    cluster.run(4000)
    expect(cluster.node('b').broker.retained.get('out/a')).toBeUndefined()
    return { cluster, remote, filters: session()!.filters, resume: () => void (isStalled = false) }
  }

  test.each([true, false])('compares them after the copy (moved: %s)', (isMoved) => {
    const { cluster, remote, filters, resume } = setUp(isMoved)
    expect(filters.size).toBe(0)
    resume()
    cluster.run(4000)
    expect([remote.retained.get('out/a'), filters.size]).toEqual(['x', 1])
  })

  test('deletes nothing if the other node fails', () => {
    const { cluster, remote } = setUp(true)
    cluster.crash('a')
    cluster.run(25_000)
    expect(remote.retained.get('out/a')).toBe('x')
  })
})

describe.each(Object.entries(variants))('above the retained limit, with %s', (_, variant) => {
  test.each([
    ['out', 'here', { in: [] }],
    ['in', 'there', { out: [] }],
    ['both', 'here', {}],
    ['both', 'there', {}],
  ] as const)('`%s` neither deletes nor repeats a message from %s', { tags: ['slow'] }, (key, side, rules) => {
    const pair = new SimulatedPair({ ...variant, ...both(2), ...rules }, 1, key === 'in' ? { filters: [] } : {})
    const fill = () => Object.assign(pair.world.machine('here').broker.parts.limits, { retainedMessages: 0 })
    fill()
    pair.world.run(2000)
    const there = pair.watch('there')
    // An MQTT 5 client would be rejected.
    if (side === 'here') pair.world.client('here', 'device', { version: 4 }).publish('t/a', 'x', 2, { retain: true })
    else pair.publish(side, 't/a', 'x', 2)
    pair.world.run(500)
    for (const isFull of [true, false]) {
      pair.cut()
      pair.restart('here')
      if (isFull) fill()
      const here = pair.watch('here')
      pair.reconnect(4000)
      expect([here(), there(), pair.retained('there')]).toEqual([[], ['t/a x'], ['t/a x']])
      expect(pair.retained('here')).toEqual(isFull || key === 'out' ? [] : ['t/a x'])
    }
  })
})
