import { type SliceClock, Slices } from '../../base/util/steps.ts'
import type { AccessInUse } from '../routes/access.ts'
import { userIn } from './user-in.ts'

interface NamedClients {
  readonly users?: readonly string[] | undefined
  readonly groups?: readonly string[] | undefined
}

/** A warning for each name of a rule that may be misspelt. It is no error, because other methods can supply users and groups. */
export async function unknownNames(access: AccessInUse, who: NamedClients, clock: SliceClock): Promise<string[]> {
  const users = (who.users ?? []).filter((name) => !userIn(access, name))
  const groups = await emptyGroups(access, who.groups ?? [], clock)
  const nobody = 'No user in the files or the built-in database'
  return [
    ...users.map((name) => `${nobody} is named ${JSON.stringify(name)}. Check the spelling.`),
    ...groups.map((name) => `${nobody} is in the group ${JSON.stringify(name)}. Check the spelling.`),
  ]
}

async function emptyGroups(
  { users, stored }: AccessInUse,
  names: readonly string[],
  clock: SliceClock,
): Promise<string[]> {
  const empty = new Set(names)
  const slices = new Slices(clock)
  for (const source of [users, stored.users])
    for (const [, user] of source?.entries() ?? []) {
      if (empty.size === 0) return []
      for (const group of user.groups ?? []) empty.delete(group)
      if (slices.isOver()) await slices.next()
    }
  return [...empty]
}
