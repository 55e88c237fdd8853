import type { Admissions } from '../../fleet/commands/admissions.ts'
import type { CommandDraft } from '../../fleet/commands/command.ts'
import { isBounded } from '../../fleet/commands/drafts.ts'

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
