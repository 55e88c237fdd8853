import { expect, test } from 'vitest'
import { TakeoverRoomAlarm } from '../../../src/admin/alarms/takeover-room.ts'
import { copyAdvice } from '../../../src/admin/cluster/copy-advice.ts'
import { AbsentCopies } from '../../../src/cluster/failover/absent-copies.ts'
import { bytesOf } from '../../../src/store/replica/database.ts'
import { WatchedDisk } from '../../../src/store/replica/watched-disk.ts'
import { MiB } from '../../../src/base/util/units.ts'
import { Deployment } from './deployment.ts'
import { ReplicatedMachine } from './machine.ts'

/** Node a has a session whose queue fills several log files. */
function filled(nodes: readonly string[]) {
  const keeping = { durability: 'fsync', overflow: 'reject' } as const
  const site = new Deployment(nodes, { temporaryRefusals: 'code', keeping })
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
  site.run(1000)
  site.crash('b')
  const { epoch } = site.database.rows.get('a')!
  a.disk.capacity = storeBytes / 4
  expect(site.boot('a').exits).toEqual([
    expect.stringMatching(/needs [\d.]+ KiB, and [\d.]+ (Ki)?B are available\. Free/),
  ])
  expect([site.database.rows.get('a')!.epoch, a.folder.marker]).toEqual([epoch, undefined])
  site.boot('b')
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
  const { cluster, process, room, disk } = site.machine('b')
  const copies = new AbsentCopies(cluster, site.database.connect('b', process), process, room)
  const standIn = () => site.database.rows.get('a')!.standIn
  site.destroy('a')
  site.run(15_000)
  expect(standIn()).toBeUndefined()
  const { condition, text, missingSpaceBytes = 0 } = copyAdvice('a', copies.of('a')!)
  expect([condition, text]).toEqual(['current', expect.stringMatching(/this node lacks \d.* of disk space/)])
  // The store of the node grows a little in the meantime.
  disk.capacity += missingSpaceBytes + 1500
  site.until(() => standIn() === 'b', 3000)
  // The stand-in writes to the same disk, which has no reserve here.
  disk.capacity = site.machine('c').disk.capacity = Infinity
  expect(receivedCount(site, 'c')).toBe(50)
})

/** Node a has failed, and the others have too little memory for it. */
function declined(): Deployment {
  const { site } = filled(['a', 'b', 'c'])
  for (const name of ['b', 'c']) site.machine(name).memory.spareBytes = MiB
  site.destroy('a')
  site.run(15_000)
  return site
}

function standInOf(site: Deployment): string | undefined {
  return site.database.rows.get('a')!.standIn
}

function answerTo(site: Deployment, node: string): number | undefined {
  const client = site.dial(node, 's', { clean: false, expirySeconds: 10_000 })
  site.until(() => client.state !== 'new', 30_000)
  return client.reason
}

test('no node takes over without the memory, until one has what its advice names', () => {
  const site = declined()
  const { cluster, process, room, memory } = site.machine('b')
  const copies = new AbsentCopies(cluster, site.database.connect('b', process), process, room)
  expect([answerTo(site, 'c'), standInOf(site)]).toEqual([0x88, undefined])
  const { text, remedy, missingMemoryBytes = 0 } = copyAdvice('a', copies.of('a')!)
  expect(text).toMatch(/this node lacks about \d.* of memory/)
  expect(remedy).toContain('a node with more memory')
  memory.spareBytes += missingMemoryBytes
  site.until(() => standInOf(site) === 'b', 3000)
  expect(receivedCount(site, 'c')).toBe(50)
})

test('a node that joins after all others have restarted gives no empty session while the takeover is declined', () => {
  const site = declined()
  for (const name of ['b', 'c']) site.crash(name)
  for (const name of ['b', 'c']) site.restart(name)
  site.run(5000)
  site.machines.set('d', new ReplicatedMachine('d', site, ['b']))
  site.machine('d').memory.spareBytes = MiB
  site.boot('d')
  site.run(91_000)
  expect(['b', 'd'].map((node) => answerTo(site, node))).toEqual([0x88, 0x88])
  site.machine('d').memory.spareBytes = Infinity
  site.until(() => standInOf(site) === 'd', 5000)
  expect(receivedCount(site, 'd')).toBe(50)
})

test('a restarted node knows each session of a failed one while the table of the stand-in arrives', () => {
  const site = new Deployment(['a', 'b', 'c'], { keeps: { reserveBytes: 0 } }).begin()
  const ids = Array.from({ length: 600 }, (_, at) => `device-${at}`)
  const clients = ids.map((id) => site.dial('a', id, { clean: false, expirySeconds: 10_000 }))
  site.run(1000)
  for (const client of clients) client.disconnect()
  site.run(6000)
  for (const name of ['b', 'c']) site.machine(name).memory.spareBytes = MiB
  for (const name of ['a', 'b', 'c']) site.crash(name)
  for (const name of ['b', 'c']) site.restart(name)
  site.run(5000)
  const { gossip, handover } = site.node('c')
  const unknown = new Set<string>()
  let checks = 0
  gossip.on({
    changed(node) {
      if (node !== 'a' || checks++ % 100 !== 0 || checks > ids.length) return
      for (const id of ids) if (handover.sessionsElsewhere(id).creationIds.length === 0) unknown.add(id)
    },
    advanced(node) {
      if (node === 'a' && checks < ids.length) unknown.add('a part of the table counts as complete')
    },
  })
  site.machine('b').memory.spareBytes = Infinity
  site.until(() => checks > ids.length, 60_000)
  expect([...unknown].slice(0, 3)).toEqual([])
})

test('a stand-in that exhausts the memory ends, and starts again only with more', () => {
  const site = declined()
  const { memory } = site.machine('b')
  const epoch = () => site.database.rows.get('a')!.epoch
  Object.assign(memory, { spareBytes: 100 * MiB, isExhausted: true })
  site.until(() => standInOf(site) === 'b', 3000)
  const first = epoch()
  site.run(1000)
  memory.isExhausted = false
  site.run(70_000)
  expect([epoch(), site.node('c').membership.state('a')]).toEqual([first, 'dead'])
  memory.spareBytes = 130 * MiB
  site.until(() => epoch() > first, 3000)
  expect(receivedCount(site, 'c')).toBe(50)
})

test('a node keeps the memory for a stand-in that is still starting', () => {
  const { site } = filled(['a', 'b', 'c'])
  const { room, memory } = site.machine('b')
  const lacks = () => room.missingFor({ node: 'a', files: [] }).memory > 0
  memory.spareBytes = 10 * MiB
  room.reserve('c')
  expect(lacks()).toBe(true)
  room.release('c')
  expect(lacks()).toBe(false)
})

test('the estimate of the memory follows the sessions of the failed node', () => {
  const site = new Deployment(['a', 'b', 'c'], { keeps: { reserveBytes: 0 } }).begin()
  const { room, memory } = site.machine('b')
  const needed = (node: string) => room.missingFor({ node, files: [] }).memory
  memory.spareBytes = 0
  const clients = Array.from({ length: 100 }, (_, at) => site.dial('a', `d${at}`, { clean: false, expirySeconds: 99 }))
  site.run(2000)
  expect(needed('a') - needed('c')).toBeGreaterThan(100 * 1000)
  const before = needed('a')
  for (const client of clients) client.subscribe(`common/${'x'.repeat(500)}`, 1)
  site.run(2000)
  expect(needed('a') - before).toBeGreaterThan(100 * 1000)
})

test('a node that is short of memory gets no sessions of a stand-in, except for its own clients', () => {
  const { site } = filled(['a', 'b', 'c'])
  for (const name of ['b', 'c']) site.machine(name).broker.parts.memory.step = 1
  site.destroy('a')
  site.run(15_000)
  expect(site.machine('b').broker.sessions.size + site.machine('c').broker.sessions.size).toBe(0)
  expect(receivedCount(site, 'c')).toBe(50)
})

test.each([
  ['both have room', [], [], []],
  ['one has room', ['b'], ['b'], []],
  ['both lack memory', ['b', 'c'], [], ['memory']],
  ['both lack disk space', [], ['b', 'c'], ['disk']],
  ['each lacks something else', ['b'], ['c'], ['disk']],
])('the alarm before a failure, if of the other nodes %s', (_, lackMemory, lackDisk, reasons) => {
  const { site, a, storeBytes } = filled(['a', 'b', 'c'])
  const alarm = new TakeoverRoomAlarm(() => a.room.shortage())
  const reasonsAt = (nowMs: number) => Array.from(alarm.problems(nowMs), ({ reason }) => reason)
  for (const name of lackMemory) site.machine(name).memory.spareBytes = MiB
  for (const name of lackDisk) site.machine(name).disk.capacity = storeBytes
  site.run(lackMemory.length > 0 ? 126_000 : 6000)
  expect([reasonsAt(0), reasonsAt(30_000)]).toEqual([[], reasons])
  site.machine('c').memory.spareBytes = site.machine('c').disk.capacity = Infinity
  site.run(6000)
  expect(reasonsAt(31_000)).toEqual([])
})
