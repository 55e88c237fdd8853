import { availableParallelism } from 'node:os'
import { withoutOldPassword } from '../../../clients/access/login/old-password.ts'
import { hashGeneratedPassword, hashPassword } from '../../../clients/access/login/password-hash.ts'
import { makeVerifier } from '../../../clients/access/login/scram.ts'
import type { StoredUser } from '../../../clients/access/stored-access.ts'
import { lockOutLine } from '../../../admin/api/access-changes.ts'
import type { NameProof } from '../../../admin/api/name-proofs.ts'
import {
  entryOf,
  givenHash,
  isChange,
  isPasswordOf,
  keepsPasswordBesideCertificate,
  needsPassword,
  type PlannedUser,
  planUser,
  replacesPassword,
} from '../../../fleet/devices/csv/plan.ts'
import { type CsvUser, type CsvUsers, parseCsvUsers } from '../../../fleet/devices/csv/reader.ts'
import { random } from '../../../base/platform/host.ts'
import { digests } from '../../../base/platform/passwords/digests.ts'
import { blockingHasher, parallelHasher } from '../../../base/platform/passwords/password-work.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import { countText, firstNames, plural } from '../../support/text.ts'
import type { ImportUsersFlags } from '../users.ts'
import { type ImportedFile, reportLines } from './import.ts'
import { type AttributeImport, type AttributeTarget, importAttributes } from './import-attributes.ts'
import { importDevices, importInventory, inventoryOf } from './import-devices.ts'
import { checkKeepOld, noteKept, untilOf } from './old-passwords.ts'
import { PasswordFile } from './password-file.ts'
import { warnOfProofs } from './proofs.ts'

//   rows ─▶ compared with the users ─▶ confirmed ─▶ hashed ─▶ file of passwords ─▶ stored ─▶ attributes

/** Without the setting, commands that select such devices end as unconfirmed. */
const identifyByAdvice = 'if each user is one device without a fixed client ID, set devices.identifyBy: user'

const stayValid = 'with a certificate remain valid; godwit users passwd NAME --certificate removes one'

export type UsersByName = ReadonlyMap<string, StoredUser>

/** The users file, or the store of a broker. */
export interface UsersTarget {
  /** For messages. */
  readonly name: string
  /** All new passwords get a SCRAM verifier. */
  readonly hasScram: boolean
  readonly proofs: readonly NameProof[]
  /** Those that have a name of the import, without old passwords that have ended. */
  readonly users: UsersByName
  readonly attributes: AttributeTarget
  /**
   * Tries the change, and asks if it affects clients or existing users.
   * @param locksOut it affects devices even if none is connected
   * @throws CliError
   */
  check(users: UsersByName, locksOut?: boolean): Promise<void>
  /** @throws CliError, also if one of these users is no longer as in `users` */
  store(users: UsersByName): Promise<void>
  /** Makes stored users take effect. */
  apply(names: readonly string[]): Promise<void>
}

/** `godwit users import` for a CSV file. Nothing is changed unless all rows can be imported. */
export async function importCsv(
  { path, text }: ImportedFile,
  open: (names: ReadonlySet<string>) => Promise<UsersTarget>,
  flags: ImportUsersFlags,
  io: Io,
): Promise<void> {
  const { generate } = flags
  const read = parseCsvUsers(text, (generate ?? flags.endOld) !== undefined)
  const { users, faults, warnings } = read
  if (faults.length > 0) reportLines(path, faults, warnings, io)
  if (read.devices) return importDevices(path, read, flags, io)
  const target = await open(new Set(users.map(({ name }) => name)))
  const inventory = await inventoryOf(users, target.attributes, generate !== undefined)
  const rows = users.filter(({ line }) => !inventory.takenLines.has(line))
  const remedy =
    'add one, write true in a column "certificate", or use --generate FILE; import a device behind a gateway after its first report'
  const withoutPassword = rows
    .filter((row) => generate === undefined && needsPassword(row, target.users.get(row.name)))
    .map(({ line, name }) => ({ line, message: `"${name}" has no password: ${remedy}` }))
  reportLines(path, [...inventory.faults, ...withoutPassword], [...warnings, ...inventory.warnings], io)
  if (rows.length > 0) await importUsers(path, { ...read, users: rows }, target, flags, io)
  else if (generate !== undefined) note(io, `no user was added, so ${generate} was not written`)
  await importInventory(inventory, target.attributes, flags, io)
}

/** Imports rows without faults. Passwords that are not hashes are hashed. */
export async function importUsers(
  path: string,
  { users: rows, attributes }: CsvUsers,
  target: UsersTarget,
  flags: ImportUsersFlags,
  io: Io,
): Promise<void> {
  const { generate, dryRun } = flags
  const file = generate === undefined ? undefined : new PasswordFile(generate)
  if (file?.saved.size) note(io, `continuing the interrupted import with the passwords in ${generate}`)
  const rotates = file !== undefined && (flags.rotate ?? flags.keepOld) !== undefined
  const endsOld = ({ name }: CsvUser) => flags.endOld === true && target.users.get(name)?.oldPassword !== undefined
  const plan = (row: CsvUser) => {
    const old = target.users.get(row.name)
    const options = { hasher: parallelHasher, random, rotates, generated: file?.saved.get(row.name)?.password }
    return planUser(row, endsOld(row) ? withoutOldPassword(old!) : old, options)
  }
  const planned = (await inParallel(rows, 'compare', io, plan)).filter((user) => isChange(user) || endsOld(user.row))
  if (!flags.replace) refuseExisting(planned, path, target)
  const replaced = planned.filter(({ old, keepsPassword }) => old && !keepsPassword)
  const until = untilOf(flags)
  if (until !== undefined) checkKeepOld(replaced.map(({ row, old }) => [row.name, old]))
  const generated = planned.filter(({ row, keepsPassword }) => row.password === undefined && !keepsPassword)
  if (generated.length > 0) file!.checkWritable()
  const lockedOut = until === undefined ? planned.filter(replacesPassword).length : 0
  if (lockedOut > 0) warn(io, `${lockOutLine(lockedOut)}; --keep-old avoids that`)
  // For a plain password, the check needs only some new hash, and real ones can take minutes.
  const placeholder = { password: await hashGeneratedPassword(blockingHasher, random, random.bytes(16)) }
  await target.check(
    new Map(planned.map((user) => entryOf(user, givenHash(user) ?? placeholder, until))),
    lockedOut > 0,
  )
  const compared = await importAttributes(rows, target.attributes, true)

  if (!dryRun && planned.length > 0) {
    const hashed = async (user: PlannedUser) => entryOf(user, await secretsOf(user, target), until)
    const users = new Map(await inParallel(planned, 'hash', io, hashed))
    if (generated.length > 0) await file!.write(generated.map(({ row, password }) => ({ ...row, password })))
    await target.store(users).catch((error: Error) => {
      if (generated.length > 0) note(io, `keep ${generate}, and repeat this command to finish the import`)
      throw error
    })
  }
  const count = plural(planned.length, 'user')
  note(io, dryRun ? `would import ${count} into ${target.name}` : `${count} imported into ${target.name}`)
  if (replaced.length > 0)
    noteKept(
      'each',
      until,
      replaced.some(({ old }) => old!.scram !== undefined),
      io,
    )
  const withBoth = rows.filter((row) => keepsPasswordBesideCertificate(row, target.users.get(row.name)))
  if (withBoth.length > 0) warn(io, `the passwords of ${plural(withBoth.length, 'user')} ${stayValid}`)
  if (flags.endOld) note(io, `${plural(rows.filter(endsOld).length, 'old password')} ${dryRun ? 'would end' : 'ended'}`)
  const changed = new Set([...planned.map(({ row }) => row.name), ...compared.changed])
  if (changed.size < rows.length)
    note(io, `${plural(rows.length - changed.size, 'user')} already in ${target.name} with the same password`)
  if (generated.length > 0)
    note(io, `${plural(generated.length, 'generated password')} ${dryRun ? 'would be ' : ''}written to ${generate}`)
  else if (file?.saved.size === 0) note(io, `no user needs a new password, so ${generate} was not written`)
  if (file)
    await warnOfUnused(
      file,
      planned.filter(({ keepsPassword }) => !keepsPassword),
      target.users,
      io,
    )
  // Also the unchanged users, which an interrupted import may have saved without applying them.
  if (!dryRun) await target.apply(rows.map(({ name }) => name))
  const opened = planned.filter(({ old, keepsPassword }) => !old || !keepsPassword).map(({ row }) => row.name)
  warnOfProofs(target.proofs, 'listed', opened, io)
  if (planned.some(({ old }) => old === undefined)) note(io, identifyByAdvice)
  if (rows.some((row) => row.attributes.size > 0)) {
    const changedRows = rows.filter(({ name }) => changed.has(name))
    const isDone = dryRun || compared.obstacle !== undefined
    const result = isDone ? compared : await importAttributes(changedRows, target.attributes, false)
    note(io, attributesText(attributes, result, dryRun))
  }
  if (!dryRun) file?.finish()
}

/** Since the interruption, a row may have been removed, or its user may have got another password. */
async function warnOfUnused(
  file: PasswordFile,
  set: readonly PlannedUser[],
  users: UsersByName,
  io: Io,
): Promise<void> {
  const passwords = new Map(set.map(({ row, password }) => [row.name, password]))
  const unused: string[] = []
  for (const { name, password } of file.saved.values()) {
    const works = passwords.has(name)
      ? passwords.get(name) === password
      : await isPasswordOf(parallelHasher, password, users.get(name)?.password)
    if (!works) unused.push(name)
  }
  if (unused.length === 0) return
  const names = firstNames(unused)
  warn(io, `this import does not set the passwords of ${plural(unused.length, 'user')} in ${file.path}: ${names}`)
}

function attributesText(names: readonly string[], { changed, obstacle }: AttributeImport, dryRun = false): string {
  const what = `the ${names.length === 1 ? 'attribute' : 'attributes'} ${names.join(', ')}`
  if (obstacle !== undefined) return `warning: ${what} cannot be stored: ${obstacle}`
  if (changed.size === 0) return `no user has a new value for ${what}`
  return `${dryRun ? 'would set ' : 'set '}${what} for ${plural(changed.size, 'user')}`
}

function refuseExisting(planned: readonly PlannedUser[], path: string, target: UsersTarget): void {
  const existing = planned.filter(({ old }) => old).map(({ row }) => `${row.name} (line ${row.line})`)
  if (existing.length === 0) return
  const message = `${plural(existing.length, 'user')} from ${path} already in ${target.name}: ${firstNames(existing)}`
  const advice = '--replace sets the passwords, tenants and groups that are given, and keeps those of empty cells'
  throw new CliError(Exit.refused, `${message}; ${advice}`)
}

async function secretsOf(user: PlannedUser, { hasScram }: UsersTarget): Promise<StoredUser> {
  const { row, old, password, keepsPassword } = user
  if (keepsPassword) return {}
  const given = givenHash(user)
  if (given) return given
  const hashOf = row.password === undefined ? hashGeneratedPassword : hashPassword
  const hash = await hashOf(parallelHasher, random, Buffer.from(password))
  if (!hasScram && old?.scram === undefined) return { password: hash }
  const scram = await makeVerifier(parallelHasher, digests, random, password)
  if (scram !== undefined) return { password: hash, scram }
  throw new CliError(Exit.config, `line ${row.line}: the password contains a character that SCRAM does not allow`)
}

/** `map` with one call at a time for each processor, and a display of the progress. */
async function inParallel<Item, Result>(
  items: readonly Item[],
  step: string,
  io: Io,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const progress = new Progress(io)
  const results: Result[] = []
  let next = 0
  const run = async (): Promise<void> => {
    for (let at = next++; at < items.length; at = next++) {
      results[at] = await work(items[at]!)
      progress.show(() => `${step}: ${countText(at)} of ${countText(items.length)}`)
    }
  }
  await Promise.all(Array.from({ length: availableParallelism() }, run)).finally(() => {
    next = items.length
    progress.end()
  })
  return results
}
