import { hashOf } from '../util/hash.ts'
import type { Command, Progress } from './command.ts'
import { type RecipientReason, type RecipientResult, type RecipientState, recipientStates } from './states.ts'

// The outcome of a recipient is a text of 14 characters. Of two outcomes, the greater text wins.
//
//   state 1 · time 9 · reason 1 · witness 3
//
// The witness is the node whose connection is the reason for waiting.

/** The recipients in one row. */
export const chunkSize = 256
export const timeChars = 9
export const outcomeChars = 14
export const noWitness = '---'
const reasonAt = 1 + timeChars
const outcomesPattern = /^(?:[0-6][0-9a-z]{9}[-a-z][-0-9a-z]{3}){1,256}$/

/** The letters are on disk. */
const reasonLetters: Record<RecipientReason, string> = {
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
}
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

/** What a recipient with this outcome shows now. An ending that follows from the command shows before it is stored. */
export function deriveProgress(outcome: string, command: Command, circumstances: Circumstances): Progress {
  const [state, atMs] = [stateOf(outcome), timeOf(outcome)]
  let reason = reasonOf(outcome)
  const result = resultOf(state, reason, command)
  if (result !== 'open') return { state, reason, result, atMs }
  if (reason === 'bad-name') return { state: 'refused', reason, result: 'failed', atMs }
  const { expiresMs, cancelledMs = Infinity } = command
  const isExpired = circumstances.wall() >= expiresMs
  if (state === 'acknowledged' || reason === 'qos-0')
    return isExpired
      ? { state, reason: 'no-answer', result: 'failed', atMs: Math.max(expiresMs, atMs + 1) }
      : { state, reason, result, atMs }
  if (state === 'waiting' && (reason === undefined || !circumstances.isPresent(witnessOf(outcome)))) reason = 'offline'
  if (!isExpired && cancelledMs === Infinity) return { state, reason, result, atMs }
  return {
    state: cancelledMs < expiresMs ? 'cancelled' : 'expired',
    reason: state === 'sent' ? 'no-acknowledgement' : reason,
    result: 'failed',
    atMs: Math.min(cancelledMs, expiresMs),
  }
}

function resultOf(state: RecipientState, reason: RecipientReason | undefined, command: Command): RecipientResult {
  if (state === 'answered') return 'succeeded'
  if (state === 'waiting') return 'open'
  if (reason === 'no-answer') return 'failed'
  if (state === 'sent') return reason === 'qos-0' && !command.expectsAnswer ? 'unconfirmed' : 'open'
  if (state === 'acknowledged') return command.expectsAnswer ? 'open' : 'succeeded'
  return 'failed'
}
