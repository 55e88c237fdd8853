// Each way in which the broker passes on a stored message, crossed with each shortage.
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { EntryContext } from '../../../src/node/config/outputs/kind.ts'
import { topicKind } from '../../../src/node/config/outputs/topic.ts'
import { Outcome } from '../../../src/destinations/consumer.ts'
import type { QueueDefinition } from '../../../src/destinations/definition.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { Message } from '../../../src/base/message/message.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { attach, contents, declared, keptLetters, queueOf, send } from '../../destinations/queue/declared.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

const MiB = 2 ** 20
const dueMs = 6000
const jobs = ['1', '2', '3']

interface Shortage {
  readonly targetNode: string
  start(options: TestClusterOptions): TestCluster
  set(site: TestCluster, isShort: boolean): void
}

const brokerOf = (site: TestCluster, node = 'a'): FleetBroker => site.machine(node).broker

const shortages: Record<string, Shortage> = {
  replica: {
    targetNode: 'a',
    start(options) {
      const site = new Deployment(['a'], options)
      site.boot('a')
      return site
    },
    set(site, isShort) {
      const { cut } = (site as Deployment).database
      if (isShort) cut.add('a')
      else cut.clear()
      // A write shows the outage.
      if (isShort) send(brokerOf(site), '$queue/other', 'x')
      site.until(() => brokerOf(site).parts.store.full === isShort)
    },
  },
  disk: {
    targetNode: 'a',
    start: (options) => new TestCluster(['a'], { ...options, keeps: { reserveBytes: MiB } }),
    set(site, isShort) {
      site.machine('a').disk.capacity = isShort ? MiB : Infinity
      site.until(() => brokerOf(site).parts.store.full === isShort)
    },
  },
  memory: {
    targetNode: 'a',
    start: (options) => new TestCluster(['a'], options),
    // As a queue announces that its share is used up.
    set: (site, isShort) => brokerOf(site).parts.fullQueues.setFull('a', '$queue/target', 'out/#', Number(isShort)),
  },
  node: {
    targetNode: 'b',
    start: (options) => new TestCluster(['a', 'b'], { ...options, joinsAll: true, settings: { handoffMessages: 1 } }),
    set(site, isShort) {
      if (!isShort) return site.restart('b')
      site.crash('b')
      site.run(100)
      send(brokerOf(site), '$queue/other', 'x')
    },
  },
}

interface Path {
  readonly source?: Partial<QueueDefinition>
  readonly withBroker?: (broker: FleetBroker) => void
  /** What it is not crossed with, because such messages skip a full recipient instead of delaying the others. */
  readonly skips?: readonly string[]
  /** Stores the jobs. @returns makes them due, unless time does that */
  store(site: TestCluster): (() => void) | void
}

const exchange = { deadLetterExchange: { exchange: 'amq.topic', routingKey: 'out.x' } }

function enqueue(site: TestCluster, properties = {}): void {
  for (const job of jobs) send(brokerOf(site), '$queue/source', job, properties)
  site.run(200)
}

const failing = (outcome: Outcome) => (site: TestCluster) => {
  enqueue(site)
  const worker = attach(queueOf(brokerOf(site), 'source'))
  site.until(() => worker.texts.length === jobs.length)
  return () => worker.settle(outcome)
}

const leavingWills = (topic: string) => (site: TestCluster) => {
  const clients = jobs.map((payload) => site.client('a', `device-${payload}`, { will: { topic, payload } }))
  return () => clients.forEach((client) => client.drop())
}

const createSink = await topicKind
  .target({ ...z.object(topicKind.shape).parse({ topic: "'out/x'" }), to: 'topic' }, {
    name: 'copy',
    expression: (_: unknown, source: string) => compileExpression(source),
  } as unknown as EntryContext)!
  .loadSink()

function withOutput(broker: FleetBroker): void {
  const output = { kind: 'topic', to: '', when: undefined, batch: 500, fingerprint: '', createSink } as const
  assemblyOf(broker).outputs.configure([{ ...bufferDefinition('copy', { node: 'a' }), ...output }])
}

const paths: Record<string, Path> = {
  'the TTL of a queue': { source: { ...exchange, messageTtlMs: dueMs }, store: enqueue },
  'the TTL of a queue that expires': {
    source: { ...exchange, messageTtlMs: dueMs, declared: { ...declared().declared!, unusedMs: dueMs + 8000 } },
    store: enqueue,
  },
  'the expiry of a message': { source: exchange, store: (site) => enqueue(site, { expiration: Buffer.from('6000') }) },
  'an expiry in front of a consumer': {
    source: { ...exchange, messageTtlMs: dueMs },
    store(site) {
      enqueue(site)
      return () => {
        site.run(dueMs)
        attach(queueOf(brokerOf(site), 'source'))
      }
    },
  },
  'a rejection': { source: exchange, store: failing(Outcome.rejected) },
  'the delivery limit': { source: { ...exchange, maxDeliveries: 1 }, store: failing(Outcome.failed) },
  'the length limit': {
    source: { ...exchange, overflow: 'dead-letter' },
    store(site) {
      enqueue(site)
      const queue = queueOf(brokerOf(site), 'source')
      return () => queue.configure({ ...queue.definition, maxMessages: 0 })
    },
  },
  'a dead-letter topic': { skips: ['memory', 'node'], store: failing(Outcome.rejected) },
  'a delayed message': { store: (site) => site.publish(site.client('a', 'device'), '$delayed/6/out/x', jobs) },
  'a will': { skips: ['memory', 'node'], store: leavingWills('out/x') },
  'a will for a delayed topic': { store: leavingWills('$delayed/1/out/x') },
  'a topic output': {
    withBroker: withOutput,
    store(site) {
      // The output gets its messages in the shortage.
      return () => {
        const { publishing, parts } = brokerOf(site)
        for (const job of jobs)
          publishing.submit('presence', new Message(parts.topics.named('t/x'), 1, false, Buffer.from(job)))
      }
    },
  },
}

describe.each(Object.entries(shortages))('while the %s is short', (cause, shortage) => {
  const crossed = Object.entries(paths).filter(([, { skips }]) => !skips?.includes(cause))
  const tags = cause === 'replica' ? [] : ['slow']
  test.for(crossed)('%s loses nothing, and keeps the order', { tags }, ([name, path]) => {
    const node = shortage.targetNode
    const isLetter = name === 'a dead-letter topic'
    const destinations = new Map([
      ['$queue/target', declared({ node, filter: isLetter ? '$dlq/#' : 'out/#' })],
      ['$queue/other', declared({ node })],
    ])
    const site = shortage.start({ destinations, ...(path.withBroker && { withBroker: path.withBroker }) })
    site.run(2000)
    brokerOf(site).destinations.declare('$queue/source', declared(path.source), 'api')
    site.run(200)
    const makeDue = path.store(site)
    shortage.set(site, true)
    const arrived = () => contents(brokerOf(site, node), 'target').map(({ text }) => text)
    expect(arrived()).toEqual([])
    makeDue?.()
    site.run(16_000)
    shortage.set(site, false)
    site.until(() => arrived().length >= jobs.length, 120_000)
    site.run(1500)
    expect(arrived()).toEqual(jobs)
    expect(keptLetters(brokerOf(site))).toHaveLength(isLetter ? jobs.length : 0)
    const left = brokerOf(site).destinations.hosted.get('$queue/source')?.destination.messages
    expect(left).toBe(path.source?.declared ? undefined : 0)
  })
})

test('a rejected job that waits for its exchange is not ready, and outlasts a power cut', () => {
  const destinations = new Map([
    ['$queue/source', declared(exchange)],
    ['$queue/target', declared({ filter: 'out/#' })],
  ])
  const site = shortages['memory']!.start({ destinations })
  site.run(2000)
  const reject = failing(Outcome.rejected)(site)
  shortages['memory']!.set(site, true)
  reject()
  site.run(6000)
  const queue = queueOf(brokerOf(site), 'source')
  expect([queue.ready, queue.purgeWaiting(), queue.messages]).toEqual([0, 0, 3])
  site.crash('a', 'power')
  site.restart('a')
  expect(contents(brokerOf(site), 'source').map(({ text }) => text)).toEqual(jobs)
})
