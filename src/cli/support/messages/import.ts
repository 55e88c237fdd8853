import type { Command } from 'commander'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import type { AcceptOptions, Published, RefusedMessage } from '../../../admin/api/messages.ts'
import { AdminRefusal } from '../admin/client.ts'
import type { CommonFlags } from '../flags.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { countText, escapeControls, plural } from '../text.ts'
import { Progress } from '../progress.ts'
import { parseRecord } from './record.ts'
import { type LineFile, withLines } from './source.ts'

export interface ImportFlags extends CommonFlags {
  readonly skipInvalid?: true
}

type ParsedRecord = ReturnType<typeof parseRecord>

export interface ImportTarget {
  /** The message to send; undefined: it is left out. @throws Error */
  readonly convert: (fields: ParsedRecord) => object | undefined
  readonly send: (messages: readonly object[], options: AcceptOptions) => Promise<Published>
}

interface ImportBatch {
  readonly messages: object[]
  /** The line number of each message. */
  readonly lines: number[]
  readonly faults: LineError[]
  skipped: number
}

/** A request has at most so many messages, and about so many characters. */
const batchMessages = 500
const batchCharacters = 1024 * 1024

export function importFlags(command: Command): Command {
  return command
    .option('--skip-invalid', 'import the valid lines even if others are invalid')
    .option('--dry-run', 'only validate the file')
}

/**
 * Imports the messages of a file. It is checked completely before the first message is sent.
 * @param from `-`: stdin
 * @throws CliError when a line is not valid, or the broker has no space for all messages
 */
export function importMessages(from: string, target: ImportTarget, flags: ImportFlags, io: Io): Promise<void> {
  return withLines(from, io, (file) => importLines(file, target, flags, io))
}

/** As `importMessages`, for an open file. */
export async function importLines(file: LineFile, target: ImportTarget, flags: ImportFlags, io: Io): Promise<void> {
  using progress = new Progress(io)
  if (!flags.skipInvalid || flags.dryRun) {
    const checked = await send(file, target, { dryRun: true, skipInvalid: true }, progress)
    if (checked.faults.length > 0 && !flags.skipInvalid) throw invalid(file, checked.faults, checked.faultCount)
    if (flags.dryRun) return report(file, checked, 'would be imported', progress, io)
  }
  const sent = await send(file, target, { dryRun: false, skipInvalid: true }, progress)
  report(file, sent, sent.accepted === 1 ? 'was imported' : 'were imported', progress, io)
  const { stopped } = sent
  if (stopped)
    throw new CliError(Exit.refused, `stopped before ${file.place(stopped.line)}: ${escapeControls(stopped.message)}`)
}

class ImportTotals {
  accepted = 0
  expired = 0
  skipped = 0
  noRecipient = 0
  /** The first `maxFaults` of `faultCount`. */
  readonly faults: LineError[] = []
  faultCount = 0
  stopped: LineError | undefined = undefined
}

/** Invalid lines that are listed. A file may have millions. */
const maxFaults = 20

async function send(
  file: LineFile,
  target: ImportTarget,
  options: AcceptOptions,
  progress: Progress,
): Promise<ImportTotals> {
  const totals = new ImportTotals()
  for (const { messages, lines, faults, skipped } of batches(file, target)) {
    const answer = messages.length === 0 ? emptyAnswer : await target.send(messages, options).catch(stoppedAnswer)
    const { accepted, expired, refused, stopped } = answer
    const faultOf = ({ index, reason }: RefusedMessage): LineError => ({ line: lines[index]!, message: reason })
    const all = [...faults, ...refused.map(faultOf)].sort((a, b) => a.line - b.line)
    totals.accepted += options.dryRun ? messages.length - refused.length - expired : accepted
    totals.expired += expired
    totals.skipped += skipped
    totals.noRecipient += answer.noRecipient?.length ?? 0
    totals.faults.push(...all.slice(0, maxFaults - totals.faults.length))
    totals.faultCount += all.length
    progress.show(() => `${options.dryRun ? 'checked' : 'imported'}: ${countText(totals.accepted)}`)
    if (stopped !== undefined) return Object.assign(totals, { stopped: faultOf(stopped) })
  }
  return totals
}

/** A request that a full queue has stopped fails, and its response says how far it got. @throws any other error */
function stoppedAnswer(error: unknown): Published {
  if (error instanceof AdminRefusal && 'stopped' in error.body) return error.body as Published
  throw error
}

const emptyAnswer: Published = { accepted: 0, expired: 0, refused: [] }

function* batches(file: LineFile, { convert }: ImportTarget): Generator<ImportBatch, void, void> {
  const empty = (): ImportBatch => ({ messages: [], lines: [], faults: [], skipped: 0 })
  let batch = empty()
  let characters = 0
  for (const { number, text } of file.lines()) {
    // A long line gets a request of its own.
    const isTooLong = batch.messages.length > 0 && characters + text.length > batchCharacters
    if (isTooLong || batch.messages.length + batch.faults.length >= batchMessages) {
      yield batch
      batch = empty()
      characters = 0
    }
    try {
      const message = convert(parseRecord(text))
      if (message === undefined) batch.skipped++
      else {
        batch.messages.push(message)
        batch.lines.push(number)
        characters += text.length
      }
    } catch (error) {
      batch.faults.push({ line: number, message: (error as Error).message })
    }
  }
  yield batch
}

function report(file: LineFile, totals: ImportTotals, done: string, progress: Progress, io: Io): void {
  const { accepted, expired, skipped, noRecipient, faults, faultCount } = totals
  progress.end()
  if (faultCount > 0) {
    for (const line of problems(file, faults, faultCount)) note(io, line)
    note(io, `${plural(faultCount, 'line')} skipped`)
  }
  if (expired > 0) note(io, `${plural(expired, 'expired message')} skipped`)
  if (skipped > 0) note(io, `${plural(skipped, 'message')} without the retain flag skipped`)
  note(io, `${plural(accepted, 'message')} ${done}`)
  if (noRecipient > 0) note(io, `${plural(noRecipient, 'message')} had no recipient: nothing subscribes to the topic`)
}

function invalid(file: LineFile, faults: readonly LineError[], count: number): CliError {
  const text = problems(file, faults, count).join('\n')
  return new CliError(Exit.failure, `nothing was imported, because ${plural(count, 'line')} cannot be used:\n${text}`)
}

function problems(file: LineFile, faults: readonly LineError[], count: number): readonly string[] {
  const lines = faults.map(({ line, message }) => escapeControls(`${file.place(line)}: ${message}`))
  return count > faults.length ? [...lines, `and ${countText(count - faults.length)} more`] : lines
}
