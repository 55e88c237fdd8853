import { expect, test } from 'vitest'
import { channelKey } from '../../../src/cluster/gossip/keys.ts'
import { ChannelKind } from '../../../src/coordination/port/channel.ts'
import { bytesOf } from '../../../src/store/replica/database.ts'
import { pause } from '../../../src/store/replica/procedure.ts'
import { Deployment } from './deployment.ts'
import { storeFiles } from './folders.ts'
import { ReplicatedMachine } from './machine.ts'

const nodes = ['a', 'b', 'c']

/** Node a has a session whose queue fills many log files. Its successor is b. */
class Site extends Deployment {
  readonly texts: string[] = []
  readonly b = this.machine('b')
  #count = 0

  constructor(seed = 1) {
    super(nodes, { keeps: { segmentBytes: 16_384, checkpointBytes: 8192, cacheBytes: 8192, reserveBytes: 4096 } }, seed)
    this.devices.length = 0
    this.begin()
    this.persistentSubscriber('a', 's', 'u').disconnect()
    this.fill(150)
    this.b.fetchedBytes.clear()
  }

  get copyBytes(): number {
    return bytesOf(this.database.rows.get('a')!.files)
  }

  get standIn(): string | undefined {
    return this.database.rows.get('a')!.standIn
  }

  fill(count: number): void {
    const publisher = this.client('a', 'p')
    const texts = Array.from({ length: count }, () => `${this.#count++} `.padEnd(2000, 'x'))
    for (const text of texts) this.publish(publisher, 'u', [text])
    this.texts.push(...texts)
    publisher.disconnect()
    this.run(3000)
  }

  warmFiles(on = 'b'): string[] {
    return storeFiles(this.machine(on).disk, 'stand-ins/a/')
  }

  fetchedShare(by: string): number {
    return (this.machine(by).fetchedBytes.get('a') ?? 0) / (2000 * this.texts.length)
  }

  /** Only the announcement changes: the node could still open every copy. 0.9.0 announces 0. */
  announceRelease(node: string, release: number): void {
    this.node(node).gossip.own.set(channelKey(ChannelKind.releases, 'release'), release)
    this.run(4000)
  }

  successors(on = 'c'): Record<string, string | undefined> {
    const rows = this.node(on).status()
    return Object.fromEntries(
      rows.map(({ node, successor }) => [node, successor && `${successor.node} ${successor.ready}`]),
    )
  }

  takeOver(): void {
    this.crash('a')
    this.until(() => this.standIn !== undefined, 20_000)
    this.run(1000)
  }

  expectAllMessages(): void {
    const client = this.dial('c', 's', { clean: false, expirySeconds: 10_000 })
    this.until(() => client.texts.includes(this.texts.at(-1)!), 20_000)
    expect(client.texts.map((text) => parseInt(text))).toEqual(this.texts.map((text) => parseInt(text)))
  }
}

test('each node is the successor of one other, and fetches almost nothing at a takeover', () => {
  const site = new Site()
  expect(site.successors()).toEqual({ a: 'b true', b: 'c true', c: 'a true' })
  site.takeOver()
  expect([site.standIn, site.warmFiles('c')]).toEqual(['b', []])
  expect(site.fetchedShare('b')).toBeLessThan(0.01)
  site.expectAllMessages()
})

test.each([
  ['b and c', { a: undefined, b: 'c true', c: 'a true' }],
  ['b', { a: 'c true', b: 'c true', c: 'a true' }],
  ['c', { a: 'b true', b: 'a true', c: 'a true' }],
])('with 0.9.0 on %s, no upgraded node has an older successor', (old, expected) => {
  const site = new Site()
  for (const node of old.split(' and ')) site.announceRelease(node, 0)
  for (const node of nodes) expect(site.successors(node)).toEqual(expected)
})

test('a node of an older release does not replace an unreachable successor', () => {
  const site = new Site()
  site.announceRelease('b', 0)
  site.crash('c')
  site.run(5000)
  expect(site.successors('a').a).toBeUndefined()
})

test('the room on a node of an older release does not hide a shortage', () => {
  const site = new Site()
  site.machine('c').memory.spareBytes = 0
  site.announceRelease('b', 0)
  site.run(125_000)
  expect([site.successors().a, site.machine('a').room.shortage()?.node]).toEqual(['c false', 'c'])
})

test('an upgraded node takes over from its warm copy, although an older node precedes it', () => {
  const site = new Site()
  site.announceRelease('b', 0)
  site.machine('c').fetchedBytes.clear()
  site.takeOver()
  expect(site.standIn).toBe('c')
  expect(site.fetchedShare('c')).toBeLessThan(0.01)
  site.expectAllMessages()
})

test.each([
  [1200, 'b'],
  [1700, 'c'],
])('if the node with the warm copy needs %i ms for its claim, %s takes over', (delayMs, expected) => {
  const site = new Site()
  const { warm, process } = site.b
  const lend = warm.lend.bind(warm)
  warm.lend = function* (node) {
    const files = yield* lend(node)
    yield* pause(process, delayMs)
    return files
  }
  site.takeOver()
  expect(site.standIn).toBe(expected)
  site.expectAllMessages()
})

test.each(['kill', 'power'] as const)('the files survive a restart of the successor after a %s', (how) => {
  const site = new Site()
  site.crash('b', how)
  site.run(6000)
  site.boot('b')
  site.run(6000)
  expect([site.successors().a, site.warmFiles('c')]).toEqual(['b true', []])
  site.takeOver()
  expect(site.fetchedShare('b')).toBeLessThan(0.3)
  site.expectAllMessages()
})

test('a returning node fetches the difference before its claim, and its successor keeps the files', () => {
  const site = new Site()
  site.takeOver()
  site.restart('a')
  site.until(() => site.standIn === undefined)
  const beforeClaim = site.fetchedShare('a')
  site.run(6000)
  expect(site.fetchedShare('a') - beforeClaim).toBeLessThan(0.01)
  expect(Math.max(beforeClaim, site.fetchedShare('b'))).toBeLessThan(0.3)
  expect(site.successors().a).toBe('b true')
  site.fill(20)
  site.takeOver()
  site.expectAllMessages()
})

test.each([5, 15, 30, 60, 120, 300])('a power cut %d ms into a return loses nothing', (ms) => {
  const site = new Site(ms)
  site.takeOver()
  site.restart('a')
  site.run(ms)
  site.crash('a', 'power')
  expect(site.boot('a').exits).toEqual([])
  site.run(3000)
  site.expectAllMessages()
})

test.each([
  ['one restore of a dump', 1],
  ['two restores of the same dump', 2],
])('the warm copy is right after %s that the successor has not seen', (_, restores) => {
  const site = new Site()
  const dump = site.database.rows.get('a')!
  for (let round = 0; round < restores; round++) {
    site.fill(10)
    site.database.cut.add('b')
    site.database.rows.set('a', dump)
    site.fill(30)
    site.database.cut.clear()
    site.run(3000)
  }
  site.takeOver()
  site.expectAllMessages()
})

test.each(['its successor', 'a replacement'])(
  'what a promoted standby lacks is not served when %s continues',
  (who) => {
    const site = new Site()
    const standby = site.database.rows.get('a')!
    site.fill(30)
    site.texts.length -= 30
    site.destroy('a')
    site.database.rows.set('a', standby)
    if (who === 'a replacement') {
      // The successor sees only the end of the other branch, which has the same commit numbers.
      site.database.cut.add('b')
      site.boot('a')
      site.fill(60)
      site.database.cut.clear()
      site.crash('a')
    }
    site.until(() => site.standIn !== undefined, 20_000)
    site.expectAllMessages()
  },
)

test('a rebuild replaces the warm copy', () => {
  const site = new Site()
  site.machine('a').replicator.rebuild()
  site.run(4000)
  expect(site.fetchedShare('b')).toBeGreaterThan(1)
  site.takeOver()
  site.expectAllMessages()
})

const damages: Record<string, (site: Site, name: string) => void> = {
  changed: ({ b: { disk } }, name) => disk.damage(name, disk.contentOf(name)!.length - 5),
  truncated: ({ b: { disk } }, name) => disk.put(name, disk.contentOf(name)!.subarray(0, 50)),
  deleted: ({ b: { disk } }, name) => disk.remove(name),
}

test.each(Object.keys(damages).flatMap((how) => ['one old file', 'all files'].map((which) => [which, how] as const)))(
  'nothing is lost with %s of the warm copy %s',
  (which, how) => {
    const site = new Site()
    site.machine('c').memory.spareBytes = 0
    site.b.hasDamagedFiles = true
    for (const name of which === 'all files' ? site.warmFiles() : [site.warmFiles()[5]!]) damages[how]!(site, name)
    site.takeOver()
    site.run(25_000)
    site.expectAllMessages()
    expect(site.fetchedShare('b')).toBeGreaterThan(0.04)
  },
)

test('damage is repaired in the background after a restart', () => {
  const site = new Site()
  const name = site.warmFiles().at(-5)!
  const intact = site.b.disk.contentOf(name)
  site.crash('b')
  damages.changed!(site, name)
  site.boot('b')
  site.run(20_000)
  expect(site.b.disk.contentOf(name)?.equals(intact!)).toBe(true)
})

test('the warm copy gives its space to the clients of the successor, and another node takes its place', () => {
  const site = new Site()
  const { disk, replicator } = site.b
  disk.capacity = site.copyBytes + 100_000
  expect(replicator.disk.freeBytes() - disk.freeBytes()).toBe(site.copyBytes)
  site.persistentSubscriber('b', 'own', 'v').disconnect()
  const publisher = site.client('b', 'q')
  for (let count = 0; count < 120; count++) site.publish(publisher, 'v', ['y'.repeat(2000)])
  expect(publisher.acked.filter(({ reason }) => reason === 0)).toHaveLength(120)
  site.run(10_000)
  expect(site.successors().a).toBe('c true')
  site.takeOver()
  site.expectAllMessages()
})

test('the space of the warm copy counts for its takeover', () => {
  const site = new Site()
  site.b.disk.capacity = 1.5 * site.copyBytes
  site.takeOver()
  expect(site.standIn).toBe('b')
})

test('the last node takes over when the successor fails during its stand-in', () => {
  const site = new Site()
  site.takeOver()
  site.destroy('b')
  site.until(() => site.standIn === 'c', 70_000)
  site.expectAllMessages()
})

test('the files are removed when the node has left', () => {
  const site = new Site()
  site.takeOver()
  site.until(() => site.node('b').membership.state('a') === 'left', 90_000)
  site.run(2000)
  expect(site.warmFiles()).toEqual([])
})

test('a node that joins becomes a successor, and the previous one keeps the files for a while', () => {
  const site = new Site()
  site.machines.set('a2', new ReplicatedMachine('a2', site, nodes))
  site.boot('a2')
  site.run(6000)
  expect([site.successors().a, site.warmFiles().length > 0]).toEqual(['a2 true', true])
})

test('a node without warm copies removes them, and still takes over', () => {
  const site = new Site()
  site.b.keepsWarmCopies = false
  site.crash('b')
  site.boot('b')
  site.run(6000)
  expect([site.successors().a, site.warmFiles()]).toEqual(['b false', []])
  site.takeOver()
  site.expectAllMessages()
})
