import { expect, test, vi } from 'vitest'
import { readStore } from '../../../src/store/inspect/offline.ts'
import type { StoreReplica } from '../../../src/store/port.ts'
import { segmentHead } from '../../../src/store/wal/frame-format.ts'
import type { SimDisk } from '../../sim/disk.ts'
import { storeId, StoreSimulation } from '../model.ts'
import { quiet, segmentBytes, TestLog, type TestRecord, told } from './log-folder.ts'

const pageBytes = 4096

/** Commits a record that ends in zeros, as padding does. */
function commit(testLog: TestLog, bytes = 100): TestRecord {
  const record = testLog.append(Buffer.alloc(bytes))
  testLog.turns.run()
  return record
}

function fileSizes(disk: SimDisk): number[] {
  return disk.list('log').map((name) => disk.contentOf(`log/${name}`)!.length)
}

function segmentSizes({ log }: TestLog): number[] {
  return log.segments().map(({ first, end }) => end - first)
}

test('small commits change the size of the file once for each page, without a further write', () => {
  const testLog = new TestLog()
  const sizes = new Set<number>()
  for (let n = 0; n < 80; n++) {
    commit(testLog)
    sizes.add(fileSizes(testLog.disk)[0]!)
  }
  expect([...sizes]).toEqual([pageBytes, 2 * pageBytes, 3 * pageBytes])
  expect(testLog.disk.calls.write).toBe(80)
})

test('a large batch gets no padding', () => {
  const testLog = new TestLog()
  commit(testLog, pageBytes)
  expect(fileSizes(testLog.disk)).toEqual(segmentSizes(testLog))
})

test('a start takes padding for the end of the log, and logs nothing', () => {
  const testLog = new TestLog()
  const records = [commit(testLog), commit(testLog)]
  const logged = vi.fn<() => void>()
  const again = new TestLog(testLog.disk.crash(), { log: { ...quiet, info: logged, warn: logged, error: logged } })
  expect(again.replayed.map(told)).toEqual(records.map(told))
  expect([again.damage, logged.mock.calls]).toEqual([[], []])
})

test('`store verify` does not count padding as an incomplete write', async () => {
  const simulation = new StoreSimulation(0, {})
  simulation.begin()
  await simulation.close()
  expect(fileSizes(simulation.disk)).toEqual([pageBytes])
  expect(readStore({ disk: simulation.disk, storeId })).toMatchObject({ tornBytes: 0, damage: [] })
})

test('only the newest file has padding', () => {
  const testLog = new TestLog()
  while (testLog.log.written < segmentBytes + pageBytes) commit(testLog)
  testLog.log.roll()
  commit(testLog)
  expect(fileSizes(testLog.disk)).toEqual([...segmentSizes(testLog).slice(0, 2), pageBytes])
  const again = new TestLog(testLog.disk.crash(), { turns: testLog.turns })
  commit(again)
  expect(fileSizes(again.disk)).toEqual([...segmentSizes(again).slice(0, -1), pageBytes])
})

test('a log with a replica removes its padding, and writes none', () => {
  const testLog = new TestLog()
  commit(testLog)
  const again = new TestLog(testLog.disk.crash(), { turns: testLog.turns, replica: {} as StoreReplica })
  expect(fileSizes(again.disk)).toEqual(segmentSizes(testLog))
  commit(again)
  expect(fileSizes(again.disk)).toEqual(segmentSizes(again))
})

test.each(['a later frame', 'the index'])(
  'zeros in place of a frame are damage if %s shows that it was synced',
  (witness) => {
    const testLog = new TestLog()
    commit(testLog)
    const from = testLog.log.written
    commit(testLog)
    const to = testLog.log.written
    if (witness === 'a later frame') commit(testLog)
    const disk = testLog.disk.crash()
    const name = `log/${disk.list('log')[0]}`
    disk.put(name, Buffer.from(disk.contentOf(name)!).fill(0, from, to))
    const again = new TestLog(disk, { from: witness === 'the index' ? to : segmentHead })
    expect(again.damage).toMatchObject([{ from, to }])
  },
)
