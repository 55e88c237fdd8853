import type { Session } from '../../sessions/session.ts'
import type { HandoverContext } from './context.ts'

/** Shorter queues also move to a disk that is nearly full, so that their clients can empty them. */
export const longQueueBytes = 1024 * 1024
/** The part of the free disk space that long queues may take. */
export const spaceForQueues = 0.9
/** A merge pauses at this part of the space for queues. The rest is for new messages, which would be lost at the limit. */
const spaceForMerges = 0.75

/** The bytes that a merge may add to the queue of the session now. */
export function mergeSpaceBytes(session: Session, { parts, sessions }: HandoverContext): number {
  const { spareBytes = Infinity } = parts.store
  const { used, limit } = sessions.queueQuotas.disk
  const shared = Math.min(limit, (used + spareBytes) * spaceForQueues) * spaceForMerges - used
  // If other queues take all that space, the merge continues in short parts.
  const own = Math.min(longQueueBytes - (session.outbox?.bytes ?? 0), (spareBytes - longQueueBytes) / 2)
  return Math.max(0, shared, own)
}
