import { isDeepStrictEqual } from 'node:util'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { type FileUser, parseUsers } from '../../../clients/access/login/users-file.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { plural } from '../../support/text.ts'
import type { ImportUsersFlags } from '../users.ts'
import { type ImportedFile, reportLines } from './import.ts'
import { storeTarget, withTexts } from './import-targets.ts'
import { warnOfProofs } from './proofs.ts'

/** Copies the entries of a users file to the store. Their hashes stay the same, so the users keep their sessions. */
export async function importUsersFile({ path, text }: ImportedFile, flags: ImportUsersFlags, io: Io): Promise<void> {
  const faults: LineError[] = []
  const users = parseUsers(text, faults)
  reportLines(path, faults, [], io)
  for (const [name, user] of users) {
    const obstacle = obstacleOf(user)
    if (obstacle !== undefined)
      throw new CliError(Exit.config, `nothing was imported because the user ${JSON.stringify(name)} ${obstacle}`)
  }
  const entries = [...users].map(([name, user]) => [name, withTexts(user)] as const)
  const target = await storeTarget(new Set(users.keys()), flags, io, 'copied')
  const changed = new Map(entries.filter(([name, user]) => !isDeepStrictEqual(user, target.users.get(name))))
  const existing = [...changed.keys()].find((name) => target.users.has(name))
  if (existing !== undefined && !flags.replace)
    throw new CliError(
      Exit.refused,
      `the built-in database already has a different user ${JSON.stringify(existing)}: --replace replaces it`,
    )
  await target.check(changed)
  if (!flags.dryRun) await target.store(changed)
  const count = plural(changed.size, 'user')
  note(
    io,
    flags.dryRun ? `would import ${count} into the built-in database` : `${count} imported into the built-in database`,
  )
  warnOfProofs(target.proofs, 'listed', [...changed.keys()], io)
}

function obstacleOf({ clientId, disabled, password, scram }: FileUser): string | undefined {
  if (disabled) return 'is disabled, and the import would enable it'
  if (clientId !== undefined) return 'has a clientId, which the import would drop'
  return scram && !password ? 'has no password hash, and would lose its sessions' : undefined
}
