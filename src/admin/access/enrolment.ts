import { type SliceClock, Slices } from '../../base/util/steps.ts'
import type { Authenticator } from '../../clients/access/identity.ts'
import { api, type ApiCall } from '../api/index.ts'
import type { People } from '../callers/people.ts'
import { AdminProblem } from '../http/problem.ts'
import type { AccessInUse } from '../routes/access.ts'
import { type AccessRules, rightsOfName } from './name-rights.ts'

/** What a node provides for the requests of `enrol` tokens. */
export interface Enrolment {
  readonly people: Pick<People, 'groups'>
  /** The authenticators that can look a user up. */
  readonly directories: () => readonly Authenticator[]
}

interface KnownUsers {
  readonly devices: { accountOf(user: string): string }
  readonly access: AccessRules & Pick<AccessInUse, 'nameProofs' | 'methods'>
  readonly clock: SliceClock
  readonly call: ApiCall
}

/** Why an `enrol` token must not have these groups: its users could log in with more rights than it has. */
export function enrolledGroupFault(people: Enrolment['people'], groups: readonly string[]): string | undefined {
  const group = groups.find((one) => people.groups.has(one))
  return group && `groups: ${group} is in admin.groups, so an enrol token cannot create its users`
}

/** What a new user must meet in addition to the bounds of the token. @throws AdminProblem */
export async function checkEnrolment(
  { people, directories }: Enrolment,
  known: KnownUsers,
  { name, groups }: { readonly name: string; readonly groups: readonly string[] },
): Promise<void> {
  // A reload may have added the group since the token was created.
  const fault = enrolledGroupFault(people, groups)
  if (fault !== undefined) throw new AdminProblem(403, 'scope', fault)
  // A stored user would take the place of one that another method authenticates.
  const isInUse =
    known.devices.accountOf(name) !== '' || (await isListed(directories(), name)) || (await hasConnected(known, name))
  if (isInUse) throw new AdminProblem(409, 'exists', `the user ${JSON.stringify(name)} already exists`)
  const rights = await rightsOfName(known.access, { name, groups }, new Slices(known.clock))
  if (rights !== undefined)
    throw new AdminProblem(403, 'scope', `name: ${rights}, so an enrol token cannot create this user`)
}

async function isListed(directories: readonly Authenticator[], user: string): Promise<boolean> {
  try {
    for (const directory of directories) if (await directory.lookUp!(user)) return true
    return false
  } catch {
    throw new AdminProblem(503, 'unavailable', 'the user database is unavailable, so the name cannot be checked')
  }
}

/** The users of certificates, JWTs and services are known only from their connections. */
async function hasConnected({ access, call }: KnownUsers, user: string): Promise<boolean> {
  const { nameProofs = [], methods } = access
  if (nameProofs.length === 0 && !methods.includes('jwt') && !methods.includes('http')) return false
  const query = { user, limit: 1 }
  const pages = await Promise.all([call(api.sessions.list, query), call(api.devices.list, query)])
  return pages.some(({ items }) => items.length > 0)
}
