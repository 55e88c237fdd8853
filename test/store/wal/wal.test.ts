// @run slow
import { describe, expect, test, vi } from 'vitest'
import { segmentHead } from '../../../src/store/wal/frame-format.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { SimDisk } from '../../sim/disk.ts'
import { TestLog, filler, segmentBytes, type TestRecord, told, EventQueue } from './log-folder.ts'
import { BufferPool } from '../../../src/store/wal/buffer-pool.ts'

const some = Buffer.from('something')

describe('a commit log', () => {
  test('replays committed records of any size in order', () => {
    const testLog = new TestLog()
    const sizes = [1, 100, 0, 20_000, 70_000, 3, 200_000, 5, segmentBytes - 200, 0, 300, segmentBytes * 3, 1]
    const records = sizes.map((size, n) => testLog.append(Buffer.alloc(size, n), n % 2 === 0, n + 1))
    testLog.turns.run()
    expect(testLog.log.durable).toBeGreaterThan(records.at(-1)!.lsn)
    const again = new TestLog(testLog.disk)
    expect(again.replayed.map(told)).toEqual(records.map(told))
    expect(again.damage).toEqual([])
  })

  test('has the lsn of the next record', () => {
    const testLog = new TestLog()
    const random = new SimulationRandom(1)
    for (let n = 0; n < 2000; n++) {
      const { next } = testLog.log
      expect(testLog.append(filler(random.below(3000), random)).lsn).toBe(next)
      if (random.chance(0.1)) testLog.turns.run(1)
    }
    expect(testLog.disk.list('log').length).toBeGreaterThan(10)
  })

  test('neither overwrites nor commits a record without end', () => {
    const testLog = new TestLog()
    testLog.append(some)
    testLog.log.begin(9).text('open')
    expect(() => testLog.append(some)).toThrow('before the previous one was complete')
    expect(() => testLog.turns.run()).toThrow('left open until the commit')
  })

  test('commits the records of a turn with one write and one sync, and later ones with the next', () => {
    const testLog = new TestLog()
    for (let n = 0; n < 100; n++) testLog.append(some)
    testLog.turns.run(1)
    for (let n = 0; n < 100; n++) testLog.append(some)
    testLog.turns.run()
    // A new segment needs additional syncs: of the file, its name and its folder.
    expect(testLog.disk.calls).toEqual({ write: 2, sync: 2 + 2 })
  })

  test('does not sync records that do not require it', () => {
    const testLog = new TestLog()
    // The header of a segment is always synced.
    const first = testLog.append(some, false)
    testLog.turns.run()
    const { sync } = testLog.disk.calls
    const lazy = testLog.append(some, false)
    testLog.turns.run()
    expect(testLog.log.written).toBeGreaterThan(lazy.lsn)
    expect(testLog.log.durable).toBeLessThanOrEqual(lazy.lsn)
    expect(testLog.disk.calls.sync).toBe(sync)
    expect(new TestLog(testLog.disk.kill()).replayed.map(told)).toEqual([first, lazy].map(told))
  })

  test('syncs all earlier writes with the next sync', () => {
    const testLog = new TestLog()
    const records = Array.from({ length: 40 }, () => testLog.append(Buffer.alloc(5000), false))
    testLog.turns.run()
    records.push(testLog.append(some))
    testLog.turns.run()
    expect(testLog.log.durable).toBeGreaterThan(records.at(-1)!.lsn)
    expect(new TestLog(testLog.disk.crash()).replayed.map(told)).toEqual(records.map(told))
  })

  test('syncs the writes of a killed process before they count as durable', () => {
    for (let seed = 0; seed < 50; seed++) {
      const first = new TestLog()
      const record = first.append(some, false)
      first.turns.run()
      const turns = new EventQueue()
      const second = new TestLog(first.disk.kill(new SimulationRandom(seed), turns.later), { turns })
      turns.run()
      expect(second.log.durable).toBe(second.log.written)
      expect(new TestLog(second.disk.crash()).replayed.map(told)).toEqual([told(record)])
    }
  })

  test('calls the listeners of onCommit before it writes', () => {
    const testLog = new TestLog()
    let lazy = 0
    testLog.log.onCommit(() => {
      for (; lazy > 0; lazy--) testLog.append(Buffer.from('lazy'), false)
    })
    lazy = 3
    testLog.turns.run()
    expect(testLog.disk.calls.write).toBe(0)
    testLog.append(some)
    testLog.turns.run()
    lazy = 2
    testLog.log.commitSoon()
    testLog.turns.run()
    expect(testLog.disk.calls.write).toBe(2)
    expect(new TestLog(testLog.disk).replayed.map(({ content }) => content.toString())).toEqual([
      'something',
      ...Array.from({ length: 5 }, () => 'lazy'),
    ])
  })

  test('reports when it is behind, and when it no longer is', () => {
    const testLog = new TestLog(undefined, { batchBytes: 10_000 })
    const heard: boolean[] = []
    testLog.log.onProgress(() => heard.push(testLog.log.behind))
    testLog.append(Buffer.alloc(9000))
    expect(testLog.log.behind).toBe(false)
    testLog.append(Buffer.alloc(9000))
    expect(testLog.log.behind).toBe(true)
    testLog.turns.run()
    expect(testLog.log.behind).toBe(false)
    expect(heard.at(-1)).toBe(false)
  })

  test('begins at `floor`, and reports no damage before it', () => {
    const first = new TestLog()
    const record = first.append(some)
    first.turns.run()
    const floor = segmentBytes * 3 + 5
    const second = new TestLog(first.disk, { floor, turns: first.turns })
    expect(second.log.next).toBeGreaterThan(floor)
    const more = second.append(some)
    second.turns.run()
    const third = new TestLog(first.disk)
    expect(third.replayed.map(told)).toEqual([record, more].map(told))
    expect(third.damage).toEqual([])
  })

  test('commits everything when it is closed, and closes its files', async () => {
    const testLog = new TestLog()
    const records = Array.from({ length: 30 }, (_, n) => testLog.append(Buffer.alloc(9000), n < 20))
    const closed = testLog.log.close()
    expect(testLog.log.close()).toBe(closed)
    testLog.turns.run()
    await closed
    expect(testLog.disk.opened).toBe(0)
    expect(new TestLog(testLog.disk.crash()).replayed.map(told)).toEqual(records.map(told))
  })

  test('closes without ever having been used', async () => {
    const testLog = new TestLog()
    await testLog.log.close()
    expect(testLog.disk.list('log')).toEqual([])
  })
})

describe('a commit log on a full disk', () => {
  test('repeats the write each second until there is space', () => {
    for (let capacity = 0; capacity < 3000; capacity += 97) {
      const testLog = new TestLog()
      const told_: boolean[] = []
      testLog.log.onProgress(() => told_.push(testLog.log.full))
      testLog.disk.capacity = capacity
      const records = [testLog.append(Buffer.alloc(1500, 1)), testLog.append(Buffer.alloc(2000, 2))]
      testLog.turns.run()
      expect(testLog.log.full).toBe(true)
      expect(testLog.log.durable).toBe(0)
      records.push(testLog.append(some))
      for (let n = 0; n < 5; n++) {
        testLog.turns.tick()
        testLog.turns.tick()
        testLog.turns.run()
      }
      expect(testLog.log.full).toBe(true)
      expect(told_).toEqual([true])
      testLog.disk.capacity = Infinity
      testLog.turns.tick()
      testLog.turns.run()
      expect(testLog.log.full).toBe(false)
      expect(testLog.turns.ticking).toBe(false)
      expect(testLog.log.durable).toBeGreaterThan(records.at(-1)!.lsn)
      expect(new TestLog(testLog.disk.crash()).replayed.map(told)).toEqual(records.map(told))
    }
  })

  test('loses nothing when the disk is full repeatedly', () => {
    const testLog = new TestLog()
    const random = new SimulationRandom(5)
    const records: TestRecord[] = []
    for (let n = 0; n < 60; n++) {
      testLog.disk.capacity = random.chance(0.5) ? Infinity : 200_000 - testLog.disk.freeBytes() + random.below(9000)
      if (testLog.disk.capacity !== Infinity) testLog.disk.capacity = testLog.log.written + random.below(5000)
      records.push(testLog.append(filler(random.below(6000), random)))
      testLog.turns.run()
      testLog.turns.tick()
      testLog.turns.run()
    }
    testLog.disk.capacity = Infinity
    testLog.turns.tick()
    testLog.turns.run()
    expect(testLog.faults).toEqual([])
    expect(new TestLog(testLog.disk.crash()).replayed.map(told)).toEqual(records.map(told))
  })

  test('close fails with the reason, and closes the files', async () => {
    for (const before of [true, false]) {
      const testLog = new TestLog()
      testLog.append(some)
      testLog.turns.run()
      testLog.disk.capacity = 0
      testLog.append(some)
      if (before) testLog.turns.run()
      const closed = expect(testLog.log.close()).rejects.toMatchObject({ code: 'ENOSPC' })
      testLog.turns.run()
      await closed
      expect(testLog.turns.ticking).toBe(false)
      expect(testLog.disk.opened).toBe(0)
    }
  })
})

describe('a commit log whose disk fails', () => {
  const faults = (['write', 'sync'] as const).flatMap((kind) =>
    Array.from({ length: 8 }, (_, n) => [kind, n + 1] as const),
  )

  test.each(faults)('at %s %i, makes nothing durable afterwards', async (kind, nth) => {
    const testLog = new TestLog()
    testLog.disk.fail(kind, nth, 'EIO')
    let atFault = 0
    testLog.log.onFailure(() => (atFault = testLog.log.durable))
    const records: TestRecord[] = []
    for (let n = 0; n < 12; n++) {
      records.push(testLog.append(Buffer.alloc(9000, n)))
      testLog.turns.run()
    }
    testLog.turns.tick()
    testLog.turns.run()
    const calls = { ...testLog.disk.calls }
    testLog.append(some)
    testLog.log.commitSoon()
    testLog.turns.run()
    expect(testLog.disk.calls).toEqual(calls)
    expect(calls[kind]).toBe(nth)
    expect(testLog.faults).toMatchObject([{ code: 'EIO' }])
    expect(testLog.log.durable).toBe(atFault)
    await expect(testLog.log.close()).rejects.toMatchObject({ code: 'EIO' })
    expect(testLog.disk.opened).toBe(0)
    const kept = new Set(new TestLog(testLog.disk.crash()).replayed.map(told))
    for (const record of records) if (record.lsn < atFault) expect(kept).toContain(told(record))
  })
})

describe('the segments of a log', () => {
  test('are removed when no recipient needs a record in them', () => {
    const random = new SimulationRandom(2)
    const testLog = new TestLog()
    const held: number[] = []
    let dropped = 0
    for (let n = 0; n < 3000; n++) {
      const { lsn } = testLog.append(filler(random.below(2000), random))
      for (let times = random.below(3); times > 0; times--) {
        testLog.log.hold(lsn)
        held.push(lsn)
      }
      if (random.chance(0.1)) testLog.turns.run()
      while (held.length > 200) {
        const [lsn] = held.splice(random.chance(0.9) ? 0 : random.below(held.length), 1)
        testLog.log.free(lsn!)
      }
      if (n % 50 > 0) continue
      const before = random.below(2) * testLog.log.durable
      dropped += testLog.log.dropBefore(before)
      const segments = testLog.log.segments()
      for (const [at, { first, end, neededRecords: count }] of segments.entries()) {
        const next = segments[at + 1]?.first ?? Infinity
        expect(count).toBe(held.filter((lsn) => lsn >= first + segmentHead && lsn < next + segmentHead).length)
        if (first !== segments.at(-1)!.first && first !== segments.at(-2)?.first)
          expect(count > 0 || end > before).toBe(true)
      }
      for (const lsn of held) expect(testLog.log.reader.readNow(lsn)).toBe(true)
    }
    expect(dropped).toBeGreaterThan(1_000_000)
    const left = testLog.log.segments().reduce((sum, { first, end }) => sum + end - first, 0)
    expect(left).toBeLessThan(1_000_000)
    testLog.log.dropBefore(Infinity)
    expect(testLog.log.segments().at(-1)!.end).toBeGreaterThan(testLog.log.written - 1)
  })

  test('stay open while they are read', () => {
    const testLog = new TestLog(undefined, { cacheBytes: 0 })
    const records = Array.from({ length: 30 }, (_, n) => testLog.append(Buffer.alloc(9000, n)))
    testLog.turns.run()
    const heard: boolean[] = []
    testLog.log.reader.fetch(records[0]!.lsn, (found) => heard.push(found))
    expect(testLog.log.dropBefore(testLog.log.durable)).toBeGreaterThan(0)
    testLog.turns.run()
    expect(heard.length).toBe(1)
    expect(testLog.disk.opened).toBe(1)
    expect(testLog.log.reader.readNow(records.at(-20)!.lsn)).toBe(false)
  })
})

describe('reading a log', () => {
  test.each([0, 16, 128, 100_000])('returns the records with %i KiB of memory', { tags: ['full'] }, (kib) => {
    for (let seed = 0; seed < 4; seed++) readAtWill(seed, kib * 1024)
  })

  test('shares reads of one position, and reads ahead', () => {
    const testLog = new TestLog(undefined, { segmentBytes: 16 * segmentBytes, cacheBytes: 4 * segmentBytes })
    const records = Array.from({ length: 2000 }, (_, n) => testLog.append(Buffer.alloc(400, n)))
    testLog.turns.run()
    // Records that everything before it is on disk, so that a start does not write it again.
    testLog.append(some)
    testLog.turns.run()
    const again = new TestLog(testLog.disk, { segmentBytes: 16 * segmentBytes, cacheBytes: 4 * segmentBytes })
    let found = 0
    for (const { lsn } of records.slice(0, 200)) again.log.reader.fetch(lsn, (is) => (found += Number(is)))
    expect(found).toBe(0)
    testLog.turns.run()
    again.turns.run()
    expect(found).toBe(200)
    for (const record of records.slice(0, 200)) {
      expect(again.log.read(record.lsn)).toBe(true)
      expect(told(again.found(record.lsn))).toBe(told(record))
    }
    expect(again.log.read(records.at(-1)!.lsn)).toBe(false)
  })

  test('runs a limited number of reads at once, and completes all', () => {
    const testLog = new TestLog(undefined, { cacheBytes: 0 })
    const records = Array.from({ length: 300 }, (_, n) => testLog.append(Buffer.alloc(9000, n)))
    testLog.turns.run()
    const take = vi.spyOn(BufferPool.prototype, 'take')
    let found = 0
    for (const { lsn } of records.toReversed()) testLog.log.reader.fetch(lsn, (is) => (found += Number(is)))
    const buffers = take.mock.calls.length
    take.mockRestore()
    testLog.turns.run()
    expect([buffers, found]).toEqual([16, 300])
  })

  test('without file descriptors, a read waits, and one that cannot wait stops the log', () => {
    const testLog = new TestLog(undefined, { cacheBytes: 0 })
    const records = Array.from({ length: 300 }, (_, n) => testLog.append(Buffer.alloc(9000, n)))
    testLog.turns.run()
    const again = new TestLog(testLog.disk, { cacheBytes: 0 })
    const run = () => [testLog, again, testLog, again].forEach(({ turns }) => turns.run())
    run()
    let isExhausted = true
    const open = again.disk.open.bind(again.disk)
    again.disk.open = (...args) => {
      if (isExhausted) throw Object.assign(new Error('too many open files'), { code: 'EMFILE' })
      return open(...args)
    }
    const heard: boolean[] = []
    again.log.reader.fetch(records[0]!.lsn, (found) => heard.push(found))
    run()
    again.turns.tick()
    run()
    expect(heard).toEqual([])
    isExhausted = false
    again.turns.tick()
    run()
    expect([heard, again.faults]).toEqual([[true], []])

    isExhausted = true
    expect(again.log.reader.readNow(records[50]!.lsn)).toBe(false)
    const { durable } = again.log
    again.append(some)
    run()
    expect([again.faults, again.log.durable]).toMatchObject([[{ code: 'EMFILE' }], durable])
  })

  test('finds nothing where no record begins', () => {
    const testLog = new TestLog(undefined, { cacheBytes: 0 })
    const { lsn } = testLog.append(Buffer.alloc(40_000, 9))
    for (let n = 0; n < 20; n++) testLog.append(Buffer.alloc(9000))
    testLog.turns.run()
    const heard: boolean[] = []
    for (const place of [0, 5, lsn - 1, lsn + 1, lsn + 777, testLog.log.next, testLog.log.next + 1e9]) {
      expect(testLog.log.read(place)).toBe(false)
      expect(testLog.log.reader.readNow(place)).toBe(false)
      testLog.log.reader.fetch(place, (found) => heard.push(found))
    }
    testLog.turns.run()
    expect(heard).toEqual(Array.from({ length: 7 }, () => false))
  })

  test.each(['fetch', 'readNow'] as const)('reports later damage once: %s', (how) => {
    const testLog = new TestLog(undefined, { cacheBytes: 0 })
    const records: TestRecord[] = []
    for (let n = 0; n < 60; n++) {
      records.push(testLog.append(Buffer.alloc(3000, n)))
      testLog.turns.run()
    }
    const damage: [number, number, string][] = []
    testLog.log.reader.onDamage((...what) => damage.push(what))
    // Changes the file while the log is open, like a failing disk.
    const hit = records[10]!
    testLog.disk.damage(testLog.disk.list('log').map((name) => `log/${name}`)[0]!, hit.lsn + 100)
    const found = new Map<TestRecord, boolean>()
    for (const record of [...records, hit, hit]) {
      if (how === 'readNow') found.set(record, testLog.log.reader.readNow(record.lsn))
      else testLog.log.reader.fetch(record.lsn, (is) => found.set(record, is))
      testLog.turns.run()
    }
    expect(records.filter((record) => !found.get(record))).toEqual([hit])
    expect(damage.length).toBe(1)
    const [from, to, file] = damage[0]!
    expect(from <= hit.lsn && hit.lsn < to).toBe(true)
    expect(testLog.disk.contentOf(file)!.length).toBe(to - from)
  })
})

function readAtWill(seed: number, cacheBytes: number): void {
  const random = new SimulationRandom(seed)
  const turns = new EventQueue()
  const disk = new SimDisk(random.fork(1), turns.later)
  let testLog = new TestLog(disk, { turns, cacheBytes })
  const records: TestRecord[] = []
  let asked = 0
  let answered = 0
  const check = (record: TestRecord) => expect(told(testLog.found(record.lsn))).toBe(told(record))
  const deeds: (() => void)[] = [
    () => {
      for (let n = random.below(20); n > 0; n--) {
        records.push(
          testLog.append(
            filler(random.below(random.pick([50, 50, 3000, 90_000])), random),
            random.chance(0.5),
            1 + random.below(255),
          ),
        )
      }
    },
    () => turns.run(1 + random.below(5)),
    () => {
      const at = random.below(records.length)
      for (const record of records.slice(at, at + random.below(10))) {
        asked++
        testLog.log.reader.fetch(record.lsn, (found) => {
          answered++
          expect(found).toBe(true)
          expect(testLog.log.read(record.lsn)).toBe(true)
          check(record)
        })
      }
    },
    () => {
      const record = random.pick(records)
      expect(testLog.log.reader.readNow(record.lsn)).toBe(true)
      check(record)
    },
    () => {
      const record = random.pick(records)
      if (testLog.log.read(record.lsn)) check(record)
    },
  ]
  deeds[0]!()
  records.push(testLog.append(some))
  for (let step = 0; step < 400; step++) {
    random.pick(deeds)()
    if (step !== 200) continue
    turns.run()
    testLog = new TestLog(disk, { turns, cacheBytes })
    expect(testLog.replayed.map(told)).toEqual(records.map(told))
  }
  turns.run()
  expect(answered).toBe(asked)
}
