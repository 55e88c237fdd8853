import type { Collection } from '../../../coordination/collections/collections.ts'
import { isReusedWithoutHistory } from '../../../coordination/collections/older-formats/collection-rows.ts'

/**
 * Whether the user of a session or message without an account was deleted since. Formats before 7 store no account. If a node with such
 * a format may have given the name to a new user, the session or message may belong to the new user, and stays.
 * @param removal the row of the user's last removal from a file. The row has `duringUpgrade` if such a node was a member at that time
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
