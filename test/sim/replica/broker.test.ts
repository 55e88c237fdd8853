import { describe, expect, test } from 'vitest'
import { leaseMs } from '../../../src/store/replica/replicator.ts'
import { Collections } from '../../../src/coordination/collections/collections.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { copiedFolders } from '../../../src/store/replica/watched-disk.ts'
import { Deployment } from './deployment.ts'
import { ReplicatedMachine } from './machine.ts'

/** A broker with messages in flight, and a queue for an offline device. */
function loaded(prepare: (site: Deployment) => void = () => {}, site = new Deployment(['a'])) {
  prepare(site)
  site.begin().devices[0]!.drop()
  site.load(30)
  return { site, a: site.machine('a'), database: site.database }
}

const continues = (site: Deployment) => (site.settings = { ...site.settings, whenUnreachable: 'continue' })

function expectCompleteCopy(site: Deployment): void {
  site.until(() => site.machine('a').replicator.stats.state === 'replicating')
  site.checkSize('a')
  site.destroy('a')
  site.boot('a')
  site.deliver()
}

/** Starts another machine with the same configuration. */
function replace(site: Deployment): void {
  site.machines.set('b', new ReplicatedMachine('b', site, [], 'a'))
  site.boot('b')
}

/** @returns a function that stops the broker, and puts the files of now back */
function backUp(site: Deployment): () => void {
  const a = site.machine('a')
  const { folder } = a
  const { history, acknowledged } = folder
  const names = copiedFolders.flatMap((name) => a.disk.list(name).map((file) => `${name}/${file}`))
  const files = names.map((name) => [name, a.disk.contentOf(name)!] as const)
  return () => {
    site.destroy('a')
    a.folder = Object.assign(folder, { history, acknowledged })
    for (const file of files) a.disk.put(...file)
  }
}

test('a stream reuses no offset after a restore from a copy that was behind', () => {
  const destinations = new Map<string, Definition>([
    ['$queue/q', queueDefaults],
    ['$stream/s', { ...streamDefaults, filter: 't/#' }],
  ])
  const { site, a, database } = loaded(continues, new Deployment(['a'], { destinations }))
  const end = () => a.broker.destinations.hosted.get('$stream/s')!.destination.logs[0]!.end
  const copied = end()
  database.cut.add('a')
  site.run(3000)
  site.load(10)
  site.run(5000)
  const used = end()
  site.destroy('a')
  database.cut.clear()
  site.boot('a')
  expect([copied < used, used <= end()]).toEqual([true, true])
})

test('a lack of file descriptors only delays the copy', () => {
  const { site, a } = loaded()
  const open = a.disk.open.bind(a.disk)
  let refusals = 0
  a.disk.open = (name, create) => {
    if (!create && ++refusals <= 3) throw Object.assign(new Error('too many open files'), { code: 'EMFILE' })
    return open(name, create)
  }
  site.load(200)
  expect(refusals).toBeGreaterThan(3)
  expectCompleteCopy(site)
})

describe('a start', () => {
  test('copies a large existing store while it acknowledges messages', () => {
    const keeps = { segmentBytes: 1 << 20, checkpointBytes: 1 << 20, reserveBytes: 0 }
    const { site, a } = loaded((site) => site.machine('a').startAlone(), new Deployment(['a'], { keeps }))
    site.persistentSubscriber('a', 'offline', 'large').disconnect()
    site.publish(site.client('a', 'p'), 'large', Array<string>(40).fill('x'.repeat(250_000)))
    site.crash('a')
    site.boot('a')
    site.devices[1]!.connect(a)
    site.publish(site.client('a', 'p'), 't/p', ['early'])
    expect(a.replicator.stats.state).toBe('copying')
    site.load(30)
    expectCompleteCopy(site)
    expect(site.devices[0]!.received).toContain('early')
  })

  test('continues the copy of its folder', () => {
    const { site, database } = loaded()
    const oldest = database.rows.get('a')!.files.find(({ name }) => name.startsWith('log/'))
    site.crash('a', 'power')
    site.boot('a')
    site.run(100)
    expect(database.rows.get('a')!.files).toContainEqual(oldest)
    expectCompleteCopy(site)
  })

  test('serves nothing that the copy lacks', () => {
    const { site, database } = loaded()
    database.cut.add('a')
    site.client('a', 'p').publish('r', 'retained', 1, { retain: true })
    site.run(100)
    site.crash('a')
    database.cut.clear()
    expect(site.boot('a').broker.retained.get('r')).toBeDefined()
    site.destroy('a')
    expect(site.boot('a').broker.retained.get('r')).toBeDefined()
  })

  test('restores an empty folder, also after power cuts during the restore', () => {
    const { site, a } = loaded()
    site.destroy('a')
    for (let ms = 0; !a.ready; ms += 7) {
      site.crash('a', 'power')
      site.restart('a')
      site.run(ms)
    }
    site.deliver()
    expect(a.exits).toEqual([])
  })

  test('restores stored users, rules and bans', () => {
    const { site, a } = loaded()
    const before = new Collections(a.store, a.process)
    const names = ['stored-users', 'stored-rules', 'bans'] as const
    const rows = [
      { at: 0 },
      { effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['t'] },
      { at: 2 },
    ]
    for (const [at, name] of names.entries()) before.of(name).set('key', rows[at]!)
    let isConfirmed = false
    before.whenConfirmed(() => (isConfirmed = true))
    site.until(() => isConfirmed)
    site.destroy('a')
    const after = new Collections(site.boot('a').store, a.process)
    expect(names.map((name) => after.of(name).get('key'))).toEqual(rows)
  })

  test('refuses a second broker while the first one renews its lease', () => {
    const { site, a } = loaded()
    replace(site)
    const b = site.machine('b')
    expect([b.exits, b.folder.marker]).toEqual([[expect.stringContaining('in use by a running broker')], undefined])
    site.load(10)
    site.deliver()
    expect(a.exits).toEqual([])
  })

  test.each([
    ['stop', 0, 1000],
    ['crash', leaseMs.serving - 1000, leaseMs.serving + 1000],
  ] as const)('replaces a broker after a %s', (end, leastMs, mostMs) => {
    const { site, a } = loaded()
    site.run(leaseMs.serving)
    if (end === 'stop') a.stop()
    else site.crash('a')
    site.until(() => !a.isRunning)
    const startMs = site.time.now()
    replace(site)
    expect(site.time.now() - startMs).toSatisfy((ms: number) => ms >= leastMs && ms < mostMs)
    site.deliver()
  })

  test('fences an owner whose lease has ended, which returns only after its replacement has stopped', () => {
    const { site, a, database } = loaded()
    database.cut.add('a')
    replace(site)
    database.cut.clear()
    const startMs = site.time.now()
    site.until(() => !a.isRunning)
    expect(site.time.now() - startMs).toBeLessThan(1000)
    site.boot('a')
    expect(a.exits).toEqual([expect.stringContaining('has taken over'), expect.stringContaining('is in use')])
    site.deliver()
    site.load(10)
    site.crash('b')
    site.run(4000)
    expect(site.boot('a').folder.wasReplaced).toBe(true)
    site.deliver()
  })

  test('refuses a folder that was never replicated', () => {
    const { site, a } = loaded()
    site.crash('a')
    a.folder.marker = undefined
    expect(site.boot('a').exits).toEqual([expect.stringContaining('belongs to another data directory')])
  })

  test('refuses a folder that is older than the copy', () => {
    const { site } = loaded()
    const putBack = backUp(site)
    site.load(10)
    putBack()
    expect(site.boot('a').exits).toEqual([expect.stringContaining('is newer than the data directory')])
  })

  test('without the database does not replace the copy with an older folder, however long its log becomes', () => {
    const { site, a, database } = loaded(continues)
    site.run(500)
    const putBack = backUp(site)
    site.publish(site.client('a', 'p'), 't/p', ['only in the copy'])
    site.run(500)
    putBack()
    const { files } = database.rows.get('a')!
    database.cut.add('a')
    site.boot('a')
    site.publish(site.client('a', 'p'), 't/p', ['only on the disk'.padEnd(9000)])
    site.run(500)
    database.cut.clear()
    site.until(() => !a.isRunning)
    expect(site.boot('a').exits).toEqual([
      expect.stringContaining('lacks messages'),
      expect.stringContaining('diverged'),
    ])
    expect(database.rows.get('a')!.files).toEqual(files)
  })
})

describe('without the database', () => {
  test('reject: nothing is acknowledged, new messages are refused, and a broker does not start', () => {
    const { site, database } = loaded()
    const client = site.client('a', 'p')
    database.cut.add('a')
    client.publish('t/p', 'waits')
    site.run(3000)
    const late = site.client('a', 'late')
    site.publish(late, 't/p', ['refused'])
    expect([client.acked, late.acked]).toEqual([[], [{ id: 1, reason: 0x97 }]])
    database.cut.clear()
    expectCompleteCopy(site)
    site.crash('a')
    database.cut.add('a')
    expect(site.boot('a').exits).toEqual([expect.stringContaining('cannot be used')])
  })

  test('reject: a replaced broker does not serve its outdated sessions', () => {
    const { site, a, database } = loaded()
    database.cut.add('a')
    replace(site)
    for (const device of site.devices) device.connect(site.machine('b'))
    site.run(3000)
    site.devices[0]!.connect(a)
    site.run(1000)
    expect(site.devices[0]!.isConnected).toBe(false)
  })

  test.each([false, true])('continue: acknowledges, and catches up (restart: %s)', (restarts) => {
    const { site, a, database } = loaded(continues)
    database.cut.add('a')
    if (restarts) {
      site.crash('a', 'power')
      site.devices[1]!.connect(site.boot('a'))
    }
    site.run(3000)
    const before = site.accepted.length
    site.load(50)
    expect([a.replicator.stats.state, site.accepted.length > before + 40]).toEqual(['unreachable', true])
    database.cut.clear()
    expectCompleteCopy(site)
  })

  test('the class fsync waits only for the disk', () => {
    const keeping = { durability: 'fsync', overflow: 'reject' } as const
    const { site, database } = loaded(undefined, new Deployment(['a'], { keeping }))
    const client = site.client('a', 'p')
    database.cut.add('a')
    site.publish(client, 't/p', ['first'])
    client.publish('t/p', 'local', 1)
    site.until(() => client.acked.length === 2, 20)
    site.crash('a', 'power')
    database.cut.clear()
    site.boot('a')
    site.deliver()
    expect(site.devices[0]!.received).toContain('local')
  })
})

test.each(['commits', 'a restart', 'a restore', 'everything'])('copies again when the database loses %s', (what) => {
  const { site, a, database } = loaded()
  const earlier = new Map(what === 'everything' ? [] : database.rows)
  site.load(10)
  if (what === 'a restart') site.crash('a')
  if (what === 'a restore') site.destroy('a')
  if (!a.isRunning) site.devices[1]!.connect(site.boot('a'))
  site.load(30)
  database.rows = earlier
  site.load(30)
  expect(a.exits).toEqual([])
  expectCompleteCopy(site)
})

describe('a batch of the log', () => {
  function idle() {
    const { site, a, database } = loaded()
    const publisher = site.client('a', 'p')
    site.run(3000)
    return { site, a, database, publisher }
  }

  test('is acknowledged after a failed write only when the database has it again', () => {
    const { site, a, database, publisher } = idle()
    a.disk.fail('write', a.disk.calls.write + 1, 'ENOSPC')
    const lsn = a.store.next
    publisher.publish('t/p', 'late', 1)
    site.run(500)
    database.cut.add('a')
    site.until(() => a.store.written > lsn)
    expect(a.store.durable).toBeLessThan(lsn)
    database.cut.clear()
    site.until(() => a.store.durable > lsn)
    expectCompleteCopy(site)
    expect(site.devices[0]!.received).toContain('late')
  })

  test('is copied once while a full disk refuses it', () => {
    const { site, a, publisher } = idle()
    const before = a.replicator.stats.copiedBytes
    for (let next = 1; next < 20; next++) a.disk.fail('write', a.disk.calls.write + next, 'ENOSPC')
    publisher.publish('t/p', 'x'.repeat(1000), 1)
    site.run(5000)
    expect(Math.floor((a.replicator.stats.copiedBytes - before) / 1000)).toBe(1)
  })

  test('waits for a slow transaction only briefly', () => {
    const { site, a, database, publisher } = idle()
    database.cut.add('a')
    publisher.publish('t/p', 'first', 1)
    site.run(20)
    const lsn = a.store.next
    publisher.publish('t/p', 'second', 1)
    site.run(20)
    expect(a.store.written).toBeLessThan(lsn)
    site.run(250)
    expect(a.store.written).toBeGreaterThan(lsn)
  })
})

test('a rebuild under load repairs a damaged copy', () => {
  const { site, a, database } = loaded()
  for (const { bytes } of database.rows.get('a')!.chunks) bytes.fill(0)
  a.replicator.rebuild()
  site.load(30)
  expectCompleteCopy(site)
})

test('the copy shrinks with the log', () => {
  const site = new Deployment(['a']).begin()
  site.load(300)
  site.run(5000)
  expect(site.database.bytesOf('a')).toBeLessThan(site.machine('a').replicator.stats.copiedBytes / 5)
})

test('a slow link that makes progress is not an outage', () => {
  const site = new Deployment(['a'], { keeps: { segmentBytes: 1 << 22, reserveBytes: 0 } }).begin()
  const client = site.client('a', 'p')
  site.database.bytesPerMs = 50
  const id = client.publish('large', 'x'.repeat(500_000), 1, { retain: true })
  site.until(() => client.hasAck(id), 30_000)
  expect(JSON.stringify(site.machine('a').log)).not.toContain('is unreachable')
})
