import { maxTopicBytes, parseFilter, parseTopicName } from '../../base/message/topic.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
import type { Command, CommandDraft, CommandRefusal } from './command.ts'
import { conditionFields, faultOfCondition } from './conditions.ts'
import { chunkSize, outcomeOf, withMark } from './outcomes.ts'
import type { NewRecipients, StoredName } from './recipient-names.ts'
import { commandLimits, type RecipientReason, recipientReasons } from './states.ts'
import { namesDevice, topicFor } from './topic-template.ts'

/** No name in the list of devices has more bytes, and no prefix of a tenant. */
const longestName = 'x'.repeat(768)

/** The list of devices may have shortened an id of this length, which then names nothing in a topic. */
const shortenedIdChars = 255
const topicFields = ['topic', 'answerTopic'] as const

export interface ChunkRows {
  readonly names: string
  readonly outcomes: string
}

function invalid(text: string): CommandRefusal {
  return { kind: 'invalid', text }
}

/** Checks what does not depend on the recipients. */
export function faultOfDraft(draft: CommandDraft): CommandRefusal | undefined {
  const { topic, answerTopic, payload, expiresSeconds } = draft
  if (payload.length > commandLimits.payloadBytes)
    return invalid(`payload: a command may have at most ${commandLimits.payloadBytes} bytes`)
  if (!(expiresSeconds > 0 && expiresSeconds <= commandLimits.expiresSeconds))
    return invalid(`expires: a command can wait from 1 to ${commandLimits.expiresSeconds} seconds`)
  if (draft.answerWithinSeconds !== undefined && !draft.expectsAnswer)
    return invalid('answerWithin: the command expects no answer; specify an answer topic')
  if (draft.maxInProgress !== undefined && !(draft.expectsAnswer && draft.maxInProgress >= 1))
    return invalid(
      'maxInProgress: it must be at least 1, and the command must expect an answer; specify an answer topic',
    )
  for (const field of conditionFields) {
    if (draft[field] === undefined) continue
    const fault = draft.expectsAnswer
      ? faultOfCondition(draft[field])
      : 'the command expects no answer; specify an answer topic'
    if (fault !== undefined) return invalid(`${field}: ${fault}`)
  }
  if (draft.failsIf !== undefined && draft.succeedsIf === undefined)
    return invalid('failsIf: also specify succeedsIf (--succeeds-if), or a success looks like a progress report')
  return (
    faultOfTopic('topic', topic) ?? (answerTopic === undefined ? undefined : faultOfTopic('answerTopic', answerTopic))
  )
}

/** @param isOrdinary whether a client could publish to a topic, with no other effect than its delivery */
export function faultOfReservedTopics(
  draft: CommandDraft,
  isOrdinary: (topic: string) => boolean,
): CommandRefusal | undefined {
  for (const field of topicFields) {
    const template = draft[field]
    if (!template?.startsWith('$')) continue
    if (/^[^/]*%/.test(template))
      return invalid(`${field}: a first level that begins with "$" cannot have a placeholder`)
    if (!isOrdinary(template.replace(/[+#]|%[ucd]/g, 'x')))
      return invalid(`${field}: this "$" topic is reserved for the broker, or has a special meaning`)
  }
  return undefined
}

/** The number of failures at which a command stops. */
export function failureLimitOf({ stopAfter, size }: Pick<Command, 'stopAfter' | 'size'>): number | undefined {
  return stopAfter?.isPercent ? Math.ceil((size * Math.round(stopAfter.amount * 1000)) / 100_000) : stopAfter?.amount
}

/** Whether a command runs in stages. See `stages.ts`. */
export function isBounded({ stopAfter, maxInProgress, expectsAnswer }: CommandDraft): boolean {
  return (stopAfter !== undefined || maxInProgress !== undefined) && expectsAnswer
}

/** Whether a command has stopped itself, and a resume can still undo that. */
export function isRevocable({ control, expiresMs }: Command, wallMs: number): boolean {
  return control?.isRevocable === true && wallMs < expiresMs
}

/** Changes with each resume, after which a sender that has dropped the command must take it again. */
export function versionOf({ id, control }: Command): string {
  return control?.revision ? `${id} ${control.revision}` : id
}

/** Whether each device needs a turn for its first copy. */
export function isPaced(draft: CommandDraft): boolean {
  return draft.devicesPerMinute !== undefined || isBounded(draft)
}

export function faultOfTopic(field: (typeof topicFields)[number], template: string): CommandRefusal | undefined {
  const isTooLong = (topic: string): boolean => Buffer.byteLength(topic) + longestName.length > maxTopicBytes
  if (isTooLong(template) || isTooLong(topicFor(template, longestName, longestName, longestName)!))
    return invalid(
      `${field}: the topic is too long; with the device names filled in, the limit is ${maxTopicBytes} bytes`,
    )
  try {
    if (field === 'topic') parseTopicName(template)
    else parseFilter(template)
    return undefined
  } catch (error) {
    return invalid(`${field}: ${(error as Error).message}`)
  }
}

/** The rows for the recipients of a new command. */
export function* chunkRowsOf(
  draft: CommandDraft,
  recipients: NewRecipients,
  createdMs: number,
): Steps<ChunkRows[] | CommandRefusal> {
  const { size } = recipients
  if (size === 0) return invalid('to: no device is selected')
  const neededSeconds = Math.floor(((size - 1) * 60) / (draft.devicesPerMinute ?? Infinity)) + 1
  if (neededSeconds > Math.ceil(draft.expiresSeconds))
    return invalid(
      `devicesPerMinute: the command would expire before this rate reaches all ${size} devices; raise the rate, or set expires to at least ${neededSeconds}s`,
    )
  const waiting = outcomeOf('waiting', createdMs, 'offline')
  const rows: ChunkRows[] = []
  const [names, outcomes]: [string[], string[]] = [[], []]
  let [count, refused] = [0, 0]
  let last: Obstacle | undefined
  for (const name of recipients) {
    const obstacle = obstacleFor(name, draft, recipients)
    if (obstacle) [refused, last] = [refused + 1, obstacle]
    names.push(name.text)
    const offline = recipients.rejected.has(name.key) ? withMark(waiting, 'isRejected') : waiting
    outcomes.push(obstacle ? outcomeOf('waiting', createdMs, obstacle.reason) : offline)
    if (++count % chunkSize === 0 || count === size)
      rows.push({ names: names.splice(0).join(''), outcomes: outcomes.splice(0).join('') })
    if (count % itemsPerStep === 0) yield
  }
  return refused < size
    ? rows
    : invalid(`${last!.field}: no device can receive the command: ${recipientReasons[last!.reason]}`)
}

/** Why a recipient can never get a command. */
interface Obstacle {
  readonly field: string
  readonly reason: RecipientReason
}

function obstacleFor(stored: StoredName, draft: CommandDraft, recipients: NewRecipients): Obstacle | undefined {
  const { id, user, tenant, isByTopic } = stored.name
  if (recipients.unsupported.has(stored.key)) return { field: 'to', reason: 'unsupported-gateway' }
  // The delivery checks a client id that is not known yet.
  const clientId = stored.hasKnownClient ? id : 'x'
  const deviceId = id.length < shortenedIdChars ? id : undefined
  for (const field of topicFields) {
    const template = draft[field]
    if (template === undefined) continue
    if (topicFor(template, user, clientId, deviceId) === undefined) return { field, reason: 'bad-name' }
    if (tenant !== undefined && template.startsWith('$')) return { field, reason: 'reserved-topic' }
    // The gateway would get the same message for each of its devices, and its answers would name none of them.
    if (isByTopic && recipients.size > 1 && !namesDevice(template)) return { field, reason: 'unnamed-device' }
  }
  return undefined
}
