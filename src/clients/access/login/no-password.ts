import type { StoredUser } from '../stored-access.ts'

// A user with `certificate: true` needs no password. Log-ins and the store then see a hash that no password matches.

/** The salt and the digest are zeros. The store contains this text, so it must never change. */
export const noPasswordHash = `$argon2id$v=19$m=19456,t=2,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}`

export const noCredentials = 'has no password: set password, scram or certificate: true'

interface LogInFields {
  readonly password?: unknown
  readonly scram?: unknown
  readonly certificate?: boolean | undefined
}

export function hasCredentials({ password, scram, certificate }: LogInFields): boolean {
  return (password ?? scram) !== undefined || certificate === true
}

export function hasOnlyCertificate({ password, scram, certificate }: LogInFields): boolean {
  return certificate === true && (password ?? scram) === undefined
}

/** A user as the store has it. */
export function toStored(user: StoredUser): StoredUser {
  const { certificate: _, ...rest } = user
  return hasOnlyCertificate(user) ? { password: noPasswordHash, ...rest } : user
}

/** The inverse of `toStored`. */
export function fromStored(user: StoredUser | undefined): StoredUser | undefined {
  if (user?.password !== noPasswordHash) return user
  const { password: _, ...rest } = user
  return { certificate: true, ...rest }
}
