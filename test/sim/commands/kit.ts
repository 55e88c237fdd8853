import assert from 'node:assert/strict'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { Command, CommandDraft, Progress, RecipientName } from '../../../src/fleet/commands/command.ts'
import type { Device } from '../../../src/fleet/devices/device.ts'
import { finish } from '../../../src/base/util/steps.ts'

export interface Outcome extends Progress {
  readonly name: RecipientName
  readonly answer: string | undefined
  readonly isCut: boolean
}

/** Stores a command as the admin API does. The sender has its answer only after `whenConfirmed`. */
export function accept(
  { commands }: FleetBroker,
  devices: readonly Device[],
  text: string,
  more: Partial<CommandDraft> = {},
): Command {
  const recipients = commands.submissions.newRecipients()
  for (const device of devices) recipients.add(device)
  const draft: CommandDraft = {
    topic: 'devices/%u/set',
    payload: Buffer.from(text),
    expiresSeconds: 86_400,
    expectsAnswer: more.answerTopic !== undefined,
    answerTopic: undefined,
    devicesPerMinute: undefined,
    selection: 'some',
    incomplete: [],
    isMissingDevices: false,
    idempotency: undefined,
    ...more,
  }
  const result = finish(commands.submissions.accept(draft, recipients))
  assert('id' in result, `${text} is refused: ${JSON.stringify(result)}`)
  return result
}

/** The recipients of a command as one node shows them. Empty: the node does not have the command. */
export function outcomesOf({ commands }: FleetBroker, id: string): Outcome[] {
  const command = commands.get(id)
  const outcomes: Outcome[] = []
  if (command === undefined) return outcomes
  const steps = commands.visit(command, (name, progress, index) => {
    const answer = commands.answerOf({ command, index })
    const text = answer && Buffer.from(answer.payload).toString()
    outcomes.push({ ...progress, name, answer: text, isCut: answer?.isCut === true })
  })
  finish(steps)
  return outcomes
}
