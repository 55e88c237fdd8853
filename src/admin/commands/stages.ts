import type { Steps } from '../../base/util/steps.ts'
import type { Command } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { isBounded } from '../../fleet/commands/drafts.ts'
import { statusOf } from '../../fleet/commands/outcomes.ts'
import { stageEnd } from '../../fleet/commands/stages.ts'
import { recipientStatuses } from '../../fleet/commands/states.ts'
import { emptyCounts } from '../../fleet/commands/stored-command.ts'
import type { CommandItem } from '../api/commands.ts'

/** Stages this far from the current one are combined. */
const listedStages = 25
const kinds = recipientStatuses.length

/**
 * The past, current and planned stages of a rollout. A stage begins when all devices of the previous one have a result or have run out
 * of time, so devices are assigned in the order of these times.
 */
export function* stagesOf(
  commands: Pick<Commands, 'visit' | 'settledMs'>,
  command: Command,
): Steps<CommandItem['stages']> {
  if (!isBounded(command)) return undefined
  // Each number holds a time and a status, because a typed array sorts fast enough for a large fleet.
  const [started, others]: [number[], number[]] = [[], []]
  yield* commands.visit(command, (_, progress, index) => {
    const status = statusOf(progress)
    const list = status === 'waiting' || status === 'not-sent' ? others : started
    const atMs = (progress.state === 'answered' ? commands.settledMs({ command, index }) : undefined) ?? progress.atMs
    list.push(Math.floor(atMs) * kinds + recipientStatuses.indexOf(status))
  })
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
