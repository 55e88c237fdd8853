// @run slow
import { expect, test } from 'vitest'
import { copyAdvice } from '../../../src/admin/cluster/copy-advice.ts'
import { AbsentCopies } from '../../../src/cluster/failover/absent-copies.ts'
import { missingSpaceOn } from '../../../src/cluster/failover/stand-in-space.ts'
import { bytesOf } from '../../../src/replica/database.ts'
import { WatchedDisk } from '../../../src/replica/watched-disk.ts'
import { DurabilityRules } from '../../../src/sessions/durability.ts'
import { Deployment } from './deployment.ts'
import { ReplicatedMachine } from './machine.ts'

/** Node a has a session whose queue fills several log files. */
function filled(nodes: readonly string[]) {
  const keeping = { durability: 'fsync', rules: new DurabilityRules([]), overflow: 'reject' } as const
  const site = new Deployment(nodes, { keeping })
  site.devices.length = 0
  site.begin()
  site.persistentSubscriber('a', 's', 'u').disconnect()
  const publisher = site.client('a', 'p')
  for (let count = 0; count < 50; count++) site.publish(publisher, 'u', ['x'.repeat(2000)])
  site.run(1000)
  const a = site.machine('a')
  return { site, a, publisher, storeBytes: bytesOf(new WatchedDisk(a.disk).files.values()) }
}

function receivedCount(site: Deployment, node: string): number {
  const client = site.client(node, 's', { clean: false, expirySeconds: 10_000 })
  site.run(3000)
  return client.texts.length
}

test.each([
  ['nothing', false, 10],
  ['nothing', false, 1.5],
  ['the whole store', true, 10],
  ['the last writes', true, 1.5],
])('a replaced node keeps %s, with local writes: %s, on a disk of %d stores', (what, hasLocal, stores) => {
  const { site, a, publisher, storeBytes } = filled(['a'])
  site.database.cut.add('a')
  if (hasLocal) publisher.publish('u', 'only local', 1)
  site.until(() => publisher.acked.length === (hasLocal ? 51 : 50), 100)
  site.crash('a')
  site.database.cut.clear()
  site.machines.set('b', new ReplicatedMachine('b', site, [], 'a'))
  site.boot('b')
  site.crash('b')
  site.run(61_000)
  const names = [...new WatchedDisk(a.disk).files.keys()]
  const local = names.filter((name) => Buffer.from(a.disk.contentOf(name)!).includes('only local'))
  a.disk.capacity = storeBytes * stores
  expect(site.boot('a').exits).toEqual([])
  expect(local).toHaveLength(hasLocal ? 1 : 0)
  expect(a.folder.kept).toEqual(what === 'the whole store' ? names : local)
  expect(receivedCount(site, 'a')).toBe(50)
})

test('a node without space for its copy names the sizes, and leaves the copy to its holder', () => {
  const { site, a, storeBytes } = filled(['a'])
  site.destroy('a')
  site.machines.set('b', new ReplicatedMachine('b', site, [], 'a'))
  site.boot('b')
  const { epoch } = site.database.rows.get('a')!
  a.disk.capacity = storeBytes / 4
  expect(site.boot('a').exits).toEqual([expect.stringMatching(/needs 0\.1 MiB, and 0\.0 MiB are available\. Free/)])
  expect([site.database.rows.get('a')!.epoch, a.folder.marker]).toEqual([epoch, undefined])
  expect(receivedCount(site, 'b')).toBe(50)
})

test('a disk that fills during the restore is reported in the same way', () => {
  const { site, a, storeBytes } = filled(['a'])
  site.destroy('a')
  site.restart('a')
  site.until(() => a.folder.marker === '')
  a.disk.capacity = storeBytes / 2
  site.until(() => !a.isRunning)
  expect(a.exits).toEqual([expect.stringContaining('does not fit into the data directory')])
})

test('no node takes over a copy that does not fit, until one has the space that its advice names', () => {
  const { site, storeBytes } = filled(['a', 'b', 'c'])
  for (const name of ['b', 'c']) site.machine(name).disk.capacity = storeBytes
  const { cluster, process, replicator, disk } = site.machine('b')
  const missingSpace = missingSpaceOn(replicator.disk, site.options.keeps)
  const copies = new AbsentCopies(cluster, site.database.connect('b', process), process, missingSpace)
  const standIn = () => site.database.rows.get('a')!.standIn
  site.destroy('a')
  site.run(15_000)
  expect(standIn()).toBeUndefined()
  const { condition, text, missingSpaceBytes = 0 } = copyAdvice('a', copies.of('a')!)
  expect([condition, text]).toEqual(['current', expect.stringMatching(/this node lacks \d.* of disk space/)])
  // The store of the node grows a little in the meantime.
  disk.capacity += missingSpaceBytes + 500
  site.until(() => standIn() === 'b', 3000)
  site.machine('c').disk.capacity = Infinity
  expect(receivedCount(site, 'c')).toBe(50)
})
