import { encodeTarget } from '../handover/relay-codec.ts'
import type { RelayTarget } from '../handover/relay-target.ts'

// A session that was created before format 8 can have an odd creation id, and keeps it as long as it lives. For such a session, the
// number that encodes a `RelayTarget` has the opposite meaning: it is odd after a move, and even after a merge.

/** What a decoded target means if it is about a session with an odd creation id. */
export function oddReadingOf(target: RelayTarget): RelayTarget {
  const code = encodeTarget(target)
  return code % 2 === 1 ? { epoch: code, isMerged: false } : { epoch: code + 1, isMerged: true }
}

/** The target as it must be read for a comparison with the session of `epoch`. */
export function readingFor(epoch: number, target: RelayTarget): RelayTarget {
  return epoch % 2 === 1 ? oddReadingOf(target) : target
}
