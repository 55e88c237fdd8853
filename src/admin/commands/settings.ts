import type { CommandRequest } from '../api/commands.ts'
import type { Command } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { malformed } from '../http/problem.ts'
import { continuedCommand, labelOf } from './names.ts'

/** A request with the settings that it has inherited. */
export interface SettledRequest {
  readonly request: CommandRequest
  readonly warnings: readonly string[]
}

const settingNames = {
  answer: 'answer by correlation data',
  answerTopic: 'answer topic',
  anyAnswer: 'acceptance of any answer',
  answerIf: 'answer condition',
  succeedsIf: 'success condition',
  failsIf: 'failure condition',
  answerWithin: 'answer timeout',
  stopAfterFailures: 'failure limit',
  maxInProgress: 'stage size',
  devicesPerMinute: 'rate limit',
  expires: 'expiry',
} as const
type Setting = keyof typeof settingNames

/** Gives a continuation each setting of its original that it does not specify. @throws AdminProblem for an ambiguous name */
export function withInheritedSettings(request: CommandRequest, commands: Commands, owner?: string): SettledRequest {
  const original = originalOf(request, commands, owner)
  if (original === undefined) return { request, warnings: [] }
  const inherited = Object.entries(settingsOf(original, request)).filter(
    ([setting, value]) => value && (request[setting as Setting] ?? false) === false,
  )
  // Only names, because a condition may quote a payload, which needs the scope `inspect`.
  const names = inherited.map(([setting]) => settingNames[setting as Setting])
  const warnings = names.length > 0 ? [`Inherited from command ${labelOf(original)}: ${names.join(', ')}.`] : []
  return { request: { ...request, ...Object.fromEntries(inherited) }, warnings }
}

function originalOf({ to, topic }: CommandRequest, commands: Commands, owner?: string): Command | undefined {
  if (to.remainingIn !== undefined) return continuedCommand(commands, to.remainingIn, 'to.remainingIn: ', owner)
  const failed = to.failedIn === undefined ? undefined : continuedCommand(commands, to.failedIn, 'to.failedIn: ', owner)
  // Another topic sends something else to the failed devices, such as a request for their logs.
  return failed?.topic === topic ? failed : undefined
}

/** Leaves out the settings that contradict how the request identifies an answer. */
function settingsOf(original: Command, request: CommandRequest): Record<Setting, unknown> {
  const { stopAfter } = original
  const answerTopic = request.answerTopic ?? (request.answer ? undefined : original.answerTopic)
  const answerIf = request.answerIf ?? (request.anyAnswer ? undefined : original.answerIf)
  return {
    answer: original.expectsAnswer && answerTopic === undefined,
    answerTopic,
    anyAnswer: answerTopic !== undefined && answerTopic === original.answerTopic && answerIf === undefined,
    answerIf,
    succeedsIf: original.succeedsIf,
    failsIf: original.failsIf,
    answerWithin: original.answerWithinSeconds,
    stopAfterFailures: stopAfter?.isPercent ? `${stopAfter.amount}%` : stopAfter?.amount,
    maxInProgress: original.maxInProgress,
    devicesPerMinute: original.devicesPerMinute,
    expires: original.expiresSeconds,
  }
}

/**
 * Rejects settings with which a device would succeed although it has failed. Stored commands may have them, so they are no part of
 * `faultOfDraft`.
 * @throws AdminProblem that names the field
 */
export function checkSettings({ answer, answerTopic, answerIf, anyAnswer, stopAfterFailures }: CommandRequest): void {
  if (stopAfterFailures !== undefined && !answer && answerTopic === undefined)
    throw malformed(
      'stopAfterFailures: a failure limit needs an answer, because a device acknowledges a command before it fails; ' +
        'add --answer-topic with --answer-if (answerTopic, answerIf), or --answer (answer) for MQTT 5',
    )
  const isUnidentified = answerTopic !== undefined && answerIf === undefined
  if (isUnidentified && !anyAnswer)
    throw malformed(
      'answerTopic: a periodic report on this topic would count as the answer; identify the answer with --answer-if (answerIf), ' +
        'or replace the topic with --answer (answer) for MQTT 5 correlation data; ' +
        'if devices publish there only to answer, add --any-answer (anyAnswer)',
    )
  if (anyAnswer && !isUnidentified)
    throw malformed('anyAnswer: it requires --answer-topic (answerTopic), and excludes --answer-if (answerIf)')
}
