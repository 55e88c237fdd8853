import { hashPassword } from '../../access/password-hash.ts'
import { makeVerifier } from '../../access/scram.ts'
import { isTenantName, tenantNameRule } from '../../mqtt/tenant-name.ts'
import { digests } from '../../platform/passwords/digests.ts'
import { random } from '../../platform/host.ts'
import { blockingHasher } from '../../platform/passwords/password-work.ts'
import { confirm } from '../confirm.ts'
import { usageError } from '../flags.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { escapeControls } from '../terminal.ts'
import type { AddUserFlags, FileFlags } from '../users.ts'
import { changeUsers, checkName, fileOf, userMissing, readUsers } from './file.ts'
import { newPassword } from './password.ts'

/** Brokers do not watch the file, so that they never read a half-edited one. */
export const reloadHint = ' (a running broker reads the file at SIGHUP)'

/** `godwit users add NAME`. */
export async function add(name: string, flags: AddUserFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const { tenant, group: groups } = flags
  checkName(name)
  if (tenant !== undefined && !isTenantName(tenant))
    throw usageError(`"${escapeControls(tenant)}" cannot be the name of a tenant: ${tenantNameRule}`)
  groups?.forEach((group) => checkName(group, 'group'))
  // Checked before the user types a password, and again when the file is written.
  if (readUsers(file, true).has(name)) throw userExists(name, file)
  const secrets = await secretsOf(await newPassword(flags, io), flags.scram ?? false)
  await changeUsers(file, (users) => {
    if (users.users.has(name)) throw userExists(name, file)
    users.set(name, { ...secrets, ...(tenant !== undefined && { tenant }), ...(groups && { groups }) })
  })
  note(io, `${escapeControls(name)} was added${reloadHint}`)
}

/** `godwit users passwd NAME`. */
export async function passwd(name: string, flags: AddUserFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const user = readUsers(file).get(name)
  if (!user) throw userMissing(name, file)
  // An existing SCRAM verifier belongs to the old password, so it is replaced, too.
  const scram = flags.scram ?? user.scram !== undefined
  const secrets = await secretsOf(await newPassword(flags, io), scram)
  await changeUsers(file, (users) => {
    if (!users.users.has(name)) throw userMissing(name, file)
    users.set(name, { scram: null, ...secrets })
  })
  note(io, `the password of ${escapeControls(name)} was changed${reloadHint}`)
}

/** `godwit users rm NAME`. */
export async function remove(name: string, flags: FileFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  if (!readUsers(file).has(name)) throw userMissing(name, file)
  await confirm(io, `Remove ${escapeControls(name)} from ${file}?`, flags.yes)
  await changeUsers(file, (users) => {
    if (!users.users.has(name)) throw userMissing(name, file)
    users.remove(name)
  })
  note(io, `${escapeControls(name)} was removed${reloadHint}`)
}

export async function secretsOf(password: string, scram: boolean): Promise<{ password: string; scram?: string }> {
  const hash = await hashPassword(blockingHasher, random, Buffer.from(password))
  if (!scram) return { password: hash }
  const verifier = await makeVerifier(blockingHasher, digests, random, password)
  if (verifier === undefined) throw usageError('the password contains a character that SCRAM does not allow')
  return { password: hash, scram: verifier }
}

function userExists(name: string, file: string): CliError {
  return new CliError(
    Exit.refused,
    `${escapeControls(name)} is already in ${file}: change the password with godwit users passwd`,
  )
}
