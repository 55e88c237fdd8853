import { generatePassword } from '../../../clients/access/login/generated-password.ts'
import { type LineError, parseMosquittoPasswords } from '../../../clients/access/login/mosquitto-passwords.ts'
import { keptPassword, untilText } from '../../../clients/access/login/old-password.ts'
import { hashGeneratedPassword, hashPassword } from '../../../clients/access/login/password-hash.ts'
import { makeVerifier } from '../../../clients/access/login/scram.ts'
import { userSummary, type UserSummary } from '../../../clients/access/login/user-summary.ts'
import type { FileUser } from '../../../clients/access/login/users-file.ts'
import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { random } from '../../../base/platform/host.ts'
import { digests } from '../../../base/platform/passwords/digests.ts'
import { blockingHasher } from '../../../base/platform/passwords/password-work.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { isPasswordOf } from '../../../fleet/devices/csv/plan.ts'
import { api } from '../../../admin/api/index.ts'
import { storedItems } from '../../support/access/running.ts'
import { applyChanges, usersChange } from '../../support/admin/apply.ts'
import { confirm, confirmOnTerminal } from '../../support/confirm.ts'
import { CliError, Exit, note, usageError, type Io } from '../../support/io.ts'
import { type Column, printRecord, rowsText } from '../../support/output.ts'
import { escapeControls, firstNames, plural } from '../../support/text.ts'
import type { AddUserFlags, FileFlags, ImportUsersFlags, ListUsersFlags, PasswdFlags } from '../users.ts'
import { changeUser, changeUsers, checkName, fileOf, owningConfig, readUser, readUsers } from './file.ts'
import { checkNewUsers } from './hidden.ts'
import { type ImportedFile, importQuestion, reportLines } from './import.ts'
import { deleteRemoved, noteDelayedOf } from './missing.ts'
import { checkKeepOld, noOldPassword, noteKept, untilOf, withValidOldPasswords } from './old-passwords.ts'
import { askOwner } from './place.ts'
import { getsPassword, newPassword, showBeforeRotation, showGenerated, warnOfNoCertificates } from './password.ts'
import { noteFingerprintsOfFile, proofsOfConfig, proofsOfFile, warnOfProofs } from './proofs.ts'
import { noteReturning } from './returning.ts'

/** `godwit users ls`. */
export async function list(flags: ListUsersFlags, io: Io): Promise<void> {
  const { search = '', group, limit } = flags
  const inFile = [...(await withValidOldPasswords(readUsers(fileOf(flags, io)), flags, io))]
    .map((entry) => userSummary(entry))
    .filter(({ name }) => name.toLowerCase().includes(search.toLowerCase()))
    .filter(({ groups }) => group === undefined || groups.includes(group))
    .slice(0, limit)
  const stored = await askOwner(flags, io, (call) =>
    storedItems((page) => call(api.access.users, { ...page, search, group, stored: true }), inFile.length, flags, io),
  )
  const users: readonly (UserSummary & { readonly source?: string })[] = [...inFile, ...(stored ?? [])]
  if (flags.json) return printRecord(io, { users })
  const source = { head: 'SOURCE', plain: ({ source = 'file' }: (typeof users)[number]) => source }
  io.stdout.write(rowsText(users, stored?.length ? [...columns, source] : columns, flags, io))
}

export const columns: readonly Column<UserSummary>[] = [
  { head: 'USER', plain: ({ name }) => name },
  {
    head: 'PASSWORD',
    plain: passwordText,
    shown: (user) =>
      passwordText(user) + (user.oldPassword?.valid ? `, old one until ${untilText(user.oldPassword.until)}` : ''),
  },
  { head: 'SCRAM', plain: ({ scram }) => scram, shown: ({ scram }) => (scram ? 'yes' : 'no') },
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  { head: 'GROUPS', plain: ({ groups }) => groups.join(' ') || '-' },
]

function passwordText({ password, certificate, disabled }: UserSummary): string {
  return disabled ? 'disabled' : (password ?? (certificate ? 'certificate' : '-'))
}

/** `godwit users add NAME`. */
export async function add(name: string, flags: AddUserFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const { tenant, group: groups, certificate } = flags
  checkName(name)
  if (tenant !== undefined && !isTenantName(tenant))
    throw usageError(`"${escapeControls(tenant)}" is not a valid tenant name: ${tenantNameRule}`)
  groups?.forEach((group) => checkName(group, 'group'))
  // Checked before the user types a password, and again when the file is written.
  if (readUsers(file, true).has(name)) throw userExists(name, file)
  await checkNewUsers([[name, getsPassword(flags) ? {} : { certificate: true }]], flags, io)
  const generated = flags.generate && generatePassword(random)
  const secrets =
    getsPassword(flags) &&
    (await secretsOf(generated ?? (await newPassword(flags, io)), flags.scram ?? false, flags.generate))
  await changeUsers(file, (users) => {
    if (users.users.has(name)) throw userExists(name, file)
    users.set(name, { ...secrets, ...definedOnly({ certificate, tenant, groups }) })
  })
  note(io, `${name} was added`)
  if (!secrets) checkCertificates(flags, io)
  showGenerated(generated, io)
  await applyChanges([usersChange(file, [name])], flags, io)
  warnOfProofs(await proofsOfFile(flags, io), 'listed', [name], io)
}

/** `godwit users passwd NAME`. */
export async function passwd(name: string, flags: PasswdFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const user = readUser(file, name)
  const generated = flags.generate && generatePassword(random)
  const password = generated ?? (await newPassword(flags, io))
  if (flags.keepOld !== undefined) {
    // A repeated rotation must not replace the old password with the new one.
    if (user.oldPassword && (await isPasswordOf(blockingHasher, password, user.password?.text))) {
      note(io, `${name} already has this password`)
      return void (await applyChanges([usersChange(file, [name])], flags, io))
    }
    checkKeepOld(await withValidOldPasswords(new Map([[name, user]]), flags, io))
  }
  // An existing SCRAM verifier belongs to the old password, so it is replaced, too.
  const scram = flags.scram ?? user.scram !== undefined
  const secrets = await secretsOf(password, scram, flags.generate)
  const until = untilOf(flags)
  if (until !== undefined) showBeforeRotation(generated, io)
  await changeUser(file, name, (users, current) => {
    if (until !== undefined) checkSameRotation(name, user, current)
    users.set(name, { scram: null, ...secrets, ...noOldPassword, ...keptPassword(current, until) })
  })
  note(io, `the password of ${name} was changed`)
  noteKept('the', until, user.scram !== undefined, io)
  if (until === undefined) showGenerated(generated, io)
  await applyChanges([usersChange(file, [name])], flags, io)
  if (!user.disabled) warnOfProofs(await proofsOfFile(flags, io), 'password', [name], io)
}

/** `godwit users passwd NAME --certificate`. */
export async function dropPassword(name: string, flags: FileFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  readUser(file, name)
  await changeUser(file, name, (users) =>
    users.set(name, { certificate: true, password: null, scram: null, ...noOldPassword }),
  )
  note(io, `${name} now authenticates only with a certificate`)
  checkCertificates(flags, io)
  await applyChanges([usersChange(file, [name])], flags, io)
}

function checkCertificates(flags: FileFlags, io: Io): void {
  const config = owningConfig(flags, io)
  if (config && !proofsOfConfig(config).includes('certificate')) warnOfNoCertificates(io)
}

/** Somebody else may have begun a rotation while the command waited for an answer. @throws CliError */
function checkSameRotation(name: string, before: FileUser | undefined, now: FileUser | undefined): void {
  if (now?.oldPassword && now.oldPassword.text !== before?.oldPassword?.text) checkKeepOld([[name, now]])
}

/** `godwit users passwd NAME --end-old`. */
export async function endOld(name: string, flags: FileFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const user = readUser(file, name)
  if (!user.oldPassword) return note(io, `${name} has no old password`)
  await changeUser(file, name, (users) => users.set(name, noOldPassword))
  note(io, `the old password of ${name} was revoked`)
  await applyChanges([usersChange(file, [name])], flags, io)
}

/** `godwit users rm NAME`. */
export async function remove(name: string, flags: FileFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  readUser(file, name)
  await noteDelayedOf(name, file, flags, io)
  const proofs = await proofsOfFile(flags, io)
  warnOfProofs(proofs, 'removed', [name], io)
  if (proofs.includes('certificate')) await noteFingerprintsOfFile(name, flags, io)
  if (flags.dryRun) return note(io, `would remove ${name} from ${file}`)
  await confirm(io, `Remove ${name} from ${file}?`, flags.yes)
  await changeUser(file, name, (users) => users.remove(name))
  note(io, `${name} was removed`)
  await deleteRemoved(name, await applyChanges([usersChange(file, [name])], flags, io), io)
}

export async function secretsOf(
  password: string,
  scram: boolean,
  isGenerated = false,
): Promise<{ password: string; scram?: string }> {
  const hash = await (isGenerated ? hashGeneratedPassword : hashPassword)(blockingHasher, random, Buffer.from(password))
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

/** `godwit users import PASSWORD_FILE`. Imports all users or none. */
export async function importUsers(from: ImportedFile, flags: ImportUsersFlags, io: Io): Promise<void> {
  const file = fileOf(flags, io)
  const found = passwordFileUsers(from, io)
  const changedIn = (existing: ReadonlyMap<string, FileUser>): string[] => {
    const changed = [...found.keys()].filter(
      (name) => existing.get(name)?.password?.text !== found.get(name)!.password.text,
    )
    const duplicates = changed.filter((name) => existing.has(name))
    if (duplicates.length === 0 || flags.replace) return changed
    throw new CliError(
      Exit.refused,
      `${plural(duplicates.length, 'user')} from ${from.path} already in ${file}: ${firstNames(duplicates)}; --replace replaces their passwords`,
    )
  }
  const before = readUsers(file, true)
  let changed = changedIn(before)
  const newUser = (name: string) => [name, { password: found.get(name)!.password.text }] as const
  const added = changed.filter((name) => !before.has(name))
  await checkNewUsers(added.map(newUser), flags, io)
  const readmits = await noteReturning(added, flags, io)
  const replacedUsers = new Map(changed.flatMap((name) => (before.has(name) ? [[name, before.get(name)!]] : [])))
  if (flags.keepOld !== undefined) checkKeepOld(await withValidOldPasswords(replacedUsers, flags, io))
  const until = untilOf(flags)
  const isUnchanged = changed.length === 0 && before.size > 0
  if (!flags.dryRun && !isUnchanged) {
    const replaced = replacedUsers.size
    if (readmits) await confirm(io, `Import ${plural(changed.length, 'user')}?`, flags.yes)
    else if (replaced > 0) await confirmOnTerminal(io, importQuestion(changed.length, replaced), flags.yes)
    await changeUsers(file, (users) => {
      changed = changedIn(users.users)
      for (const name of changed) {
        const current = users.users.get(name)
        if (until !== undefined) checkSameRotation(name, before.get(name), current)
        const kept = { ...noOldPassword, ...keptPassword(current, until) }
        users.set(name, { password: found.get(name)!.password.text, scram: null, ...kept })
      }
    })
  }
  const count = plural(changed.length, 'user')
  note(io, flags.dryRun ? `would import ${count} into ${file}` : `${count} imported into ${file}`)
  if (replacedUsers.size > 0)
    noteKept(
      'each',
      until,
      [...replacedUsers.values()].some(({ scram }) => scram),
      io,
    )
  if (changed.length < found.size)
    note(io, `${plural(found.size - changed.length, 'user')} already in ${file} with the same password`)
  // Also the unchanged users, which an interrupted import may have saved without applying them.
  if (!flags.dryRun) await applyChanges([usersChange(file, [...found.keys()])], flags, io)
  warnOfProofs(await proofsOfFile(flags, io), 'listed', changed, io)
}

export function namesIn({ text }: ImportedFile): string[] {
  return [...parseMosquittoPasswords(text, []).keys()]
}

/** @throws CliError */
export function passwordFileUsers({ path, text }: ImportedFile, io: Io) {
  const faults: LineError[] = []
  const warnings: LineError[] = []
  const users = parseMosquittoPasswords(text, faults, warnings)
  reportLines(path, faults, warnings, io)
  return users
}
