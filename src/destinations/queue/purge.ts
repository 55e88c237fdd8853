import { sizeOf } from '../log/message-log.ts'
import type { WorkQueue } from './work-queue.ts'

/** Removes the messages that no consumer has. May wait for the disk. @returns their number */
export function purgeWaiting(queue: WorkQueue): number {
  const { dispatcher, messages } = queue
  for (const open of dispatcher.select(({ member }) => member === undefined)) {
    dispatcher.close(open)
    open.lane.log.remove(open.offset, open.bytes)
  }
  for (const { log, cursor } of dispatcher.lanes) {
    for (const segment of log.segments) if (segment.summary.first >= cursor) log.removeSegment(segment)
    for (let offset = log.seek(cursor); offset < log.end; offset = log.seek(offset + 1)) {
      const message = offset < log.tail.head ? log.read(offset, true)?.message : undefined
      log.remove(offset, message ? sizeOf(message) : 0)
    }
  }
  dispatcher.wake()
  return messages - queue.messages
}
