import { isUtf8 } from 'node:buffer'
import { definedOnly } from '../../base/util/defined-only.ts'
import type { CommandItem, CommandLink, RecipientItem } from '../api/commands.ts'
import type { Command, CommandAnswer, Progress } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { causeOf, shownResultOf, statusOf } from '../../fleet/commands/outcomes.ts'
import { reasonSentence } from '../../fleet/commands/states.ts'
import type { DeviceName } from '../../fleet/devices/device.ts'
import type { Devices } from '../../fleet/devices/devices.ts'
import { timeText } from '../../base/platform/host.ts'

// Commands and their recipients as the admin API shows them.

export function payloadFields(bytes: Uint8Array): { payload: string; encoding: 'utf8' | 'base64' } {
  const encoding = isUtf8(bytes) ? 'utf8' : 'base64'
  return { payload: Buffer.from(bytes).toString(encoding), encoding }
}

export function commandLink({ id, name }: Command): CommandLink {
  return { id, ...(name !== undefined && { name }) }
}

/** Without the payload. */
export function commandItem(command: Command, commands: Pick<Commands, 'countsOf' | 'pauseStateOf'>): CommandItem {
  const counts = commands.countsOf(command)
  const { id, selection, topic, answerTopic, answerIf, succeedsIf, stopAfter, devicesPerMinute, cancelledMs } = command
  return {
    id,
    ...definedOnly({ name: command.name, sender: command.sender }),
    selection,
    incomplete: [...command.incomplete],
    isMissingDevices: command.isMissingDevices,
    topic,
    answer: command.expectsAnswer,
    ...definedOnly({ answerTopic, devicesPerMinute, answerIf, succeedsIf }),
    ...definedOnly({ failsIf: command.failsIf, answerWithin: command.answerWithinSeconds }),
    ...(stopAfter && {
      stopAfterFailures: stopAfter.isPercent ? `${stopAfter.amount}%` : stopAfter.amount,
      stopped: command.stop !== undefined,
    }),
    ...(command.maxInProgress !== undefined && { maxInProgress: command.maxInProgress }),
    ...commands.pauseStateOf(command),
    created: timeText(command.createdMs),
    expires: timeText(command.expiresMs),
    cancelled: cancelledMs === undefined ? null : timeText(cancelledMs),
    finished: counts.results.open === 0,
    total: command.size,
    ...counts,
  }
}

/** @param answer before the state `answered`, the latest progress report */
export function recipientItem(
  { id, user, tenant }: DeviceName,
  progress: Progress,
  answer: CommandAnswer | undefined,
  devices: Pick<Devices, 'problemOf'>,
  { createdMs, stop, succeedsIf, failsIf }: Command,
): RecipientItem {
  const { state, atMs } = progress
  const result = shownResultOf(progress)
  const reason = causeOf(progress)
  const context = { stopped: stop !== undefined, succeedsIf, failsIf, states: { [state]: 1 } }
  const rejectedSinceMs = reason === 'answer-rejected' ? createdMs : reason === 'connection-rejected' ? 0 : undefined
  const problem =
    result === 'open' || rejectedSinceMs !== undefined
      ? devices.problemOf({ id, user, tenant }, rejectedSinceMs)
      : undefined
  return {
    id,
    ...definedOnly({ user, tenant }),
    status: statusOf(progress),
    state,
    result,
    ...(reason !== undefined && { reason, detail: reasonSentence(reason, context) }),
    ...(problem && { problem: `${problem.reason}; ${problem.remedy}` }),
    since: timeText(atMs),
    ...(answer && {
      [state === 'answered' ? 'answer' : 'progress']: { ...payloadFields(answer.payload), isCut: answer.isCut },
    }),
  }
}

export function withoutAnswer({ answer: _, progress: __, ...recipient }: RecipientItem): RecipientItem {
  return recipient
}
