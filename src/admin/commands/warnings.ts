import type { Admissions } from '../../fleet/commands/admissions.ts'
import type { Command, CommandDraft } from '../../fleet/commands/command.ts'
import { isBounded } from '../../fleet/commands/drafts.ts'
import type { HeldDevices } from '../../fleet/commands/holds.ts'
import { counted } from '../alarms/alarm.ts'
import { labelOf } from './names.ts'

/** Why the stages or the limit of failures of a command may not protect the devices. */
export function warningsOf(command: CommandDraft, { nodesWithoutStages }: Admissions): string[] {
  const { stopAfter, expectsAnswer, answerTopic, answerIf } = command
  const warnings: string[] = []
  if (stopAfter && !expectsAnswer)
    warnings.push(
      'The command expects no answer, so its failure limit cannot hold back any device, and a device that the command breaks counts as a success. Require an answer that identifies the command.',
    )
  if (stopAfter && answerTopic !== undefined && answerIf === undefined)
    warnings.push(
      'Any message on the answer topic counts as the answer, and may hide a failure from the failure limit. Use --answer-if (answerIf) to test for a value that is unique to this command.',
    )
  if (isBounded(command) && nodesWithoutStages.length > 0)
    warnings.push(
      `The rollout may not wait for each stage to finish, and cannot be paused or resumed, until these nodes are upgraded: ${nodesWithoutStages.join(', ')}.`,
    )
  return warnings
}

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
      return `${isPartial ? 'At least ' : ''}${counted(count, 'device')} must wait for ${holdText(earlier)}, because a device receives the commands on one topic in order. ${remedy}, or use another topic for this one.`
    })
}

/** Such as `the earlier command "firmware-2.1", which is paused`. */
export function holdText(earlier: Command): string {
  const why = earlier.control?.isPaused ? 'is paused' : isBounded(earlier) ? 'runs in stages' : 'has a rate limit'
  return `the earlier command ${labelOf(earlier)}, which ${why}`
}

/** @param waiting the recipients to which the command has not been sent */
export function pauseWarnings({ topic }: Command, waiting: number): string[] {
  if (waiting === 0) return []
  return [
    `While this command is paused, it holds back all later commands on ${topic} for the ${counted(waiting, 'device')} that it has not reached. Resume or cancel it, or send those commands on another topic.`,
  ]
}
