import {
  endMsOf,
  keepOldFault,
  untilAfter,
  untilText,
  untilUsed,
  type UserHashes,
  withoutOldPassword,
} from '../../../clients/access/login/old-password.ts'
import { api, pagesOf } from '../../../admin/api/index.ts'
import { keepOldSeconds } from '../../../admin/api/keep-old.ts'
import { AdminClient } from '../../support/admin/client.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { nodeOf } from '../../support/admin/apply.ts'
import type { FileFlags, KeepOldFlags } from '../users.ts'

/** Removes the old password from an entry of the users file. */
export const noOldPassword = { oldPassword: null, oldPasswordUntil: null } as const

/** The value of `oldPasswordUntil` for a change that is made now. Undefined: the old password is not kept. */
export function untilOf({ keepOld }: KeepOldFlags): string | undefined {
  return keepOld === undefined ? undefined : untilAfter(keepOldSeconds(keepOld), Date.now())
}

/** @param users without old passwords that have ended. @throws CliError if the password of one of them cannot be kept */
export function checkKeepOld(users: Iterable<readonly [string, UserHashes | undefined]>): void {
  for (const [name, user] of users) {
    const fault = user && keepOldFault(name, user)
    if (fault !== undefined)
      throw new CliError(Exit.refused, user?.password === undefined ? fault : `${fault} with --end-old`)
  }
}

export function noteKept(what: 'the' | 'each', until: string | undefined, hasScram: boolean, io: Io): void {
  if (until === undefined) return
  note(io, `${what} old password is valid until ${untilText(until)}`)
  if (until === untilUsed)
    note(io, 'if several devices share a user, the first one with the new password locks the others out')
  if (hasScram) warn(io, 'SCRAM accepts only the new password, so clients that use it must switch now')
}

/** Users of a file, without the old passwords that are known to have ended. */
export async function withValidOldPasswords<User extends UserHashes>(
  users: ReadonlyMap<string, User>,
  flags: FileFlags,
  io: Io,
): Promise<ReadonlyMap<string, User>> {
  const waitsForUse = [...users.values()].some(({ oldPasswordUntil }) => oldPasswordUntil === untilUsed)
  const used = waitsForUse ? await usersWithUsedPassword(flags, io) : undefined
  const hasEnded = (name: string, until: string | undefined): boolean =>
    until === untilUsed ? used!.has(name) : until !== undefined && endMsOf(until) <= Date.now()
  return new Map(
    [...users].map(([name, user]) => [
      name,
      hasEnded(name, user.oldPasswordUntil) ? (withoutOldPassword(user) as User) : user,
    ]),
  )
}

/** Only a running broker knows them. Without one, the old passwords count as valid. */
async function usersWithUsedPassword(flags: FileFlags, io: Io): Promise<ReadonlySet<string>> {
  const names = new Set<string>()
  try {
    const client = await AdminClient.of(nodeOf(flags, io.env), io.env)
    for await (const { items } of pagesOf((cursor?: string) =>
      client.call(api.access.users, { limit: 1000, cursor }),
    )) {
      for (const { name, source, oldPassword } of items)
        if (source === 'users' && oldPassword?.until === untilUsed && !oldPassword.valid) names.add(name)
      // The users file comes first in this list.
      if (items.at(-1)?.source !== 'users') break
    }
  } catch (error) {
    note(io, `cannot ask the broker which new passwords have been used: ${(error as Error).message}`)
  }
  return names
}
