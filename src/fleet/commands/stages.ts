import type { Command } from './command.ts'
import { failureLimitOf } from './drafts.ts'
import { noControl } from './rows.ts'
import type { Standing } from './stored-command.ts'

// The stages of a rollout follow from its counts, so no node has to store or agree on the current one. With a failure limit of 3:
//
//   stage    1    2       3
//   devices  ███  ██████  ███▒▒▒▒·····     █ has a result or has run out of time   ▒ in progress   · room
//   end      3    9       21

export type StageSettings = Pick<Command, 'size' | 'stopAfter' | 'maxInProgress' | 'control'>
type StageCounts = Omit<Standing, 'reserved'>

/** The number of reached devices at which the stage ends that follows `count` devices. */
export function stageEnd(command: StageSettings, count: number): number {
  const { maxInProgress = command.size, control: { restarts } = noControl } = command
  let end = restarts.findLast((start) => start <= count) ?? 0
  for (let size = failureLimitOf(command) ?? Infinity; end <= count && size < maxInProgress; size *= 2) end += size
  if (end <= count) end += (Math.floor((count - end) / maxInProgress) + 1) * maxInProgress
  return Math.min(end, restarts.find((start) => start > count) ?? Infinity)
}

/** Whether a rollout would have stopped itself if the devices with an unknown outcome had failed. */
export function isSuspended(command: StageSettings, { failed, unknown }: StageCounts): boolean {
  const before = command.control ?? noControl
  return (
    Math.max(0, failed - before.failed) + Math.max(0, unknown - before.unknown) >= (failureLimitOf(command) ?? Infinity)
  )
}

/** How many more devices may get the command now. */
export function roomOf(command: StageSettings, standing: StageCounts): number {
  const { reached, inProgress } = standing
  return isSuspended(command, standing) ? 0 : stageEnd(command, reached - inProgress) - reached
}
