import type { PasswordHash } from './password-hash.ts'
import type { FileUser } from './users-file.ts'

export type ListedUser = Partial<FileUser>

/** A user without secrets. */
export interface UserSummary {
  readonly name: string
  /** The hash algorithm. */
  readonly password: string | null
  readonly scram: boolean
  readonly tenant: string | null
  readonly groups: string[]
  readonly clientId?: string | undefined
  readonly disabled?: boolean | undefined
}

export function userSummary([name, user]: readonly [string, ListedUser]): UserSummary {
  const { password, scram, tenant = null, groups = [], clientId, disabled } = user
  const limits = { ...(clientId !== undefined && { clientId }), ...(disabled && { disabled }) }
  return { name, password: kindOf(password), scram: scram !== undefined, tenant, groups: [...groups], ...limits }
}

/** Hash algorithms of `$6$` and `$7$` in Mosquitto's files. */
const mosquittoKinds = new Map([
  ['6', 'sha512'],
  ['7', 'pbkdf2-sha512'],
])

function kindOf(password: PasswordHash | undefined): string | null {
  const kind = password?.text.split('$')[1]
  return kind === undefined ? null : (mosquittoKinds.get(kind) ?? kind)
}
