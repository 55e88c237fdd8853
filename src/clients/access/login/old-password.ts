import { fingerprint } from '../../../base/platform/fingerprint.ts'
import { timeText } from '../../../base/platform/host.ts'

// A change of a password can keep the old one for a time, so that devices can switch one by one. The entry of the user then has
//
//   password            the hash of the new password
//   oldPassword         the hash that it has replaced
//   oldPasswordUntil    a time, or "used": until the first log-in with the new password
//
// The fields stay in the entry when the old password has ended. `OldPasswords` knows whether it has.

/** A hash as the store or a parsed file has it. */
type Hash = string | { readonly text: string }

export interface UserHashes {
  readonly password?: Hash | undefined
  readonly oldPassword?: Hash | undefined
  readonly oldPasswordUntil?: string | undefined
}

/** A change of a password that has kept the old one. */
export interface Rotation {
  /** Differs from the ids of the other changes of the user, and is equal on all nodes. */
  readonly id: string
  /** As `oldPasswordUntil`. */
  readonly until: string
}

export const untilUsed = 'used'
const idChars = 8

/** Undefined: the entry has no old password, not even one that has ended. */
export function rotationOf({ password, oldPassword, oldPasswordUntil: until }: UserHashes): Rotation | undefined {
  if (password === undefined || oldPassword === undefined || until === undefined) return undefined
  return { id: fingerprint(`${textOf(oldPassword)} ${textOf(password)}`).slice(0, idChars), until }
}

function textOf(hash: Hash): string {
  return typeof hash === 'string' ? hash : hash.text
}

/** The Unix time in milliseconds at which an old password ends. Infinity: only the use of the new one ends it. */
export function endMsOf(until: string): number {
  return until === untilUsed ? Infinity : Date.parse(until)
}

/** The value of `oldPasswordUntil`. @param seconds Infinity: until the new password is used */
export function untilAfter(seconds: number, wallMs: number): string {
  return seconds === Infinity ? untilUsed : timeText(wallMs + seconds * 1000)
}

/** For messages, such as "the old password is valid until …". */
export function untilText(until: string): string {
  return until === untilUsed ? 'the new one is first used' : until
}

// Without a zone, nodes could disagree on the time.
const timeWithZone = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d{1,9})?)?(Z|[+-]\d\d:\d\d)$/

export const untilRule = `must be "${untilUsed}", or a time such as 2030-01-31T12:00:00Z`

export function isUntil(value: unknown): value is string {
  return typeof value === 'string' && (value === untilUsed || (timeWithZone.test(value) && endMsOf(value) >= 0))
}

/** Checks that the fields belong together. @returns an error text that begins with the name of a field */
export function oldPasswordFault({ password, oldPassword, oldPasswordUntil }: UserHashes): string | undefined {
  if (oldPassword === undefined)
    return oldPasswordUntil === undefined ? undefined : 'oldPasswordUntil: needs oldPassword'
  if (oldPasswordUntil === undefined) return 'oldPassword: needs oldPasswordUntil'
  if (password === undefined) return 'oldPassword: needs password'
  return isUntil(oldPasswordUntil) ? undefined : `oldPasswordUntil: ${untilRule}`
}

export function withoutOldPassword<User extends UserHashes>(
  user: User,
): Omit<User, 'oldPassword' | 'oldPasswordUntil'> {
  const { oldPassword: _, oldPasswordUntil: __, ...rest } = user
  return rest
}

/**
 * Why a change cannot keep the present password of a user. Undefined: it can.
 * @param user without an old password that has ended
 */
export function keepOldFault(name: string, { password, oldPasswordUntil }: UserHashes): string | undefined {
  const user = `the user ${JSON.stringify(name)}`
  if (password === undefined)
    return `${user} has no password that can be kept, as it authenticates only with SCRAM or a certificate`
  if (oldPasswordUntil === undefined) return undefined
  return `${user} already has an old password, which is valid until ${untilText(oldPasswordUntil)}. Another change would lock out the devices that still use it. To finish an interrupted import, repeat it with the same files. To finish an interrupted change of one password, repeat it with the password that it used or printed. Otherwise wait until all devices have switched, and only then end the old password`
}

/** The fields that keep the present password of a user after a change. @param until undefined: it is not kept */
export function keptPassword(
  user: UserHashes | undefined,
  until: string | undefined,
): { oldPassword?: string; oldPasswordUntil?: string } {
  if (user?.password === undefined || until === undefined) return {}
  return { oldPassword: textOf(user.password), oldPasswordUntil: until }
}
