import { expect, test, vi } from 'vitest'
import { DestinationAlarms } from '../../../src/admin/alarms/destinations.ts'
import type { StreamDefinition } from '../../../src/destinations/definition.ts'
import { DestinationCluster, earliest, stream } from '../../destinations/destination-cluster.ts'
import { numbers } from '../../destinations/kit.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { encodeBatch, fetched, produced, type TestRecord } from './support/record-batches.ts'

/** The node with the old records is evicted, and starts again when the new part has its records. */
function returning(old: TestRecord[], current: TestRecord[], settings: Partial<StreamDefinition> = {}) {
  const cluster = new DestinationCluster('ab', { withBroker: kafkaOf }).configure(stream, settings)
  const at = (node: string) => new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (done) => cluster.until(done))
  const lost = cluster.hostsOf(stream)[0]!
  const host = lost === 'a' ? 'b' : 'a'
  const hosted = () => cluster.machine(host).broker.destinations.hosted.get(stream)!
  produced(at(lost), encodeBatch(old))
  cluster.run(500)
  cluster.crash(lost)
  cluster.run(10_000)
  cluster.machine(host).process.enter(() => cluster.node(host).evict(lost))
  cluster.run(10_000)
  produced(at(host), encodeBatch(current))
  cluster.restart(lost)
  const values = () =>
    fetched(at(host), hosted().destination.logs[0]!.seek(0)).records.map(({ value }) => String(value).trim())
  return { cluster, lost, host, hosted, values }
}

test.for(['lost', 'host'] as const)('all consumers get a returned part once, although the %s node fails', (role) => {
  const old = numbers(0, 12).map((text) => ({ value: text.padEnd(50_000) }))
  const { cluster, hosted, values, ...nodes } = returning(old, [{ value: 'new' }])
  for (let step = 0; step < 40_000 && hosted().state.copies === undefined; step++) cluster.run(0.5)
  expect(hosted().state.copies?.messages).toBeLessThan(old.length)
  cluster.crash(nodes[role], 'power')
  cluster.restart(nodes[role])
  cluster.run(10_000)
  cluster.powerCycle(nodes.host)
  expect(values()).toEqual(['new', ...numbers(0, 12)])
  Object.assign(hosted().destination.tailLimit, { offsets: 2 })
  cluster.send(nodes.host, ['last'])
  for (const qos of [0, 1] as const) {
    const reader = cluster.client(nodes.host, `reader-${qos}`)
    reader.subscribe(stream, qos, earliest.with)
    cluster.run(2000)
    expect(reader.texts.map((text) => text.trim()).sort()).toEqual([...numbers(0, 12), 'new', 'last'].sort())
  }
})

test('a copy replaces no newer value of a compacted stream', () => {
  const old = ['a', 'b'].map((key) => ({ key, value: `old ${key}` }))
  const { cluster, values } = returning(old, [{ key: 'a', value: 'new a' }], { compact: true, compactAfterSeconds: 0 })
  cluster.run(15_000)
  expect(values()).toEqual(['new a', 'old b'])
})

test('copies displace no message, and the limit applies again when they are gone', () => {
  const { cluster, host, values } = returning([{ value: 'a' }, { value: 'b' }], [{ value: 'c' }], { maxMessages: 2 })
  cluster.run(15_000)
  expect(values()).toEqual(['c', 'a', 'b'])
  cluster.send(host, numbers(0, 4))
  expect(values()).toEqual(['2', '3'])
})

test('an alarm names a part that cannot be copied', () => {
  const { cluster, host, lost, hosted, values } = returning([{ value: 'old' }], [{ value: 'new' }])
  const alarms = new DestinationAlarms(cluster.machine(host).broker.destinations)
  const problems = () => [0, 3_600_000].flatMap((nowMs) => [...alarms.problems(nowMs, [])])
  const shortage = vi.spyOn(hosted().shares, 'isSpaceShort').mockReturnValue(true)
  cluster.run(15_000)
  expect([values(), problems()]).toMatchObject([['new'], [{ alarm: 'no-node', names: { source: stream, node: lost } }]])
  shortage.mockRestore()
  cluster.run(3000)
  expect([values(), problems()]).toEqual([['new', 'old'], []])
})
