import { expect, test } from 'vitest'
import type { StoreStats } from '../../src/store/disk-options.ts'
import { numbers } from './kit.ts'
import { earliest, persistent, queue, DestinationCluster, stream } from './destination-cluster.ts'

test('priorities hold after a restart', () => {
  const cluster = new DestinationCluster('a').configure(queue, { priorities: true }).withSmallTail(queue)
  for (const priority of '0595595') cluster.send('a', [priority], { priority })
  cluster.powerCycle('a')
  expect(cluster.consume('a', queue).texts.join('')).toBe('9955550')
})

test.each([
  [queue, { lastValue: true }],
  [stream, { compact: true, compactAfterSeconds: 0 }],
])('%s with %o replaces messages from before a restart', (address, settings) => {
  const cluster = new DestinationCluster('a')
    .configure(address, { ...settings, key: 'property:key' })
    .withSmallTail(address)
  for (const key of 'xyz')
    cluster.send(
      'a',
      numbers(0, 5).map((n) => key + n),
      { key },
    )
  cluster.powerCycle('a')
  cluster.send('a', ['y5'], { key: 'y' })
  cluster.powerCycle('a')
  expect(cluster.consume('a', address, earliest).texts).toEqual(['x4', 'z4', 'y5'])
})

test('a group continues at its offset', () => {
  const cluster = new DestinationCluster('a').configure(stream).withSmallTail(stream)
  const member = cluster.consume('a', `$share/g/${stream}`)
  cluster.send('a', numbers(0, 5))
  member.acks = false
  cluster.send('a', numbers(5, 9))
  cluster.powerCycle('a')
  expect(cluster.consume('a', `$share/g/${stream}`, earliest).texts).toEqual(numbers(5, 9))
})

test('the offset of a reader is kept as long as its latest session expiry', () => {
  const cluster = new DestinationCluster('a').configure(stream)
  cluster.send('a', ['before'])
  cluster.consume('a', stream, { id: 'reader', clean: false, expirySeconds: 1 })
  cluster.client('a', 'reader', persistent)
  cluster.powerCycle('a')
  cluster.send('a', ['after'])
  expect(cluster.consume('a', stream, { id: 'reader', ...persistent }).texts).toEqual(['after'])
})

test.each([512, 1_000_000])(
  'an empty stream keeps its next offset, with checkpoints after %i bytes',
  (checkpointBytes) => {
    const cluster = new DestinationCluster('a', { keeps: { checkpointBytes } }).configure(stream, { maxAgeSeconds: 1 })
    cluster.send('a', numbers(0, 50))
    cluster.run(120_000)
    cluster.powerCycle('a')
    cluster.powerCycle('a')
    expect(cluster.destination(stream).logs[0]).toMatchObject({ messages: 0, end: 50 })
  },
)

test.each([queue, stream])('%s stores messages of QoS 0', (address) => {
  const cluster = new DestinationCluster('ab').configure(address, { node: 'a' })
  for (const node of 'ab') cluster.client(node, node).publish('t/a', node, 0)
  cluster.powerCycle('a')
  expect(cluster.consume('a', address, earliest).texts).toEqual(['a', 'b'])
})

test.each([
  [queue, 512],
  [stream, 512],
  [queue, 1_000_000],
])('%s skips a damaged segment, with checkpoints after %i bytes', (address, checkpointBytes) => {
  const cluster = new DestinationCluster('a', { keeps: { checkpointBytes } })
  cluster.configure(address, { compress: false }).withSmallTail(address)
  for (const texts of [numbers(0, 3), ['x', 'damaged', 'y'], numbers(3, 60)]) cluster.send('a', texts)
  cluster.run(2000)
  cluster.crash('a')
  const machine = cluster.machine('a')
  const file = `log/${machine.disk.list('log')[0]}`
  machine.disk.damage(file, machine.disk.contentOf(file)!.lastIndexOf('damaged'))
  cluster.restart('a')
  expect(cluster.consume('a', address, earliest).texts).toEqual(numbers(0, 60))
  // Without a checkpoint, the start finds the damage, and the store reports it.
  if (checkpointBytes === 512) expect(machine.broker.ledger.lost.damaged).toBe(3)
  else expect(machine.store).toMatchObject({ stats: { quarantined: 1 } })
})

test.each([false, true])('store compaction copies segments at most about once; compress: %s', (compress) => {
  const cluster = new DestinationCluster('a', { keeps: { segmentBytes: 32_768 } }).configure(stream, { compress })
  const store = cluster.machine('a').store as unknown as { stats: StoreStats }
  cluster.withSmallTail(stream)
  for (let round = 0; round < 40; round++)
    cluster.send(
      'a',
      numbers(0, 50).map((n) => n.padEnd(200)),
    )
  cluster.run(200_000)
  const { copiedBytes, logBytes } = store.stats
  const { storedBytes } = cluster.destination(stream).logs[0]!
  expect(copiedBytes).toBeLessThan(compress ? 2 * storedBytes : storedBytes / 4)
  expect(logBytes).toBeLessThan(4 * storedBytes + 6 * 32_768)
  cluster.powerCycle('a')
  expect(cluster.consume('a', stream, earliest).texts).toHaveLength(2000)
})
