import { pastedArgument } from '../../base/message/pasted-argument.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { toStored } from '../../clients/access/login/no-password.ts'
import type { StoredUser } from '../../clients/access/stored-access.ts'
import { batchLength } from '../api/access-changes.ts'
import type { RemovedUsers } from '../api/configuration.ts'
import { api, type ApiCall, type InputOf } from '../api/index.ts'
import { sum } from '../api/units.ts'
import { plural } from '../../base/util/quantities.ts'

/** An entry without a hash stands for one that will get a new password. */
export type NewUser = readonly [name: string, user: StoredUser]

/**
 * A new user ends the sessions of a user with its name that has disappeared from a file, unless it has the same password hash.
 * @returns why these users must not be added yet
 */
export async function messagesOfMissing(call: ApiCall, users: readonly NewUser[]): Promise<string | undefined> {
  if (users.length === 0 || !(await findMissing(call, {}))?.users) return undefined
  for (let at = 0; at < users.length; at += batchLength) {
    const replacedBy = users.slice(at, at + batchLength).map(([name, user]) => ({ name, hashes: hashesOf(user) }))
    const found = await findMissing(call, { replacedBy })
    for (const name of found?.names ?? []) {
      const { nodes } = await call(api.sessions.deleteAll, { user: name, dryRun: true })
      if (nodes.length === 1 && !found!.messages) break
      const count = sum(nodes, ({ messages }) => messages)
      if (count > 0) return faultText(name, count)
    }
  }
  return undefined
}

function hashesOf(user: StoredUser): string[] {
  const { password, oldPassword } = toStored(user)
  return [password, oldPassword].filter((hash) => hash !== undefined).map(fingerprint)
}

function faultText(name: string, count: number): string {
  const messages = plural(count, 'queued message')
  const advice = `restore its entry to keep them, or first delete them with godwit users rm ${pastedArgument(name) ?? 'USER'}`
  return `a user ${JSON.stringify(name)} has disappeared from a file, and a new one would delete its ${messages}: ${advice}`
}

async function findMissing(
  call: ApiCall,
  selection: InputOf<typeof api.config.deleteMissingUsers>,
): Promise<RemovedUsers | undefined> {
  try {
    return await call(api.config.deleteMissingUsers, { ...selection, dryRun: true })
  } catch {
    // A broker in a host program has no such users, and lacks the route.
    return undefined
  }
}
