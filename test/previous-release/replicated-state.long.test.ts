import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { partitionAddress } from '../../src/destinations/address.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { formatProducerOffset } from '../../src/message/producer-offset.ts'
import type { TableName } from '../../src/store/tables/names.ts'
import { jsonCodec } from '../../src/store/tables/codecs.ts'
import type { SessionOptions, TestClient } from '../cluster/support/client.ts'
import type { Machine } from '../cluster/support/machine.ts'
import type { TestCluster } from '../cluster/support/test-cluster.ts'
import { DestinationCluster, stream } from '../destinations/destination-cluster.ts'
import { Producer, withId } from '../publish/producer.ts'
import { root } from '../support/program.ts'

// A simulated cluster in which the node o runs the source of 0.4.0.

const release = '850faa32'
/** A shallow clone or an archive does not have it. */
const hasRelease = spawnSync('git', ['cat-file', '-e', `${release}^{commit}`], { cwd: root }).status === 0
const nodes = ['a', 'b', 'o']

let folder: string
let previous: {
  Machine: typeof Machine
  TestCluster: typeof TestCluster
  CollectionSync: new (...parts: unknown[]) => unknown
}

class MixedCluster extends DestinationCluster {
  constructor() {
    super(nodes.join(''), {
      limits: { deduplicationSeconds: 3600, deduplicationIds: 100 },
      withBroker: ({ parts }, { name, cluster, process }) => {
        if (name === 'o') new previous.CollectionSync(parts.collections, cluster, process)
        else parts.collections.share(cluster, process)
      },
    })
    this.run(5000)
    expect(['b', 'o'].map((node) => this.node('a').links.version(node))).toEqual([4, 3])
  }

  override add(name: string, others: readonly string[] = []): Machine {
    if (name !== 'o') return super.add(name, others)
    const machine = new previous.Machine(name, this, others)
    this.machines.set(name, machine)
    machine.start()
    return machine
  }

  override dial(node: string, id: string, wanted?: SessionOptions): TestClient {
    return node === 'o'
      ? previous.TestCluster.prototype.dial.call(this, node, id, wanted)
      : super.dial(node, id, wanted)
  }

  on(node: string, change: (broker: Machine['broker']) => unknown): void {
    const { process, broker } = this.machine(node)
    process.enter(() => void change(broker))
    this.run(5000)
  }

  /** The table is open already, so it keeps its codec. */
  rows<T>(node: string, name: TableName): Map<string, T> {
    return new Map(this.machine(node).store.table(name, jsonCodec<T>()))
  }

  /** The values of a `ReaderTable`, which 0.4.0 stores as plain numbers. */
  values(node: string, name: TableName): Map<string, number> {
    const rows = [...this.rows<number | { value?: number }>(node, name)]
    const values = rows.map(([key, row]) => [key, typeof row === 'number' ? row : (row.value ?? 0)] as const)
    return new Map(values.filter(([, value]) => value > 0))
  }
}

describe.skipIf(!hasRelease)('with a node of 0.4.0', () => {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'godwit-release-'))
    symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
    const archive = join(folder, 'release.tar')
    execFileSync('git', ['archive', '-o', archive, release, 'src', 'test', 'package.json'], { cwd: root })
    execFileSync('tar', ['-xf', archive, '-C', folder])
    const files = [
      'test/cluster/support/machine.ts',
      'test/cluster/support/test-cluster.ts',
      'src/cluster/collections/sync.ts',
    ]
    const modules = await Promise.all(files.map((file) => import(join(folder, file)) as Promise<object>))
    previous = Object.assign({}, ...modules) as typeof previous
  })
  afterAll(() => rmSync(folder, { recursive: true }))

  describe.each([
    ['a', 'o'],
    ['o', 'a'],
  ])('a change on node %s reaches node %s', (from, to) => {
    test.each(['at once', 'after its restart'])('%s', (when) => {
      const cluster = new MixedCluster()
      const change = (run: () => void): void => {
        if (when !== 'at once') cluster.crash(to)
        // The other nodes must know that it is down.
        cluster.run(15_000)
        run()
        if (when !== 'at once') cluster.restart(to)
        cluster.run(5000)
      }
      const expectShared = <T>(read: (node: string) => Map<string, T>): T[] => {
        expect(read(to)).toEqual(read(from))
        return [...read(to).values()]
      }
      const shared = (name: TableName): unknown[] => expectShared((node) => cluster.rows(node, name))
      const sharedValues = (name: TableName): number[] => expectShared((node) => cluster.values(node, name))

      change(() => {
        const definition = { ...streamDefaults, filter: 't/#', partitions: 2, node: from }
        cluster.on(from, ({ destinations }) => destinations.declare(stream, definition, 'api'))
        cluster.on(from, ({ parts }) => parts.collections.of('stored-users').set('ann', { tenant: 'x' }))
        cluster.consume(from, `$share/g/${stream}`).disconnect()
        new Producer(cluster, from).send('t/a', '', withId('1'))
      })
      expect(shared('partition-layouts')).toMatchObject([{ layout: { count: 2 } }])
      expect(shared('stream-ranges')).toMatchObject([{ isDeleted: false }, { isDeleted: false }])
      expect(shared('stored-users')).toHaveLength(1)
      expect(sharedValues('known-readers')).toHaveLength(2)
      expect(sharedValues('group-starts')).toHaveLength(2)
      const ids = (node: string) =>
        [...cluster.rows<{ owner: string }>(node, 'message-ids')].map(([key, { owner }]) => key + owner)
      expect([ids(to), ids(to).length]).toEqual([ids(from), 1])

      change(() => cluster.on(from, ({ destinations }) => destinations.partitions.delete(stream)))
      expect(shared('partition-layouts')).toEqual([{ revision: expect.any(Number) as number }])
      expect(shared('stream-ranges')).toMatchObject([{ isDeleted: true }, { isDeleted: true }])
    })

    test('for a deleted start of a reader, the keys of the bridge mesh, and the offset of a producer', () => {
      const cluster = new MixedCluster().configure(stream, { partitions: 2, node: from })
      cluster.consume(from, stream, { id: 'reader', clean: false, expirySeconds: 1000 }).disconnect()
      const sizes = () => [cluster.values(to, 'known-readers').size, cluster.values(to, 'group-starts').size]
      expect(sizes()).toEqual([2, 1])
      cluster.client(from, 'reader').disconnect()
      cluster.on(from, ({ parts }) => parts.mesh.remember('key'))
      expect(sizes()).toEqual([0, 0])
      expect([...cluster.rows(to, 'bridge-ids').keys()]).toEqual(['key'])

      const offset = (value: string) => ({ properties: { userProperties: { 'producer-offset': value } } })
      const send = (node: string, at: number): void => {
        new Producer(cluster, node, undefined, offset('1')).send('t/a', '', offset(formatProducerOffset(at, 1000, 'p')))
        cluster.run(1000)
      }
      send(from, 1)
      expect([...cluster.rows(to, 'producer-marks').values()]).toMatchObject([{ offset: 1 }])
      // The node misses the second offset, and must ask for it.
      for (const node of ['b', to]) cluster.crash(node)
      send(from, 2)
      cluster.restart(to)
      cluster.run(5000)
      send(to, 2)
      expect(cluster.destination(stream).received + cluster.destination(partitionAddress(stream, 1)).received).toBe(2)
    })
  })
})
