import { hashOf } from '../../base/util/hash.ts'
import type { Command, Marks, Progress } from './command.ts'
import type { RecipientReason, RecipientResult, RecipientState, RecipientStatus } from './states.ts'
import { recipientStates } from './states.ts'

// The outcome of a recipient is a text of 14 characters. Of two outcomes, the greater text wins.
//
//   state 1 · time 9 · reason 1 · witness 3
//
// The witness is the node whose connection is the reason for waiting. Once the command is sent, its place has `--` and a digit
// with the bits of `Marks`.

/** The recipients in one row. */
export const chunkSize = 256
export const timeChars = 9
export const outcomeChars = 14
export const noWitness = '---'
/** How long a question waits for the answer to an earlier one, and how long an answer may follow the expiry of its command. */
export const answerWaitMs = 60_000
const markBits: Record<keyof Marks, number> = { isContested: 1, isOvertaken: 2, isRejected: 4 }
const reasonAt = 1 + timeChars
const outcomesPattern = /^(?:[0-6][0-9a-z]{9}[-a-z][-0-9a-z]{3}){1,256}$/

/** The letters are on disk. */
const reasonLetters: Record<RecipientReason, string> = {
  // Derived from the header, and never stored.
  restored: 'o',
  // These two are stored as the mark `isRejected`. Their letters are read as the later entries.
  'connection-rejected': 'o',
  'answer-rejected': 'a',
  offline: 'o',
  'not-subscribed': 's',
  'not-permitted': 'p',
  rate: 'r',
  'earlier-command': 'e',
  busy: 'b',
  'qos-0': 'q',
  'no-acknowledgement': 'k',
  'no-answer': 'a',
  'refused-by-device': 'd',
  'too-large': 'l',
  'bad-name': 'n',
  'user-deleted': 'u',
  'earlier-question': 'w',
  'ambiguous-answer': 'm',
  superseded: 'x',
  disconnected: 'c',
  'error-answer': 'f',
  'gateway-acknowledged': 'g',
  'unnamed-device': 'i',
  'reserved-topic': 't',
  'unsupported-gateway': 'y',
  'nameless-client': 'z',
  'beyond-limit': 'v',
}
/**
 * A reservation has the state `sent` with one of these letters, so that it wins over each reason for waiting. It shows as waiting.
 * `reserved`: a node may have sent the command. `returned`: the node with that reservation has not.
 */
const reservationLetters = { reserved: 'h', returned: 'j' } as const
/** A new command has these as reasons for waiting. They show as refused; the leading node stores that, and publishes the event. */
const initialRefusals = new Set<RecipientReason | undefined>([
  'bad-name',
  'unnamed-device',
  'reserved-topic',
  'unsupported-gateway',
])
const reasons = new Map(Object.entries(reasonLetters).map(([reason, letter]) => [letter, reason as RecipientReason]))

/** What the progress of a recipient depends on besides its outcome and its command. */
export interface Circumstances {
  wall(): number
  /** Whether the node with this result of `witnessFor` is this one, or is reachable. */
  isPresent(witness: string): boolean
}

export function timeText(ms: number): string {
  return Math.floor(ms).toString(36).padStart(timeChars, '0')
}

export function witnessFor(node: string): string {
  return (hashOf(node) % 36 ** 3).toString(36).padStart(3, '0')
}

export function outcomeOf(state: RecipientState, atMs: number, reason?: RecipientReason, witness = noWitness): string {
  return [recipientStates.indexOf(state), timeText(atMs), reason ? reasonLetters[reason] : '-', witness].join('')
}

export function reservation(kind: keyof typeof reservationLetters, atMs: number): string {
  return [recipientStates.indexOf('sent'), timeText(atMs), reservationLetters[kind], noWitness].join('')
}

export function isReserved(outcome: string): boolean {
  return outcome.charAt(reasonAt) === reservationLetters.reserved
}

function isReturned(outcome: string): boolean {
  return outcome.charAt(reasonAt) === reservationLetters.returned
}

/** Whether the device may have got the command, or has failed without it. It only holds until the command ends. */
export function isReached(outcome: string): boolean {
  if (reasonOf(outcome) === 'superseded') return (markBitsOf(outcome) & markBits.isOvertaken) !== 0
  return stateOf(outcome) !== 'waiting' && !isReturned(outcome)
}

export function outcomeAt(row: string, offset: number): string {
  return row.slice(offset * outcomeChars, (offset + 1) * outcomeChars)
}

export function stateOf(outcome: string): RecipientState {
  return recipientStates[Number(outcome.charAt(0))]!
}

export function timeOf(outcome: string): number {
  return parseInt(outcome.slice(1, reasonAt), 36)
}

export function reasonOf(outcome: string): RecipientReason | undefined {
  return reasons.get(outcome.charAt(reasonAt))
}

export function witnessOf(outcome: string): string {
  return outcome.slice(reasonAt + 1)
}

function markBitsOf(outcome: string): number {
  return outcome.startsWith('--', reasonAt + 1) ? Number(outcome.charAt(outcomeChars - 1)) || 0 : 0
}

/** The witness for the next outcome of a recipient that no longer waits. */
export function marksOf(outcome: string): string {
  return markBitsOf(outcome) === 0 ? noWitness : witnessOf(outcome)
}

/** The result is the same outcome, or wins over it. */
export function withMark(outcome: string, mark: keyof Marks): string {
  // The mark replaces the witness of a waiting recipient, so only a later time makes it win.
  const start = stateOf(outcome) === 'waiting' ? outcomeOf('waiting', timeOf(outcome) + 1, 'offline') : outcome
  return [start.slice(0, reasonAt + 1), '--', markBitsOf(outcome) | markBits[mark]].join('')
}

/** For a recipient that no longer waits. The result is a millisecond later, so that it wins over the outcome with the mark. */
export function withoutMark(outcome: string, mark: keyof Marks): string {
  const bits = markBitsOf(outcome) & ~markBits[mark]
  return outcomeOf(stateOf(outcome), timeOf(outcome) + 1, reasonOf(outcome), bits === 0 ? noWitness : `--${bits}`)
}

/** Outcomes that differ only in their time give the same text, under which they are counted. */
export function withoutTime(outcome: string): string {
  return `${outcome.charAt(0)}000000000${outcome.slice(reasonAt)}`
}

export function isOutcomes(row: string): boolean {
  return outcomesPattern.test(row)
}

export function mergeOutcomes(known: string, other: string): string {
  const merged: string[] = []
  for (let offset = 0; offset * outcomeChars < Math.max(known.length, other.length); offset++) {
    const [own, theirs] = [outcomeAt(known, offset), outcomeAt(other, offset)]
    merged.push(theirs > own ? theirs : own)
  }
  return merged.join('')
}

/** Whether an outcome records an ending. Its event is published when it is stored. */
export function isEnding(outcome: string, command: Command): boolean {
  return resultOf(stateOf(outcome), reasonOf(outcome), command) !== 'open'
}

/** Whether an ending leaves a device with a command that it may still answer. */
export function isUnanswered(outcome: string): boolean {
  return mayBeAnswered(reasonOf(outcome), (markBitsOf(outcome) & markBits.isOvertaken) !== 0)
}

/** The Unix time after which no answer counts. A cancellation does not change it, because a device may be restarting. */
export function lastAnswerMs({ expiresMs }: Command): number {
  return expiresMs + answerWaitMs
}

/** Whether a recipient has ended without its answer, which can still count. */
export function isLate({ result, reason, isOvertaken }: Progress, command: Command, wallMs: number): boolean {
  return result === 'failed' && mayBeAnswered(reason, isOvertaken) && wallMs < lastAnswerMs(command)
}

function mayBeAnswered(reason: RecipientReason | undefined, isOvertaken: boolean): boolean {
  return reason === 'no-answer' || reason === 'no-acknowledgement' || (reason === 'superseded' && isOvertaken)
}

/** For an open recipient: the command is not sent again, and only its answer is missing. */
export function isDelivered({ state, reason }: Progress): boolean {
  return state === 'acknowledged' || reason === 'qos-0'
}

/** What a recipient with this outcome shows now. An ending that follows from the command shows before it is stored. */
export function deriveProgress(outcome: string, command: Command, circumstances: Circumstances): Progress {
  const { state, reason, result, atMs } = deriveState(outcome, command, circumstances)
  const bits = markBitsOf(outcome)
  const [isContested, isOvertaken] = [(bits & markBits.isContested) !== 0, (bits & markBits.isOvertaken) !== 0]
  const isRejected = (bits & markBits.isRejected) !== 0
  const isRestored = result === 'failed' && isDoubtedByRestore(state, reason, command)
  return { state, reason, result, atMs, isContested, isOvertaken, isRejected, isRestored }
}

/** Whether a failure rests only on the absence of something that may have happened after the backup. */
function isDoubtedByRestore(
  state: RecipientState,
  reason: RecipientReason | undefined,
  { atBackup }: Command,
): boolean {
  if (reason === 'no-answer' || reason === 'no-acknowledgement') return atBackup !== undefined
  return atBackup === 'open' && (state === 'cancelled' || state === 'expired')
}

function deriveState(
  outcome: string,
  command: Command,
  circumstances: Circumstances,
): Omit<Progress, keyof Marks | 'isRestored'> {
  const hadTurn = isReserved(outcome) || isReturned(outcome)
  const [state, atMs] = [hadTurn ? 'waiting' : stateOf(outcome), timeOf(outcome)]
  let reason = reasonOf(outcome)
  const result = resultOf(state, reason, command)
  if (result !== 'open') return { state, reason, result, atMs }
  if (initialRefusals.has(reason)) return { state: 'refused', reason, result: 'failed', atMs }
  const { expiresMs, cancelledMs = Infinity } = command
  const isExpired = circumstances.wall() >= expiresMs
  if (state === 'acknowledged' || reason === 'qos-0')
    return isExpired
      ? { state, reason: 'no-answer', result: 'failed', atMs: Math.max(expiresMs, atMs + 1) }
      : { state, reason, result, atMs }
  if (hadTurn) reason = 'rate'
  else if (state === 'waiting' && (reason === undefined || !circumstances.isPresent(witnessOf(outcome))))
    reason = 'offline'
  if (!isExpired && cancelledMs === Infinity) return { state, reason, result, atMs }
  return {
    state: cancelledMs < expiresMs ? 'cancelled' : 'expired',
    reason: state === 'sent' || isReserved(outcome) ? 'no-acknowledgement' : reason,
    result: 'failed',
    atMs: Math.min(cancelledMs, expiresMs),
  }
}

/** Whether the command has ended or was superseded before it was sent to the recipient, as far as the store knows. */
export function isRemaining({ state, reason, isOvertaken }: Progress): boolean {
  if (reason === 'superseded') return !isOvertaken
  return (state === 'cancelled' || state === 'expired') && reason !== 'no-acknowledgement'
}

/** The result that users see. Retries and late answers go by `result`, because the device may just as well lack the command. */
export function shownResultOf({ result, isRestored }: Progress): RecipientResult {
  return isRestored ? 'unconfirmed' : result
}

/** The reason that users see. */
export function causeOf({ state, reason, result, isRejected, isRestored }: Progress): RecipientReason | undefined {
  if (isRestored) return 'restored'
  if (isRejected && reason === 'offline') return 'connection-rejected'
  const isMissing = result === 'open' || (result === 'failed' && state !== 'answered' && state !== 'refused')
  return isRejected && isMissing ? 'answer-rejected' : reason
}

export function statusOf(progress: Progress): RecipientStatus {
  const { state, result, reason } = progress
  if (progress.isRestored) return 'unconfirmed'
  if (result !== 'open') return isRemaining(progress) ? 'not-sent' : result
  // An acknowledgement with a reason, such as that of a gateway, does not show that the device has the command.
  if (state === 'acknowledged' && reason === undefined) return 'delivered'
  return state === 'waiting' ? 'waiting' : 'sent'
}

function resultOf(state: RecipientState, reason: RecipientReason | undefined, command: Command): RecipientResult {
  if (reason === 'error-answer') return 'failed'
  const ifDone = reason === undefined ? 'succeeded' : 'unconfirmed'
  if (state === 'answered') return ifDone
  if (state === 'waiting') return 'open'
  if (reason === 'no-answer') return 'failed'
  if (state === 'sent') return reason === 'qos-0' && !command.expectsAnswer ? 'unconfirmed' : 'open'
  if (state !== 'acknowledged') return 'failed'
  return command.expectsAnswer ? 'open' : ifDone
}
