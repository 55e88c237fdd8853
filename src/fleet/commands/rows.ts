import { cutText } from '../../base/message/own-text.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { Command, CommandAnswer, Control } from './command.ts'
import { faultOfDraft } from './drafts.ts'
import { withPlainDevice } from './older-formats/headers.ts'
import { isOutcomes, mergeOutcomes, timeChars, timeText } from './outcomes.ts'
import { isNames } from './recipient-names.ts'
import { commandLimits } from './states.ts'
import { namesDevice } from './topic-template.ts'

// The rows of the table `commands`. An id is a time and 8 random hexadecimal digits.
//
//   ID h          header       when the command was cancelled, and its fields as JSON; or only the tombstone
//   ID n CHUNK    names        of up to 256 recipients; never changes
//   ID o CHUNK    outcomes     one for each of those names
//   ID a INDEX    answer       its time, whether it is cut, and its payload in Base64; until then, the latest progress report
//
// Outcomes are merged one by one. Of two versions of any other row, the lesser text wins: the tombstone, or the earlier time.
// Before that, headers are compared by `rankOf`. The key of an answer sorts before that of its outcome, so it is pulled first.

export const tombstone = '-'
const notCancelled = 'z'.repeat(timeChars)
const idChars = timeChars + 8
const keyPattern = /^[0-9a-z]{9}[0-9a-f]{8}(h|[noa](0|[1-9]\d{0,8}))$/
const answerPattern = /^[0-9a-z]{9}[01][\w+/]*={0,2}$/

export const rowKinds = { header: 'h', names: 'n', outcomes: 'o', answer: 'a' } as const
type RowKind = (typeof rowKinds)[keyof typeof rowKinds]

type ChangingField = 'cancelledMs' | 'stop' | 'control' | 'atBackup'
export type HeaderState = Pick<Command, ChangingField>
/** The object of a command stays the same when the command is paused or cancelled. */
export type Header = Omit<Command, ChangingField> & { -readonly [Field in ChangingField]: Command[Field] }

export const noControl: Control = {
  revision: 0,
  isPaused: false,
  isRevocable: false,
  restarts: [],
  failed: 0,
  unknown: 0,
}

type LaterField = 'incomplete' | 'isMissingDevices'
type HeaderFields = Omit<Command, 'payload' | LaterField> &
  Partial<Pick<Command, LaterField>> & {
    payload: string
    /** Absent: `%d` is plain text, see `withPlainDevice`. */
    namesDevice?: true
  }

const noSentences: readonly string[] = []

export function commandId(timeMs: number, random: Uint8Array): string {
  return timeText(timeMs) + Buffer.from(random).toString('hex')
}

export function isCommandId(text: string): boolean {
  return text.length === idChars && keyPattern.test(rowKey(text, rowKinds.header))
}

export function timeOfId(id: string): number {
  return parseInt(id.slice(0, timeChars), 36)
}

// `join` gives flat strings, which take less memory than concatenated ones.

export function rowKey(id: string, kind: RowKind, number?: number): string {
  return [id, kind, number].join('')
}

export function partsOfKey(key: string): { id: string; kind: string; number: number } {
  return { id: key.slice(0, idChars), kind: key.charAt(idChars), number: Number(key.slice(idChars + 1)) }
}

export function mergeRows(known: string, other: string, key: string): string {
  if (key.charAt(idChars) === rowKinds.outcomes) return mergeOutcomes(known, other)
  const [own, theirs] = key.charAt(idChars) === rowKinds.header ? [rankOf(known), rankOf(other)] : [0, 0]
  return theirs > own || (theirs === own && other < known) ? other : known
}

/** A final cancellation wins over each resume, and a resume over the stop before it. */
function rankOf(header: string): number {
  const { revision, isPaused, isRevocable } = controlOf(header) ?? noControl
  return header.startsWith(notCancelled) || isRevocable ? 2 * revision + Number(isPaused) : Infinity
}

/** Checks the row of another node. */
export function isValidRow(key: string, row: string): boolean {
  if (!keyPattern.test(key)) return false
  const { id, kind } = partsOfKey(key)
  if (kind === rowKinds.header) {
    const header = decodeHeader(id, row)
    return header ? faultOfDraft(header) === undefined : row === tombstone
  }
  if (kind === rowKinds.answer) return row.length < 2 * commandLimits.answerBytes && answerPattern.test(row)
  return kind === rowKinds.names ? isNames(row) : isOutcomes(row)
}

/** Optional fields are left out while they have their default. */
export function encodeHeader({
  id: _,
  cancelledMs,
  payload,
  incomplete,
  isMissingDevices,
  ...fields
}: Command): string {
  const { incompleteSentences, incompleteChars } = commandLimits
  const sentences = incomplete.slice(0, incompleteSentences).map((text) => cutText(text, incompleteChars))
  const json = JSON.stringify({
    ...fields,
    payload: Buffer.from(payload).toString('base64'),
    ...(sentences.length > 0 && { incomplete: sentences }),
    ...(isMissingDevices && { isMissingDevices }),
    ...([fields.topic, fields.answerTopic ?? ''].some(namesDevice) && { namesDevice: true }),
  })
  return [cancelledMs === undefined ? notCancelled : timeText(cancelledMs), json].join('')
}

/** Of two rows with the same time, that with `atBackup` is the lesser text, and then that with `handled`. */
export function changedHeader(row: string, { cancelledMs, stop, control, atBackup }: HeaderState): string {
  const { stop: _, control: __, ...fields } = JSON.parse(row.slice(timeChars)) as HeaderFields
  const json = JSON.stringify({ ...fields, atBackup, control, stop })
  return [cancelledMs === undefined ? notCancelled : timeText(cancelledMs), json].join('')
}

export function stateOfHeader(row: string): Pick<Header, ChangingField> {
  return {
    cancelledMs: row.startsWith(notCancelled) ? undefined : parseInt(row.slice(0, timeChars), 36),
    stop: (['new', 'handled'] as const).find((stop) => row.endsWith(`"stop":"${stop}"}`)),
    control: controlOf(row),
    atBackup: (['open', 'cancelled'] as const).find((state) => row.includes(`"atBackup":"${state}"`)),
  }
}

/** Spares parsing the payload. No text of a user can match, because JSON escapes its quotes. */
function controlOf(row: string): Control | undefined {
  return attempt(() => {
    const json = /"control":(\{[^}]*\})/.exec(row)?.[1]
    const control = json === undefined ? undefined : (JSON.parse(json) as Control)
    const numbers = control && [control.revision, control.failed, control.unknown, ...control.restarts]
    return numbers?.every((n) => Number.isSafeInteger(n) && n >= 0) ? control : undefined
  })
}

/** Undefined: the row is not a valid header. */
export function decodeHeader(id: string, row: string): Header | undefined {
  return attempt(() => {
    const { namesDevice: hasDeviceNames, ...fields } = JSON.parse(row.slice(timeChars)) as HeaderFields
    const { topic, answerTopic, selection, expectsAnswer, devicesPerMinute, idempotency } = fields
    const { createdMs, expiresMs, expiresSeconds, size } = fields
    const { incomplete = noSentences, isMissingDevices = false, sender } = fields
    const { name, answerIf, succeedsIf, failsIf, maxInProgress, stopAfter, answerWithinSeconds } = fields
    const texts = [topic, selection, fields.payload, ...incomplete]
    texts.push(...[name, answerTopic, answerIf, succeedsIf, failsIf, sender].filter((text) => text !== undefined))
    const { failedIn, remainingIn, owner } = fields
    texts.push(failedIn ?? '', remainingIn ?? '', owner ?? '')
    if (idempotency !== undefined) texts.push(idempotency.key, idempotency.fingerprint)
    const limits = [
      devicesPerMinute ?? 1,
      stopAfter ? stopAfter.amount : 1,
      answerWithinSeconds ?? 1,
      maxInProgress ?? 1,
    ]
    const isValid =
      /^[0-9a-z]{9}\{/.test(row) &&
      texts.every((text) => typeof text === 'string') &&
      [createdMs, expiresMs, expiresSeconds, ...limits].every((n) => Number.isFinite(n) && n >= 0 && n < 1e14) &&
      Array.isArray(fields.incomplete ?? []) &&
      typeof expectsAnswer === 'boolean' &&
      typeof isMissingDevices === 'boolean' &&
      Number.isInteger(size) &&
      size > 0
    if (!isValid) return undefined
    // `Buffer.from` would keep a whole block of Node's pool in memory.
    const payload = Buffer.alloc(Buffer.byteLength(fields.payload, 'base64'))
    payload.write(fields.payload, 'base64')
    const templateOf = (stored: string): string => (hasDeviceNames ? stored : withPlainDevice(stored))
    const topics = { topic: templateOf(topic), answerTopic: answerTopic && templateOf(answerTopic) }
    return { ...fields, ...topics, id, payload, incomplete, isMissingDevices, ...stateOfHeader(row) }
  })
}

/** @param atMs for a late answer, the time of the outcome that it replaces, which keeps the device in its stage */
export function encodeAnswer(payload: Uint8Array, maxBytes: number, atMs: number): string {
  const kept = Buffer.from(payload.subarray(0, maxBytes))
  return [timeText(atMs), Number(payload.length > maxBytes), kept.toString('base64')].join('')
}

export function timeOfAnswer(row: string): number {
  return parseInt(row.slice(0, timeChars), 36)
}

/** Its time counts down, so a later report wins over it, and so does any answer. */
export function encodeReport(payload: Uint8Array, atMs: number): string {
  return encodeAnswer(payload, commandLimits.reportBytes, 36 ** timeChars - 1 - Math.floor(atMs))
}

export function isReport(row: string): boolean {
  return row.charAt(0) >= 'i'
}

/** Whether a row is a progress report with another payload than the previous one. */
export function isNewReport(row: string, before: string | undefined): boolean {
  return isReport(row) && row.slice(timeChars) !== before?.slice(timeChars)
}

/** @param row undefined: there was no room for the answer */
export function decodeAnswer(row: string | undefined): CommandAnswer {
  return { payload: Buffer.from(row?.slice(timeChars + 1) ?? '', 'base64'), isCut: row?.charAt(timeChars) !== '0' }
}
