import type { Admissions } from '../../fleet/commands/admissions.ts'
import type { CommandDraft } from '../../fleet/commands/command.ts'
import { isBounded, isPaced } from '../../fleet/commands/drafts.ts'

/** Why the rate or the limit of failures of a command may not protect the devices. */
export function warningsOf(command: CommandDraft, { olderNodes, nodesWithoutStages }: Admissions): string[] {
  const { stopAfter, expectsAnswer, answerTopic, answerIf } = command
  const warnings: string[] = []
  if (stopAfter && !expectsAnswer)
    warnings.push(
      'The command expects no answer, so its limit of failures holds no device back, and a device that the command breaks counts as a success. Expect an answer that identifies the command.',
    )
  if (stopAfter && answerTopic !== undefined && answerIf === undefined)
    warnings.push(
      'Any message on the answer topic counts as the answer, and may hide a failure from the limit. Test a value that only this command has, with --answer-if (answerIf).',
    )
  if (isPaced(command) && olderNodes.length > 0)
    warnings.push(
      `More devices can get the command than its rate and its limit of failures permit, until these nodes are upgraded: ${olderNodes.join(', ')}.`,
    )
  else if (isBounded(command) && nodesWithoutStages.length > 0)
    warnings.push(
      `The rollout may not wait for each stage to finish, and cannot be paused or resumed, until these nodes are upgraded: ${nodesWithoutStages.join(', ')}.`,
    )
  return warnings
}
