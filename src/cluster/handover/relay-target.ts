import { readingFor } from '../older-formats/creation-ids.ts'
import { isLater, movedEpoch } from './epochs.ts'

/** The session for which a node relays late messages. */
export interface RelayTarget {
  /** The epoch that the session had on that node. With `isMerged`: the epoch of the session that it was merged into. */
  readonly epoch: number
  /** The messages are for a session that no longer exists by itself, and that had other subscriptions than the one of `epoch`. */
  readonly isMerged: boolean
}

/** For a relay that was stored without its epoch, and in place of a relay that does not exist. */
export const unknownTarget: RelayTarget = { epoch: 0, isMerged: false }

/** Is the session of `epoch` a later version of the target, with all its subscriptions? */
export function continuesTarget(epoch: number, target: RelayTarget): boolean {
  const { epoch: relayed, isMerged } = readingFor(epoch, target)
  return !isMerged && isLater(epoch, relayed)
}

/** Is the session of `epoch` an older copy of the target? */
export function precedesTarget(epoch: number, target: RelayTarget): boolean {
  const { epoch: relayed, isMerged } = readingFor(epoch, target)
  return !isMerged && isLater(relayed, epoch)
}

/** Did the session of `epoch` get its epoch after the target had left its node? */
export function isAfterTarget(epoch: number, target: RelayTarget): boolean {
  return isNewerTarget({ epoch, isMerged: false }, target)
}

export function isNewerTarget(target: RelayTarget, other: RelayTarget): boolean {
  return target.epoch === other.epoch ? other.isMerged && !target.isMerged : target.epoch > other.epoch
}

export function newestTarget(targets: readonly RelayTarget[]): RelayTarget {
  return targets.reduce((newest, target) => (isNewerTarget(target, newest) ? target : newest), unknownTarget)
}

/** The epoch of the session that has taken the place of the target on another node. */
export function successorOf({ epoch, isMerged }: RelayTarget): number {
  return isMerged ? epoch : movedEpoch(epoch)
}
