import type { Lane, OpenMessage } from '../dispatch/lane.ts'

/** A message that no consumer has. It is open if the dispatcher has read it. */
export type Waiting = readonly [offset: number, open?: OpenMessage]

/** The waiting messages of a lane before `end`, the oldest first. The caller may remove the one that it has just got. */
export function* waitingIn(lane: Lane, end: number): Generator<Waiting, void> {
  const { log } = lane
  for (let open = lane.first; open !== undefined;) {
    const { next } = open
    if (open.member === undefined && log.has(open.offset)) yield [open.offset, open]
    open = next
  }
  // Without moving the cursor, each call would pass over all removed messages of the segment again.
  if (lane.cursor < end) lane.cursor = Math.min(log.seek(lane.cursor), end)
  for (let offset = log.seek(lane.cursor); offset < end; offset = log.seek(offset + 1)) yield [offset]
}
