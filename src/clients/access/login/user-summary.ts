import type { FileUser } from './users-file.ts'

export type ListedUser = Partial<FileUser>

/** A user without secrets. */
export interface UserSummary {
  readonly name: string
  /** The hash algorithm. */
  readonly password: string | null
  readonly scram: boolean
  readonly certificate?: boolean | undefined
  readonly tenant: string | null
  readonly groups: string[]
  readonly clientId?: string | undefined
  readonly disabled?: boolean | undefined
  readonly oldPassword?: { readonly until: string; readonly valid: boolean } | undefined
}

/** @param isOldValid the old password of the user has not ended */
export function userSummary([name, user]: readonly [string, ListedUser], isOldValid = true): UserSummary {
  const { password, scram, tenant = null, groups = [], clientId, disabled, oldPasswordUntil: until } = user
  const limits = { ...(clientId !== undefined && { clientId }), ...(disabled && { disabled }) }
  const old = until !== undefined && { oldPassword: { until, valid: isOldValid } }
  const algorithm = password?.algorithm ?? null
  const logIns = { password: algorithm, scram: scram !== undefined, ...(user.certificate && { certificate: true }) }
  return { name, ...logIns, tenant, groups: [...groups], ...limits, ...old }
}
