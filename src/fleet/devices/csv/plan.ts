import { generatePassword } from '../../../clients/access/login/generated-password.ts'
import { keptPassword } from '../../../clients/access/login/old-password.ts'
import { parseHash } from '../../../clients/access/login/password-hash.ts'
import type { StoredUser } from '../../../clients/access/stored-access.ts'
import type { PasswordHasher, Random } from '../../../base/host.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import type { CsvUser } from './reader.ts'

// What a row of a CSV file does to its user. The command and the dashboard share these rules.

export interface PlannedUser {
  readonly row: CsvUser
  readonly old: StoredUser | undefined
  /** That of the row, or a generated one. */
  readonly password: string
  /** Also true for a user who stays or begins without one. */
  readonly keepsPassword: boolean
}

export interface PlanOptions {
  readonly hasher: PasswordHasher
  readonly random: Random
  /** An empty cell replaces the password of an existing user. */
  readonly rotates: boolean
  /** The password that an interrupted import has generated for this user. */
  readonly generated?: string | undefined
}

function hasSecret(user: StoredUser | undefined): boolean {
  return (user?.password ?? user?.scram) !== undefined
}

/** Whether the user could not log in after the import, unless a password is generated. */
export function needsPassword({ password, certificate }: CsvUser, old: StoredUser | undefined): boolean {
  return password === undefined && !hasSecret(old) && !(certificate ?? old?.certificate)
}

/** The row looks like that of a user without a password, but an import removes none. */
export function keepsPasswordBesideCertificate(
  { password, certificate }: CsvUser,
  old: StoredUser | undefined,
): boolean {
  return certificate === true && password === undefined && hasSecret(old)
}

export async function planUser(row: CsvUser, old: StoredUser | undefined, options: PlanOptions): Promise<PlannedUser> {
  const { hasher, random, rotates, generated } = options
  const wantsPassword =
    row.password !== undefined || needsPassword(row, old) || (rotates && hasSecret(old) && !row.certificate)
  const known = row.password ?? generated
  const keepsPassword = !wantsPassword || (known !== undefined && (await isPasswordOf(hasher, known, old?.password)))
  return { row, old, password: known ?? passwordForCell(random), keepsPassword }
}

/** Whether the devices of the user can no longer authenticate as before, unless the old password is kept. */
export function replacesPassword({ old, keepsPassword }: PlannedUser): boolean {
  return hasSecret(old) && !keepsPassword
}

/** Undefined: the password has yet to be hashed. */
export function givenHash({ password }: PlannedUser): StoredUser | undefined {
  return typeof parseHash(password) === 'string' ? undefined : { password }
}

/** @param stored the hash of a user */
export async function isPasswordOf(hasher: PasswordHasher, password: string, stored = ''): Promise<boolean> {
  const hash = parseHash(stored)
  if (typeof hash === 'string') return false
  if (password === stored) return true
  return Buffer.compare(await hasher.hash(hash.work(Buffer.from(password))), hash.expected) === 0
}

/** A spreadsheet would take digits, also with one `e` among them, for a number. */
function passwordForCell(random: Random): string {
  const password = generatePassword(random)
  return /[a-df]/.test(password) ? password : passwordForCell(random)
}

export function isChange({ row: { certificate, tenant, groups }, old, keepsPassword }: PlannedUser): boolean {
  if (certificate !== undefined && certificate !== (old?.certificate ?? false)) return true
  const listed = (names: readonly string[] = []): string => JSON.stringify([...names].sort())
  return (
    !keepsPassword || (tenant ?? old?.tenant) !== old?.tenant || listed(groups ?? old?.groups) !== listed(old?.groups)
  )
}

/**
 * An empty cell leaves the tenant, the groups or `certificate` of an existing user as they are.
 * @param until keeps a replaced password, as `oldPasswordUntil`
 */
export function entryOf(
  { row, old, keepsPassword }: PlannedUser,
  secrets: StoredUser,
  until?: string,
): [string, StoredUser] {
  const { password, scram, oldPassword, oldPasswordUntil } = keepsPassword
    ? { ...old }
    : { ...secrets, ...keptPassword(old, until) }
  const [tenant, groups] = [row.tenant ?? old?.tenant, row.groups ?? old?.groups]
  const certificate = (row.certificate ?? old?.certificate) ? true : undefined
  return [row.name, definedOnly({ password, scram, certificate, oldPassword, oldPasswordUntil, tenant, groups })]
}
