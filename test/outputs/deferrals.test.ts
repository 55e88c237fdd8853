import { describe, expect, test } from 'vitest'
import type { BufferDefinition } from '../../src/outputs/definition.ts'
import { resultOfAnswer } from '../../src/outputs/http/answers.ts'
import { deferredMs } from '../../src/outputs/reader/deferrals.ts'
import type { SendResult } from '../../src/outputs/sink.ts'
import { DestinationCluster } from '../destinations/destination-cluster.ts'
import { assemblyOf } from '../cluster/support/node.ts'
import { GatewayOutput } from './gateway-kit.ts'
import { World } from './reader-kit.ts'

const answer = (status: number): SendResult =>
  resultOfAnswer({ status, body: new Uint8Array(), retryAfterMs: undefined }, { secrets: [] })

describe('between a model source and a model webhook', () => {
  /** Message N has the topic N % 4. */
  function start(seed: number, batch = 1) {
    const world = new World(seed)
    const deferred = new Set<number>()
    const remove = (offsets: readonly number[], also?: () => void): void => {
      for (const offset of offsets) deferred.delete(offset)
      also?.()
    }
    const add = (offsets: readonly number[], also: () => void): void => {
      for (const offset of offsets) deferred.add(offset)
      also()
    }
    const all = (): number[] => [...deferred].sort((a, b) => a - b)
    Object.assign(world.source, { deferred: { isAvailable: true, mustShrink: false, all, add, remove, lost: remove } })
    Object.assign(world.sink, { storesPosition: false, defersTopics: true })
    world.batch = batch
    world.start()
    const publish = (count: number, everyMs: number): void => {
      for (let n = 0; n < count; n++) {
        world.topic = `t/${world.source.end % 4}`
        world.publish('good').run(everyMs)
      }
    }
    const failFor = (fails: (offset: number) => boolean, status = 503): void => {
      world.sink.intercept = (offsets) => (offsets.some(fails) ? answer(status) : undefined)
    }
    return { world, publish, failFor, deferred }
  }

  const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n)

  test.each([
    [502, 1, 1],
    [503, 2, 50],
    [504, 3, 1],
  ])('%i for one topic holds up no other, and loses nothing in hours (seed %i, batch %i)', (status, seed, batch) => {
    const { world, publish, failFor, deferred } = start(seed, batch)
    failFor((offset) => offset % 4 === 0, status)
    publish(40, 250)
    publish(960, 10_000)
    expect(world.sink.rows.toSorted((a, b) => a - b)).toEqual(upTo(1000).filter((n) => n % 4 !== 0))
    expect(world.reader.deferrals.warning).toContain(`HTTP ${status}`)
    // The deferred topic costs two requests per back-off, and none per message.
    expect(world.sink.requests.length).toBeLessThan(750 + 250)
    failFor(() => false)
    world.run(301_000)
    expect(world.sink.rows.filter((n) => n % 4 === 0)).toEqual(upTo(250).map((n) => 4 * n))
    expect([world.source.letters, deferred.size, world.reader.deferrals.warning]).toEqual([[], 0, undefined])
    expect(world.reader.counts.sent).toBe(1000)
  })

  test('a message that always fails holds up no other of its topic, and becomes a dead letter in the end', () => {
    const { world, publish, failFor } = start(1)
    failFor((offset) => offset === 4)
    publish(100, 250)
    expect(world.sink.rows.toSorted((a, b) => a - b)).toEqual(upTo(100).filter((n) => n !== 4))
    world.run(deferredMs - 600_000)
    expect(world.source.letters).toEqual([])
    world.run(1_200_000)
    expect([world.source.letters, world.reader.deferrals.warning]).toEqual([[4], undefined])
  })

  test('a deferred message that is then rejected becomes a dead letter, and the others follow', () => {
    const { world, publish, failFor } = start(1, 10)
    failFor((offset) => offset % 4 === 0)
    publish(100, 250)
    failFor((offset) => offset === 40, 400)
    world.run(60_000)
    expect([world.source.letters, world.sink.rows.length]).toEqual([[40], 99])
  })

  test('500 still makes a dead letter at once', () => {
    const { world, publish, failFor, deferred } = start(1)
    failFor((offset) => offset === 4, 500)
    publish(100, 250)
    expect([world.source.letters, deferred.size]).toEqual([[4], 0])
  })

  test.each(upTo(20))('each message arrives despite changing outages and lost answers (seed %i)', (seed) => {
    const { world, publish, failFor } = start(seed, 1 + (seed % 3) * 5)
    world.sink.window = 1 + (seed % 2) * 3
    world.faults = 0.02
    for (let phase = 0; phase < 6; phase++) {
      const down = upTo(4).filter(() => world.random.chance(0.4))
      failFor((offset) => down.includes(offset % 4))
      publish(60, 500)
    }
    failFor(() => false)
    world.faults = 0
    world.run(600_000)
    expect([[...new Set(world.sink.rows)].sort((a, b) => a - b), world.source.letters]).toEqual([upTo(360), []])
  })
})

describe('in a buffer', () => {
  function start(nodes: string, buffer: Partial<BufferDefinition> = {}) {
    const gateway = new GatewayOutput({ keepSeconds: 0, node: 'a', ...buffer })
    const cluster = new DestinationCluster(nodes, { withBroker: gateway.attach })
    cluster.run(5000)
    const output = (node = 'a') => assemblyOf(cluster.machine(node).broker).outputs.hosted.get('hook')!
    gateway.defer(cluster)
    expect(output().stats()).toMatchObject({ lagMessages: 10, deadLetters: 0, state: 'running' })
    return { gateway, cluster, output }
  }

  test('deferred messages outlast `keep` and a power failure', () => {
    const { gateway, cluster, output } = start('a')
    cluster.crash('a', 'power')
    gateway.isDown = false
    cluster.restart('a')
    cluster.run(10_000)
    expect(gateway.ofShard).toEqual(gateway.sentToShard)
    expect(output().stats()).toMatchObject({ lagMessages: 0, dropped: 0, warning: undefined })
  })

  test('they move with the buffer', () => {
    const { gateway, cluster, output } = start('ab', { node: undefined })
    const progress = cluster.drain('a')
    cluster.until(() => progress() !== undefined && output('b') !== undefined)
    cluster.run(10_000)
    gateway.isDown = false
    cluster.run(20_000)
    expect(gateway.ofShard).toEqual(gateway.sentToShard)
  })

  test('they become dead letters before they would fill it', () => {
    const { gateway, cluster, output } = start('a', { maxBytes: 100_000 })
    for (let n = 0; n < 200; n++) {
      expect(cluster.send('a', ['x'.repeat(1000)], undefined, 't/other')).toEqual([0])
      cluster.run(100)
    }
    expect(output().stats()).toMatchObject({ lagMessages: 0, deadLetters: 10, dropped: 0 })
    expect(gateway.ofShard).toEqual([])
  })

  test('a rewind to the end skips them, and says so', () => {
    const { gateway, cluster, output } = start('a')
    expect(output().countRewind('latest')).toEqual({ repeatedMessages: 0, skippedUnsent: 10 })
    cluster.machine('a').process.enter(() => expect(output().rewind('latest')).toBe(10))
    gateway.isDown = false
    cluster.run(20_000)
    expect(gateway.ofShard).toEqual([])
  })
})
