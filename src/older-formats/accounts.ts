import type { Collection } from '../collections/collections.ts'
import { isReusedWithoutHistory } from './collection-rows.ts'

/**
 * Before format 7, sessions and messages were stored without the account of their user. Whether that user was deleted since. If a node
 * with such a format may have given the name to a new user, what it has stored may belong to the new user, and stays.
 * @param removal the row of the user's last removal from a file. It has `duringUpgrade` if such a node was a member at that time
 */
export function hasEndedWithoutAccount(
  user: string,
  storedUsers: Collection<object>,
  removal: object | undefined,
  isInFiles: boolean | undefined,
): boolean {
  if (removal && !('duringUpgrade' in removal && (isInFiles || storedUsers.has(user)))) return true
  return !isInFiles && storedUsers.wasDeleted(user) && !isReusedWithoutHistory(storedUsers.incarnationOf(user))
}
