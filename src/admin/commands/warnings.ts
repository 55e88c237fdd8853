import type { Command } from '../../fleet/commands/command.ts'
import { isBounded } from '../../fleet/commands/drafts.ts'
import type { HeldDevices } from '../../fleet/commands/holds.ts'
import { labelOf } from './names.ts'
import { plural } from '../../base/util/quantities.ts'

const namedHolds = 5

/** Names the earlier commands that devices wait for, the oldest first. */
export function holdWarnings({ counts, isPartial }: HeldDevices): string[] {
  return [...counts]
    .sort(([one], [other]) => (one.id < other.id ? -1 : 1))
    .slice(0, namedHolds)
    .map(([earlier, count]) => {
      const remedy = earlier.control?.isPaused
        ? 'Resume or cancel that command'
        : 'To avoid the wait, cancel that command'
      return `${isPartial ? 'At least ' : ''}${plural(count, 'device')} must wait for ${holdText(earlier)}, because a device receives the commands on one topic in order. ${remedy}, or use another topic for this one.`
    })
}

/** Such as `the earlier command "firmware-2.1", which is paused`. */
export function holdText(earlier: Command): string {
  const why = earlier.control?.isPaused ? 'is paused' : isBounded(earlier) ? 'runs in stages' : 'has a rate limit'
  // A name belongs to one device limit, and the reader may have another.
  return `the earlier command ${earlier.owner === undefined ? labelOf(earlier) : earlier.id}, which ${why}`
}

/** @param waiting the recipients to which the command has not been sent */
export function pauseWarnings({ topic }: Command, waiting: number): string[] {
  if (waiting === 0) return []
  return [
    `While this command is paused, it holds back all later commands on ${topic} for the ${plural(waiting, 'device')} that it has not reached. Resume or cancel it, or send those commands on another topic.`,
  ]
}
