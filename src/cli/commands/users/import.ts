import { readGuessedText } from '../../../base/platform/files/read-file.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { guessedText } from '../../../node/config/files.ts'
import { firstProblems } from '../../../node/config/problem.ts'
import { hasCsvHeader, needsHashFlags } from '../../../fleet/devices/csv/reader.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { importReadError } from '../../support/read-file.ts'
import { plural } from '../../support/text.ts'

/** The file of `godwit users import`. It is read once, because it may be a pipe. */
export interface ImportedFile {
  readonly path: string
  readonly text: string
  readonly format: 'csv' | 'json' | 'mosquitto' | 'users-file'
}

/** @throws CliError */
export function readImport(path: string, io: Io): ImportedFile {
  if (/\.(xls[xmb]?|ods|numbers)$/i.test(path))
    throw new CliError(Exit.config, `${path} is a workbook: save its sheet as CSV, and import that file`)
  let guesses = 0
  let text: string
  try {
    text = readGuessedText(path, () => guesses++)
  } catch (error) {
    throw importReadError(path, error)
  }
  if (guesses > 0) note(io, `${path} ${guessedText}`)
  return { path, text, format: formatOf(path, text) }
}

function formatOf(path: string, text: string): ImportedFile['format'] {
  if (/^users:[ \t]*(#|\{|$)/m.test(text) || /^\s*\{\s*"users"\s*:\s*\{/.test(text)) return 'users-file'
  if (/^\s*(\[\s*[{"\]]|\{\s*")/.test(text)) return 'json'
  if (/:[ \t]*(\$(6|7|2[aby]|argon2id)|PBKDF2)\$/.test(text)) return 'mosquitto'
  return /\.[ct]sv$/i.test(path) || hasCsvHeader(text) ? 'csv' : 'mosquitto'
}

/** As `readCsvUsers` does for CSV. @throws CliError if the JSON file is one of EMQX */
export function rejectEmqxJson({ path, text }: ImportedFile): void {
  if (/"user_id"\s*:/.test(text)) throw new CliError(Exit.config, `${path}: ${needsHashFlags}`)
}

/** Prints the faults of a file, or else its warnings. @throws CliError if it has faults */
export function reportLines(source: string, faults: readonly LineError[], warnings: readonly LineError[], io: Io) {
  const problems = (faults.length > 0 ? faults : warnings).map((problem) => ({ source, ...problem }))
  for (const line of firstProblems(problems)) note(io, line)
  const lines = new Set(faults.map(({ line }) => line)).size
  if (lines > 0)
    throw new CliError(Exit.config, `nothing was imported because ${plural(lines, 'line')} could not be used`)
}

/** @param existing how many of the imported users exist already, and are changed */
export function importQuestion(imported: number, existing: number): string {
  return `Import ${plural(imported, 'user')} and change ${plural(existing, 'existing user')}?`
}
