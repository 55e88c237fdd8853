import type { Steps } from '../../base/util/steps.ts'
import type { Command, Stage } from './command.ts'
import { failureLimitOf } from './drafts.ts'
import { type Circumstances, deriveProgress, statusOf, timeOf } from './outcomes.ts'
import { noControl } from './rows.ts'
import { recipientStatuses } from './states.ts'
import { emptyCounts, type Standing, type StoredCommand } from './stored-command.ts'

// The stages of a rollout follow from its counts, so no node has to store or agree on the current one. With a failure limit of 3:
//
//   stage    1    2       3
//   devices  ███  ██████  ███▒▒▒▒·····     █ has a result or has run out of time   ▒ in progress   · room
//   end      3    9       21

/** `stagesOf` lists this many stages on each side of the current one, and combines the others. */
const listedStages = 25

/** The number of reached devices at which the stage ends that follows `count` devices. */
function stageEnd(command: Command, count: number): number {
  const { maxInProgress = command.size, control: { restarts } = noControl } = command
  let end = restarts.findLast((start) => start <= count) ?? 0
  for (let size = failureLimitOf(command) ?? Infinity; end <= count && size < maxInProgress; size *= 2) end += size
  if (end <= count) end += (Math.floor((count - end) / maxInProgress) + 1) * maxInProgress
  return Math.min(end, restarts.find((start) => start > count) ?? Infinity)
}

/** Whether a rollout would have stopped itself if the devices with an unknown outcome had failed. */
export function isSuspended(command: Command, { failed, unknown }: Standing): boolean {
  const before = command.control ?? noControl
  return (
    Math.max(0, failed - before.failed) + Math.max(0, unknown - before.unknown) >= (failureLimitOf(command) ?? Infinity)
  )
}

/** How many more devices may get the command now. */
export function roomOf(command: Command, standing: Standing): number {
  const { reached, inProgress } = standing
  return isSuspended(command, standing) ? 0 : stageEnd(command, reached - inProgress) - reached
}

/** Assigns the devices to stages by the time of their latest outcome, so a late answer moves its device to a later stage. */
export function* stagesOf(stored: StoredCommand, circumstances: Circumstances): Steps<Stage[]> {
  const command = stored.header!
  const kinds = recipientStatuses.length
  const [started, others] = [[] as number[], [] as number[]]
  for (const chunk of stored.chunks) {
    for (let offset = 0; offset < chunk.size; offset++) {
      const outcome = chunk.outcomeAt(offset)
      const status = statusOf(deriveProgress(outcome, command, circumstances))
      const list = status === 'waiting' || status === 'not-sent' ? others : started
      list.push(timeOf(outcome) * kinds + recipientStatuses.indexOf(status))
    }
    yield
  }
  const ordered = Float64Array.from(started).sort()
  const ends = [0]
  while (ends.at(-1)! < command.size) ends.push(Math.min(stageEnd(command, ends.at(-1)!), command.size))
  const current = ends.findIndex((end) => end >= started.length)
  const listed = ends.filter((end, at) => end === 0 || end === command.size || Math.abs(at - current) < listedStages)
  return listed.slice(1).map((end, at) => {
    const { statuses } = emptyCounts()
    for (let n = listed[at]!; n < end; n++)
      statuses[recipientStatuses[(ordered[n] ?? others[n - ordered.length] ?? 0) % kinds]!]++
    return { size: end - listed[at]!, statuses }
  })
}
