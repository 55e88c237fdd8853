import { expect, test } from 'vitest'
import { TestLog } from './log-folder.ts'

const options = { cacheBytes: 0, segmentBytes: 4096 }

test.each([false, true])('blocking reads need no file descriptor; after a restart: %s', (restarts) => {
  let testLog = new TestLog(undefined, options)
  const { disk, turns } = testLog
  Object.assign(disk, { maxOpenFiles: 100 })
  const records = Array.from({ length: 50 }, (_, n) => {
    const record = testLog.append(Buffer.alloc(5000, n))
    turns.run()
    return record
  })
  if (restarts) testLog = new TestLog(disk, { ...options, turns, from: records.at(-1)!.lsn })
  turns.run()
  expect(disk.list('log').length).toBeGreaterThan(40)
  disk.open = () => {
    throw Object.assign(new Error('too many open files'), { code: 'EMFILE' })
  }
  expect(records.filter(({ lsn }) => !testLog.log.readNow(lsn))).toEqual([])
  turns.run()
  expect(testLog.faults).toEqual([])
})
