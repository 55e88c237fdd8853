import type { ListedUser } from '../../clients/access/login/user-summary.ts'
import type { StoredUser } from '../../clients/access/stored-access.ts'
import type { AccessInUse } from '../routes/access.ts'

/** The user that a name authenticates as: the files come before the built-in database. */
export function userIn({ users, mosquitto, stored }: AccessInUse, name: string): ListedUser | StoredUser | undefined {
  return users?.get(name) ?? mosquitto?.get(name) ?? stored.users.get(name)
}
