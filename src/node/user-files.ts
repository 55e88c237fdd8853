import { noPasswordHash } from '../clients/access/login/no-password.ts'
import type { FileUser } from '../clients/access/login/users-file.ts'
import type { AuthConfig } from './config/auth.ts'
import type { Config } from './config/config.ts'
import { fingerprint } from '../base/platform/fingerprint.ts'

// The files of users in a configuration, also those of single listeners.

export type UserFile = ReadonlyMap<string, Partial<FileUser>>

export function sectionsOf({ auth, listenerAuth }: Pick<Config, 'auth' | 'listenerAuth'>): AuthConfig[] {
  return [...(auth ? [auth] : []), ...(listenerAuth?.values() ?? [])]
}

export function filesOf(config: Pick<Config, 'auth' | 'listenerAuth'>): UserFile[] {
  return sectionsOf(config).flatMap((one) => [one.users?.users, one.mosquitto].filter((file) => file !== undefined))
}

export function pathsOf(config: Config): string[] {
  const paths = sectionsOf(config).flatMap((one) => [one.users?.file, one.passwordFile])
  return [...new Set(paths.filter((path) => path !== undefined))]
}

export function has(files: readonly UserFile[], user: string): boolean {
  return files.some((file) => file.has(user))
}

/** The fingerprints of the password hashes that the files have for a user, including those of old passwords. */
export function secretsOf(files: readonly UserFile[], user: string): string[] {
  return files.flatMap((file) => {
    const entry = file.get(user)
    if (!entry) return []
    const own = fingerprint(entry.password?.text ?? (entry.scram ? JSON.stringify(entry.scram) : noPasswordHash))
    return entry.oldPassword ? [own, fingerprint(entry.oldPassword.text)] : own
  })
}

export function overlap(some: readonly string[], others: readonly string[]): boolean {
  return some.some((one) => others.includes(one))
}
