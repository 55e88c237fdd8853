import { type SliceClock, Slices } from '../../base/util/steps.ts'
import type { Authenticator } from '../../clients/access/identity.ts'
import type { Who } from '../../clients/access/rules/rules.ts'
import { api, type ApiCall } from '../api/index.ts'
import type { People } from '../callers/people.ts'
import { AdminProblem } from '../http/problem.ts'
import type { AccessInUse } from '../routes/access.ts'

/** What a node provides for the requests of `enrol` tokens. */
export interface Enrolment {
  readonly people: Pick<People, 'groups'>
  /** The authenticators that can look a user up. */
  readonly directories: () => readonly Authenticator[]
}

interface KnownUsers {
  readonly devices: { accountOf(user: string): string }
  readonly access: Pick<AccessInUse, 'nameProofs' | 'methods' | 'policies' | 'stored'>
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
  if (await hasOwnRights(known, name)) {
    const detail = `name: an ACL rule grants access to the user ${JSON.stringify(name)}, so an enrol token cannot create it`
    throw new AdminProblem(403, 'scope', detail)
  }
}

/** A rule outlasts its user, or names one that has not connected yet. The new user would get more than its groups allow. */
async function hasOwnRights({ access, clock }: KnownUsers, user: string): Promise<boolean> {
  const slices = new Slices(clock)
  for (const who of allowedClients(access)) {
    if (who?.users?.includes(user)) return true
    if (slices.isOver()) await slices.next()
  }
  return false
}

/** Undefined stands for a deny rule, so that the caller can pause. */
function* allowedClients({ policies, stored }: KnownUsers['access']): Iterable<Who | undefined> {
  for (const stage of policies.flatMap(({ stages }) => stages))
    for (let index = 0; index < stage.size; index++) {
      const { allows, who } = stage.statementAt(index)
      yield allows ? who : undefined
    }
  for (const [, { effect, who }] of stored.rules.entries()) yield effect === 'allow' ? who : undefined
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
