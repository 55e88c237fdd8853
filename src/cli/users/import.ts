import { type LineFault, parseMosquittoPasswords } from '../../access/mosquitto-passwords.ts'
import { guessedText } from '../../config/files.ts'
import { firstProblems } from '../../config/problem.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { readTextPieces, readWith } from '../read-file.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import type { ImportUsersFlags } from '../users.ts'
import { reloadHint } from './change.ts'
import { changeUsers, fileOf, readUsers, throwIfFaults } from './file.ts'

/** `godwit users import PASSWORD_FILE`. Imports all users or none. */
export async function importUsers(from: string, flags: ImportUsersFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const found = foundIn(from, io)
  const check = (existing: { has(name: string): boolean }): void => {
    const duplicates = [...found.keys()].filter((name) => existing.has(name))
    if (duplicates.length === 0 || flags.replace) return
    const names = duplicates.slice(0, 5).map(escapeControls).join(', ')
    throw new CliError(
      Exit.refused,
      `${plural(duplicates.length, 'user')} of ${from} in ${file} already: ${names}${duplicates.length > 5 ? ' …' : ''}; --replace replaces their passwords`,
    )
  }
  check(readUsers(file, true))
  if (flags.dryRun) return note(io, `would import ${plural(found.size, 'user')} into ${file}`)
  await changeUsers(file, (users) => {
    check(users.users)
    for (const [name, { password }] of found) users.set(name, { password: password.text, scram: null })
  })
  note(io, `${plural(found.size, 'user')} imported into ${file}${reloadHint}`)
}

function foundIn(from: string, io: Io): ReturnType<typeof parseMosquittoPasswords> {
  let guesses = 0
  const text = readWith(from, (path) => [...readTextPieces(path, false, () => guesses++)].join(''), Exit.config)
  const faults: LineFault[] = []
  const warnings: LineFault[] = []
  const users = parseMosquittoPasswords(text, faults, warnings)
  throwIfFaults(from, faults)
  if (guesses > 0) note(io, `${from} ${guessedText}`)
  for (const line of firstProblems(warnings.map((warning) => ({ source: from, ...warning }))))
    note(io, escapeControls(line))
  return users
}
