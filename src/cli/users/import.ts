import { type LineFault, parseMosquittoPasswords } from '../../access/mosquitto-passwords.ts'
import { guessedText } from '../../config/files.ts'
import { firstProblems } from '../../config/problem.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { readTextPieces, readWith } from '../read-file.ts'
import { many } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import type { ImportUsersFlags } from '../users.ts'
import { atReload } from './change.ts'
import { changeUsers, fileOf, readUsers, refuse } from './file.ts'

/** `godwit users import PASSWORD_FILE`: all of it, or nothing. */
export async function importUsers(from: string, flags: ImportUsersFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const found = foundIn(from, io)
  const check = (there: { has(name: string): boolean }): void => {
    const twice = [...found.keys()].filter((name) => there.has(name))
    if (twice.length === 0 || flags.replace) return
    const names = twice.slice(0, 5).map(escapeControls).join(', ')
    throw new CliError(
      Exit.refused,
      `${many(twice.length, 'user')} of ${from} in ${file} already: ${names}${twice.length > 5 ? ' …' : ''}; --replace replaces their passwords`,
    )
  }
  check(readUsers(file, true))
  if (flags.dryRun) return note(io, `would import ${many(found.size, 'user')} into ${file}`)
  await changeUsers(file, (users) => {
    check(users.users)
    for (const [name, { password }] of found) users.set(name, { password: password.text, scram: null })
  })
  note(io, `${many(found.size, 'user')} imported into ${file}${atReload}`)
}

function foundIn(from: string, io: Io): ReturnType<typeof parseMosquittoPasswords> {
  let guesses = 0
  const text = readWith(from, (path) => [...readTextPieces(path, false, () => guesses++)].join(''), Exit.config)
  const faults: LineFault[] = []
  const warnings: LineFault[] = []
  const users = parseMosquittoPasswords(text, faults, warnings)
  refuse(from, faults)
  if (guesses > 0) note(io, `${from} ${guessedText}`)
  for (const line of firstProblems(warnings.map((warning) => ({ source: from, ...warning }))))
    note(io, escapeControls(line))
  return users
}
